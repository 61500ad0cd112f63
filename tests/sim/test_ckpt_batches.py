"""The batches of `Mapping.update` and `Mapping.clear` on a durable checkpoint, interrupted by faults."""

from __future__ import annotations

import pytest

from aisexec.services.base.messages import PROTOCOL_LEVEL
from aisexec.services.data.ckpt import ops, outbox, requests
from aisexec_tools.sim.checkers.calls import programs, snapshots_of
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.ckpt.writes import Writes

FAULT_AT = 4

PLAN = """
seed {seed}
nodes 1 2 3
quorum provider=1
keys ckpt.durable=*
heal 20
0 start 1
0 start 2
0 start 3
2 use 1 11 ckpt
2 ckpt.open 1 11 one end
2.5 use 3 13 ckpt
2.5 ckpt.open 3 13 one end
2.5 use 2 12 ckpt
2.5 ckpt.open 2 12 one end
2.5 ckpt.changes 2 12 0
3 ckpt.store 1 11 a,b 1 20
3.98 ckpt.store 1 11 a,b,c 40 700
3.98 ckpt.store 3 13 d,e,f 40 20
{fault}
16 ckpt.create 2 12 active 20 end
16 ckpt.changes 2 12 0
17 use 1 14 ckpt
17 ckpt.open 1 14 one end
17 ckpt.store 1 14 a,g 1 20
18 ckpt.changes 2 12 0
"""
"""Two programs store batches until the fault. Program 12 follows them, and becomes active after it."""

RESTART = """
4 unplug 1
4 unplug 2
4 unplug 3
5 start 1
5 start 2
5 start 3
14 use 2 12 ckpt
14 ckpt.open 2 12 one end
"""

FAULTS = {"crash": "4 crash 1\n8 start 1", "partition": "4 partition 1/2,3 5", "restart": RESTART}


@pytest.fixture(params=["whole", "split"])
def form(request, monkeypatch):
    """Send each batch as one operation, or split it as in a ring with a member of 2.1.0."""
    monkeypatch.setattr(requests, "CKPT_BATCH_SECTIONS_MIN", 1)
    if request.param == "split":
        monkeypatch.setattr(outbox, "LEVEL_2_2_0", PROTOCOL_LEVEL + 1)


@pytest.mark.tier("all", after=1)
@pytest.mark.usefixtures("form")
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("seed", [1, 2])  # with the guarantees `safe` and `agreed`
def test_acknowledged_batches_survive_and_are_reported(seed, fault):
    result = run(parse(PLAN.format(seed=seed, fault=FAULTS[fault])))
    assert not result.failed, result.violation or result.crash
    history = result.history
    calls = [call for program in programs(history, "ckpt") for call in program.calls.values()]
    stores = [call for call in calls if call.request == "ckpt.store"]
    assert any(batch.called.at <= FAULT_AT < batch.until for batch in stores)

    writes = Writes(history)
    assert any(write.call.until < FAULT_AT for write in writes.by_call.values())
    ends = snapshots_of(history, "ckpt", "end")
    assert {end.incarnation[0] for end in ends} == {1, 2, 3}
    for end in ends:
        (checkpoint,) = end.content.checkpoints.values()
        for write in writes.by_call.values():
            assert not writes.lost(write, checkpoint.sections[write.key].data, end.at)

    *_, after_fault, last = (call.answer.result[0] for call in calls if call.request == "ckpt.changes")
    stored = {write.key for write in writes.by_call.values() if write.call.until < 16}
    assert after_fault is None or stored <= set(after_fault)  # None tells the follower to read everything
    assert sorted(last) == [b"a", b"g"]


CLEARING = PLAN.partition("3 ckpt.store")[0] + """
3 ckpt.store 1 11 a,b,c 1 20
3.5 ckpt.first 1 11
3.5 ckpt.clear 1 11 a,missing
3.5 ckpt.first 1 11
{repeated}
{fault}
17 use 1 14 ckpt
17 ckpt.open 1 14 one end
17 ckpt.first 1 14
17 ckpt.clear 1 14 b,c,d,e
17 ckpt.first 1 14
"""
REPEATED = "3.98 ckpt.store 1 11 d,e 1 20\n3.98 ckpt.clear 1 11 d,e\n3.98 ckpt.first 1 11\n" * 20


@pytest.mark.usefixtures("form")
@pytest.mark.parametrize("fault", FAULTS)
def test_cleared_sections_stay_deleted(fault):
    result = run(parse(CLEARING.format(seed=1, repeated=REPEATED, fault=FAULTS[fault])))
    assert not result.failed, result.violation or result.crash
    calls = [call for program in programs(result.history, "ckpt") for call in program.calls.values()]
    assert any(call.called.at <= FAULT_AT < call.until for call in calls)
    first, *others, last = (one.answer.result for one in calls if one.request == "ckpt.first" and one.answer)
    assert (first, last) == ((b"a",), ())
    assert set(others) <= {(b"b",), (b"c",)}


def test_checker_finds_a_batch_that_deletes_nothing(monkeypatch):
    monkeypatch.setattr(requests, "CKPT_BATCH_SECTIONS_MIN", 1)
    monkeypatch.setattr(ops, "unpack_ids", lambda message, start: ([b"?"], len(message)))
    result = run(parse(CLEARING.format(seed=1, repeated="", fault="")))
    assert "which it has deleted" in str(result.violation)
