"""A reload drops the AMF messages in flight. That costs no new ring, and loses nothing."""

import pytest

from aisexec.services.failover.amf import messages
from aisexec.services.failover.amf.engine import Amf
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import Failover, described
from tests.harness.shared.sim.configurations import ADDED, pair_service

WEB = pair_service("web", "run = /bin/web", "failback = yes")
FAIL_OVER = 3


class Interception:
    """Keeps the next message of a type in its sender's outbox, until a reload has renumbered all units."""

    def __init__(self, monkeypatch, cluster, kind):
        self.cluster, self.sender = cluster, None
        multicast = Amf._multicast

        def hold(engine, message):
            if self.is_armed and self.sender is None and isinstance(message, kind):
                self.sender = engine
                engine._outbox.closed = True
            return multicast(engine, message)

        self.is_armed = False
        monkeypatch.setattr(Amf, "_multicast", hold)

    def reload(self, conf=ADDED + WEB):
        cluster = self.cluster
        assert cluster.wait(lambda: self.sender, 60)
        before = self.sender.table.cluster.digest
        cluster.reload(conf, at="beta")
        assert cluster.wait(lambda: self.sender.table.cluster.digest != before, 1)
        self.sender._outbox.closed = False
        self.sender._outbox.flush()
        cluster.nodes[self.sender.context.nodeid].carry_out()


def running(monkeypatch, kind, nodes=2, *, has_old_member=False):
    cluster = Failover(WEB, nodes)
    cluster.node("beta").is_previous_release = has_old_member
    interception = Interception(monkeypatch, cluster, kind)
    assert cluster.start().runs("web", "alpha")
    cluster.pass_time(0.5)
    interception.is_armed = True
    return cluster, interception


def has_forced_ring(cluster):
    cluster.pass_time(2.5)
    return any("forming a new ring to compare" in str(cluster.log(nodeid)) for nodeid in cluster.nodes)


def client_for_web(cluster, at):
    client = cluster.component("none", at)
    client.name = cluster.engine().table.cluster.units[0].components[0].name
    return client


@pytest.mark.parametrize("has_old_member", [False, True])
def test_dropped_message_forces_no_ring(monkeypatch, has_old_member):
    cluster, interception = running(monkeypatch, messages.UnitPresence, has_old_member=has_old_member)
    ring = cluster.totem(1).ring_id
    cluster.node("alpha").guard.kill("web")
    interception.reload()
    assert not has_forced_ring(cluster)
    assert cluster.totem(1).ring_id == ring
    assert cluster.runs("web", "alpha")
    assert cluster.runs("added", "beta")


@pytest.mark.parametrize("is_late", [False, True], ids=["never", "one message later"])
def test_nothing_starts_while_a_member_has_not_made_the_same_reload(is_late):
    cluster = Failover(WEB, 2).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(0.5)
    alpha, beta = cluster.engine("alpha"), cluster.engine("beta")
    beta._outbox.closed = True
    beta.context.use_definitions(described(ADDED + WEB, 2))
    position = alpha.sync.position
    assert cluster.wait(lambda: alpha.sync.position > position, 5)
    if is_late:
        alpha.context.use_definitions(described(ADDED + WEB, 2))
    beta._outbox.closed = False
    beta._outbox.flush()
    for node in cluster.nodes.values():
        node.carry_out()
    cluster.pass_time(0.5)
    assert not alpha.sync.is_consistent
    assert not beta.sync.is_consistent
    assert not cluster.running("added")
    assert has_forced_ring(cluster)


@pytest.mark.parametrize(("at", "has_old_member"), [("alpha", False), ("beta", False), ("alpha", True)])
def test_error_report_takes_effect_once(monkeypatch, at, has_old_member):
    cluster, interception = running(monkeypatch, messages.ErrorReported, has_old_member=has_old_member)
    assert client_for_web(cluster, at).report_error(FAIL_OVER) is CsError.OK
    interception.reload()
    assert cluster.runs("web", "beta", within=5)
    assert not has_forced_ring(cluster)
    assert cluster.engine().table.failovers == 1


def test_error_report_for_a_removed_component_harms_no_other(monkeypatch):
    cluster, interception = running(monkeypatch, messages.ErrorReported)
    assert client_for_web(cluster, "alpha").report_error(FAIL_OVER) is CsError.OK
    interception.reload(ADDED)
    assert not has_forced_ring(cluster)
    assert cluster.running("added") == ["beta"]
    assert cluster.engine().table.failovers == 0


def test_error_is_cleared(monkeypatch):
    cluster, interception = running(monkeypatch, messages.ErrorCleared)
    assert cluster.order(Operation.LOCK, "beta") == "OK"
    client = client_for_web(cluster, "beta")

    def is_barred():
        return any(unit.fault for unit in cluster.engine("beta").table.units)

    assert client.report_error(FAIL_OVER) is CsError.OK
    cluster.pass_time(3)
    assert client.report_error(FAIL_OVER) is CsError.OK
    assert cluster.wait(is_barred, 1)
    assert client.clear_error() is CsError.OK
    interception.reload()
    assert cluster.wait(lambda: not is_barred(), 0.2)


@pytest.mark.parametrize("kind", ["Hello", "Go", "NodeIdle", "EnterPhase", "AssignmentDone", "RenewLease"])
def test_cluster_starts(monkeypatch, kind):
    cluster = Failover(WEB)
    interception = Interception(monkeypatch, cluster, getattr(messages, kind))
    for name in ("beta", "gamma"):
        cluster.node(name).start()
    assert cluster.wait(lambda: len(cluster.engine("beta").context.members) == 2, 10)
    interception.is_armed = True
    if kind == "NodeIdle":
        cluster.node("alpha").start()
    interception.reload()
    assert cluster.runs("added", "beta", within=60)
    assert not has_forced_ring(cluster)
    assert len(cluster.running("web")) == 1


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("kind", ["Hello", "Go", "ReleaseNode", "TableChecksum"])
def test_service_fails_over(monkeypatch, kind):
    cluster, interception = running(monkeypatch, getattr(messages, kind), 3)
    cluster.node("alpha").power_off()
    cluster.settle([2, 3])
    interception.reload()
    assert cluster.wait(lambda: "beta" in cluster.running("web"), 30)
    assert cluster.runs("added", "beta")
    assert not has_forced_ring(cluster)
