"""The datagrams of the RDMA transport: header, fragmentation and reassembly (docs/protocol/rdma.md)."""

from __future__ import annotations

import ipaddress
import struct
from enum import IntEnum
from typing import Final, NamedTuple

from aisexec.net.limits import RECEIVE_SIZE_MAX
from aisexec.net.rdma.limits import DATAGRAM_MAX, DATAGRAM_MIN, PARTIAL_FRAMES_MAX

MAGIC: Final = b"\x1b\xa1"
VERSION: Final = 1

_HEADER: Final = struct.Struct("<2sBBHH16sIHH")
HEADER_SIZE: Final = _HEADER.size

FRAGMENTS_MAX: Final = -(-RECEIVE_SIZE_MAX // (DATAGRAM_MIN - HEADER_SIZE))
"""The number of fragments of the longest frame in the shortest datagrams."""


class Kind(IntEnum):
    """What a datagram carries."""

    FRAME = 1
    PING = 2
    PONG = 3


_KINDS: Final = frozenset(map(int, Kind))


class Header(NamedTuple):
    """The fields that follow the magic number and the version."""

    kind: int
    port: int
    """The cluster's mcastport. An RDMA multicast group has no ports that would keep clusters apart."""
    mtu: int
    """The size of the longest datagram that the sender uses and accepts."""
    sender: bytes
    """The sender's address in the nodelist, from `pack_address`. InfiniBand packets carry no IP address."""
    number: int
    """The number that the fragments of one frame share."""
    fragment: int
    fragments: int


def pack_address(address: str) -> bytes:
    """Return an IPv6 address as 16 bytes, or an IPv4 address in its IPv4-mapped form."""
    return ipaddress.IPv6Address(address if ":" in address else f"::ffff:{address}").packed


def unpack_address(packed: bytes) -> str:
    """Undo `pack_address`."""
    address = ipaddress.IPv6Address(packed)
    return str(address.ipv4_mapped or address)


def parse(datagram: bytes) -> Header | None:
    """Return the header of a datagram, or None if the datagram is malformed or of another protocol."""
    if len(datagram) < HEADER_SIZE:
        return None
    magic, version, *fields = _HEADER.unpack_from(datagram)
    header = Header(*fields)
    is_valid = (
        (magic, version) == (MAGIC, VERSION)
        and header.kind in _KINDS
        and DATAGRAM_MIN <= header.mtu <= DATAGRAM_MAX
        and header.fragment < header.fragments <= FRAGMENTS_MAX
    )
    return header if is_valid else None


class Encoder:
    """Builds one node's datagrams.

    `number` must be random, so that fragments from before a restart are not combined with new ones.
    """

    def __init__(self, address: str, port: int, mtu: int, number: int) -> None:
        assert DATAGRAM_MIN <= mtu <= DATAGRAM_MAX
        self.sender = pack_address(address)
        self.port = port
        self.mtu = mtu
        self._number = number
        self._unfragmented = self._header(Kind.FRAME)
        self.pong = self._header(Kind.PONG)

    def _header(self, kind: Kind, number: int = 0, fragment: int = 0, fragments: int = 1) -> bytes:
        fields = Header(kind, self.port, self.mtu, self.sender, number, fragment, fragments)
        return _HEADER.pack(MAGIC, VERSION, *fields)

    def ping(self, size: int) -> bytes:
        """Return a ping of `size` bytes, whose answer proves that the path carries datagrams of that size."""
        return self._header(Kind.PING).ljust(size, b"\0")

    def split(self, frames: list[bytes], size: int) -> list[bytes]:
        """Return the frames as datagrams of at most `size` bytes."""
        assert DATAGRAM_MIN <= size <= self.mtu
        room = size - HEADER_SIZE
        datagrams = []
        for frame in frames:
            if len(frame) <= room:
                datagrams.append(self._unfragmented + frame)
                continue
            self._number = number = (self._number + 1) & 0xFFFFFFFF
            starts = range(0, len(frame), room)
            datagrams += [
                self._header(Kind.FRAME, number, fragment, len(starts)) + frame[start : start + room]
                for fragment, start in enumerate(starts)
            ]
        return datagrams


class OversizedError(Exception):
    """The fragments of a frame add up to more than RECEIVE_SIZE_MAX."""


class Reassembly:
    """Rebuilds one sender's frames from fragments in any order. Totem retransmits what stays incomplete."""

    def __init__(self) -> None:
        self._partial: dict[tuple[int, int], dict[int, bytes]] = {}
        """The fragments of each incomplete frame, by its number and fragment count, oldest frame first."""

    def add(self, header: Header, payload: bytes) -> bytes | None:
        """Return the frame that this fragment completes, if any. May raise OversizedError."""
        if header.fragments == 1:
            return payload
        key = header.number, header.fragments
        # All fragments but the last have the same size, so this bounds a frame before it is complete.
        if len(payload) * (header.fragments - 1) >= RECEIVE_SIZE_MAX:
            raise OversizedError
        fragments = self._partial.setdefault(key, {})
        fragments[header.fragment] = payload
        if len(fragments) < header.fragments:
            if len(self._partial) > PARTIAL_FRAMES_MAX:
                del self._partial[next(iter(self._partial))]
            return None
        del self._partial[key]
        frame = b"".join(fragments[index] for index in range(header.fragments))
        if len(frame) > RECEIVE_SIZE_MAX:
            raise OversizedError
        return frame
