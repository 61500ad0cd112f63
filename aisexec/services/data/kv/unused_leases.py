"""The leases that a deletion of many keys with a ttl leaves behind, and that RELEASE revokes.

Without its key, such a lease differs from one whose id a client of the gateway has chosen only while a node
counts its time as that of a key. Any other lease is left to expire.
"""

from __future__ import annotations

from typing import Final

from aisexec_ipc.structure import NamedTuple

RELEASED_AT_ONCE: Final = 200
"""The leases that end with one write, or with one RELEASE."""


class Release(NamedTuple):
    """The content of a RELEASE message, which revokes those of its leases that have no keys."""

    leases: tuple[int, ...]
