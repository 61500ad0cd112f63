"""A shutdown or a daemon restart waits for slow actions, and so kills nothing and gets no node fenced."""

from itertools import pairwise

import pytest

from aisexec.exit_limits import PROGRAMS_END_TIMEOUT
from aisexec.services.failover.amf.cluster.exit import waits
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.agents import is_agent_action
from aisexec_tools.sim.guard.machine import service_of
from tests.conftest import variant
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_promotion import promoted
from tests.harness.shared.sim.configurations import FENCE, TWO

DB = """
service db {
    agent = ocf:heartbeat:pgsql
    standby = all
    start = 120s
    stop = 30s
    timeouts = promote=120s demote=120s
}
"""
SLOW = 110.0


def service(name, nodes, more=""):
    times = "start = 120s\n stop = 120s"
    return f"service {name} {{\n agent = ocf:sim:App\n {times}\n nodes = {nodes}\n {more}\n}}\n"


class Slow(Failover):
    """A cluster with fence devices, in which chosen actions of agents take time."""

    def __init__(self, text, nodes=2):
        super().__init__(text, nodes, FENCE, **({"quorum": TWO} if nodes == 2 else {}))
        self.begun = []
        self.finished = []
        for node in self.nodes.values():
            node.stop_scale = 1.0
        self.start()
        self.pass_time(5)

    def delay(self, name, service, action, seconds=SLOW):
        """Let each such action on a node take `seconds`."""
        kernel = self.node(name).guard.kernel
        find_usual = kernel.find_program

        def find(process):
            usual = find_usual(process)
            is_action = is_agent_action(process.argv) and process.argv[-1] == action
            if not (is_action and service_of(process.component) == service):
                return usual

            def finish():
                self.finished.append((service, action))
                usual(process)

            self.begun.append((service, action))
            return lambda process: process.after(seconds, finish)

        kernel.find_program = find

    def roles(self):
        """Return the nodes of the primary and of a replica."""
        (primary,) = promoted(self)
        return primary, next(name for name in NAMES if name != primary)

    def await_action(self):
        assert self.wait(lambda: self.begun, 20)
        self.pass_time(2)

    def seconds_until_exit(self, name):
        began = self.now
        assert self.wait(lambda: not self.node(name).up, 2 * SLOW + 10)
        return self.now - began

    def reason(self, name, at):
        return next(node.reason for node in self.health(at).nodes if node.name == name)

    def assert_no_harm(self):
        self.pass_time(15)
        assert self.finished == self.begun, "an action was killed"
        assert not self.fence_devices.switched


def with_starting_replica(seconds=SLOW):
    cluster = Slow(DB)
    primary, replica = cluster.roles()
    assert cluster.order(Operation.LOCK, replica) == "OK"
    cluster.pass_time(2)
    cluster.delay(replica, "db", "start", seconds)
    assert cluster.order(Operation.UNLOCK, replica) == "OK"
    cluster.await_action()
    return cluster, primary, replica


# Shutdowns.


@pytest.mark.parametrize("moment", ["synchronisation", "start of the guard"])
def test_shutdown_just_after_a_join_is_announced(moment):
    cluster = Slow(service("base", "alpha beta gamma"), nodes=3)
    beta, gamma = cluster.node("beta"), cluster.node("gamma")
    gamma.leave()
    cluster.seconds_until_exit("gamma")
    cluster.pass_time(1)
    gamma.start()
    if moment == "synchronisation":
        assert cluster.wait(lambda: beta.executive.sync.running, 5)
        name = "beta"
    else:
        assert cluster.wait(lambda: gamma.serving, 5)
        name = "gamma"
    cluster.node(name).leave()
    assert cluster.seconds_until_exit(name) < 1
    cluster.assert_no_harm()
    assert cluster.reason(name, at="alpha") == "It has left cleanly."


@pytest.mark.tier("all")
def test_shutdown_waits_for_the_start_of_a_replica():
    cluster, primary, replica = with_starting_replica()
    cluster.node(replica).leave()
    cluster.pass_time(5)
    reasons = {cluster.reason(replica, at) for at in (primary, replica)}
    assert cluster.seconds_until_exit(replica) == pytest.approx(SLOW - 7, abs=1)
    cluster.assert_no_harm()
    assert reasons == {f"It is shutting down, and waits for the start of db on {replica}."}
    assert cluster.reason(replica, at=primary) == "It has left cleanly."


@pytest.mark.tier("all")
def test_shutdown_waits_for_a_hung_start_only_until_its_timeout():
    cluster, primary, replica = with_starting_replica(seconds=1000)
    cluster.node(replica).leave()
    assert cluster.seconds_until_exit(replica) == pytest.approx(118, abs=1)
    cluster.pass_time(15)
    assert cluster.reason(replica, at=primary) == "It has left cleanly."


@pytest.mark.tier("all")
@pytest.mark.parametrize("node", ["beta", variant("alpha")])
def test_shutdown_waits_for_a_dependent(node):
    cluster = Slow(service("base", "alpha") + service("shop", node, "after = base"))
    cluster.delay(node, "shop", "stop")
    cluster.delay("alpha", "base", "stop", 1)
    cluster.node("alpha").leave()
    cluster.pass_time(40)
    reason = cluster.reason("alpha", at="beta")
    assert cluster.seconds_until_exit("alpha") == pytest.approx(SLOW + 1 - 40, abs=1)
    cluster.assert_no_harm()
    assert [name for name, _ in cluster.finished] == ["shop", "base"]
    assert reason == f"It is shutting down, and waits for the stop of shop on {node}."


@pytest.mark.tier("all")
def test_shutdown_does_not_wait_for_an_unrelated_service_on_another_node():
    cluster = Slow(service("base", "alpha") + service("other", "beta"))
    cluster.delay("beta", "other", "stop")
    assert cluster.order(Operation.LOCK, "other") == "OK"
    cluster.await_action()
    cluster.node("alpha").leave()
    assert cluster.seconds_until_exit("alpha") < 1


@pytest.mark.tier("all")
def test_shutdown_waits_for_a_promotion_and_then_for_the_demotion():
    cluster = Slow(DB)
    primary, replica = cluster.roles()
    cluster.delay(replica, "db", "promote")
    cluster.delay(replica, "db", "demote")
    assert cluster.order(Operation.SI_SWAP, "db", replica) == "OK"
    cluster.await_action()
    cluster.node(replica).leave()
    assert cluster.seconds_until_exit(replica) == pytest.approx(2 * SLOW - 2, abs=1)
    assert cluster.wait(lambda: promoted(cluster) == [primary], 1)
    cluster.assert_no_harm()
    assert cluster.finished == [("db", "promote"), ("db", "demote")]
    assert cluster.reason(replica, at=primary) == "It has left cleanly."


@pytest.mark.parametrize("ending", ["timeout", "shutdown"])
def test_shutdown_of_a_primary_does_not_wait_for_ever_for_a_successor(monkeypatch, ending):
    monkeypatch.setattr(waits, "SUCCESSOR_WAIT_MAX", 8)
    cluster, primary, replica = with_starting_replica()
    cluster.node(primary).leave()
    cluster.pass_time(3)
    assert promoted(cluster) == [primary]
    assert cluster.reason(primary, at=primary).endswith("waits for a current replica of db.")
    if ending == "shutdown":
        cluster.node(replica).leave()
    assert cluster.seconds_until_exit(primary) == pytest.approx(5 if ending == "timeout" else 0, abs=1)


@pytest.mark.tier("all")
def test_shutdown_of_a_replica_waits_for_the_demotion_of_its_primary():
    cluster = Slow(DB)
    primary, replica = cluster.roles()
    cluster.delay(primary, "db", "demote")
    assert cluster.order(Operation.LOCK, "db") == "OK"
    cluster.await_action()
    cluster.node(replica).leave()
    cluster.pass_time(SLOW - 5)
    assert replica in cluster.running("db", "pgsql")
    assert cluster.reason(replica, at=primary).endswith(f"waits for the demote of db on {primary}.")
    assert cluster.seconds_until_exit(replica) == pytest.approx(3, abs=1)
    cluster.assert_no_harm()


@pytest.mark.tier("all")
def test_shutdown_extends_no_lease_and_delays_no_takeover():
    def takeover_time(*, shuts_down):
        cluster = Slow(service("web", "alpha beta"), nodes=3)
        cluster.delay("alpha", "web", "stop")
        if shuts_down:
            cluster.node("alpha").leave()
        cluster.pass_time(PROGRAMS_END_TIMEOUT + 5)
        cluster.partition([1], [2, 3])
        began = cluster.now
        assert cluster.wait(lambda: "beta" in cluster.running("web", "App"), SLOW)
        assert cluster.running("web", "App") == ["beta"]
        return cluster.now - began

    assert takeover_time(shuts_down=True) == pytest.approx(takeover_time(shuts_down=False), abs=0.5)


@pytest.mark.tier("all")
def test_failed_stop_ends_the_wait_for_other_actions():
    cluster = Slow(service("web", "alpha") + service("bad", "alpha"), nodes=1)
    cluster.delay("alpha", "web", "stop")
    cluster.node("alpha").guard.inject("stuck", "bad", 1000)
    cluster.node("alpha").leave()
    assert cluster.seconds_until_exit("alpha") == pytest.approx(PROGRAMS_END_TIMEOUT, abs=2)


# Restarts of the daemon.


@pytest.mark.tier("all")
def test_restart_waits_for_the_start_of_a_replica():
    cluster, _, replica = with_starting_replica(seconds=20)
    cluster.node(replica).restart(away=0.3)
    cluster.pass_time(5)
    reason = cluster.reason(replica, at=replica)
    cluster.pass_time(10)
    cluster.assert_no_harm()
    assert cluster.begun == [("db", "start")]
    assert sorted(cluster.running("db", "pgsql")) == ["alpha", "beta"]
    assert reason == f"Its daemon is about to exit, and waits for the start of db on {replica}."


@pytest.mark.tier("all")
@pytest.mark.parametrize("action", ["demote", "stop", "promote"])
@pytest.mark.parametrize("restarts_actor", [True, False])
def test_restart_during_a_switchover(action, restarts_actor):
    cluster = Slow(DB)
    primary, replica = cluster.roles()
    for name, slow_action in ((primary, "demote"), (primary, "stop"), (replica, "promote")):
        cluster.delay(name, "db", slow_action, 25)
    assert cluster.order(Operation.LOCK, primary) == "OK"
    assert cluster.wait(lambda: ("db", action) in cluster.begun, 100)
    cluster.pass_time(2)
    name = replica if (action == "promote") is restarts_actor else primary
    incarnation = cluster.node(name).incarnation
    cluster.node(name).restart(away=0.3)
    cluster.pass_time(75)
    cluster.assert_no_harm()
    assert cluster.node(name).incarnation != incarnation
    assert sorted(name for _, name in cluster.finished) == ["demote", "promote", "stop"]
    assert promoted(cluster) == cluster.running("db", "pgsql") == [replica]


@pytest.mark.tier("all")
@pytest.mark.parametrize("in_maintenance", [False, True])
def test_exiting_daemon_begins_no_start_that_it_would_interrupt(in_maintenance):
    cluster = Slow(service("base", "alpha") + service("shop", "alpha", "after = base"))
    assert cluster.order(Operation.LOCK, "base") == "OK"
    cluster.pass_time(2)
    cluster.delay("alpha", "base", "start", 20)
    cluster.delay("alpha", "shop", "start", 20)
    assert cluster.order(Operation.UNLOCK, "base") == "OK"
    cluster.await_action()
    if in_maintenance:
        assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
        cluster.pass_time(1)
        cluster.node("alpha").leave()
    else:
        cluster.node("alpha").restart(away=0.3)
    cluster.pass_time(40)
    cluster.assert_no_harm()
    assert [name for name, _ in cluster.finished] == (["base"] if in_maintenance else ["base", "shop"])
    assert cluster.running("base", "App") == ["alpha"]


@pytest.mark.tier("all")
def test_restart_does_not_wait_for_the_retries_of_a_failed_start():
    cluster, _, replica = with_starting_replica(seconds=1000)
    cluster.node(replica).restart(away=0.3)
    assert cluster.seconds_until_exit(replica) == pytest.approx(118, abs=1)


# Chains of dependencies.

CHAIN = ["base", "db", "shop", "proxy"]


def chain(nodes=2, more=""):
    """Return a cluster in which only the first service runs on alpha, and the last one stops most slowly."""
    others = (service(name, "beta", f"after = {needed}") for needed, name in pairwise(CHAIN))
    cluster = Slow(service("base", "alpha beta", more) + "".join(others), nodes)
    for seconds, name in enumerate(CHAIN, start=1):
        cluster.delay("alpha" if name == "base" else "beta", name, "stop", seconds)
    return cluster


def runs_on_beta(cluster, names):
    return all(cluster.running(name, "App") == ["beta"] for name in names)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("act", ["standby", "shutdown", "move", "stop"])
def test_chain_stops_from_its_end(act):
    cluster = chain()
    if act == "shutdown":
        cluster.node("alpha").leave()
    elif act == "move":
        assert cluster.order(Operation.SI_SWAP, "base", "beta") == "OK"
    else:
        assert cluster.order(Operation.LOCK, "alpha" if act == "standby" else "base") == "OK"
    assert cluster.wait(lambda: len(cluster.finished) == len(CHAIN), 11)
    assert cluster.begun == cluster.finished == [(name, "stop") for name in reversed(CHAIN)]
    assert act == "stop" or cluster.wait(lambda: runs_on_beta(cluster, CHAIN), 2)


def test_chain_starts_again_if_its_stop_is_undone():
    cluster = chain()
    assert cluster.order(Operation.LOCK, "base") == "OK"
    cluster.pass_time(5)
    assert cluster.order(Operation.UNLOCK, "base") == "OK"
    assert cluster.wait(lambda: runs_on_beta(cluster, CHAIN[1:]), 5)
    assert cluster.finished == [("proxy", "stop"), ("shop", "stop")]


def test_chain_does_not_wait_for_an_indirect_dependent_that_is_stuck():
    others = (service(name, "gamma", f"after = {needed}") for needed, name in pairwise(CHAIN[:-1]))
    text = service("base", "alpha beta") + "".join(others) + service("proxy", "beta", "after = shop")
    cluster = Failover(text).start()
    assert cluster.wait(lambda: runs_on_beta(cluster, ["proxy"]), 10)
    cluster.node("beta").guard.inject("stuck", "proxy", 1000)
    assert cluster.order(Operation.LOCK, "base") == "OK"
    assert cluster.wait(lambda: not cluster.running("base", "App"), 15)


def test_chain_does_not_wait_after_a_failure():
    cluster = chain()
    cluster.node("alpha").power_off()
    assert cluster.wait(lambda: cluster.finished, 60)
    assert cluster.finished == [("db", "stop")]
    assert cluster.running("base", "App") == ["beta"]


def test_chain_does_not_delay_the_move_from_a_dead_link():
    cluster = chain(more="address = 192.0.2.10/24 eth1")
    cluster.node("alpha").guard.kernel.set_carrier("eth1", is_up=False)
    assert cluster.wait(lambda: cluster.finished, 15)
    assert cluster.finished == [("db", "stop")]


def test_chain_keeps_running_behind_a_node_in_maintenance():
    dependents = service("db", "gamma", "after = base") + service("shop", "beta", "after = db")
    cluster = Slow(service("base", "alpha beta") + dependents, nodes=3)
    assert cluster.order(Operation.MAINTENANCE_ON, "gamma") == "OK"
    assert cluster.order(Operation.LOCK, "alpha") == "OK"
    assert not cluster.wait(lambda: not runs_on_beta(cluster, ["shop"]), 3)
    assert cluster.order(Operation.MAINTENANCE_OFF, "gamma") == "OK"
    assert cluster.wait(lambda: runs_on_beta(cluster, ["base", "shop"]), 5)


def test_stop_order_does_not_follow_every_path_of_the_dependencies(monkeypatch):
    names = [f"app{number}" for number in range(14)]
    lines = ["", *(f"after = {' '.join(names[:count])}" for count in range(1, len(names)))]
    cluster = Slow("".join(service(name, "beta", line) for name, line in zip(names, lines, strict=True)))
    assert runs_on_beta(cluster, names)
    examined = []
    is_stalled = Table.is_stalled

    def examine(table, unit):
        examined.append(unit)
        return is_stalled(table, unit)

    monkeypatch.setattr(Table, "is_stalled", examine)
    assert cluster.order(Operation.LOCK, names[0]) == "OK"
    assert cluster.wait(lambda: not cluster.running(names[0], "App"), 10)
    assert len(examined) < 2 ** len(names)
