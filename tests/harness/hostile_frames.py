"""Sends malformed datagrams to a test node:

    python -m tests.harness.hostile_frames ADDRESS PORT RING_REP RING_SEQ

It runs on another node's host, so that the source address is in the nodelist. No datagram is a valid frame:
only authentication can stop well-formed forgeries.
"""

from __future__ import annotations

import random
import socket
import struct
import sys
from collections.abc import Iterator

from aisexec.totem import wire
from aisexec.totem.types import RingId

UNLISTED = 77
"""A node id that is not in the nodelist."""
HUGE = (385, 0x7FFFFFFF, 0x80000000, 0xFFFFFFFF)
RANDOM_FRAMES = 1500
LONGEST = 60_000


def frames(ring: RingId, rng: random.Random) -> Iterator[bytes]:
    """Yield malformed frames of every kind."""
    yield from random_bytes(rng)
    whole = list(well_formed(ring))
    for frame in whole:
        yield from truncated(frame)
        yield from foreign(frame)
    yield from oversized_counts(ring)
    yield from wild_payloads(ring, rng)


def random_bytes(rng: random.Random) -> Iterator[bytes]:
    """Yield random bytes, half of them after a valid magic number and version."""
    for number in range(RANDOM_FRAMES):
        size = LONGEST if number % 100 == 0 else rng.randrange(120)
        head = struct.pack("<HB", wire.MAGIC, wire.VERSION) if number % 2 else b""
        # Frame types from 6 on do not exist.
        yield head + bytes([rng.randrange(6, 256)]) + rng.randbytes(size)


def well_formed(ring: RingId) -> Iterator[bytes]:
    """Yield valid membership and token frames for the other functions to corrupt."""
    token = wire.header(wire.FrameType.ORF_TOKEN, UNLISTED)
    yield wire.OrfToken(token, 1, 1, 0, 0, ring, 0, 0, 0, (wire.RtrItem(ring, 1),) * 3).pack()
    yield wire.Join(UNLISTED, UNLISTED, (1, 2, 3, UNLISTED), (4, 5), ring.seq).pack()
    entry = wire.CommitEntry(ring, 0, 0, 0)
    yield wire.CommitToken(UNLISTED, 0, ring, 0, 0, (1, 2, 3), (entry,) * 3).pack()
    yield wire.MERGE_DETECT.pack(
        wire.MergeDetectFrame(wire.header(wire.FrameType.MERGE_DETECT, UNLISTED), UNLISTED, ring)
    )
    yield wire.HOLD_CANCEL.pack(wire.HoldCancelFrame(wire.header(wire.FrameType.HOLD_CANCEL, UNLISTED), ring))


def truncated(frame: bytes) -> Iterator[bytes]:
    """Yield every proper prefix of the frame."""
    yield from (frame[:length] for length in range(len(frame)))


def foreign(frame: bytes) -> Iterator[bytes]:
    """Yield the frame with a wrong magic number, version or byte order."""
    yield b"\xfe\xfe" + frame[2:]
    for version in (0, 2, 4, 255):
        yield frame[:2] + bytes([version]) + frame[3:]
    yield frame[1::-1] + frame[2:]


def oversized_counts(ring: RingId) -> Iterator[bytes]:
    """Yield frames whose counts exceed both the limit and the actual content."""
    for count in HUGE:
        join = wire.header(wire.FrameType.JOIN, UNLISTED)
        yield wire.JOIN.pack(wire.JoinFixed(join, UNLISTED, count, 1, 8)) + bytes(200)
        yield wire.JOIN.pack(wire.JoinFixed(join, UNLISTED, 1, count, 8)) + bytes(200)
        token = wire.header(wire.FrameType.ORF_TOKEN, UNLISTED)
        fixed = wire.OrfTokenFixed(token, 1, 0xFFFFFFF0, 0, 0, ring, 0, 0, 0, count)
        yield wire.ORF_TOKEN.pack(fixed) + bytes(200)
        commit = wire.header(wire.FrameType.COMMIT_TOKEN, UNLISTED)
        yield wire.COMMIT_TOKEN.pack(wire.CommitTokenFixed(commit, 1, ring, 0, 0, count)) + bytes(200)


def wild_payloads(ring: RingId, rng: random.Random) -> Iterator[bytes]:
    """Yield messages of this ring with corrupt payloads and unexpected sequence numbers."""
    for _ in range(50):
        seq = rng.choice([0, 0x40000000, 0x7FFFFFFF, 0xFFFFFFFF])
        head = wire.McastHeader(
            wire.header(wire.FrameType.MCAST, UNLISTED, wire.Encapsulated.PLAIN), UNLISTED, seq, 0, ring, 0, 0
        )
        yield wire.MCAST.pack(head) + rng.choice([b"", b"\xff" * 40, rng.randbytes(1300)])


def main() -> None:
    address, port, rep, seq = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), int(sys.argv[4], 16)
    count = 0
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        for frame in frames(RingId(rep, seq), random.Random(1)):
            sender.sendto(frame, (address, port))
            count += 1
    print(count)


if __name__ == "__main__":
    main()
