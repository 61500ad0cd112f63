"""The executive messages of the key-value store. Each is void outside the ring that it names."""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import Final

from aisexec.services.base.messages import exec_id
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 25

HEAD: Final = struct.Struct("<i4xi4xQ")
"""The executive header, and the sequence number of the ring."""


class Function(IntEnum):
    """The kinds of message."""

    WRITE = 0
    """SERIAL and a request that may change the store."""
    READ = 1
    """SERIAL. The request stays with the sender, for which the message only marks a place in the order."""
    RENEW = 2
    """SERIAL and a request to renew a lease."""
    EXPIRE = 3
    HAVE = 4
    PART = 5
    """One byte that is 1 in the last part, and the next bytes of a state transfer."""
    BEGINNING = 6
    """SERIAL and the first MESSAGE_BYTES_MAX of a longer request. The sender's next WRITE has the rest."""
    APPLICATION_WRITE = 7
    """A WRITE that cannot use the reserve. This kind and the next replace WRITE on the wire."""
    RESERVE_WRITE = 8
    APPLICATION_PUTS = 9
    """SERIAL and several puts. Each has the effect of an APPLICATION_WRITE, but they share one position."""
    RESERVE_PUTS = 10
    TIMES = 11
    """One byte that is 1 in the last part, and a TIME for some keys with a ttl."""
    RELEASE = 12
    """The LEASE_IDs of leases that end if they have no keys."""
    APPLICATION_WRITES = 13
    """Like APPLICATION_PUTS, but also with deletions and transactions. Both kinds need LEVEL_2_2_0."""
    RESERVE_WRITES = 14


SERIAL: Final = struct.Struct("<Q")
EXPIRE: Final = struct.Struct("<qQ")
"""A lease, and the number of the renewal that has run out."""
HAVE: Final = struct.Struct("<QQQq")
"""The stamp of the sender's store, and the revision at which its history begins."""
REVISION: Final = struct.Struct("<q")
"""The revision of that store, which follows HAVE."""
INFORMED: Final = struct.Struct("<?")
"""True if the sender knows the remaining times of the keys with a ttl. It ends HAVE."""
TIME: Final = struct.Struct("<qd")
"""A lease, and its remaining seconds."""
LEASE_ID: Final = struct.Struct("<q")

RELEASED_AT_ONCE: Final = 200
"""The leases that end with one write, or with one RELEASE."""


class Release(NamedTuple):
    """The content of a RELEASE message, which revokes those of its leases that have no keys."""

    leases: tuple[int, ...]


_IDS: Final = tuple(exec_id(SERVICE, function) for function in Function)


def pack(function: Function, ring_seq: int, body: bytes) -> list[bytes]:
    """Return the parts of a message."""
    return [HEAD.pack(_IDS[function], HEAD.size + len(body), ring_seq), body]
