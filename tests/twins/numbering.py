"""The plain-Python twin of aisexec/totem/_numbering.pyx, whose .pyi documents the interface."""

from __future__ import annotations

from collections import deque

from aisexec.totem import wire
from aisexec.totem.interrupted import InterruptedMessage, Queued
from aisexec.totem.sequence import following
from aisexec.totem.types import RingId


def number_queued(
    pending: deque[Queued],
    allowed: int,
    open_message: InterruptedMessage,
    me: int,
    seq: int,
    this_seqno: int,
    ring_id: RingId,
) -> list[bytes]:
    frames: list[bytes] = []
    while pending and len(frames) < allowed:
        packet, guarantee, *rest = pending.popleft()
        open_message.sent(packet, guarantee, *rest)
        seq = following(seq)
        head = wire.pack_mcast_header(
            wire.Encapsulated.PLAIN, me, seq, this_seqno + len(frames), ring_id, guarantee
        )
        frames.append(b"".join([head, packet, *rest]))
    return frames
