"""A slow synchronisation costs a pause, but no lease, because the ledger's early term renews the leases."""

import pytest

from aisexec.config.types.lease_length import takeover_time
from aisexec.config.types.quorum import QuorumOptions
from aisexec.services.configuration.reload import Reload
from aisexec.services.ledger.engine import Ledger
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health, NodeState
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.cluster.slow_sync import SYNCHRONISED
from aisexec_tools.sim.plans.plan import parse
from tests.harness.failover import NAMES
from tests.harness.shared.sim.separate_lease import FENCE, LEASE, SETTINGS, started

SLOW = LEASE + 4
TAKEOVER = takeover_time(LEASE)
ROUNDS = ["evt", "cmap", "cpg", "ledger", "durable"]


def web_on(*names):
    return f"service web {{\n run = /bin/web\n nodes = {' '.join(names)}\n}}\n"


def ledger(cluster, name):
    return cluster.node(name).executive.services[Ledger.id]


def stops(cluster):
    return [one for one in cluster.history.records if isinstance(one, Notified) and one.event == "ended"]


def hold(cluster, name, service="msg", seconds=SLOW):
    cluster.node(name).slow_sync.hold(SYNCHRONISED[service], seconds)


def stop(cluster, name):
    cluster.node(name).leave()
    assert cluster.wait(lambda: not cluster.node(name).up, 5)
    cluster.pass_time(1)


def join_slowly(cluster, joiner, service="msg", seconds=SLOW):
    stop(cluster, joiner)
    hold(cluster, joiner, service, seconds)
    cluster.node(joiner).start()
    assert cluster.wait(lambda: len(cluster.totem(NAMES.index(joiner) + 1).members) == cluster.count, 5)


def assert_is_unharmed(cluster, active):
    cluster.settle([nodeid for nodeid, node in cluster.nodes.items() if node.up], 70)
    cluster.pass_time(TAKEOVER + 1)
    assert (cluster.running("web"), stops(cluster), cluster.fence_devices.switched) == ([active], [], [])


@pytest.mark.tier("all")
@pytest.mark.parametrize(("joiner", "active"), [("alpha", "beta"), ("beta", "gamma"), ("gamma", "alpha")])
def test_service_outlasts_the_slow_join_of_each_node(joiner, active):
    cluster = started(FENCE, web_on(active, joiner))
    join_slowly(cluster, joiner, "evt")
    cluster.pass_time(1)
    # The rest of the lease must always suffice to form a ring without a member that is lost.
    needed = SETTINGS.token + SETTINGS.consensus + 0.4
    assert not cluster.wait(lambda: cluster.engine(active).counters()["lease_ms_left"] < 1000 * needed, LEASE)
    assert not cluster.node(joiner).executive.quorate
    health = cluster.health(active)
    assert (health.state, health.services[0].active) == (Health.DEGRADED, (active,))
    awaited = f"waiting for {joiner} to synchronise checkpoints, locks, queues and services"
    assert awaited in health.services[0].reason
    assert awaited in health.problems[0].reason
    assert "quorum" not in " ".join(cluster.why("web", active))
    assert_is_unharmed(cluster, active)
    assert cluster.health(active).state is Health.HEALTHY


@pytest.mark.tier("all")
@pytest.mark.parametrize("how", ["upgrade", "kill"])
@pytest.mark.parametrize("active", ["alpha", "gamma"])
def test_restarted_daemon_renews_the_lease_of_its_guard(active, how):
    cluster = started(FENCE, web_on(active, "beta"))
    hold(cluster, active)
    cluster.node(active).guard.restart(how)
    cluster.pass_time(LEASE + 2)
    assert cluster.node(active).executive.sync.running
    assert_is_unharmed(cluster, active)


@pytest.mark.tier("all")
def test_node_that_was_cut_off_renews_its_lease_during_the_merge():
    cluster = started(FENCE, web_on("gamma", "alpha"))
    cluster.partition([1, 2], [3])
    cluster.pass_time(3)
    hold(cluster, "alpha", seconds=60)
    cluster.heal()
    assert_is_unharmed(cluster, "gamma")


@pytest.mark.tier("all")
def test_pair_is_degraded_and_logs_no_lost_contact():
    cluster = started(FENCE, web_on("alpha", "beta"), 2, quorum=QuorumOptions(two_node=True))
    join_slowly(cluster, "beta")
    cluster.pass_time(LEASE + 1)
    assert cluster.health().state is Health.DEGRADED
    assert not [line for line in cluster.log(1) if "Lost contact" in line]
    assert_is_unharmed(cluster, "alpha")


@pytest.mark.tier("all")
def test_expired_lease_is_not_renewed():
    cluster = started((), web_on("gamma", "alpha"))
    cluster.partition([1, 2], [3])
    assert cluster.wait(lambda: not cluster.running("web"), LEASE + 1)
    hold(cluster, "gamma")
    cluster.heal()
    cluster.pass_time(LEASE)
    assert (cluster.running("web"), ledger(cluster, "alpha").renewing) == ([], set())
    assert cluster.health().services[0].state is Health.UNKNOWN
    assert cluster.wait(lambda: cluster.running("web"), SLOW)


@pytest.mark.tier("all")
def test_early_term_fences_starts_and_accepts_nothing():
    cluster = started(FENCE, web_on("gamma", "alpha") + web_on("beta").replace("web", "db"))
    hold(cluster, "beta", seconds=3 * LEASE)
    cluster.node("gamma").power_off()
    cluster.pass_time(2 * LEASE)
    decision = ledger(cluster, "beta").decision
    assert decision.renewable
    assert (decision.term, decision.accepts_commands, decision.clear) == (None, False, 0)
    assert (cluster.running("web"), cluster.running("db")) == ([], ["beta"])
    assert not cluster.fence_devices.switched
    assert cluster.runs("web", "alpha")
    assert cluster.fence_devices.switched == [("gamma", "off")]


@pytest.mark.tier("all")
@pytest.mark.parametrize("keys", [(), FENCE], ids=["unfenced", "fenced"])
def test_takeover_waits_for_the_lease_that_an_early_term_has_renewed(keys):
    cluster = started(keys, web_on("gamma", "alpha"))
    cluster.partition([1, 2], [3])
    cluster.pass_time(3)
    hold(cluster, "gamma", seconds=60)
    cluster.heal()
    cluster.pass_time(SLOW)
    assert cluster.running("web") == ["gamma"]
    cluster.partition([1, 2], [3])
    assert cluster.wait(lambda: "alpha" in cluster.running("web"), 30)
    assert cluster.running("web") == ["alpha"]


def test_node_that_keeps_failing_to_join_does_not_postpone_the_takeover():
    cluster = started((), web_on("gamma", "alpha") + web_on("beta").replace("web", "db"))
    hold(cluster, "gamma", seconds=1000)
    cluster.partition([1, 2], [3])
    assert cluster.wait(lambda: not cluster.running("web"), LEASE + 1)
    for _ in range(3):  # the others never have a ring of their own for as long as a lease
        cluster.heal()
        assert cluster.wait(lambda: ledger(cluster, "alpha").renewing, 2)
        cluster.partition([1, 2], [3])
        cluster.settle([1, 2])
        cluster.pass_time(0.5)
    assert (cluster.running("web"), cluster.running("db")) == (["alpha"], ["beta"])


@pytest.mark.tier("all")
def test_node_that_keeps_rebooting_does_not_postpone_the_takeover():
    cluster = started((), web_on("gamma", "alpha") + web_on("beta").replace("web", "db"))
    hold(cluster, "gamma", seconds=1000)
    for _ in range(3):
        cluster.node("gamma").power_off()
        cluster.settle([1, 2])
        cluster.pass_time(0.5)
        cluster.node("gamma").start()
        assert cluster.wait(lambda: ledger(cluster, "alpha").renewing, 2)
    assert (cluster.running("web"), cluster.running("db")) == (["alpha"], ["beta"])


@pytest.mark.parametrize("nodes", [2, 3])
def test_status_does_not_claim_that_a_rebooted_node_keeps_its_service(nodes):
    services = web_on("beta", "alpha") + web_on("alpha").replace("web", "db")
    cluster = started((), services, nodes, quorum=QuorumOptions(two_node=nodes == 2))
    cluster.node("beta").power_off()
    hold(cluster, "beta")
    cluster.node("beta").start()
    assert cluster.wait(lambda: cluster.node("alpha").executive.sync.running, 5)
    cluster.pass_time(1)
    assert [service.state for service in cluster.health().services] == [Health.UNKNOWN, Health.DEGRADED]


def test_node_that_has_missed_a_term_does_not_trust_its_table():
    cluster = started((), web_on("beta", "alpha") + web_on("beta").replace("web", "db"))
    assert cluster.order(Operation.LOCK, "web") == "OK"
    cluster.partition([1, 2], [3])
    cluster.settle([1, 2])
    cluster.pass_time(TAKEOVER)
    assert cluster.order(Operation.UNLOCK, "web") == "OK"
    assert cluster.runs("web", "beta")
    hold(cluster, "beta")
    cluster.heal()
    assert cluster.wait(lambda: ledger(cluster, "gamma").renewing, 3)
    assert cluster.health("gamma").services[0].state is Health.UNKNOWN


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("service", ROUNDS)
@pytest.mark.parametrize("end", ["leave", "power_off"])
def test_joiner_that_had_shut_down_is_not_fenced_if_it_exits_in_any_round(end, service):
    cluster = started(FENCE, web_on("beta", "gamma"))
    join_slowly(cluster, "alpha", service)
    cluster.pass_time(0.5)
    getattr(cluster.node("alpha"), end)()
    assert cluster.wait(lambda: not cluster.node("alpha").up, 4)
    assert_is_unharmed(cluster, "beta")
    assert cluster.health("beta").nodes[0].state is NodeState.OFF


def exit_in_new_ring(cluster, name, service):
    """Let a node that has announced its exit stay for a new ring, and exit during its synchronisation."""
    node = cluster.node(name)
    assert cluster.wait(lambda: not node.executive.outgoing.has_unsent, 1)
    cluster.pass_time(0.1)
    hold(cluster, "beta", service, 2.0)
    ring_id = cluster.totem(2).ring_id
    cluster.totem(2).form_new_ring(cluster.node("beta").process.now())
    cluster.node("beta").carry_out()
    assert cluster.wait(lambda: cluster.totem(2).ring_id != ring_id, 1)
    cluster.pass_time(0.3)
    assert len(cluster.totem(2).members) == 3
    assert ledger(cluster, "beta").facts.ring.stage.has_early_term == (service in ("durable", "evt"))


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("service", ROUNDS)
@pytest.mark.parametrize("leaving", ["alpha", "gamma"])
def test_announced_shutdown_survives_an_exit_in_any_round(leaving, service):
    cluster = started(FENCE, web_on("beta", leaving))
    cluster.node(leaving).leave(lingering=1.0)
    exit_in_new_ring(cluster, leaving, service)
    assert cluster.wait(lambda: not cluster.node(leaving).up, 1.5)
    assert_is_unharmed(cluster, "beta")


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("service", ROUNDS)
@pytest.mark.parametrize("restarting", ["alpha", "gamma"])
def test_announced_restart_survives_an_exit_in_any_round(restarting, service):
    cluster = started(FENCE, web_on(restarting, "beta"))
    node = cluster.node(restarting)
    node.machine.is_restarting = True
    node.leave(lingering=1.0)
    exit_in_new_ring(cluster, restarting, service)
    node.executive.leave(node.process.now())  # as after its wait for the synchronisation has timed out
    node.carry_out()
    node.end("leave")
    cluster.pass_time(2)
    assert ledger(cluster, "beta").fences.is_restarting(node.nodeid)
    node.start()
    assert_is_unharmed(cluster, restarting)


@pytest.mark.tier("all")
def test_daemon_that_restarts_during_a_long_synchronisation_keeps_its_services():
    cluster = started(FENCE, web_on("alpha", "beta"))
    join_slowly(cluster, "gamma", "evt", 40)
    cluster.pass_time(1)
    cluster.node("alpha").restart(0.5)
    assert_is_unharmed(cluster, "alpha")


@pytest.mark.tier("all")
@pytest.mark.parametrize("nodes", [2, 3])
def test_shutdown_during_a_long_synchronisation_is_announced(nodes):
    cluster = started(FENCE, web_on("alpha", "beta"), nodes, quorum=QuorumOptions(two_node=nodes == 2))
    hold(cluster, "alpha", "evt")
    cluster.totem(1).form_new_ring(cluster.node("alpha").process.now())
    cluster.node("alpha").carry_out()
    cluster.pass_time(1)
    cluster.node("beta").leave()
    assert cluster.wait(lambda: not cluster.node("beta").up, SLOW + 1)
    assert_is_unharmed(cluster, "alpha")


def test_shutdown_does_not_wait_for_a_synchronisation_that_costs_another_node_its_lease():
    cluster = started((), web_on("alpha", "beta"))
    stop(cluster, "gamma")
    hold(cluster, "gamma", "ledger")
    cluster.node("gamma").start()
    assert cluster.wait(lambda: len(cluster.totem(2).members) == 3, 5)
    cluster.node("beta").leave()
    assert cluster.wait(lambda: not cluster.node("beta").up, 2.5)


def test_restarted_daemon_keeps_the_unlimited_lease_of_maintenance():
    cluster = started((), web_on("gamma", "alpha") + web_on("beta").replace("web", "db"))
    assert cluster.order(Operation.MAINTENANCE_ON, "gamma") == "OK"
    cluster.pass_time(2)
    hold(cluster, "gamma")
    cluster.node("gamma").guard.restart("upgrade")
    cluster.pass_time(3)
    cluster.partition([1, 2], [3])
    cluster.pass_time(3 * LEASE)
    assert (cluster.running("web"), stops(cluster)) == (["gamma"], [])


LOCK = """
seed 1
nodes {nodes}
quorum provider=1 {quorum}
heal 18
{starts}
1 use {holder} 12 lck
1 lck.open {holder} 12 one
1 lck.hold {holder} 12 1000
2 leave {joiner}
7 slow-sync {holder} ckpt 8
7 start {joiner}
"""


@pytest.mark.tier("all")
@pytest.mark.parametrize(("joiner", "holder"), [(1, 2), (2, 1)])
@pytest.mark.parametrize(("nodes", "quorum"), [("1 2 3", ""), ("1 2", "device=1 qnetd=1")])
def test_lock_outlasts_a_slow_join(nodes, quorum, joiner, holder):
    starts = "\n".join(f"0 start {node}" for node in nodes.split())
    plan = LOCK.format(nodes=nodes, quorum=quorum, starts=starts, joiner=joiner, holder=holder)
    simulation = Simulation(parse(plan), trace=False)
    assert simulation.run().violation is None
    counters = dict(simulation.network.nodes[holder].executive.counters())
    assert (counters["stats.lck.granted"], counters["stats.lck.lost"]) == (1, 0)


@pytest.mark.tier("all")
@pytest.mark.parametrize("lead", [-1.0, 0.001, 0.0, 0.002, 0.003, 0.005, 0.008])
def test_reload_around_the_beginning_of_an_early_term_stops_nothing(lead):
    """The reload is requested `lead` seconds before a new ring. Once that has a term, another one works."""
    services = web_on("alpha", "beta")
    edited = services + web_on("beta").replace("web", "db")
    cluster = started(FENCE, services)
    hold(cluster, "gamma", "evt")
    cluster.conf(edited)

    def reload():
        cluster.node("beta").executive.services[Reload.id].request(lambda error: None)
        cluster.node("beta").carry_out()

    def form_new_ring():
        cluster.totem(3).form_new_ring(cluster.node("gamma").process.now())
        cluster.node("gamma").carry_out()

    first, second = (reload, form_new_ring) if lead >= 0 else (form_new_ring, reload)
    first()
    cluster.pass_time(abs(lead))
    second()
    cluster.pass_time(LEASE + 1)
    assert ledger(cluster, "alpha").facts.ring.stage.has_early_term
    assert_is_unharmed(cluster, "alpha")
    cluster.reload(edited)
    assert cluster.runs("db", "beta")
    assert_is_unharmed(cluster, "alpha")
