"""Changes and reads in pieces, interrupted by faults. The checkers judge every read and replica."""

from __future__ import annotations

import pytest

from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import programs, snapshots_of
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.ckpt.program import LONG

PLAN = """
seed 1
nodes 1 2 3
quorum provider=1
{keys}
heal 20
0 start 1
0 start 2
0 start 3
2 use 1 11 ckpt
2 ckpt.open 1 11 one end
2 ckpt.create 1 11 long 20 end
2.5 use 2 12 ckpt
2.5 ckpt.open 2 12 one end
2.5 use 3 13 ckpt
2.5 ckpt.open 3 13 one end
3 ckpt.upload 1 11 1 9000
3.98 ckpt.upload 1 11 12 9000
3.98 ckpt.upload 3 13 12 5000
3.98 ckpt.download 2 12 20
{fault}
17 use 2 14 ckpt
17 ckpt.open 2 14 one end
17 ckpt.download 2 14 1
"""

FAULTS = {
    "kill": "{at} exit 1 11",
    "crash": "{at} crash 1\n8 start 1",
    "partition": "{at} partition 1/2,3 5",
    "power cut": "{at} unplug 1\n{at} unplug 2\n{at} unplug 3\n5 start 1\n5 start 2\n5 start 3",
}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("at", [3.99, 4.005])
@pytest.mark.parametrize(
    ("fault", "is_durable"), [*((fault, True) for fault in FAULTS), ("crash", False), ("partition", False)]
)
def test_section_is_whole_after_an_interrupted_upload(fault, is_durable, at):
    keys = "keys ckpt.durable=*" if is_durable else ""
    result = run(parse(PLAN.format(keys=keys, fault=FAULTS[fault].format(at=at))))
    assert not result.failed, result.what
    writer, *_, last_reader = programs(result.history, "ckpt")
    commits = [call for call in writer.calls.values() if call.request == "ckpt.overwrite"]
    assert commits[0].done
    was_interrupted = any(call.answer and call.answer.error == CsError.INTERRUPT for call in commits)
    assert was_interrupted or len(commits) < 13
    (download,) = last_reader.events
    assert len(download.content[1]) in (9000, 5000)
    for snapshot in snapshots_of(result.history, "ckpt", "end"):
        (checkpoint,) = snapshot.content.checkpoints.values()
        assert checkpoint.sections[LONG].data == download.content[1]
