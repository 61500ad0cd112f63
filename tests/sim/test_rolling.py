"""The real `aisctl service restart --rolling` and `aisctl node standby --rolling` on simulated nodes."""

from __future__ import annotations

from dataclasses import replace
from itertools import count, product
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from aisexec.services.failover.amf.admin import standby_plan
from aisexec.services.failover.amf.runner import start_checks
from aisexec.services.failover.amf.runner.local_units import START_CHECKS
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.aisctl import output
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.software import Software
from aisexec_tools.sim.operations.terminal import Hung, Terminal
from aisexec_tools.sim.services.amf import program
from libais.amf_admin import Handle
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_aware_services import roles
from tests.harness.shared.sim.configurations import FENCE, TWO


def service(name, *lines):
    return "\n".join((f"service {name} {{", *lines, "}\n"))


def plain(name, *lines):
    return service(name, f"run = /bin/{name}", *lines)


OFTEN = "every = 500ms", "check_timeout = 500ms"
CHECK = "check = /bin/check", *OFTEN
AWARE = "address = 192.0.2.50/24", "run = /bin/member", *CHECK, "amf_aware = yes"
SHOPS = {
    "aware": service("shop", *AWARE),
    "failback": service("shop", *AWARE, "failback = yes"),
    "copies": plain("shop", *CHECK, "copies = all"),
    "addresses": plain("shop", *CHECK, "address = 192.0.2.50/24 192.0.2.51/24", "copies = 2"),
    "replicas": service("shop", "agent = ocf:heartbeat:pgsql", *OFTEN, "standby = all"),
}
MANY = (
    plain("db") + plain("one") + plain("two") + plain("home", "failback = yes") + plain("three")
    + plain("web", "with = db", "after = db") + plain("report", "after = db")
)  # fmt: skip
RESTART = "service restart shop --rolling"
STANDBY = "node standby alpha --rolling"


@pytest.fixture(autouse=True)
def small_batches_and_prompt_exits(monkeypatch):
    monkeypatch.setattr(program, "SLOW", 0.0)  # a simulated program's late exit would end its successor
    monkeypatch.setattr(standby_plan, "BATCH_SIZE", 2)


class Operated(Failover):
    """A running cluster with a terminal. Two nodes have fence devices."""

    def __init__(self, text, nodes=2, previous=(), inspector=()):
        super().__init__(text, nodes, **({"keys": FENCE, "quorum": TWO} if nodes == 2 else {}))
        for nodeid, node in self.nodes.items():
            node.name = NAMES[nodeid - 1]
            node.is_previous_release = node.name in previous
            node.machine.inspector = inspector
            node.options = replace(node.options, names=dict(enumerate(NAMES[:nodes], start=1)))
        self._terminal = Terminal(Site(self))
        self.start()
        self.recover()

    def recover(self, at="alpha"):
        """Wait until every service is active on a member, and nothing is changing."""

        def is_up():
            table = self.engine(at).table
            assigned = [(unit, has) for units in table.assignments for unit, has in units.items()]
            is_done = all(has.done and table.cluster.units[n].nodeid in table.present for n, has in assigned)
            return is_done and all(map(table.actives, range(len(table.assignments))))

        self.pass_time(1)
        assert self.wait(is_up, 60)
        self.pass_time(0.5)

    def aisctl(self, words, status=0, at="alpha"):
        self._first_record = len(self.history.records)
        command = self._terminal.run(self.node(at), "aisctl", *words.split())
        assert status in (None, command.status), command.errors
        return command

    def changes(self):
        """Return the starts and stops of programs and agents since the last command began."""
        return [
            (record.content[0].rpartition("=")[2], NAMES[record.incarnation[0] - 1], record.event)
            for record in self.history.records[self._first_record :]
            if isinstance(record, Notified) and record.event in ("runs", "ended")
            if not record.content[0].startswith("safComp=address")
        ]

    def stopped(self, name="shop"):
        return [node for label, node, event in self.changes() if (label, event) == (name, "ended")]

    def most_down(self, *names):
        """Return the most programs of these services that were stopped at the same time."""
        steps = [1 if event == "ended" else -1 for label, _, event in self.changes() if label in names]
        return max(sum(steps[:end]) for end in range(len(steps) + 1))

    def active(self, name="shop"):
        return next(health.active for health in self.health().services if health.name == name)


class Site:
    """What `Terminal` needs of a cluster."""

    def __init__(self, cluster):
        self._cluster = cluster
        self.history, self.mark = SimpleNamespace(logbook=[]), cluster.mark

    @property
    def now(self):
        return self._cluster.now

    def wait(self, seconds, condition=lambda: False):
        return self._cluster.wait(condition, seconds)

    def do(self, action):
        done = []
        self._cluster.later(0.0, lambda: done.append(action()))
        assert self.wait(1, lambda: bool(done))


def on_progress(beginning, action):
    """Run an action whenever the command prints a line with this beginning."""
    note = output.note
    return patch.object(output, "note", lambda text: (note(text), text.startswith(beginning) and action()))


def inject(cluster, fault, seconds, *nodes, name="shop"):
    for node in nodes or NAMES[: cluster.count]:
        cluster.node(node).guard.inject(fault, name, seconds)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize("kind", SHOPS)
def test_restart_takes_one_node_at_a_time_and_the_active_one_last(kind, nodes):
    cluster = Operated(SHOPS[kind], nodes)
    before = cluster.health().services[0].active
    cluster.aisctl(RESTART)
    assert sorted(cluster.stopped()) == sorted(NAMES[: 2 if kind == "addresses" else nodes])
    assert cluster.most_down("shop") == 1
    if kind not in ("copies", "addresses"):
        assert (cluster.stopped()[-1],) == before
        assert (cluster.active() == before) is (kind == "failback")
    assert {health.state.value for health in cluster.health().services} == {"healthy"}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize("kind", ["aware", "copies", "addresses"])
def test_broken_code_stops_one_program_however_often_it_is_deployed_and_can_be_rolled_back(kind, nodes):
    cluster = Operated(SHOPS[kind], nodes)
    survivor = "alpha" if kind == "aware" else "beta"
    inject(cluster, "fail", 1000)
    for _ in range(4):
        began = cluster.now
        assert "exited" in cluster.aisctl(RESTART, 1).errors
        assert cluster.now - began < 10
        assert survivor not in cluster.stopped()
    cluster.pass_time(3)
    inject(cluster, "fail", 0)
    cluster.aisctl(f"{RESTART} --timeout 5")
    assert survivor in cluster.stopped()


@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize("fall", [1, 100])
def test_unhealthy_successor_gives_the_service_back_to_the_old_program(fall, nodes):
    cluster = Operated(SHOPS["aware"].replace("every", f"fall = {fall}\nevery"), nodes)
    with on_progress("Watching", lambda: inject(cluster, "ill", 100, roles(cluster)["active"])):
        assert "back to alpha" in cluster.aisctl(RESTART, 1).errors
    assert roles(cluster)["active"] == "alpha"
    assert "alpha" not in cluster.stopped()


def reporting(kind):
    return Operated(SHOPS[kind].replace("every", "if_check_fails = report\nstart = 8s\nevery"))


@pytest.mark.parametrize("kind", ["copies", "aware"])
def test_restart_waits_for_a_check_that_only_reports(kind):
    cluster = reporting(kind)
    began = cluster.now
    inject(cluster, "ill", 6)
    cluster.aisctl(RESTART)
    ends = [one.at for one in cluster.history.records if isinstance(one, Notified) and one.event == "ended"]
    assert sorted(cluster.stopped()) == ["alpha", "beta"]
    assert ends[0] < began + 1 < began + 6 < ends[1]


@pytest.mark.parametrize("kind", ["copies", "aware"])
def test_restart_stops_if_a_check_that_only_reports_keeps_failing(kind):
    cluster = reporting(kind)
    began = cluster.now
    with on_progress("Restarting", lambda: inject(cluster, "ill", 1000)):
        assert "the check only reports" in cluster.aisctl(RESTART, 1).errors
    assert len(cluster.stopped()) == 1
    assert 8 < cluster.now - began < 15


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("lines", [(), ("restart_with = shop",)])
def test_next_copy_waits_for_the_services_that_restart_with_the_last(lines):
    web = plain("web", "check = /bin/check", "copies = all", "after = shop", *lines)
    cluster = Operated(SHOPS["copies"] + web)
    inject(cluster, "ill", 8, "alpha", name="web")
    began, times = cluster.now, []
    with on_progress("Restarting", lambda: times.append(cluster.now - began)):
        cluster.aisctl(RESTART)
    assert times[1] > 8
    assert cluster.stopped("web") == ["alpha", "beta"]


def test_last_old_copy_stays_if_a_new_one_fails_its_check_while_a_dependent_starts():
    web = plain("web", *CHECK, "copies = all", "after = shop")
    cluster = Operated(SHOPS["copies"].replace("every", "fall = 100\nevery") + web)
    inject(cluster, "ill", 5, "alpha", name="web")
    cluster.later(3, lambda: inject(cluster, "ill", 100, "alpha"))
    assert "alpha to recover" in cluster.aisctl(f"{RESTART} --timeout 5", 1).errors
    assert cluster.stopped() == ["alpha"]


LEADS = "node_check leads {\n run = /bin/leads\n}\n"


@pytest.mark.parametrize(
    ("text", "earlier", "reason"),
    [
        (plain("shop"), "", "no warm standby"),
        (LEADS + plain("shop", "leader_check = leads"), "", "does not choose"),
        (LEADS + SHOPS["copies"] + plain("ip", "leader_check = leads", "with = shop"), "", "does not choose"),
        (SHOPS["aware"], "node standby beta", "no standby"),
        (SHOPS["copies"], "node standby beta", "only the copy on alpha"),
        (SHOPS["aware"], "service stop shop", "not running"),
        (SHOPS["aware"], "maintenance on", "maintenance"),
        (SHOPS["copies"], "maintenance on --service shop", "maintenance"),
    ],
    ids=count(),
)
def test_refused_restart_stops_nothing(text, earlier, reason):
    cluster = Operated(text)
    if earlier:
        cluster.aisctl(earlier)
    assert reason in cluster.aisctl(RESTART, 1).errors
    assert not cluster.changes()


def test_usage_errors():
    cluster = Operated(SHOPS["aware"])
    cluster.aisctl("service restart shop/beta --rolling", output.USAGE)
    for words in (RESTART, STANDBY):
        cluster.aisctl(f"{words} --no-wait", output.USAGE)


def test_both_commands_work_beside_a_member_of_the_previous_release():
    cluster = Operated(SHOPS["aware"] + MANY, previous=["beta"])
    cluster.aisctl(RESTART)
    cluster.aisctl(STANDBY)
    assert {health.active for health in cluster.health().services} == {("beta",)}


def test_running_spare_can_be_restarted():
    cluster = Operated(SHOPS["aware"] + plain("web"), 3)
    cluster.aisctl("service restart shop/gamma")
    assert cluster.changes() == [("shop", "gamma", "ended"), ("shop", "gamma", "runs")]
    assert "not running" in cluster.aisctl("service restart web/gamma", 1).errors


@pytest.mark.parametrize("words", ["service move shop", "service move shop beta", STANDBY])
def test_failed_start_on_the_target_is_reported_at_once(words):
    cluster = Operated(plain("shop", *CHECK))
    inject(cluster, "fail", 100, "beta")
    began = cluster.now
    assert "On beta, it has failed: program" in cluster.aisctl(words, 1).errors
    assert cluster.now - began < 3
    assert cluster.runs("shop", "alpha")


@pytest.mark.parametrize("nodes", [2, 3])
def test_standby_moves_batches_and_pins_nothing(nodes):
    cluster = Operated(MANY + SHOPS["copies"] + plain("bound", "nodes = alpha"), nodes)
    lines = cluster.aisctl(STANDBY).errors.splitlines()
    assert lines[:4] == [
        "Moving report to beta, web to beta, db to beta (9 still on alpha)",
        "Moving one to beta, two to beta (6 still on alpha)",
        "Moving three to beta (4 still on alpha)",
        "Putting alpha on standby",
    ]
    assert "bound is not running any more" in lines[4]
    assert cluster.most_down("db", "one", "three", "home") == 1
    cluster.aisctl("node unstandby alpha")
    assert cluster.runs("home", "alpha")


def test_standby_restarts_a_dependent_on_another_node_only_once():
    needed = plain("db") + plain("one") + plain("two") + plain("cache")
    cluster = Operated(needed + plain("report", "after = db cache", "nodes = beta"))
    cluster.aisctl(STANDBY)
    cluster.recover()
    assert cluster.stopped("report") == ["beta"]


def test_standby_asks_for_the_verdict_before_each_batch():
    cluster = Operated(MANY)
    with on_progress("Moving", lambda: cluster.order(Operation.MAINTENANCE_ON, "three")):
        errors = cluster.aisctl(STANDBY, 1).errors
    assert errors.endswith(cluster.aisctl("node standby alpha", 1).errors)
    assert (cluster.running("db"), cluster.running("one")) == (["beta"], ["alpha"])


def test_standby_does_not_wait_for_a_service_that_cannot_start():
    cluster = Operated(MANY)
    cluster.aisctl("service stop db")
    assert "report" not in cluster.aisctl(f"{STANDBY} --timeout 3").errors


def test_final_standby_waits_for_a_dependent_on_another_node():
    cluster = Operated(plain("db", "failback = yes") + plain("report", "after = db", "nodes = beta"))
    assert "db runs on beta" in cluster.aisctl(STANDBY).output


SAMPLE = ("failback", None), ("copies", "alpha"), ("standby", None), ("standby", "beta")


def interrupt(cluster, words, step, lost):
    """Interrupt a command at its nth step. Return False if it has fewer steps.

    A step is a line of progress, or the acceptance of an operation. `lost` is aisctl's node, which then loses
    its power, or None for Ctrl-C.
    """
    steps, order = count(), Handle.order

    def on_step():
        if next(steps) == step:
            if lost:
                cluster.node(lost).power_off()
            raise Hung if lost else KeyboardInterrupt

    with (
        on_progress("", on_step),
        patch.object(Handle, "order", lambda *given: (order(*given), on_step())[0]),
    ):
        command = cluster.aisctl(words, None, at=lost or "alpha")
    assert command.status in (output.OK, output.INTERRUPTED), command.errors
    return command.status == output.INTERRUPTED


@pytest.mark.tier("all")
@pytest.mark.parametrize("nodes", [2, pytest.param(3, marks=pytest.mark.tier("all"))])
@pytest.mark.parametrize(
    ("kind", "lost"),
    [
        pytest.param(*case, marks=pytest.mark.tier("ci" if case in SAMPLE else "all"))
        for case in product(["failback", "copies", "replicas", "standby"], [None, "alpha", "beta"])
    ],
)
def test_interruption_at_any_step_leaves_nothing_stopped_and_the_command_can_be_repeated(kind, lost, nodes):
    words, other = STANDBY if kind == "standby" else RESTART, "beta" if lost == "alpha" else "alpha"
    for step in count():
        cluster = Operated(SHOPS.get(kind, MANY), nodes)
        if not interrupt(cluster, words, step, lost):
            break
        is_complete = any(line.endswith(": lock alpha") for line in cluster.log(1))
        assert len(cluster.engine(other).table.admin) <= is_complete
        if lost:
            if not is_complete:
                cluster.recover(other)
            cluster.node(lost).power_on()
            cluster.settle(cluster.nodes)
            cluster.recover(other)
        cluster.aisctl(words, at=other)
        if kind == "standby":
            cluster.recover()
            assert all("alpha" not in health.active for health in cluster.health().services)
        else:
            assert set(cluster.stopped()) == set(NAMES[:nodes])
            assert cluster.health().services[0].state.value == "healthy"
    assert step >= 6


def follower(*lines, name="vip"):
    """Return a service beside a copy. It has a program, so that `changes` shows it."""
    return plain(name, "with = shop", *lines)


def restarts_beside(cluster, name, node):
    """Return the nodes on which a copy has stopped beside a follower that began on `node`."""
    found = []
    for label, where, event in cluster.changes():
        if (label, event) == (name, "runs"):
            node = where
        elif (label, where, event) == ("shop", node, "ended"):
            found.append(node)
    return found


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("nodes", "line", "left"),
    [
        (3, "address = 192.0.2.60/24", ["alpha"]),
        (2, "after = shop", ["alpha"]),
        (2, "optional = yes", ["alpha"]),
        (2, "failback = yes", ["alpha", "beta"]),
    ],
)
def test_follower_moves_to_a_restarted_copy_first(nodes, line, left):
    cluster = Operated(SHOPS["copies"] + follower(line) + plain("log", "with = vip shop"), nodes)
    assert "warning" not in cluster.aisctl(RESTART).errors.lower()
    assert cluster.stopped() == [*NAMES[1:nodes], "alpha"]
    for name in ("vip", "log"):
        assert cluster.stopped(name) == left
        assert not restarts_beside(cluster, name, "alpha")


@pytest.mark.parametrize("line", ["nodes = beta alpha\nfailback = yes", "prefer_apart = vip"])
def test_followers_on_every_copy_end_where_they_began(line):
    cluster = Operated(SHOPS["copies"] + follower("failback = yes") + follower(line, name="other"))
    cluster.aisctl(RESTART)
    for name, home in (("vip", "alpha"), ("other", "beta")):
        assert not restarts_beside(cluster, name, home)
        assert cluster.active(name) == (home,)


def test_follower_prefers_a_restarted_copy_to_a_less_busy_one():
    others = follower("nodes = beta gamma alpha", name="two") + follower("nodes = gamma alpha", name="three")
    cluster = Operated(SHOPS["copies"] + follower() + others + follower(name="four"), 3)
    cluster.aisctl(RESTART)
    assert cluster.stopped("two") == ["beta"]
    assert cluster.active("two") == ("alpha",)


@pytest.mark.parametrize(
    "text",
    [
        SHOPS["copies"] + follower("nodes = alpha"),
        SHOPS["copies"] + follower() + plain("other", "apart = vip"),
        SHOPS["copies"] + follower() + plain("other", "with = vip", "optional = yes", "nodes = alpha"),
        plain("shop", *CHECK, "copies = all", "after = vip") + follower(),
    ],
    ids=["bound", "apart", "optional", "needed"],
)
def test_follower_stays_with_a_warning_if_its_move_is_impossible_or_would_stop_a_service(text):
    cluster = Operated(text)
    assert "vip stays on alpha" in cluster.aisctl(RESTART).errors
    assert cluster.stopped() == ["beta", "alpha"]
    assert not cluster.stopped("vip")


def test_copy_keeps_running_if_its_follower_fails_to_move():
    cluster = Operated(SHOPS["copies"] + follower(*CHECK))
    inject(cluster, "fail", 100, "beta", name="vip")
    assert "the move of vip to beta has failed" in cluster.aisctl(RESTART, 1).errors
    assert cluster.runs("vip", "alpha")
    assert cluster.stopped() == ["beta"]


def test_timeout_names_the_failing_check_and_leaves_the_follower_on_old_code():
    cluster = Operated(SHOPS["copies"].replace("every", "start = 90s\nevery") + follower())
    with on_progress("Restarting", lambda: inject(cluster, "ill", 100, "beta")):
        for _ in range(2):
            errors = cluster.aisctl(f"{RESTART} --timeout 4", 1).errors
            assert "on beta (program has not passed its check yet: /bin/check exited with status 1" in errors
            assert all(node == "beta" for _, node, _ in cluster.changes())
    assert cluster.active("vip") == ("alpha",)
    assert cluster.health().services[0].in_transition
    inject(cluster, "ill", 0)
    cluster.aisctl(RESTART)


def test_timeout_of_a_retry_names_the_failing_check():
    cluster = Operated(SHOPS["copies"].replace("every", "start = 4s\nevery"))
    with on_progress("Restarting", lambda: inject(cluster, "ill", 100, "alpha")):
        for timeout in (10, 2, 2, 2, 2):
            assert "/bin/check exited" in cluster.aisctl(f"{RESTART} --timeout {timeout}", 1).errors


@pytest.mark.tier("all")
@pytest.mark.parametrize("lost", [None, pytest.param("alpha", marks=pytest.mark.tier("all"))])
def test_interruption_at_any_step_leaves_the_follower_running(lost):
    for step in count():
        cluster = Operated(SHOPS["copies"] + follower("failback = yes"))
        if not interrupt(cluster, RESTART, step, lost):
            break
        cluster.recover("beta")
        if lost:
            cluster.node(lost).power_on()
            cluster.settle(cluster.nodes)
            cluster.recover("beta")
        (node,) = cluster.active("vip")
        cluster.aisctl(RESTART)
        assert sorted(cluster.stopped()) == ["alpha", "beta"]
        assert not restarts_beside(cluster, "vip", node)
    assert step >= 10


def test_interrupted_command_says_how_to_return_a_follower():
    def press_ctrl_c():
        raise KeyboardInterrupt

    cluster = Operated(SHOPS["copies"] + follower("failback = yes"))
    with on_progress("Restarting the copy of shop on alpha", press_ctrl_c):
        assert "`aisctl service move vip alpha`" in cluster.aisctl(RESTART, output.INTERRUPTED).errors


def test_hanging_start_check_does_not_delay_a_rolling_restart(monkeypatch):
    find = Software._find

    def hang(process):
        """Survive even SIGKILL."""
        process.waits += 1

    def find_check(software, process):
        return hang if process.component == START_CHECKS else find(software, process)

    def duration(cluster):
        began = cluster.now
        cluster.aisctl(RESTART)
        assert cluster.stopped() == ["beta", "alpha"]
        assert not restarts_beside(cluster, "vip", "alpha")
        return cluster.now - began

    text = SHOPS["copies"] + follower()
    usual = duration(Operated(text))
    monkeypatch.setattr(Software, "_find", find_check)
    monkeypatch.setattr(start_checks, "FIRST_DELAY", 1.0)
    monkeypatch.setattr(start_checks, "TIMEOUT", 1.0)
    cluster = Operated(text, inspector=("inspector",))
    assert cluster.wait(lambda: cluster.engine().table.findings, 10)
    assert duration(cluster) == pytest.approx(usual, abs=0.5)
