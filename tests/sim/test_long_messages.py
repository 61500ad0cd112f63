"""Checks long messages in knet's large frames, whose pieces are passed on as views instead of copies."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from aisexec.totem.limits import UNJOINED_SIZE_MIN, VIEW_SIZE_MIN
from aisexec.totem.wire import FrameType
from aisexec_ipc.layouts.cpg import ATOMIC_MESSAGE_MAX
from tests.harness.simulated import FAST, formed, joined, until

LARGE_FRAMES = replace(FAST, net_mtu=65_000, max_messages=2)
SIZES = (0, VIEW_SIZE_MIN, 64_700, 130_000, UNJOINED_SIZE_MIN - 200, UNJOINED_SIZE_MIN, ATOMIC_MESSAGE_MAX)


@pytest.mark.parametrize("seed", range(3))
def test_messages_of_all_sizes_arrive_intact_and_in_one_order(seed):
    draw = random.Random(seed)
    net = formed([1, 2], seed, settings=LARGE_FRAMES)
    first, second = joined(net, (1, 10), (2, 20))
    sent = {first: [], second: []}
    for count in range(1, 13):
        for client, messages in sent.items():
            messages.append(draw.randbytes(draw.choice(SIZES)))
            client.mcast(messages[-1])
        if count % 3 == 0:
            until(net, lambda count=count: len(first.messages) == len(second.messages) == 2 * count)
    assert first.messages == second.messages
    for nodeid, (client, messages) in enumerate(sent.items(), start=1):
        assert [one[2] for one in first.history if one[:2] == ("D", (nodeid, client.pid))] == messages


@pytest.mark.parametrize("before", [0, 100, 40_000, 64_800])
def test_first_piece_of_any_length_begins_a_long_message(before):
    """After 64,800 bytes, the first piece is shorter than the message's header."""
    net = formed([1, 2], settings=LARGE_FRAMES)
    sender, receiver = joined(net, (1, 10), (2, 20))
    messages = [bytes(max(0, before - 189)), random.Random(before).randbytes(400_000)]
    for message in messages:
        sender.mcast(message)
    until(net, lambda: len(sender.messages) == len(receiver.messages) == 2)
    assert sender.messages == receiver.messages == messages


@pytest.mark.parametrize("before", [b"", b"short"])
def test_message_that_a_join_interrupts_is_sent_again_from_its_start(before):
    net = formed([1, 2, 3], settings=LARGE_FRAMES)
    net.partition([1, 2], [3])
    net.settle([1, 2])
    net.settle([3])
    text = random.Random(0).randbytes(900_000)
    if before:
        assert net.say(1, before)
    assert net.say(1, text)
    core = net.totem(1).core
    until(net, lambda: len(core.interrupted.packets) >= 4)
    assert all(isinstance(entry[2], memoryview) for entry in core.interrupted.packets)
    net.heal()
    # The old ring loses its token, so that node 3 joins before the message is complete.
    old_ring = core.ring_id
    net.drop = lambda source, target, frame: frame[3] == FrameType.ORF_TOKEN and core.ring_id == old_ring
    net.settle([1, 2, 3])
    until(net, lambda: all((1, text) in net.delivered[nodeid] for nodeid in net.nodes))
    assert net.delivered[1] == net.delivered[2] == [(1, one) for one in (before, text) if one]
