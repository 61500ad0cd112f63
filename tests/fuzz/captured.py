"""Frames and messages captured from a real corosync ring, used to seed the corpora."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache

from aisexec.totem import wire
from aisexec.totem.assembly import Assembly, PacketError
from tests.wire.pcap import CAPTURES, datagrams

PER_TYPE = 12
"""The most frames of one type and size taken from a capture; further ones add little variety."""


@cache
def frames() -> tuple[bytes, ...]:
    """Return a few frames of each type and length from every capture."""
    found: dict[bytes, None] = {}
    for path in sorted(CAPTURES.glob("*.pcap")):
        counts: dict[tuple[int, int], int] = {}
        for datagram in datagrams(path.stem):
            frame = datagram.payload
            key = frame[3], frame[4]
            sort = (frame[3] << 8 | frame[4], len(frame) // 64)
            counts[sort] = counts.get(sort, 0) + 1
            if counts[sort] <= (2 if key[0] == wire.FrameType.ORF_TOKEN else PER_TYPE):
                found[frame] = None
    return tuple(found)


@cache
def packets() -> tuple[tuple[int, bytes], ...]:
    """Return the sender and payload of each distinct plain multicast frame, in order."""
    found: dict[tuple[int, bytes], None] = {}
    for path in sorted(CAPTURES.glob("*.pcap")):
        for datagram in datagrams(path.stem):
            frame = datagram.payload
            if frame[3] == wire.FrameType.MCAST and frame[4] == wire.Encapsulated.PLAIN:
                found[wire.mcast_nodeid(frame), frame[wire.MCAST_SIZE :]] = None
    return tuple(found)


@cache
def messages() -> tuple[tuple[bytes, bytes], ...]:
    """Return the group and body of each captured message that differs in its header or size."""
    return tuple(_messages())


def _messages() -> Iterator[tuple[bytes, bytes]]:
    found: list[bytes] = []

    def collect(_: int, message: bytes) -> None:
        found.append(bytes(message))

    assembly = Assembly(collect)
    for nodeid, packet in packets():
        try:
            assembly.packet(nodeid, memoryview(packet))
        except PacketError:
            continue
    seen = set()
    for message in found:
        length = int.from_bytes(message[2:4], "little")
        group, body = message[4 : 4 + length], message[4 + length :]
        key = group, body[:4], len(body) // 128
        if key not in seen:
            seen.add(key)
            yield group, body
