"""The end of maintenance: a node's services fail over only after it has confirmed its lease again."""

import pytest

from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.layouts.sa import pack_name
from aisexec_tools.sim.programs.program import Pending
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import WEB
from tests.harness.shared.sim.records import events
from tests.harness.simulated import Client

MOMENTS = [step * 0.0003 for step in range(16)]
"""Delays in seconds that span a few token rotations."""


def maintained():
    cluster = Failover(WEB, 3).start()
    assert cluster.runs("web", "alpha")
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster", at="beta") == "OK"
    cluster.pass_time(1)
    return cluster


def request_maintenance_off(cluster, at):
    layout, names = amf.AMF_ENTITY_REQUEST, (pack_name(b"cluster"), pack_name(b""))
    request = amf.AmfEntityRequest(amf.AmfRequest.ADMIN, layout.size, Operation.MAINTENANCE_OFF, *names)
    cluster.admit(cluster.node(at), 4001, amf.SERVICE_NAME, Client).want(Pending("", layout.pack(request)))
    cluster.node(at).carry_out()


def outcomes(scenario):
    """Return the nodes on which the service ends up when alpha pauses after each of the delays."""
    found = set()
    for moment in MOMENTS:
        cluster = scenario(moment)
        cluster.pass_time(8.0)
        assert len(cluster.running("web")) <= 1, moment
        found.update(cluster.running("web"))
    return found


@pytest.mark.tier("all")
@pytest.mark.parametrize("at", ["beta", "gamma"])
def test_service_never_runs_twice_if_its_daemon_pauses_as_maintenance_ends(at):
    def scenario(moment):
        cluster = maintained()
        request_maintenance_off(cluster, at)
        cluster.pass_time(moment * 6)  # the nodes also have to store the change
        cluster.node("alpha").pause()
        return cluster

    assert outcomes(scenario) == {"alpha", "beta"}


@pytest.mark.tier("all")
def test_service_never_runs_twice_if_its_daemon_rejoins_after_maintenance_and_pauses():
    def scenario(moment):
        cluster = maintained()
        alpha = cluster.node("alpha")
        alpha.leave()
        cluster.settle([2, 3])
        assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at="beta") == "OK"
        alpha.start()
        assert cluster.wait(lambda: 1 in cluster.engine("beta").table.present, 5.0)
        cluster.pass_time(moment * 4)
        alpha.pause()
        return cluster

    assert outcomes(scenario) == {"alpha", "beta"}


def lost_in_maintenance():
    cluster = maintained()
    cluster.partition([1], [2, 3])
    cluster.settle([2, 3])
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at="beta") == "OK"
    cluster.pass_time(0.1)
    return cluster


def restart_the_others(cluster):
    for name in ("beta", "gamma"):
        cluster.node(name).end("crash")
    for name in ("beta", "gamma"):
        cluster.node(name).start()


@pytest.mark.tier("all")
def test_node_lost_in_maintenance_is_remembered_across_restarts():
    cluster = lost_in_maintenance()
    restart_the_others(cluster)
    cluster.pass_time(60)
    assert cluster.running("web") == ["alpha"]
    cluster.node("alpha").power_off()
    assert cluster.order(Operation.GONE, "alpha", at="gamma") == "OK"
    assert cluster.runs("web", "beta", within=120.0)
    restart_the_others(cluster)
    cluster.pass_time(60)
    assert not cluster.engine("beta").table.absent_without_lease, "the gone command is remembered too"


def test_node_that_rejoined_after_maintenance_does_not_block_the_next_startup():
    cluster = lost_in_maintenance()
    cluster.heal()
    cluster.settle(cluster.nodes)
    cluster.pass_time(1)
    for node in cluster.nodes.values():
        node.power_off()
    restart_the_others(cluster)
    assert cluster.runs("web", "beta", within=120.0)


def test_maintenance_that_ended_without_a_node_still_applies_at_the_next_startup():
    """Its end could not be completed while alpha was missing, so gamma, too, may run without a lease."""
    cluster = maintained()
    cluster.node("alpha").power_off()
    cluster.settle([2, 3])
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at="beta") == "OK"
    cluster.pass_time(1)
    for node in cluster.nodes.values():
        node.power_off()
    cluster.node("alpha").start()
    cluster.pass_time(1)
    cluster.node("beta").start()
    assert not cluster.runs("web", "alpha", within=15.0)
    assert "aisctl node confirm-off gamma" in cluster.why("web")[-1]
    assert "aisctl node confirm-off gamma" in cluster.health().services[0].next_step
    assert cluster.order(Operation.GONE, "gamma") == "OK"
    assert cluster.runs("web", "alpha", within=120.0)


CHECKED_WEB = "service web {\n run = /usr/sbin/nginx\n check = /bin/check\n start = 5s\n}\n"


def warming_up():
    """Return a cluster in maintenance, in which a program runs but has not yet passed its first check."""
    cluster = Failover(CHECKED_WEB, 3).start()
    assert cluster.runs("web", "alpha")
    assert cluster.order(Operation.LOCK, "web") == "OK"
    assert cluster.runs("web")
    cluster.node("alpha").guard.inject("ill", "web", 12)
    assert cluster.order(Operation.UNLOCK, "web") == "OK"
    assert cluster.runs("web", "alpha")
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster", at="beta") == "OK"
    cluster.pass_time(1)
    return cluster


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("interruption", ["start timeout", "kill", "upgrade", "reload"])
def test_program_that_is_still_starting_keeps_running_in_maintenance(interruption):
    cluster = warming_up()
    since = cluster.now
    if interruption == "reload":
        cluster.reload(CHECKED_WEB + "service mail {\n run = /usr/sbin/exim\n enabled = no\n}\n")
    elif interruption != "start timeout":
        cluster.node("alpha").guard.restart(interruption)
    cluster.pass_time(13)
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at="beta") == "OK"
    cluster.pass_time(3)
    assert (events(cluster, since), cluster.running("web")) == ([], ["alpha"])


def test_start_timeout_applies_again_after_maintenance():
    cluster = warming_up()
    cluster.pass_time(6)
    since = cluster.now
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at="beta") == "OK"
    assert cluster.wait(lambda: events(cluster, since), 2)
    assert events(cluster, since)[0].event == "ended"


def test_edit_of_a_program_that_is_still_starting_waits_until_maintenance_ends():
    cluster = warming_up()
    since = cluster.now
    cluster.reload(CHECKED_WEB.replace("nginx", "nginx -q"))
    cluster.pass_time(13)
    assert (events(cluster, since), cluster.running("web")) == ([], ["alpha"])
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at="beta") == "OK"
    assert cluster.wait(lambda: [one.event for one in events(cluster, since)] == ["ended", "runs"], 10)


def test_program_that_was_still_starting_at_a_power_failure_starts_after_maintenance():
    cluster = warming_up()
    cluster.node("alpha").power_off()
    cluster.settle([2, 3])
    cluster.node("alpha").start()
    cluster.pass_time(13)
    assert cluster.running("web") == []
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at="beta") == "OK"
    assert cluster.wait(lambda: len(cluster.running("web")) == 1, 20)
