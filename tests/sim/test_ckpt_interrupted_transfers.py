"""A fault interrupts each kind of checkpoint transfer at each of its messages, from the first digest on."""

from __future__ import annotations

import pytest

from aisexec.services.data.ckpt import receiver, transfer
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.data.ckpt.messages import Function
from aisexec_ipc.errors import CsError
from aisexec_ipc.state_keys import CATCHING_UP_KEY
from aisexec_tools.sim.checkers.calls import programs, snapshots_of
from aisexec_tools.sim.checkers.registry import ALL
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse
from tests.sim.fetch_plans import HEAD

JOIN = 4.0
LAST_READ = 9.0
STEPS = {
    Function.SYNC, Function.FETCH_INDEX, Function.INDEX, Function.FETCH, Function.DATA, Function.COMPLETE,
}  # fmt: skip

DURABLE = "keys ckpt.durable=*\n"
GO = "keys ckpt.partition=go\n"
"""This lets a node that is alone make the copy that the others fetch, or its namesake."""
ALL_START = "0 start 1\n0 start 2\n0 start 3\n"
EMPTY_DISK = f"{ALL_START}0.9 lose 3\n{JOIN} start 3\n"
RETURNS = f"{ALL_START}1 partition 1,2/3 3\n"
OPENS_BEFORE = "0.8 use 3 33 ckpt\n0.8 ckpt.open 3 33 one end\n0.8 ckpt.create 3 33 a 30 end\n"

KINDS = {
    "plain": EMPTY_DISK,
    "durable": DURABLE + EMPTY_DISK,
    "plain, old copy": RETURNS + OPENS_BEFORE,
    "durable, old copy": DURABLE + RETURNS + OPENS_BEFORE,
    "plain, namesake": GO + RETURNS + OPENS_BEFORE.replace("0.8", "3"),
    "plain, two fetchers": f"{GO}0 start 1\n{JOIN} start 2\n{JOIN} start 3\n",
    "durable, two fetchers": f"{DURABLE}{EMPTY_DISK}0 start 4\n0 start 5\n0.9 lose 2\n{JOIN} start 2\n",
}
"""How node 3 comes to fetch the checkpoints that node 1 writes from 2.5 s on."""

FAULTS = {
    "fetcher cut off": "{at} partition 3/1,{others} 2",
    "source cut off": "{at} partition 1/3,{others} 2",
    "source crashes": "{at} crash 1\n6.5 start 1",
    "deleted": "{at} ckpt.unlink 1 11 two",
    "unlinked while open": "{at} ckpt.unlink 1 11 one\n{at} ckpt.close 1 11",
}

WORK = f"""
2.5 use 1 11 ckpt
2.5 ckpt.open 1 11 two end
2.5 ckpt.store 1 11 a,b,c 1 100
2.5 ckpt.close 1 11
2.5 ckpt.open 1 11 one end
2.5 ckpt.store 1 11 a,b,c 1 80
{JOIN + 0.3} use 3 13 ckpt
{JOIN + 0.3} ckpt.open 3 13 one end
{JOIN + 0.3} ckpt.read 3 13 b
{JOIN + 1.7} use 3 23 ckpt
{JOIN + 1.7} ckpt.open 3 23 one end
{LAST_READ} ckpt.read 3 13 a
{LAST_READ} ckpt.read 3 23 a
"""
"""Clients of node 3 have `one` open. No client has `two` open, which is fetched last."""


@pytest.fixture(autouse=True)
def small_parts(monkeypatch):
    """Give a few small sections an index of several parts, and several fetches of several parts."""
    monkeypatch.setattr(transfer, "CKPT_PART_BYTES", 100)
    monkeypatch.setattr(receiver, "CKPT_FETCH_BYTES", 200)


def simulation_of(kind, fault="", at=0.0):
    others = "2,4,5" if "start 5" in KINDS[kind] else "2"
    fault = fault.format(at=at, others=others)
    head = f"{HEAD}nodes 1 3 {others.replace(',', ' ')}\nquorum provider=1\nheal {LAST_READ + 0.5}\n"
    last_read = f"{LAST_READ} ckpt.read 3 33 a\n" if " 33 " in KINDS[kind] else ""
    return Simulation(parse(head + KINDS[kind] + WORK + last_read + fault), trace=False)


def moments(kind):
    """Return the times at which node 3 delivers the messages of an undisturbed merge and transfer."""
    found = []
    exact = Ckpt.messages

    def messages(self):
        def noting(function, message):
            def handle(nodeid, data):
                if self.context.nodeid == 3 and simulation.network.now > JOIN + 0.02:
                    found.append((function, round(simulation.network.now, 6)))
                message.handler(nodeid, data)

            return message._replace(handler=handle)

        return {key: noting(key, one) if key in STEPS else one for key, one in exact(self).items()}

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Ckpt, "messages", messages)
        simulation = simulation_of(kind)
        simulation.run()
    assert {function for function, _ in found} == STEPS
    return sorted({at for _, at in found})


def interrupt(kind, fault, at):
    simulation = simulation_of(kind, FAULTS[fault], at)
    result = simulation.run()
    assert not result.failed, (at, result.what)
    for check in ALL:
        check(result.history)
    for node in simulation.network.nodes.values():
        assert not node.executive.map.text(CATCHING_UP_KEY), at
        assert not node.executive.services[Ckpt.id].counters()["checkpoints_incomplete"], at
    (end,) = (one.content for one in snapshots_of(result.history, "ckpt", "end") if one.incarnation[0] == 3)
    may_be_gone = fault == "unlinked while open" or (fault, kind) == ("source crashes", "plain, two fetchers")
    for program in programs(result.history, "ckpt"):
        if program.incarnation[0] != 3:
            continue
        read = list(program.calls.values())[-1]
        assert read.request == "ckpt.read", at
        held = end.checkpoints.get(end.handles[program.connected.pid, 1])
        if held is None:
            assert (read.answer.error, may_be_gone) == (CsError.BAD_HANDLE, True), at
        elif b"a" in held.sections:
            assert read.answer.result == (held.sections[b"a"].data,), at
        else:
            assert (read.answer.error, may_be_gone) == (CsError.NOT_EXIST, True), at


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("kind", ["durable", "plain, two fetchers"])
def test_transfer_is_interrupted_at_some_steps(kind, fault):
    for at in moments(kind)[5::9]:
        interrupt(kind, fault, at)


@pytest.mark.tier("all")
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("kind", KINDS)
def test_transfer_is_interrupted_at_every_step(kind, fault):
    for at in moments(kind):
        interrupt(kind, fault, at)
