"""Malformed and forged frames are counted and do not break the ring."""

import pytest

from aisexec.totem import wire
from aisexec.totem.limits import OVERSIZED_FRAMES_MAX
from aisexec.totem.types import RingId
from tests.harness.simulated import formed

NO_ENTRY = wire.CommitEntry(RingId(0, 0), 0, 0, 0)


@pytest.mark.parametrize(
    ("frame", "kind"),
    [
        (b"\x70\xc0\x03", "truncated"),
        (bytes.fromhex("fefe03010000000000") + bytes(40), "version"),
        (bytes.fromhex("c07003010000000000") + bytes(40), "byte_order"),
        (bytes.fromhex("70c004010000000000") + bytes(40), "version"),
        (bytes.fromhex("70c003090000000000") + bytes(40), "type"),
        (wire.Join(9, 9, (), (), 1 << 63).pack(), "limit"),
        (wire.Join(9, 9, (0,), (), 1).pack(), "nodeid"),
        (wire.Join(1, 1, (1,), (), 1).pack(), "duplicate nodeid"),
        (
            wire.JOIN.pack(wire.JoinFixed(wire.header(wire.FrameType.JOIN, 9), 9, 0xFFFFFFFF, 5, 1)),
            "limit",
        ),
        (wire.CommitToken(9, 0, RingId(9, 5), 0, 0, (3, 2), (NO_ENTRY, NO_ENTRY)).pack(), "nodeid"),
    ],
)
def test_invalid_frame_is_dropped_and_counted(frame, kind):
    net = formed([1])
    net.hear(1, frame)
    assert net.totem(1).stats.dropped[kind] == 1
    assert net.totem(1).members == (1,)


def test_a_forged_ring_number_does_not_stop_the_cluster():
    """A number near the end of the range would prevent any new ring, even after a restart."""
    net = formed([1, 2, 3])
    before = net.totem(1).ring_id.seq
    for n in (1, 2, 3):
        net.hear(n, wire.Join(9, 9, (9,), (), 1 << 62).pack())
    net.nodes[3].end("crash")
    net.settle([1, 2])
    assert before < net.totem(1).ring_id.seq < before + 1000


def test_a_forged_message_count_does_not_silence_the_ring():
    net = formed([1, 2, 3])
    core = net.totem(2).core
    token = wire.OrfToken(
        wire.header(wire.FrameType.ORF_TOKEN, 1),
        core.my_last_seq,
        core.my_token_seq + 100,
        core.my_aru,
        0,
        core.ring_id,
        0,
        1000,
        0,
        (),
    )
    net.hear(2, token.pack())
    net.say(1, b"still heard")
    assert net.wait(lambda: net.delivered[1], 10)


def test_forged_lists_of_failed_nodes_stay_bounded():
    net = formed([1, 2, 3])
    for base in (1000, 2000):
        join = wire.Join(2, 2, (1, 2, 3), tuple(range(base, base + 300)), 1 << 20)
        net.hear(1, join.pack())
    assert len(net.totem(1).core.failed) <= 384
    net.settle([1, 2, 3])


def test_forged_lists_and_foreign_nodes_together_stay_bounded():
    """Nodes that are known only as failed count towards the limit, since the others eventually fail too."""
    net = formed([1, 2, 3])
    core = net.totem(1).core
    net.hear(1, wire.Join(2, 2, (1, 2, 3), tuple(range(1000, 1380)), core.ring_id.seq + 4).pack())
    foreign_nodes = range(5000, 5400)
    for nodeid in foreign_nodes:
        head = wire.header(wire.FrameType.MERGE_DETECT, nodeid)
        net.hear(1, wire.MERGE_DETECT.pack(wire.MergeDetectFrame(head, nodeid, RingId(nodeid, 8))))
    net.hear(1, wire.Join(2, 2, (1, 2, 3, *foreign_nodes[:370]), (), core.ring_id.seq + 4).pack())
    longest = 0

    def settled() -> bool:
        nonlocal longest
        longest = max(longest, len(core.failed))
        return net.totem(1).members == (1, 2, 3) and core.state.value == "OPERATIONAL"

    net.pass_time(0.1)
    assert net.wait(settled, 60)
    assert longest <= 384


def test_buffered_oversized_frames_are_bounded():
    """Forged frames with a member's id and future sequence numbers are buffered only up to a limit."""
    net = formed([1, 2])
    core = net.totem(1).core
    first = core.my_high_seq + 2
    for seq in range(first, first + 3000):
        head = wire.pack_mcast_header(wire.Encapsulated.PLAIN, 2, seq, 0, core.ring_id, 0)
        net.hear(1, head + bytes(60000))
    kept = [len(frame) for frame in core.regular_q.frames.values()]
    assert sum(size > core.usual_size for size in kept) <= OVERSIZED_FRAMES_MAX
    assert core.stats.dropped["limit"] >= 3000 - OVERSIZED_FRAMES_MAX
    head = wire.pack_mcast_header(wire.Encapsulated.PLAIN, 2, first + 3000, 0, core.ring_id, 0)
    net.hear(1, head + bytes(1000))
    assert first + 3000 in core.regular_q
    net.settle([1, 2])


def test_flood_of_hold_cancels_is_not_amplified():
    net = formed([1, 2, 3])
    core = net.totem(1).core
    cancel = wire.HoldCancelFrame(wire.header(wire.FrameType.HOLD_CANCEL, 77), core.ring_id)
    sent = core.stats.orf_token_tx
    net.hear(1, *[wire.HOLD_CANCEL.pack(cancel)] * 1000)
    assert core.stats.orf_token_tx - sent <= 6
    net.say(1, b"still heard")
    assert net.wait(lambda: net.delivered[3], 10)
    net.settle([1, 2, 3])


def test_messages_of_non_members_are_dropped():
    net = formed([1, 2])
    core = net.totem(1).core
    head = wire.pack_mcast_header(wire.Encapsulated.PLAIN, 77, core.my_high_seq + 1, 0, core.ring_id, 0)
    net.hear(1, head + bytes(100))
    assert core.stats.dropped["nodeid"] == 1
    net.settle([1, 2])
