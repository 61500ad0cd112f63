"""A replica is told of its primary's end before any promotion, and never while it follows a primary.

The checker "relay log" judges both with a model of MariaDB's agent.
"""

import pytest

from aisexec.config.limits import SERVICES_TESTED
from aisexec.config.types.agents import KnownAgent
from aisexec.config.types.cluster import Component
from aisexec.services.failover.amf.admin.status import status_rows
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.failover.amf.limits import ATTRIBUTES_MAX
from aisexec.services.failover.amf.runner.replica_tasks import ReplicaTasks
from aisexec.services.failover.amf.table import attributes
from aisexec_tools.sim.services.amf import relay_log
from libais.ocf.command import resource_elements
from tests.conftest import variant
from tests.golden.failover.script import perform
from tests.golden.failover.transcript import Phase
from tests.golden.failover.world import World

LOSS = ["pre-demote", "post-demote", "pre-stop", "post-stop"]


@pytest.fixture
def world():
    world = World()
    with world.recording():
        yield world
        relay_log.check(world.site.history)


def play(world, *commands):
    for command in commands:
        perform(world, command)


def boot(world, count=3, options=""):
    """Make node1 the primary, and node2 its successor."""
    play(world, "service db: agent = ocf:sim:Database; standby = all", f"nodes {count} {options}")
    play(world, "score node1 10", "score node2 5", "ready")


def calls(world, name):
    actions = (entry for entry in world.entries if entry.phase is Phase.ACTION and entry.node == name)
    return [entry.text.removeprefix("db ") for entry in actions]


def notifications(world, name):
    return [call for call in calls(world, name) if "-" in call]


def kill_daemon(world, name, seconds):
    node = world.node(name)
    world.site.do(lambda: node.end("crash"))
    world.site.later(seconds, node.start)


ENDS = {
    "loss": "power-off node1",
    "crash": "crash node1 db",
    "move": "aisctl service move db node2 --no-wait",
}
MOMENTS = ("at once", "pre-demote", "post-demote", "pre-promote", "post-promote")


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("how", ["restart", variant("kill")])
@pytest.mark.parametrize(
    "moment", [variant(one, tier="ci" if one == "post-demote" else "all") for one in MOMENTS]
)
@pytest.mark.parametrize("name", ["node2", "node3"])
@pytest.mark.parametrize("end", ["loss", variant("crash"), variant("move")])
def test_daemon_restart_during_a_failover(world, end, name, moment, how):
    boot(world)
    play(world, ENDS[end])
    if moment != "at once":
        play(world, f"until {name} {moment}")
    if how == "kill":
        kill_daemon(world, name, 1.0)
    else:
        play(world, f"restart-daemon {name}")
    play(world, "settle", "settle")
    assert [call for node in ("node1", "node2", "node3") for call in calls(world, node)].count("promote") >= 1
    for replica in ("node2", "node3"):
        told = [call for call in calls(world, replica) if call in ("post-demote", "post-promote", "start")]
        assert told[-1] != "post-demote", f"{replica} follows no primary"


@pytest.fixture
def failing_replica(world, monkeypatch):
    """Boot two nodes. One monitor of node2 has then failed, and so will the next."""
    monkeypatch.setattr(Component, "known_agent", KnownAgent(has_relay_log=True))
    boot(world, 2)
    world.entries.clear()
    play(world, "fail node2 monitor 1 2")
    assert world.site.wait(60.0, lambda: any("monitor returns 1" in entry.text for entry in world.entries))


@pytest.mark.usefixtures("failing_replica")
@pytest.mark.parametrize("end", ["loss", "crash"])
def test_replica_that_notices_the_end_of_its_primary_first_keeps_its_relay_log(world, end):
    play(world, "run 1", ENDS[end], "until node2 post-demote")
    play(world, "fail node2 monitor 1 0", "settle")  # the monitor passes once the replication has ended
    assert "stop" not in calls(world, "node2")
    assert "promote" in calls(world, "node2")


@pytest.mark.usefixtures("failing_replica")
def test_replica_that_fails_beside_a_sound_primary_is_restarted(world):
    play(world, "run 5")
    assert "stop" not in calls(world, "node2")
    play(world, "until node2 stop")
    assert "post-demote" not in calls(world, "node2")


@pytest.mark.usefixtures("failing_replica")
def test_stop_does_not_wait_for_the_recovery_of_a_replica(world):
    play(world, "run 1", "aisctl node standby node2 --no-wait", "run 3")
    assert "stop" in calls(world, "node2")


@pytest.mark.tier("all")
def test_replica_that_missed_the_demotion_is_told_when_its_daemon_is_back(world):
    boot(world)
    play(world, "slow node2 promote 15", "restart-daemon node3 3", "run 0.5", "aisctl service move db node2")
    play(world, "settle")
    assert notifications(world, "node3") == ["post-demote", "post-promote"]


@pytest.mark.tier("all")
def test_replica_that_follows_a_later_promotion_gets_no_post_demote(world):
    boot(world)
    play(world, "restart-daemon node3 4", "run 0.5", "aisctl service move db node2", "settle")
    assert notifications(world, "node3") == ["post-promote"]
    play(world, "restart-daemon node3", "settle")
    assert notifications(world, "node3") == ["post-promote"]


@pytest.mark.tier("all")
@pytest.mark.parametrize("options", ["", variant("unfenced")])
def test_nothing_is_sent_before_the_lost_node_is_released(world, options):
    boot(world, options=options)
    world.site.set_fence_broken(1, not options)
    world.node("node1").is_isolated = True
    play(world, "run 3", "restart-daemon node3" if not options else "run 0", "run 2")
    if not options:
        play(world, "run 40")
    assert notifications(world, "node2") == notifications(world, "node3") == []
    world.site.set_fence_broken(1, False)
    play(world, "until node2 promote", "settle")
    assert notifications(world, "node2")[:4] == notifications(world, "node3")[:4] == LOSS


@pytest.mark.tier("all")
def test_primary_that_is_lost_after_its_demotion_is_only_reported_as_stopped(world):
    boot(world)
    play(world, "slow node1 monitor 10", "aisctl service move db node2 --no-wait", "until node2 post-demote")
    play(world, "power-off node1", "settle")
    assert notifications(world, "node2") == [*LOSS, "pre-promote", "post-promote"]


@pytest.mark.tier("all")
def test_replica_that_was_starting_is_told_of_the_loss_afterwards(world):
    boot(world)
    play(world, "score node2 none", "slow node3 start 19", "aisctl service restart db/node3 --no-wait")
    play(world, "until node3 start", "slow node2 promote 19", "power-off node1", "settle")
    after_start = calls(world, "node3")[calls(world, "node3").index("start") :]
    assert [call for call in after_start if "-" in call][:4] == LOSS


@pytest.mark.tier("all")
@pytest.mark.parametrize("trouble", ["fail node2 post-demote", "slow node2 post-demote 100"])
def test_failed_notification_is_logged_and_blocks_no_failover(world, trouble, monkeypatch):
    boot(world, 2)
    lines = []
    context = world.node("node2").executive.services[Amf.id].context
    monkeypatch.setattr(type(context), "log", lambda _, level, text: lines.append(text))
    play(world, trouble, "power-off node1", "until node2 promote")
    assert notifications(world, "node2") == [*LOSS, "pre-promote"]
    assert any(line.startswith("The post-demote notify action of db has not succeeded") for line in lines)
    world.site.history.records.clear()  # the agent has not applied the relay log


# After 7, mysqld_safe restarts the server. After 0, MariaDB accepts writes if its pre-demote has failed.
@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("status", [1, 7, 0])
@pytest.mark.parametrize("command", ["node standby node1", variant("service move db node2")])
def test_replica_follows_until_a_primary_that_was_not_demoted_has_stopped(world, command, status):
    boot(world, 2)
    play(world, "fail node1 pre-demote", f"fail node1 demote {status}", "slow node1 stop 10")
    play(world, f"aisctl {command} --no-wait")
    play(world, "until node1 stop", "run 9")
    assert "post-demote" not in calls(world, "node2")
    play(world, "until node2 promote")
    assert notifications(world, "node2") == [
        "pre-demote",
        "pre-stop",
        "post-demote",
        "post-stop",
        "pre-promote",
    ]


def test_failed_pre_demote_stops_no_replica_that_is_demoted(world):
    boot(world, 2)
    play(world, "fail node1 pre-demote", "aisctl service move db node2", "settle")
    assert "promote" in calls(world, "node2")
    assert "stop" not in calls(world, "node1")


def test_post_demote_of_an_earlier_daemon_ends_before_the_replica_is_connected(world):
    boot(world)
    play(world, "slow node3 post-demote 19", "aisctl service move db node2 --no-wait")
    play(world, "until node3 post-demote", "run 2", "restart-daemon node3", "until node3 post-promote")
    assert world.agents[world.node("node3")].running == ["post-promote"]


def test_promotion_is_announced_after_the_successors_post_demote(world):
    """In pre-promote, pgsql compares a replica with the position that the successor's post-demote has set."""
    boot(world)
    play(world, "slow node2 post-demote 10", "power-off node1", "until node3 pre-promote")
    assert notifications(world, "node2")[:4] == LOSS


@pytest.mark.tier("all")
def test_daemon_restart_lets_a_slow_failover_finish(world):
    """The next daemon would have no quorum."""
    boot(world, 2)
    play(world, "slow node2 post-demote 15", "power-off node1", "until node2 post-demote")
    play(world, "restart-daemon node2", "until node2 promote")


def test_successor_is_not_promoted_if_the_service_is_stopped_during_its_post_demote(world):
    boot(world, 2)
    play(world, "slow node2 post-demote 10", "power-off node1", "until node2 post-demote")
    play(world, "aisctl service stop db", "settle")
    assert "promote" not in calls(world, "node2")


def test_replica_that_started_during_the_promotion_gets_pre_promote(world):
    boot(world, 2)
    play(world, "slow node2 start 5", "aisctl service restart db", "settle")
    assert notifications(world, "node2")[-2:] == ["pre-promote", "post-promote"]


@pytest.mark.parametrize("command", ["node standby node1", "service stop db", "service restart db"])
def test_no_monitor_runs_between_a_demotion_and_a_stop(world, command):
    boot(world, 2)
    # The stop begins only after several intervals of the monitor.
    play(world, "slow node2 pre-stop 19", f"aisctl {command} --no-wait", "until node1 stop")
    assert "monitor" not in calls(world, "node1")[calls(world, "node1").index("demote") :]


def test_monitor_resumes_if_the_stop_is_cancelled(world, monkeypatch):
    boot(world, 2)
    # An operator has only milliseconds between the demotion and the stop, so a move stands in for that.
    answers = iter([True])
    monkeypatch.setattr(ReplicaTasks, "_is_stop_due", lambda tasks: next(answers, False))
    play(world, "aisctl service move db node2", "settle")
    assert calls(world, "node1")[1:] == ["demote", "post-demote", "pre-promote", "post-promote", "monitor"]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("cause", ["crash node1 db", "aisctl service restart db/node1 --no-wait"])
def test_crm_mon_shows_no_primary_in_post_demote(world, cause, monkeypatch):
    """Otherwise Redis's agent waits for that primary until the timeout."""
    monkeypatch.setenv("SA_AMF_COMPONENT_NAME", "safComp=Database,safSu=node2,safSg=db,safApp=db")

    def is_primary_shown():
        rows = list(status_rows(world.node("node2").executive.services[Amf.id].table))
        return any('role="Promoted"' in line for line in resource_elements(rows))

    boot(world, 2)
    assert is_primary_shown()
    play(world, cause, "until node2 post-demote")
    assert not is_primary_shown()
    play(world, "settle")
    assert is_primary_shown()


def test_attributes_of_the_most_services_fit(world):
    """The limits page states this count. An attribute without room would not be stored."""
    boot(world)
    play(world, ENDS["move"], "settle", "settle")
    count = len(world.node("node2").executive.services[Amf.id].table.attributes)
    assert count == 2 + 3 * 3
    assert count * SERVICES_TESTED <= ATTRIBUTES_MAX


def test_replica_is_told_of_a_loss_although_the_attributes_are_full(world, monkeypatch):
    monkeypatch.setattr(attributes, "ATTRIBUTES_MAX", 6)  # all but the owed notifications
    boot(world, 2)
    play(world, ENDS["loss"], "settle", "settle")
    assert calls(world, "node2")[:6] == [*LOSS, "pre-promote", "promote"]
