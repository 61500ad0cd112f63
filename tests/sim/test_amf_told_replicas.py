"""A replica is told of its primary until that has succeeded. Like Redis, it copies nothing before."""

import pytest

from aisexec.config.types.cluster import META
from aisexec.services.failover.amf.cluster.keeping_up import LAG_MAX
from aisexec.services.failover.amf.limits import FOLLOW_TIME, MOVE_WAIT_MAX
from aisexec.services.failover.amf.replica.own_attributes import OwnView
from aisexec.services.failover.amf.runner.replica_notifications import Follower
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster import agents
from aisexec_tools.sim.cluster.software import Software
from tests.harness.failover import NAMES
from tests.harness.shared.sim.amf_promotion import DB, events, promoted
from tests.harness.shared.sim.replicated_database import Database
from tests.sim.pairs.planned import steps
from tests.sim.pairs.planned.checkers import no_write_is_lost
from tests.sim.pairs.planned.cluster import DB as SQL
from tests.sim.pairs.planned.cluster import Cluster
from tests.sim.pairs.planned.machines import TIMEOUTS
from tests.sim.pairs.planned.play import Operator
from tests.sim.pairs.planned.table import Pair

# The data, with the slow machines of the planned pairs.


class Moves:
    """Three nodes, or two, and a database whose second move shows what the first has left behind."""

    def __init__(self, count, **seconds):
        pairs = (Pair.named(f"database-move-move-after-{seed}") for seed in range(100))
        self.cluster = cluster = Cluster(next(pair for pair in pairs if len(pair.nodes) == count))
        self.operator = Operator(cluster)
        self.operator.wait_for_rest("the start")
        (self.old,) = cluster.hosts(SQL)
        self.new, *self.others = (node for node in cluster.nodes if node is not self.old)
        times = dict.fromkeys(TIMEOUTS, 0.1) | {name.replace("_", " "): at for name, at in seconds.items()}
        for kernel in cluster.kernels.values():
            kernel.set_times(times)

    def move(self, node):
        assert steps._move(self.cluster, SQL, node)

    def wait_for_action(self, node, action):
        assert self.cluster.site.wait(60.0, lambda: action in self.cluster.kernels[node].activity)

    def assert_nothing_is_lost_by_moving_to(self, node):
        self.operator.wait_for_rest("the first move")
        self.move(node)
        self.operator.wait_for_rest("the second move")
        self.cluster.site.end()
        assert not list(no_write_is_lost(self.cluster))
        assert not self.cluster.misplacements


def test_slow_step_below_the_agent_loses_no_write():
    moves = Moves(2, step_start=3.0)
    moves.move(moves.new)
    moves.wait_for_action(moves.new, "promote")
    assert moves.cluster.site.wait(2.0, lambda: moves.old.nodeid in moves.cluster.database.sources)
    assert moves.cluster.kernels[moves.new].activity, "the step is still starting"
    moves.assert_nothing_is_lost_by_moving_to(moves.old)


def test_daemon_restart_during_the_promotion_loses_no_write():
    moves = Moves(2, promote=0.5)
    moves.move(moves.new)
    moves.wait_for_action(moves.new, "promote")
    moves.cluster.site.do(lambda: moves.old.restart(1.0))
    moves.operator.wait_until(moves.cluster.site.now + 5.0)
    moves.assert_nothing_is_lost_by_moving_to(moves.old)


@pytest.mark.tier("all")
def test_replica_that_starts_during_the_promotion_loses_no_write():
    moves = Moves(3, start=8.0)
    (late,) = moves.others
    assert moves.cluster.aisctl("service", "restart", f"{SQL}/{late.name}", "--no-wait").status == 0
    moves.wait_for_action(late, "start")
    moves.move(moves.new)
    assert moves.cluster.site.wait(60.0, lambda: moves.cluster.hosts(SQL) == [moves.new])
    assert "start" in moves.cluster.kernels[late].activity
    moves.assert_nothing_is_lost_by_moving_to(late)


def test_promotion_on_the_same_node_loses_no_write():
    moves = Moves(2)
    assert moves.cluster.aisctl("service", "restart", f"{SQL}/{moves.old.name}", "--no-wait").status == 0
    moves.assert_nothing_is_lost_by_moving_to(moves.new)


# The notifications.


class Notifications:
    """Records the notifications of promotions, and lets them fail on some nodes."""

    def __init__(self, monkeypatch):
        self.times = {name: [] for name in NAMES}
        self.statuses = {}
        """The exit status on each node where it is not 0. With None, the action hangs."""
        usual = Software._run

        def run(software, process):
            kind = [process.env.get(f"{META}notify_{name}") for name in ("type", "operation")]
            if process.argv[-1] != "notify" or kind != ["post", "promote"]:
                return usual(software, process)
            name = process.env[f"{META}on_node"]
            self.times[name].append(self.cluster.now if hasattr(self, "cluster") else 0.0)
            status = self.statuses.get(name, 0)
            return None if status is None else process.finish(0.0, status, "")

        monkeypatch.setattr(Software, "_run", run)

    def start(self, service=DB):
        database = Database("three", service)
        self.cluster = database.cluster
        self.old = database.first
        self.new, self.third = database.others
        for times in self.times.values():
            times.clear()
        return self.cluster

    def move_without(self, *names, seconds=1.0):
        self.statuses = dict.fromkeys(names, 1)
        assert self.cluster.order(Operation.SI_SWAP, "db", self.new) == "OK"
        assert self.cluster.wait(lambda: promoted(self.cluster) == [self.new], 5.0)
        self.cluster.pass_time(seconds)

    def is_current(self, name):
        table = self.cluster.engine(self.new).table
        return table.data_state(table.cluster.groups[0], NAMES.index(name) + 1) is DataState.CURRENT

    @property
    def status(self):
        return self.cluster.health().services[0]


@pytest.fixture
def told(monkeypatch):
    return Notifications(monkeypatch)


@pytest.mark.tier("all")
def test_failed_notification_is_repeated_with_a_back_off(told):
    cluster = told.start()
    told.move_without(told.third)
    assert told.status.state is Health.DEGRADED
    assert f"{told.third}, its replica has not been told" in told.status.reason
    assert told.is_current(told.third)
    cluster.pass_time(LAG_MAX + 2)
    assert not told.is_current(told.third)
    first, *later = told.times[told.third]
    assert [round(at - first) for at in later] == [1, 3, 7]
    told.statuses.clear()
    cluster.pass_time(9)
    assert told.is_current(told.third)
    assert told.status.state is Health.HEALTHY
    assert len(told.times[told.old]) == 1


def test_stale_replica_is_not_current_before_it_is_told(told):
    told.start()
    told.move_without(told.old)
    assert not told.is_current(told.old)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("who", ["new", "third"])
@pytest.mark.parametrize("status", [0, 1])
def test_what_was_told_outlasts_a_daemon_restart(told, who, status):
    cluster = told.start()
    told.move_without(*[told.third] * status, seconds=2.0)
    begin = len(cluster.history.records)
    told.times[told.third].clear()
    cluster.node(getattr(told, who)).restart(0.3)
    cluster.pass_time(LAG_MAX + 3)
    assert bool(told.times[told.third]) == bool(status)
    assert told.is_current(told.third) != bool(status)
    assert events(cluster, begin) == []


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("scope", ["db", "cluster", "node"])
def test_nothing_is_repeated_in_maintenance(told, scope):
    cluster = told.start()
    told.move_without(told.third, seconds=0.5)
    entity = told.third if scope == "node" else scope
    assert cluster.order(Operation.MAINTENANCE_ON, entity) == "OK"
    told.times[told.third].clear()
    told.statuses.clear()
    cluster.pass_time(4)
    assert not told.times[told.third]
    assert cluster.order(Operation.MAINTENANCE_OFF, entity) == "OK"
    cluster.pass_time(2)
    assert len(told.times[told.third]) == 1


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("command", ["move", "standby"])
@pytest.mark.parametrize("recovers", [True, False])
def test_planned_move_waits_and_is_then_refused(told, command, recovers):
    cluster = told.start()
    told.move_without(told.old, told.third, seconds=LAG_MAX)
    if recovers:
        told.statuses.clear()
    begin, began = len(cluster.history.records), cluster.now
    if command == "move":
        answer = cluster.order(Operation.SI_SWAP, "db", told.third)
    else:
        answer = cluster.order(Operation.LOCK, told.new)
    if recovers:
        assert answer == "OK"
        assert cluster.wait(lambda: promoted(cluster) not in ([], [told.new]), 5.0)
    else:
        assert "has not been told of the primary" in answer
        assert cluster.now - began == pytest.approx(MOVE_WAIT_MAX, abs=0.5)
        assert events(cluster, begin) == []


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("operation", ["stop", "promotion"])
def test_hung_repetition_holds_up_nothing(told, operation):
    cluster = told.start(DB.replace("standby", "timeouts = notify=90s\nstandby"))
    told.move_without(told.third, seconds=0.5)
    told.statuses[told.third] = None
    cluster.pass_time(2)
    assert len(told.times[told.third]) == 2
    if operation == "stop":
        assert cluster.order(Operation.LOCK, told.third) == "OK"
        assert cluster.wait(lambda: told.third not in cluster.running("db", "pgsql"), 2.0)
    else:
        assert cluster.order(Operation.SI_SWAP, "db", told.old) == "OK"
        assert cluster.wait(lambda: promoted(cluster) == [told.old], 2.0)


@pytest.mark.tier("all")
def test_crash_just_after_the_promotion_fails_over(told):
    cluster = told.start()
    told.move_without(told.old, told.third)
    cluster.node(told.new).power_off()
    assert cluster.wait(lambda: told.third in promoted(cluster), 20.0)


def test_planned_demotion_makes_an_untold_replica_stale_at_once(told):
    cluster = told.start()
    told.move_without(told.third, seconds=0.5)
    assert told.is_current(told.third)
    assert cluster.order(Operation.LOCK, "db") == "OK"
    assert cluster.wait(lambda: not cluster.running("db", "pgsql"), 2.0)
    assert not told.is_current(told.third)
    assert told.is_current(told.old)


@pytest.mark.parametrize("kind", ["no action", "unimplemented"])
def test_replica_stays_current_if_the_rule_does_not_apply(told, monkeypatch, kind):
    if kind == "no action":
        monkeypatch.setattr(agents, "METADATA", agents.METADATA.replace('name="notify"', 'name="other"'))
    cluster = told.start()
    told.statuses = dict.fromkeys(NAMES, 3 if kind == "unimplemented" else 1)
    assert cluster.order(Operation.SI_SWAP, "db", told.new) == "OK"
    cluster.pass_time(LAG_MAX + 2)
    assert all(map(told.is_current, (told.old, told.new, told.third)))


def start_without_views(told, monkeypatch):
    """A replica that was started by hand has no view."""
    with monkeypatch.context() as previous:
        previous.setattr(OwnView, "_report", lambda view: None)
        return told.start()


@pytest.mark.tier("all")
@pytest.mark.parametrize("in_maintenance", [False, True])
def test_upgrade_restarts_notifies_and_degrades_nothing(told, monkeypatch, in_maintenance):
    """The `mysql` agent would reset a replica that follows to the position of the promotion."""
    cluster = start_without_views(told, monkeypatch)
    begin = len(cluster.history.records)
    if in_maintenance:
        assert cluster.order(Operation.MAINTENANCE_ON, "db") == "OK"
    for name in (told.new, told.old, told.third):
        cluster.node(name).restart(0.3)
        cluster.pass_time(2)
    cluster.pass_time(FOLLOW_TIME)
    assert not cluster.engine(told.new).table.troubles
    if in_maintenance:
        assert cluster.order(Operation.MAINTENANCE_OFF, "db") == "OK"
    cluster.pass_time(2)
    assert not any(told.times.values())
    assert all(map(told.is_current, (told.old, told.new, told.third)))
    assert told.status.state is Health.HEALTHY
    assert events(cluster, begin) == []


@pytest.mark.tier("all")
@pytest.mark.parametrize("kind", ["usual", "missed", "in maintenance"])
def test_first_promotion_after_an_upgrade_is_repeated_until_it_succeeds(told, monkeypatch, kind):
    cluster = start_without_views(told, monkeypatch)
    if kind == "in maintenance":
        assert cluster.order(Operation.MAINTENANCE_ON, told.third) == "OK"
    cluster.node(told.third).restart(0.3)
    cluster.pass_time(2)
    if kind == "missed":
        monkeypatch.setattr(Follower, "on_announced", lambda follower, message: True)
    told.move_without(told.third)
    if kind == "in maintenance":
        assert cluster.order(Operation.MAINTENANCE_OFF, told.third) == "OK"
    cluster.pass_time(LAG_MAX + 1)
    assert not told.is_current(told.third)
    told.statuses.clear()
    assert cluster.wait(lambda: told.is_current(told.third), 10.0)


def test_what_was_told_before_a_reboot_makes_no_replica_current(told, monkeypatch):
    cluster = told.start()
    cluster.node(told.third).power_off()
    cluster.pass_time(LAG_MAX + 5)
    assert not told.is_current(told.third)
    usual = Software._run
    delayed = []

    def run(software, process):
        return delayed.append(process) if process.argv[-1] == "meta-data" else usual(software, process)

    monkeypatch.setattr(Software, "_run", run)
    cluster.node(told.third).power_on()
    assert cluster.wait(lambda: delayed, 20.0)
    assert not cluster.wait(lambda: told.is_current(told.third), 2.0)


def test_hung_repetition_after_a_daemon_restart_holds_up_no_stop(told):
    cluster = told.start(DB.replace("standby", "timeouts = notify=90s\nstandby"))
    told.move_without(told.third, seconds=0.5)
    told.statuses[told.third] = None
    told.times[told.third].clear()
    cluster.node(told.third).restart(0.3)
    assert cluster.wait(lambda: told.times[told.third], 5.0)
    cluster.pass_time(1)
    assert cluster.order(Operation.LOCK, told.third) == "OK"
    assert cluster.wait(lambda: told.third not in cluster.running("db", "pgsql"), 2.0)
