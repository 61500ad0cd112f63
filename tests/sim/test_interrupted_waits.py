"""A power cut, a lost peer or a reload interrupts a wait of the data services. The clients are served later.

The transfer of delayed jobs' times has its cases in test_interrupted_queue_transfers.py.
"""

from __future__ import annotations

from functools import partial
from itertools import product
from typing import NamedTuple

import pytest

from aisexec.services.base.slices import Pace
from aisexec.services.configuration.reload import Reload
from aisexec.services.data.lck.engine import Lck
from aisexec.services.durable import engine as durable
from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.cluster import watched
from aisexec_tools.sim.cluster.disk import FULL, Disk
from aisexec_tools.sim.cluster.node import Node
from aisexec_tools.sim.cluster.run import simulation_of
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.lck.grants import grants
from tests.conftest import variant
from tests.sim.fetch_plans import HEAD, fetcher_is_cut_off, source_goes

THREE = f"{HEAD}nodes 1 2 3\nquorum provider=1\nheal 10\n0 start 1\n0 start 2\n0 start 3\n"
LOCKS = THREE.replace("consensus=0.6", "consensus=0.6 lease=4.0") + "".join(
    f"1 use {pid % 10} {pid} lck\n1 lck.open {pid % 10} {pid} {name}\n"
    for pid, name in {11: "one", 12: "one", 13: "one", 22: "two", 23: "two", 32: "free"}.items()
)
DISKS_FULL = 3.0, 8.0
PROBES = {
    "ckpt": "ckpt.open 2 92 one end\n{at} ckpt.create 2 92 probe 20 end",
    "lck": "lck.open 2 92 one\n{at} lck.lock 2 92 exclusive 5",
    "msg": "msg.open 2 92 probe 1000 end\n{at} msg.send 2 92 probe 1 20 0",
}


class Wait(NamedTuple):
    plan: str
    service: str
    client: int
    """The pid of the client that waits. Its last digit is its node."""
    peer: int
    """A member of that client's ring, or the node that it waits for."""
    at: float | None
    """A time during the wait, or None for the middle of a merge of lock tables."""


def overdue(service: str, before: str, change: str) -> Wait:
    keys = "keys ckpt.durable=* msg.durable=*\n"
    return Wait(f"{THREE}{keys}1 use 2 12 {service}\n1 {before}\n3.5 {change}\n", service, 12, 3, 4.5)


WAITS = {
    "missing checkpoint": Wait(source_goes("partition 1/2,3 4", heal=10), "ckpt", 12, 3, 6),
    "missing durable checkpoint": Wait(fetcher_is_cut_off(durable=True), "ckpt", 13, 2, 6),
    "lock in doubt": Wait(
        LOCKS + "1.5 lck.lock 1 11 exclusive 1\n2 unplug 1\n2.5 lck.lock 2 12 exclusive 20\n"
        "3.5 lck.hold 2 32 1000\n9 start 1\n",
        "lck", 12, 3, 4,
    ),
    "report of a free lock": Wait(
        LOCKS + "2 unplug 1\n4 lck.lock 2 12 exclusive 20\n9 start 1\n", "lck", 12, 3, 4.002
    ),
    "merge of lock tables": Wait(
        LOCKS + "1.5 lck.lock 1 11 exclusive 1\n1.5 lck.hold 2 22 1000\n1.6 lck.hold 3 23 1000\n"
        "2 partition 1/2,3 1.5\n2.5 lck.lock 2 12 exclusive 20\n3 lck.unlock 1 11\n",
        "lck", 12, 1, None,
    ),
    "overdue checkpoint": overdue("ckpt", "ckpt.open 2 12 one end", "ckpt.create 2 12 a 20 end"),
    "overdue message": overdue("msg", "msg.open 2 12 jobs 1000 end", "msg.send 2 12 jobs 1 20 0"),
}  # fmt: skip

INTERRUPTIONS = {
    "power cut": "".join(f"{{at}} unplug {node}\n{{back}} start {node}\n" for node in (1, 2, 3)),
    "lost peer": "{at} unplug {peer}\n{back} start {peer}\n",
    "reload": "".join(f"{{at}} configure {node} 0.9\n{{at}} edit {node} added\n" for node in (1, 2, 3))
    + "{at} reload 2\n",
}
SAMPLE = {
    ("missing checkpoint", "lost peer"),
    ("merge of lock tables", "reload"),
    ("overdue message", "power cut"),
}


def reload(node):
    """Unlike the verb, this also works during a synchronisation, like a request that came just before it."""
    service, mark = node.executive.services[Reload.id], partial(node.world.mark, node.incarnation, "work")
    node.process.do(lambda: service.request(lambda error: mark(f"reload: {error.name}")))


@pytest.fixture
def play(monkeypatch):
    """Return a function that runs a plan. It returns the result, and the times at which node 2 merged."""
    monkeypatch.setattr(durable, "COMMIT_TIMEOUT", 3.0)
    monkeypatch.setattr(Node, "reload", reload)
    usual = Disk.perform

    def play(name, plan):
        if "merge" in name:
            monkeypatch.setattr(watched, "PACE", Pace(budget=8, pause=0.02))
        simulation, merging = simulation_of(parse(plan), trace=True), []
        network = simulation.network

        def perform(disk, step, done):
            if "overdue" in name and DISKS_FULL[0] <= network.now < DISKS_FULL[1]:
                network.later(0.001, lambda: done(FULL))
            else:
                usual(disk, step, done)

        def look():
            executive = network.nodes[2].executive
            if executive.services[Lck.id]._merging:
                merging.append(round(network.now, 3))

        monkeypatch.setattr(Disk, "perform", perform)
        for step in range(50 if "merge" in name else 0):
            network.later(3.5 + step / 50, look)
        result = simulation.run()
        assert not result.failed, result.crash or result.what
        return result, merging

    return play


def cases():
    for name, interruption, is_mixed in product(WAITS, INTERRUPTIONS, (False, True)):
        tier = "ci" if (name, interruption) in SAMPLE and not is_mixed else "all"
        yield variant(name, interruption, "mixed" if is_mixed else "current", tier=tier)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("name", "interruption", "ring"), list(cases()))
def test_interrupted_wait_ends(play, name, interruption, ring):
    plan, service, pid, peer, at = WAITS[name]
    if interruption == "reload":
        plan += "1 use 2 82 amf\n"  # a plan has an amf.conf only if it uses that service
    if ring == "mixed":
        plan = f"0 release {peer} previous\n{plan}"
    if at is None:
        _, merging = play(name, plan)
        at = merging[len(merging) // 2]
    plan += INTERRUPTIONS[interruption].format(at=at, back=at + 2.5, peer=peer)
    plan += f"14 exit {pid % 10} {pid}\n14 use 2 92 {service}\n14 {PROBES[service].format(at=14)}\n"
    result, _ = play(name, plan.replace("heal 10", "heal 15"))

    clients = {one.connected.pid: one for one in programs(result.history, service)}
    assert all(call.done for call in clients[92].calls.values())
    assert service != "lck" or grants(clients[92])
    if interruption == "power cut":
        return
    assert any(call.called.at <= at < call.until < 14 for call in clients[pid].calls.values())
    failures = {call.answer.error for call in clients[pid].calls.values() if not call.done}
    assert failures <= ({CsError.TIMEOUT} if "overdue" in name else set())
    if interruption == "reload":
        assert any(mark.text == "reload: OK" for _, mark in result.history.marks)
        assert not any(event.event == "lost" for one in clients.values() for event in one.events)
