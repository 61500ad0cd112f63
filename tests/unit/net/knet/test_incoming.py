"""Tests that each frame is delivered once and complete, in whatever order its fragments arrive."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

from aisexec.net.knet._incoming import Incoming, Receiver
from aisexec.net.knet._outgoing import Outgoing
from aisexec.net.knet._seal import Seal
from aisexec.net.knet.core import split
from aisexec.net.knet.limits import JOINS_MAX, WINDOW
from aisexec.net.knet.wire import SEQ_MAX
from tests.twins import knet_incoming
from tests.twins.segmentation import runs
from tests.unit.net.knet.simulated import KEY, frame

if TYPE_CHECKING:
    from aisexec.net.knet._incoming import Other


def test_duplicates_are_dropped() -> None:
    incoming = Incoming(1)
    for seq in (5, 4, 6):
        assert incoming.take(seq, 1, 0, b"%d" % seq) == b"%d" % seq
        assert incoming.take(seq, 1, 0, b"again") is None


def test_sequence_numbers_wrap_to_one() -> None:
    incoming = Incoming(1)
    seqs = [seq % SEQ_MAX + 1 for seq in range(SEQ_MAX - 2 * WINDOW, SEQ_MAX + 2 * WINDOW)]
    assert all(incoming.take(seq, 1, 0, b"x") for seq in seqs)
    assert not any(incoming.take(seq, 1, 0, b"x") for seq in seqs[-WINDOW:])


def test_reordered_and_duplicated_fragments_are_reassembled() -> None:
    generator = random.Random(1)
    incoming = Incoming(1)
    frames = {seq: generator.randbytes(1000) for seq in range(1, JOINS_MAX + 1)}
    pieces = [(seq, place) for seq in frames for place in range(10)] * 2
    generator.shuffle(pieces)
    out = {}
    for seq, place in pieces:
        frame = incoming.take(seq, 10, place + 1, frames[seq][place * 100 : place * 100 + 100])
        if frame is not None:
            assert seq not in out
            out[seq] = frame
    assert out == frames


def test_late_duplicate_does_not_disturb_newer_frames() -> None:
    incoming = Incoming(1)
    incoming.take(1, 1, 0, b"one")
    assert incoming.take(3, 2, 1, b"thr") is None
    assert incoming.take(1, 1, 0, b"one") is None
    assert incoming.take(3, 2, 2, b"ee") == b"three"


def test_oldest_incomplete_frame_is_evicted() -> None:
    incoming = Incoming(1)
    for seq in range(1, JOINS_MAX + 2):
        assert incoming.take(seq, 2, 1, b"a") is None
    assert incoming.take(1, 2, 2, b"b") is None
    assert incoming.take(2, 2, 2, b"b") == b"ab"


def test_reset_accepts_any_sequence_number() -> None:
    incoming = Incoming(1)
    assert incoming.take(300, 1, 0, b"before")
    incoming.reset()
    assert incoming.take(1, 1, 0, b"after")
    assert incoming.take(300, 1, 0, b"after")


def test_window_follows_sequence_numbers_in_pings() -> None:
    incoming = Incoming(1)
    assert incoming.take(10, 1, 0, b"x")
    incoming.follow(8191)
    incoming.follow(2 * 8191)
    assert incoming.take(2 * 8191 + 1, 1, 0, b"x")
    assert incoming.take(2 * 8191 + 1, 1, 0, b"x") is None


def test_same_ping_on_second_link_changes_nothing() -> None:
    """Frames received in between stay marked as seen, and reassembly continues."""
    incoming = Incoming(1)
    for ping in lambda: incoming.follow(8191), incoming.begin:
        incoming.reset()
        ping()
        assert incoming.take(8192, 1, 0, b"x")
        assert incoming.take(8193, 2, 1, b"a") is None
        ping()
        assert incoming.take(8194, 1, 0, b"y")
        assert incoming.take(8193, 2, 2, b"b") == b"ab"
        assert incoming.take(8192, 1, 0, b"x") is None


def test_quickly_restarted_node_is_accepted() -> None:
    """The restart was too quick for any link to go down."""
    incoming = Incoming(1)
    for seq in range(1, 51):
        assert incoming.take(seq, 1, 0, b"before")
    incoming.begin()
    assert all(incoming.take(seq, 1, 0, b"after") for seq in range(1, 101))


def test_incoming_matches_twin() -> None:
    generator = random.Random(2)
    for _ in range(40):
        incoming, twin = Incoming(1), knet_incoming.Incoming()
        seq = generator.randint(1, SEQ_MAX)
        for _ in range(300):
            step = generator.choice((0, 0, 1, 1, 1, 2, -1, -40, 4095, 4096, -4096, 30000))
            seq = (seq - 1 + step) % SEQ_MAX + 1
            pieces = seq % 4 + 1
            piece = generator.randint(1, pieces)
            payload = bytes([seq % 251]) * (10 if piece < pieces else seq % 10 + 1)
            fragment = seq, pieces, piece, payload, generator.choice((0, 0, 0, 255))
            assert incoming.take(*fragment) == twin.take(*fragment)
            for each in incoming, twin:
                if seq % 89 == 0:
                    each.follow(seq)
                elif seq % 97 == 0:
                    each.begin()


def read(receiver: Receiver, datagrams: list[bytes], *seals: Seal) -> tuple[list[bytes], list[bytes]]:
    """Receive datagrams in GRO batches, and return the frames and the other packets."""
    frames: list[bytes] = []
    others: list[Other] = []
    for run in runs(datagrams):
        batch = b"".join(run)
        got = receiver.read(batch, len(batch), len(run[0]), "there", 3, seals, others)
        frames += [each for each, _ in got]
    return frames, [each for each, _, _ in others]


def test_outgoing_frames_round_trip() -> None:
    generator = random.Random(3)
    seal = Seal("aes128", "sha1", KEY, generator.randbytes)
    outgoing, incoming = Outgoing(7), Incoming(7)
    incoming.listen(3, "there")
    receiver = Receiver(9, {7: incoming}, lambda *_: None, lambda: 0)
    sizes = (0, 5, 1383, 1384, 9000, 65000)
    frames = [frame(generator.randbytes(generator.choice(sizes))) for _ in range(40)]
    datagrams = split(outgoing.batches(frames, 9, 1397, seal))
    got, others = read(receiver, datagrams, seal)
    assert [each[:9] + bytes(4) + each[13:] for each in got] == frames
    assert read(receiver, datagrams, seal) == ([], [])
    assert not others
    assert incoming.counted(3)[0] == 2 * len(datagrams)


def test_valid_datagrams_survive_among_corrupt_and_foreign_ones() -> None:
    generator = random.Random(4)
    seal, new, strange = (Seal("aes256", "sha256", KEY[place:], generator.randbytes) for place in range(3))
    outgoing, incoming = Outgoing(7), Incoming(7)
    incoming.listen(3, "there")
    receiver = Receiver(9, {7: incoming}, lambda *_: None, lambda: 0)
    for _ in range(50):
        frames, datagrams, expected_others = [], [], []
        for _ in range(generator.randint(1, 90)):
            each = frame(generator.randbytes(generator.choice((5, 1380))))
            used = generator.choice((seal, seal, seal, new, strange))
            datagram = outgoing.batches([each], 0, 1397, used)[0][0]
            if generator.random() < 0.05:
                datagram, used = damaged(generator, datagram), strange
            datagrams.append(datagram)
            if used is seal:
                frames.append(each)
            else:
                expected_others.append(new.open(datagram) or datagram)
        got, others = read(receiver, datagrams, seal, new)
        assert got == frames
        assert [each for each in others if each] == expected_others


def damaged(generator: random.Random, datagram: bytes) -> bytes:
    changed = bytearray(datagram)
    changed[generator.randrange(len(changed))] ^= 1 << generator.randrange(8)
    return bytes(changed)


def test_malformed_packets_yield_no_frame() -> None:
    seal = Seal(None, None, b"", bytes)
    incoming = Incoming(2)
    incoming.listen(0, "")
    receiver = Receiver(1, {2: incoming}, lambda *_: None, lambda: 0)
    head = b"\x01\x00\x00\x02\x00\x00"
    for rest in [
        b"\x00\x09\x00\x00\x01\x02\x03\x00",  # fragment 3 of 2
        b"\x00\x09\x00\x00\x01\x02\x00\x00",  # fragment 0 of 2
        b"\x00\x09\x00\x00\x01\x00\x00\x00",  # zero fragments
        b"\x00\x09\x09\x00\x01\x01\x00\x00",  # unknown compression
        b"\x00\x09\x00\x00\x01\x01\x00\x05",  # another channel
        b"\x00\x00\x00\x00\x01\x01\x00\x00",  # frame 0
    ]:
        packet = head + rest + frame()
        assert receiver.read(packet, len(packet), len(packet), "x", 0, (seal,), []) == []
