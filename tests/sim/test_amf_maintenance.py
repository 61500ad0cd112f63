"""In maintenance programs need no lease: nobody takes over before it is certain that they do again."""

import pytest

from aisexec.services.amf.greetings import Greeting, Greetings
from aisexec.services.amf.maintenance import Maintenance
from aisexec.sim.programs.program import Pending
from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.layouts.sa import pack_name
from tests.harness.failover import Failover
from tests.harness.simulated import Client

WEB = "service web {\n run = /usr/sbin/nginx\n}\n"
MOMENTS = [step * 0.0003 for step in range(16)]
"""Seconds: some rotations of the token."""


def maintained():
    cluster = Failover(WEB, 3).start()
    assert cluster.runs("web", "alpha")
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster", at="beta") == "OK"
    cluster.pass_time(1)
    return cluster


def begin_to_end_it(cluster, at):
    layout, names = amf.AMF_ENTITY_REQUEST, (pack_name(b"cluster"), pack_name(b""))
    request = amf.AmfEntityRequest(amf.AmfRequest.ADMIN, layout.size, Operation.MAINTENANCE_OFF, *names)
    cluster.let_in(cluster.node(at), 4001, amf.SERVICE_NAME, Client).want(Pending("", layout.pack(request)))
    cluster.node(at).carry_out()


def outcomes(scene):
    """Where it runs in the end, when alpha's executive stops at one moment or another."""
    found = set()
    for moment in MOMENTS:
        cluster = scene(moment)
        cluster.pass_time(8.0)
        assert len(cluster.running("web")) <= 1, moment
        found.update(cluster.running("web"))
    return found


@pytest.mark.parametrize("at", ["beta", "gamma"])
def test_an_executive_stands_still_just_as_maintenance_ends(at):
    def scene(moment):
        cluster = maintained()
        begin_to_end_it(cluster, at)
        cluster.pass_time(moment * 2)
        cluster.node("alpha").pause()
        return cluster

    assert outcomes(scene) == {"alpha", "beta"}


def test_an_executive_comes_back_after_maintenance_and_dies_at_once():
    def scene(moment):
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

    assert outcomes(scene) == {"alpha", "beta"}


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


def test_who_was_lost_in_maintenance_is_not_forgotten_when_the_others_are_restarted():
    cluster = lost_in_maintenance()
    restart_the_others(cluster)
    cluster.pass_time(60)
    assert cluster.running("web") == ["alpha"]
    cluster.node("alpha").power_off()
    assert cluster.order(Operation.GONE, "alpha", at="gamma") == "OK"
    assert cluster.runs("web", "beta", within=120.0)
    restart_the_others(cluster)
    cluster.pass_time(60)
    assert not cluster.engine("beta").table.unheard, "nor that it is off"


def test_who_has_come_back_is_not_waited_for_at_the_next_start():
    cluster = lost_in_maintenance()
    cluster.heal()
    cluster.settle(cluster.nodes)
    cluster.pass_time(1)
    for node in cluster.nodes.values():
        node.power_off()
    restart_the_others(cluster)
    assert cluster.runs("web", "beta", within=120.0)


def test_a_node_that_has_missed_the_end_of_maintenance_makes_nobody_wait_for_another():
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
    assert cluster.runs("web", "alpha", within=120.0)


def test_a_node_of_an_older_version_is_replaced_after_maintenance(monkeypatch):
    """It says neither that it will confirm its lease, nor does it."""
    say, look = Greetings.say, Maintenance.confirm

    def greet(self, **what):
        said = say(self, **what)
        return {**said, "unit": said["unit"] & ~Greeting.CONFIRMS} if self._context.nodeid == 1 else said

    def confirm(self, *, leased):
        look(self, leased=leased and self._context.nodeid != 1)

    monkeypatch.setattr(Greetings, "say", greet)
    monkeypatch.setattr(Maintenance, "confirm", confirm)
    cluster = maintained()
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at="beta") == "OK"
    cluster.pass_time(0.1)
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "beta", within=10.0)
