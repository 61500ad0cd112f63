"""Packs small messages into frames and fragments large ones (totempg; docs/protocol/totem.md 7.2, 7.3).

A packet consists of a fixed header, the lengths of its pieces, and the pieces. Only the first piece may
continue a message from the sender's previous packet, and only the last may be continued in the next.
Fragmentation follows corosync, except that the tail of a fragmented message shares its packet with the
following messages. corosync sends the tail alone, which makes up to 50 % more frames, of two sizes.
"""

from __future__ import annotations

from typing import NamedTuple

from aisexec.totem._packing import Packer
from aisexec_ipc.layout import U8, U16, Layout

__all__ = ["LENGTH_SIZE", "PACKET_HEAD", "Packer", "PacketHead"]


class PacketHead(NamedTuple):
    """The header at the start of a plain mcast frame's payload."""

    version: U16
    type: U16
    fragmented: U8
    """The fragment number of the last piece if the next packet continues it, otherwise 0."""
    continuation: U8
    """The number of the fragment that the first piece continues, or 0 if that piece starts a message."""
    msg_count: U16


PACKET_HEAD = Layout(PacketHead)
LENGTH_SIZE = 2
