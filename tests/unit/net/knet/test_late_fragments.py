"""Fragments that a slow link delivers late never join a newer frame with the same sequence number."""

from __future__ import annotations

import random

import pytest

from aisexec.net.knet.core import Burst, Core
from aisexec.net.knet.wire import SEQ_MAX
from tests.unit.net.knet.simulated import Wires, frame

FRAMES = 8
SIZE = 4000
"""A frame of this size has three fragments."""

pytestmark = pytest.mark.parametrize("mode", ["passive", "active", "rr"])


def send_long(wires, letter):
    """Return some distinct frames of node 1, and a burst for each of their datagrams."""
    frames = [frame(bytes([ord(letter), number]) * (SIZE // 2)) for number in range(FRAMES)]
    bursts = wires.cores[1].send(frames, wires.now)
    return frames, [Burst(burst.link, [(each, len(each))]) for burst in bursts for each in burst.datagrams]


def check_reassembly(wires, late, new):
    """Deliver the end of each late frame just before the new frames. Only whole frames may come out."""
    (late_frames, late_bursts), (new_frames, new_bursts) = late, new
    wires.carry(1, late_bursts[2::3] + new_bursts)
    assert set(wires.received[2]) <= {*late_frames, *new_frames}
    assert wires.received[2] == new_frames


def test_link_that_lags_by_a_whole_cycle(mode):
    wires = Wires(links=2, mode=mode)
    wires.run(2)
    late = send_long(wires, "a")
    # Link 0 keeps these datagrams in its queue and goes down. They arrive beside the frames of link 1.
    wires.drops = lambda link, *_: link == 0
    wires.run(1)
    wires.drops = lambda *_: False
    core = wires.cores[1]
    core._batches([frame()] * (SEQ_MAX - FRAMES), 0, core.topology.payload)  # much faster than send()
    check_reassembly(wires, late, send_long(wires, "b"))


def test_link_that_still_holds_fragments_of_the_previous_daemon(mode):
    wires = Wires(links=2, mode=mode)
    wires.run(2)
    late = send_long(wires, "a")
    wires.cores[1] = Core(wires.cores[1].settings, {}, wires.now, random.Random(3).randbytes)
    wires.run(2)
    check_reassembly(wires, late, send_long(wires, "b"))
