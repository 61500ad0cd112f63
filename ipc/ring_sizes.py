"""Rings of different sizes on one connection, an aisexec extension of libqb's handshake.

A request whose `size` field is MARK has the three sizes in its padding.  A daemon of release 1.4.0 reads
neither, and gives all rings the request's `max_msg_size`.  The client sees from the files what it has got.
"""

from __future__ import annotations

import struct
from typing import Final

from aisexec_ipc.layouts.headers import CONNECT_ID
from aisexec_ipc.limits import MESSAGE_SIZE_MIN
from aisexec_ipc.structure import NamedTuple

MARK: Final = 0x52494E47
_REQUEST: Final = struct.Struct("=iIiIII")


class RingSizes(NamedTuple):
    """The longest message of each ring, in bytes."""

    request: int
    response: int
    event: int

    def within(self, max_msg_size: int) -> RingSizes:
        """Return the sizes that the daemon grants on a connection with this limit."""
        return RingSizes(*(min(max(size, MESSAGE_SIZE_MIN), max_msg_size) for size in self))


def pack_request(max_msg_size: int, sizes: RingSizes) -> bytes:
    """Return a handshake request that asks for rings of these sizes."""
    return _REQUEST.pack(CONNECT_ID, sizes.request, MARK, sizes.response, max_msg_size, sizes.event)


def requested_sizes(data: bytes) -> RingSizes | None:
    """Return the sizes in a handshake request, or None.  Without MARK, its padding may hold anything."""
    _, request, mark, response, _, event = _REQUEST.unpack(data)
    return RingSizes(request, response, event) if mark == MARK else None
