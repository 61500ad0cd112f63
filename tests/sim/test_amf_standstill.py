"""A component whose calls wait for the ring keeps running, and one that hangs is still replaced."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text
from aisexec.node.standstill import Standstill
from aisexec.services.base.client_waits import RETRY_TIME
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.data.ckpt.receiver import Receiver
from aisexec.services.data.lck.engine import Lck
from aisexec.services.failover.amf.api import healthchecks
from aisexec.services.failover.amf.messages import Continue
from aisexec_ipc.layouts.amf import Invoked
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.network import Fault, Network
from aisexec_tools.sim.cluster.software import SA_AWARE_COMMAND
from aisexec_tools.sim.services.amf.blocking_calls import BLOCKS, CHECKPOINT, LOCK, LOCKS
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import FENCE
from tests.harness.simulated import FAST

COROSYNC = replace(FAST, token=3.65, token_retransmit=0.869, hold=0.685, consensus=4.38)
PERIOD, DURATION = 2.0, 0.5
SERVER = f"""
safAmfCluster = demo {{
    safApp = server {{
        safSg = server {{
            saAmfCompInstantiateCmd = {SA_AWARE_COMMAND}
            safHealthcheckKey = alive {{
                saAmfHealthcheckPeriod = 2s
                saAmfHealthcheckMaxDuration = 500ms
            }}
            safSu = x {{
                saAmfSUHostedByNode = alpha
                safComp = program {{ }}
            }}
        }}
    }}
}}
"""
DURABLE = {"ckpt.durable": text("*")}


class Blocking(Failover):
    connect = Network.connect  # The simulator's own components connect to the checkpoint service.


def serving(nodes=3, keys=DURABLE, blocks=True, **options):
    cluster = Blocking(SERVER, nodes, keys, COROSYNC, **options).start()
    assert cluster.runs("server", "alpha")
    if blocks:
        cluster.node("alpha").guard.inject(BLOCKS, "server", 1000)
    cluster.pass_time(3 * PERIOD)
    return cluster


def ends(cluster):
    records = cluster.history.records
    return [one.at for one in records if isinstance(one, Notified) and one.event == "ended"]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("phase", [0.0, 0.5, 1.0, 1.5, 1.9])
@pytest.mark.parametrize("keys", [{}, DURABLE], ids=["volatile", "durable"])
def test_blocked_component_survives_the_loss_of_an_idle_node(keys, phase):
    cluster = serving(keys=keys)
    cluster.pass_time(phase)
    cluster.node("gamma").end("lost")
    cluster.pass_time(30)
    assert (cluster.running("server"), ends(cluster)) == (["alpha"], [])


def test_component_is_killed_if_the_standstill_is_not_noticed(monkeypatch):
    """This planted fault shows that the simulated component really blocks."""
    monkeypatch.setattr(Standstill, "last_at", lambda self, now: 0.0)
    cluster = serving()
    cluster.node("gamma").end("lost")
    assert cluster.wait(lambda: ends(cluster), 30)


def test_blocked_component_survives_until_its_only_peer_is_fenced():
    cluster = serving(2, {**DURABLE, **FENCE}, quorum=QuorumOptions(two_node=True))
    cluster.fence_devices.delay = 9.0
    cluster.node("beta").end("lost")
    cluster.pass_time(40)
    assert (cluster.fence_devices.switched, ends(cluster)) == ([("2", "off")], [])


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("seconds", [0.55, 0.7, 1.0, 2.02, 3.0])
def test_blocked_component_survives_the_pause_of_another_node(seconds):
    """The pause begins just before a callback, and causes no new ring."""
    cluster = serving()
    (check,) = cluster.engine()._requests._healthchecks.values()
    assert cluster.wait(lambda: check.invocation, 2 * PERIOD)
    cluster.pass_time(PERIOD)
    cluster.node("gamma").pause()
    cluster.pass_time(seconds)
    cluster.node("gamma").resume()
    cluster.pass_time(10)
    assert ends(cluster) == []


def with_missing_checkpoint(monkeypatch):
    """Only gamma has the checkpoint, and the others never finish their fetch before it is cut off."""
    cluster = serving(keys={"ckpt.partition": text("go")}, blocks=False)
    cluster.partition([1, 2], [3])
    cluster.settle([1, 2])
    cluster.connect(3, 70, "ckpt", lambda client: client.want_open(CHECKPOINT, "end"))
    with monkeypatch.context() as patch:
        patch.setattr(Receiver, "advance", lambda self: None)
        cluster.pass_time(1)
        cluster.heal()
        cluster.settle([1, 2, 3])
        cluster.partition([1, 2], [3])
        cluster.settle([1, 2])
    return cluster


@pytest.mark.tier("all")
@pytest.mark.parametrize("is_noticed", [True, False])
def test_component_survives_the_wait_for_a_checkpoint_that_an_absent_node_has(monkeypatch, is_noticed):
    if not is_noticed:
        monkeypatch.setattr(Ckpt, "waited_until", 0.0)
    cluster = with_missing_checkpoint(monkeypatch)
    cluster.node("alpha").guard.inject(BLOCKS, "server", 1000)
    cluster.pass_time(20)
    cluster.heal()
    cluster.pass_time(20)
    assert bool(ends(cluster)) != is_noticed


def hang(cluster):
    """Let the component hang in its next health check, and return the time of that callback."""
    (check,) = cluster.engine()._requests._healthchecks.values()
    assert cluster.wait(lambda: not check.invocation, PERIOD)
    cluster.node("alpha").guard.inject("hang healthcheck", "server", 2 * PERIOD)
    assert cluster.wait(lambda: check.invocation, 2 * PERIOD)
    return cluster.now


@pytest.mark.parametrize("idle", [0.0, 0.3, 0.6])
def test_hung_component_gets_no_extra_time_on_a_sound_ring(idle):
    cluster = serving()
    cluster.pass_time(idle)
    assert_no_extra_time(cluster)


def assert_no_extra_time(cluster):
    asked_at = hang(cluster)
    assert cluster.wait(lambda: cluster.engine()._requests.healthchecks_late, 10)
    assert cluster.now - asked_at == pytest.approx(DURATION, abs=0.001)


def test_call_that_is_not_repeated_excuses_no_hung_component(monkeypatch):
    cluster = with_missing_checkpoint(monkeypatch)

    def open_once(client):
        client.should_retry = lambda pending: False
        client.want_open(CHECKPOINT, "end")

    cluster.connect(1, 71, "ckpt", open_once)
    cluster.pass_time(RETRY_TIME / 2)
    assert cluster.engine().context.standstill_at == cluster.engine().context.now
    cluster.pass_time(RETRY_TIME)
    assert_no_extra_time(cluster)


def lose_holder(cluster, nodeid=3, name=LOCK):
    """Let a node take a lock, and lose that node at once."""
    holders = []

    def take(client):
        holders.append(client)
        client.want_open(name)
        client.want_lock("exclusive", "10")

    cluster.connect(nodeid, 70, "lck", take)
    assert cluster.wait(lambda: holders and holders[0]._held, 10)
    cluster.nodes[nodeid].end("lost")


def locking(nodes=3, keys=(), **options):
    cluster = serving(nodes, keys, blocks=False, **options)
    cluster.node("alpha").guard.inject(LOCKS, "server", 1000)
    cluster.pass_time(3 * PERIOD)
    return cluster


def assert_continues(cluster):
    """Check that the component outlasts the loss, and takes its lock again."""
    cluster.pass_time(40)
    locks = cluster.node("alpha").executive.services[Lck.id]
    granted = locks.counters()["granted"]
    assert cluster.wait(lambda: locks.counters()["granted"] > granted, 2 * PERIOD)
    assert ends(cluster) == []


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("phase", [0.0, 0.7, 1.4])
@pytest.mark.parametrize("is_held", [False, True], ids=["free", "held"])
@pytest.mark.parametrize("keys", [{}, FENCE], ids=["lease", "fence"])
def test_component_survives_the_wait_for_a_lock_in_doubt(keys, is_held, phase):
    cluster = locking(keys=keys)
    cluster.fence_devices.delay = 9.0
    cluster.pass_time(phase)
    lose_holder(cluster, name=LOCK if is_held else "other")
    assert_continues(cluster)


def test_component_survives_the_wait_for_a_lock_of_its_only_peer():
    cluster = locking(2, FENCE, quorum=QuorumOptions(two_node=True))
    cluster.fence_devices.delay = 9.0
    lose_holder(cluster, 2)
    assert_continues(cluster)


def test_component_is_killed_if_the_lock_service_reports_no_wait(monkeypatch):
    """This planted fault shows that the simulated component really waits for the lost node's lock."""
    monkeypatch.setattr(Lck, "waited_until", 0.0)
    cluster = locking()
    lose_holder(cluster)
    assert cluster.wait(lambda: ends(cluster), 40)


def test_wait_for_a_live_holder_fails_the_health_check():
    cluster = locking()
    cluster.connect(3, 70, "lck", lambda client: (client.want_open(LOCK), client.want_lock("exclusive", "9")))
    assert cluster.wait(lambda: cluster.engine()._requests.healthchecks_late, PERIOD + DURATION + 0.1)


def test_lock_in_doubt_that_no_local_client_wants_excuses_no_hung_component():
    cluster = serving(keys=FENCE, blocks=False)
    cluster.fence_devices.delay = 30.0
    lose_holder(cluster)
    cluster.settle([1, 2])
    cluster.pass_time(1)
    assert_no_extra_time(cluster)
    assert not cluster.node("alpha").executive.services[Lck.id].table.grants_everything


def test_component_that_waits_for_a_lock_in_doubt_is_replaced_at_the_limit(monkeypatch):
    monkeypatch.setattr(healthchecks, "STANDSTILL_MAX", 15.0)
    cluster = locking(keys=FENCE)
    cluster.fence_devices.delay = 30.0
    lose_holder(cluster)
    lost_at = cluster.now
    assert cluster.wait(lambda: cluster.engine()._requests.healthchecks_late, 30)
    assert 15.0 <= cluster.now - lost_at <= 15.0 + PERIOD + 2 * DURATION


CALLS = {
    "lck": lambda client: (client.want_open(LOCK), client.want_lock("exclusive", "60")),
    "ckpt": lambda client: client.want_open(CHECKPOINT, "end"),
    "msg": lambda client: client.want_open("queue", "1000", "end"),
    "kv": lambda client: client.want_put("key", "10"),
}
"""For each service, a call that needs the other nodes."""


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("service", CALLS)
@pytest.mark.parametrize("lacks", ["fence", "quorum"])
def test_each_service_reports_the_wait_of_a_call(service, lacks):
    keys = {**DURABLE, **FENCE, "msg.durable": text("*")}
    cluster = serving(2, keys, blocks=False, quorum=QuorumOptions(two_node=lacks == "fence"))
    cluster.fence_devices.delay = 15.0
    cluster.node("beta").end("crash")
    cluster.settle([1])
    cluster.pass_time(2)
    executive = cluster.node("alpha").executive
    (engine,) = (one for one in executive.services.values() if one.socket == service)
    assert engine.waited_until == 0.0
    cluster.connect(1, 70, service, CALLS[service])
    cluster.pass_time(RETRY_TIME / 2)
    assert engine.waited_until == engine.context.standstill_at == executive.now
    if lacks == "quorum":
        cluster.node("beta").start()
    cluster.pass_time(30)
    assert engine.waited_until < executive.now - 5


@pytest.mark.parametrize("service", ["ckpt", "msg"])
def test_wait_of_an_ordinary_change_for_quorum_counts_as_a_standstill(service):
    """AMF and SAM both read that time. The call is first held, and refused once the lease has expired."""
    cluster = serving(2, {}, blocks=False)
    cluster.node("beta").end("crash")
    cluster.settle([1])
    executive = cluster.node("alpha").executive
    (engine,) = (one for one in executive.services.values() if one.socket == service)
    cluster.connect(1, 70, service, CALLS[service])
    for _ in range(20):
        cluster.pass_time(0.25)
        assert engine.waited_until == engine.context.standstill_at == executive.now
    cluster.node("beta").start()
    cluster.pass_time(30)
    assert engine.waited_until < executive.now - 5


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("is_noticed", [True, False])
def test_blocked_component_survives_a_loss_of_quorum_within_its_lease(monkeypatch, is_noticed):
    if not is_noticed:
        monkeypatch.setattr(Ckpt, "waited_until", 0.0)
    cluster = Blocking(SERVER, 3, {}, replace(COROSYNC, lease=30.0)).start()
    assert cluster.runs("server", "alpha")
    cluster.node("alpha").guard.inject(BLOCKS, "server", 1000)
    cluster.pass_time(3 * PERIOD)
    cluster.partition([1], [2, 3])
    cluster.pass_time(15)
    cluster.heal()
    cluster.pass_time(30)
    assert bool(ends(cluster)) != is_noticed


def test_hung_component_is_replaced_soon_after_the_new_ring():
    cluster = serving()
    hang(cluster)
    cluster.node("gamma").end("lost")
    cluster.settle([1, 2])
    formed_at = cluster.now
    assert cluster.wait(lambda: ends(cluster), 10)
    assert DURATION <= cluster.now - formed_at < 2 * DURATION + 0.2


def test_extra_time_has_a_limit(monkeypatch):
    monkeypatch.setattr(healthchecks, "STANDSTILL_MAX", 2.0)
    cluster = serving()
    asked_at = hang(cluster)
    cluster.node("gamma").end("lost")
    assert cluster.wait(lambda: cluster.engine()._requests.healthchecks_late, 10)
    assert 2.0 <= cluster.now - asked_at <= 2.0 + DURATION + 0.001


def test_missing_confirmation_counts_only_after_the_new_ring():
    cluster = Failover(SERVER.replace(SA_AWARE_COMMAND, "/opt/server"), settings=COROSYNC).start()
    assert cluster.runs("server", "alpha")
    component = cluster.component("safComp=program,safSu=x,safSg=server,safApp=server", "alpha")
    cluster.pass_time(3)
    component.healthcheck("alive", Invoked.BY_COMPONENT)
    cluster.node("gamma").end("lost")
    cluster.settle([1, 2])
    cluster.pass_time(PERIOD)
    assert ends(cluster) == []
    assert cluster.wait(lambda: ends(cluster), PERIOD + 0.2)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("is_node_lost", [True, False])
def test_check_command_of_an_aware_service_counts_only_while_the_ring_moves(is_node_lost):
    conf = f"""
    service server {{
        run = {SA_AWARE_COMMAND}
        check = /bin/check
        every = 1s
        amf_aware = yes
    }}
    """
    cluster = Failover(conf, settings=COROSYNC).start()
    assert cluster.runs("server", "alpha", "beta", "gamma")
    cluster.pass_time(10)
    if is_node_lost:
        cluster.node("gamma").end("lost")
    cluster.pass_time(1)
    before = ends(cluster)
    cluster.node("alpha").guard.inject("ill", "server", 6.5)
    cluster.pass_time(30)
    assert (ends(cluster) == before) == is_node_lost


def test_hung_component_gets_no_extra_time_on_a_slow_and_busy_ring():
    cluster = serving(blocks=False)
    cluster.faults.append(Fault(delay=0.05))
    engine, standstills = cluster.engine(), []

    def send_continually():
        standstills.append(engine.context.standstill_at)
        for _ in range(4):  # several frames for each rotation
            engine._send(Continue())
        engine.context.call_later(0.02, send_continually)

    engine.context.call_later(0.02, send_continually)
    cluster.pass_time(2 * PERIOD)
    assert len(set(standstills[-50:])) == 1
    asked_at = hang(cluster)
    assert cluster.wait(lambda: engine._requests.healthchecks_late, 10)
    assert cluster.now - asked_at == pytest.approx(DURATION, abs=0.001)


def test_ring_without_quorum_does_not_stand_still():
    """The component has been stopped, and no call waits. So a silent SAM child is hung."""
    cluster = serving()
    cluster.faults.append(Fault(loss=1.0, sides={1: 1}))
    cluster.settle([1])
    cluster.pass_time(5)
    context = cluster.engine().context
    assert not context.quorate
    assert context.standstill_at < context.now - 1


@pytest.mark.tier("all")
@pytest.mark.parametrize("interruption", ["reload", "power cut", "daemon restart", "lost peer"])
def test_interrupted_wait_for_a_lock_in_doubt_kills_no_component(interruption):
    cluster = locking(5, FENCE)
    cluster.fence_devices.delay = 9.0
    lose_holder(cluster)
    cluster.pass_time(COROSYNC.token + COROSYNC.consensus + 3)
    assert cluster.engine().context.standstill_at == cluster.engine().context.now
    if interruption == "reload":
        cluster.conf(SERVER + "service added {\n run = /bin/added\n}\n")
        cluster.node("alpha").reload()
    elif interruption == "power cut":
        cluster.node("beta").power_off()
    elif interruption == "daemon restart":
        cluster.node("beta").restart(1.0)
    else:
        cluster.partition([1, 4, 5], [2])
    assert_continues(cluster)
