"""Kronosnet's packets, version 1, as they lie in a datagram once it is opened (docs/protocol/knet.md, 1).

Everything that a receiver reads is big-endian.  What only its sender reads, when it comes back, is bytes.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from aisexec_ipc.layout import U8, U16, Chars, Layout, Nested

VERSION: Final = 1

ORDER: Final = ">"


class PacketType(IntEnum):
    """Byte 1 of every packet."""

    DATA = 0x00
    PING = 0x81
    PONG = 0x82
    PROBE = 0x83
    PROBE_ANSWER = 0x84


class Header(NamedTuple):
    """The head of every packet."""

    version: U8
    type: U8
    nodeid: U16
    """Who sent this packet; of a pong, who answered."""
    max_version: U8
    """Highest version that the sender speaks; 0 of senders that do not say."""
    pad: U8 = 0


HEADER = Layout(Header, order=ORDER)


class DataHeader(NamedTuple):
    """In front of a frame of Totem's, or of a piece of one."""

    header: Annotated[Header, Nested(HEADER)]
    seq: U16
    """Counts frames, not pieces: 1 to 65535 and then 1 again."""
    compression: U8
    pad: U8
    to_all: U8
    pieces: U8
    piece: U8
    """1 to `pieces`, but 0 where there is one only."""
    channel: U8


DATA = Layout(DataHeader, order=ORDER)


class Ping(NamedTuple):
    """A pong is the ping with another type and the answerer's nodeid."""

    header: Annotated[Header, Nested(HEADER)]
    link: U8
    time: Annotated[bytes, Chars(16)]
    """The pinging node's clock."""
    seq: U16
    """Of the pinging node's last frame, 0 before the first."""
    timed: U8
    """0 of pings that follow a number of frames, so that those who got none of them keep up with seq."""


PING = Layout(Ping, order=ORDER)


class Probe(NamedTuple):
    """A probe of the path's MTU is filled up to the size that it is about; its answer is not."""

    header: Annotated[Header, Nested(HEADER)]
    link: U8
    size: Annotated[bytes, Chars(2)]
    """Bytes on the wire, IP and UDP headers included; little-endian, as stock nodes have it."""


PROBE = Layout(Probe, order=ORDER)

SEQ_MAX: Final = 65535
PAYLOAD_ROOM: Final = DATA.size
