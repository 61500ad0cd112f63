"""The table of acts, and of the commands of aisctl that no act uses."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import NamedTuple

from tests.drop_in.year import commands, database_administration, events, network_faults
from tests.drop_in.year.cluster import Cluster

# The longest pause of writes in seconds, without the time of a deliberate stop. The manual has
# the same table.
NO_PAUSE = 5.0
PLANNED = 30.0
FAILURE = 45.0
COLD_START = 60.0
"""After all replicas have stopped, the agent compares their data in several checks before it offers one."""


class Act(NamedTuple):
    """Something that happens to a healthy cluster, and ends with all that is needed to make it healthy."""

    play: Callable[[Cluster, Random], str | None]
    """It returns a few words on what it has drawn."""
    limit: float
    cause: str = ""
    """A pattern for the history's entry that explains a long pause."""
    commands: tuple[str, ...] = ()
    """The commands of aisctl that it always runs."""
    is_left_to_patroni: bool = False
    """Patroni restarts PostgreSQL in place and no service changes, so `cause` must be in Patroni's log."""

    @property
    def name(self) -> str:
        return self.play.__name__


def by_root(command: str) -> str:
    """Return the pattern for an operator's command, which must come with the user."""
    return f"^({command}).*, by root$"


LEFT = "the daemon is shutting down"
LOST = "left the membership"
STARTED = "the daemon has started"
FENCED_AS_LOST = r"^fenced by \w+ \(node lost\)"
"""A node that loses power may lose its latest entries, such as `LOST`. A fence is stored at once."""

ACTS = (
    Act(commands.restart, PLANNED, by_root("service restart"), ("service restart",)),
    Act(commands.move, PLANNED, by_root("service move"), ("service move",)),
    Act(commands.stop_and_start, COLD_START, by_root("service stop"), ("service stop", "service start")),
    Act(commands.keep_off_a_node, PLANNED, by_root("service stop"), ("service stop", "service start")),
    Act(commands.standby, PLANNED, by_root("node standby"), ("node standby", "node unstandby")),
    Act(commands.maintenance, NO_PAUSE, "", ("maintenance",)),
    Act(commands.change_a_timeout, NO_PAUSE, "", ("config apply",)),
    Act(commands.add_or_remove_a_step, NO_PAUSE, "", ("config apply",)),
    Act(commands.change_and_roll_back, NO_PAUSE, "", ("config apply", "config rollback")),
    Act(commands.change_a_parameter, PLANNED, by_root("config apply"), ("config apply",)),
    Act(commands.fence, FAILURE, by_root("node fence"), ("node fence-test", "node fence")),
    Act(commands.add_and_remove_a_node, PLANNED, LEFT, ("node add", "node remove")),
    Act(commands.back_up, PLANNED, LEFT, ("state backup",)),
    Act(commands.restore, COLD_START, LEFT, ("state restore",)),
    Act(
        commands.use_the_store, NO_PAUSE, "",
        ("kv put", "kv compare-and-swap", "kv del", "kv lease grant", "kv lease renew", "kv lease revoke"),
    ),
    Act(
        commands.use_a_lock_and_a_queue, NO_PAUSE, "",
        ("lock run", "queue requeue", "queue purge", "queue remove"),
    ),
    Act(commands.renew_certificates, NO_PAUSE, "", ("gateway server-cert", "gateway client-cert")),
    Act(events.crash_and_clear, FAILURE, "pgsql failed", ("service clear", "node clear")),
    Act(events.reboot, PLANNED, LEFT),
    Act(events.lose_power, FAILURE, LOST),
    Act(events.lose_all_power, COLD_START, STARTED),
    Act(events.start_alone, COLD_START, f"{LOST}|{FENCED_AS_LOST}|{STARTED}", ("node confirm-off",)),
    Act(events.restart_the_daemon, NO_PAUSE),
    Act(events.upgrade, NO_PAUSE),
    Act(events.update_a_library, NO_PAUSE),
)  # fmt: skip

NEW_LEADER = r"^active \(was .*leader"
SHUTDOWN = "received (fast|immediate) shutdown request"
FOR_THE_AGENT = (commands.move, commands.change_a_parameter, events.crash_and_clear)

PATRONI_ACTS = (
    *(act for act in ACTS if act.play not in FOR_THE_AGENT),
    Act(events.crash_and_clear, FAILURE, "Postgresql is not running", is_left_to_patroni=True),
    Act(database_administration.change_a_setting, PLANNED, SHUTDOWN, is_left_to_patroni=True),
    Act(database_administration.make_a_typo, FAILURE, NEW_LEADER),
    Act(database_administration.change_a_password, NO_PAUSE),
    Act(database_administration.reinitialise_the_replica, PLANNED, SHUTDOWN, is_left_to_patroni=True),
    Act(database_administration.switch_over, PLANNED, NEW_LEADER),
    Act(network_faults.pull_the_cable, FAILURE, f"node check public|{LOST}"),
    Act(network_faults.lose_power_in_a_bulk_load, FAILURE, LOST),
)
"""Patroni has no agent parameters, and a switchover takes the place of a move."""

ACTS_OF_PAGE = {"postgresql": ACTS, "patroni": PATRONI_ACTS}

FOR_TWO_NODES = (commands.add_and_remove_a_node, events.start_alone)
"""The first needs the third machine, and the second follows the steps for `two_node`."""

FROM_PREVIOUS_RELEASE = (Act(events.upgrade, NO_PAUSE), ACTS[0])
"""The first acts of a year that begins with the previous release."""

NOT_DRAWN = {
    "init": "Every year begins with it.",
    "service promote": "It is marked may_lose_data.",
    "state go-on": "It is marked may_lose_data.",
    "lock release": "It can lose data, and asks to confirm that a process hangs, which none does.",
    "lock purge": "It can lose data, and needs the orphan lock of a C program.",
}
"""The commands that change something, with the reason why no act has them."""

CHANGE_NOTHING = (
    "status", "config check", "config diff", "config import", "service list", "service show", "service why",
    "service history", "node list", "node what-if", "alert test", "lock list", "queue list", "queue show",
    "kv status", "kv get", "kv list", "kv watch", "kv lease list", "state status", "state list", "state show",
    "config show", "rehearse", "report", "completion",
)  # fmt: skip


def draw(page: str, seed: int, count: int, *, has_third_vote: bool = False) -> list[Act]:
    """Return a year's acts. All acts come once, in random order, before any comes again."""
    random = Random(seed)
    acts = list(FROM_PREVIOUS_RELEASE if begins_with_previous_release(page, seed) else ())
    possible = [act for act in ACTS_OF_PAGE[page] if not (has_third_vote and act.play in FOR_TWO_NODES)]
    while len(acts) < count:
        acts += random.sample(possible, len(possible))
    return acts[:count]


def begins_with_previous_release(page: str, seed: int) -> bool:
    """For Patroni, test_patroni_migration.py upgrades from the previous release."""
    return page == "postgresql" and seed % 2 == 0
