"""The layouts of kronosnet's version 1 packets after decryption (docs/protocol/knet.md, 1).

All fields that a receiver reads are big-endian. Fields that are only echoed to their sender are bytes.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from aisexec_ipc.layout import U8, U16, Chars, Layout, Nested

VERSION: Final = 1

ORDER: Final = ">"


class PacketType(IntEnum):
    """The packet type, which is byte 1 of every packet."""

    DATA = 0x00
    PING = 0x81
    PONG = 0x82
    PROBE = 0x83
    PROBE_ANSWER = 0x84


class Header(NamedTuple):
    """The header of every packet."""

    version: U8
    type: U8
    nodeid: U16
    """The node that sent this packet; in a pong, the node that answered."""
    max_version: U8
    """The highest packet version that the sender supports, or 0 if it does not say."""
    pad: U8 = 0


HEADER = Layout(Header, order=ORDER)


class DataHeader(NamedTuple):
    """The header before a Totem frame or a fragment of one."""

    header: Annotated[Header, Nested(HEADER)]
    seq: U16
    """The frame's sequence number, shared by its fragments. It runs from 1 to 65535 and wraps to 1."""
    compression: U8
    cycle: U8
    """Goes up by one whenever `seq` wraps. For libknet this byte is padding, which it sends as 0."""
    to_all: U8
    pieces: U8
    piece: U8
    """The fragment's number from 1 to `pieces`, or 0 if the frame is not fragmented."""
    channel: U8


DATA = Layout(DataHeader, order=ORDER)


class Ping(NamedTuple):
    """A ping or pong. A pong echoes the ping with another type and the answering node's nodeid."""

    header: Annotated[Header, Nested(HEADER)]
    link: U8
    time: Annotated[bytes, Chars(16)]
    """The pinging node's clock when it sent the ping."""
    seq: U16
    """The sequence number of the pinging node's last frame, or 0 before the first."""
    timed: U8
    """1 for a periodic ping, 0 for one that is sent after PING_EVERY_FRAMES frames to announce `seq`."""


PING = Layout(Ping, order=ORDER)


class Probe(NamedTuple):
    """A path MTU probe or its answer. A probe is padded to the size under test; its answer is not."""

    header: Annotated[Header, Nested(HEADER)]
    link: U8
    size: Annotated[bytes, Chars(2)]
    """The size under test, including IP and UDP headers; little-endian, as kronosnet sends it."""


PROBE = Layout(Probe, order=ORDER)

SEQ_MAX: Final = 65535

CYCLES: Final = 256
"""The number of values of the field `cycle`."""
