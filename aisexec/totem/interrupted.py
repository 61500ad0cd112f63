"""Restarts a fragmented message of this node that a membership change has interrupted.

Its first fragments were ordered on the old ring. Joining nodes never see them, so old and new members of the
same configuration would deliver different messages. The message is therefore sent again from its beginning,
after a packet that makes every receiver discard the fragments it has. That packet has a continuation number
that matches nothing and fragmented 0; corosync discards it and drops the sender's state
(docs/protocol/totem.md 7.5).
"""

from __future__ import annotations

from aisexec.totem.packing import LENGTH_SIZE, PACKET_HEAD

RESET_PIECE = b"\0"

Queued = tuple[bytes, int] | tuple[bytes, int, memoryview]
"""A packet and its guarantee. A long piece at the packet's end is a view of its message, and comes third."""


class InterruptedMessage:
    """Keeps the sent packets of the one message that is only partly sent."""

    def __init__(self) -> None:
        self.packets: list[Queued] = []
        """The message's packets from its first fragment on. `_numbering` appends continuations directly."""

    def sent(self, packet: bytes, guarantee: int, rest: memoryview | None = None) -> None:
        """Record a packet from the send queue that has just been numbered."""
        fragmented = packet[4]
        if not fragmented:
            if self.packets:
                self.packets = []
            return
        count = packet[6] | packet[7] << 8
        if not packet[5] or count > 1:
            self.packets = []
            packet = _only_last_piece(packet, count, 0 if rest is None else len(rest))
        self.packets.append((packet, guarantee) if rest is None else (packet, guarantee, rest))

    def restart(self) -> list[Queued]:
        """Return the packets to queue before the rest of the message; none if no message is partly sent."""
        packets, self.packets = self.packets, []
        if not packets:
            return []
        reset = _head(0, (packets[-1][0][4] % 255) + 1, len(RESET_PIECE)) + RESET_PIECE
        return [(reset, 0), *packets]


def _head(fragmented: int, continuation: int, length: int) -> bytes:
    """Return the start of a packet with one piece of `length` bytes."""
    return PACKET_HEAD.struct.pack(0, 0, fragmented, continuation, 1) + length.to_bytes(LENGTH_SIZE, "little")


def _only_last_piece(packet: bytes, count: int, rest_size: int) -> bytes:
    """Return the packet without the complete messages that precede its last fragment."""
    at = PACKET_HEAD.size + LENGTH_SIZE * (count - 1)
    length = packet[at] | packet[at + 1] << 8
    return _head(packet[4], 0, length) + packet[len(packet) + rest_size - length :]
