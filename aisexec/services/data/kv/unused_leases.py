"""Finds the leases that have outlived their keys with a ttl, so that the coordinator can send RELEASE.

A deletion of many keys leaves such leases, and so does every deletion in a ring below LEVEL_2_1_0. Without
its key, such a lease differs from one whose id a client of the gateway has chosen only if this node still
counts its time. Any other is taken for a leak only if it is one of many with a long ttl. A few do no harm,
and the short ones expire soon.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import Final

from aisexec.services.data.kv.store import Lease
from aisexec_ipc import kv
from aisexec_ipc.structure import NamedTuple

RELEASED_AT_ONCE: Final = 200
"""The leases that end with one write, or with one RELEASE."""
LEAKED_TTL_MIN: Final = 300
LEAKED_COUNT_MIN: Final = 100


class Release(NamedTuple):
    """The content of a RELEASE message, which revokes those of its leases that have no keys."""

    leases: tuple[int, ...]


def unused_leases(leases: Mapping[int, Lease], of_keys: Container[int]) -> list[int]:
    """Return the leases to release. `of_keys` has those that a write with a ttl is known to have granted."""
    empty = [number for number, lease in leases.items() if not lease.keys and number >= kv.OWN_LEASE_MIN]
    known = [number for number in empty if number in of_keys]
    leaked = [number for number in empty if number not in of_keys and leases[number].ttl >= LEAKED_TTL_MIN]
    return known + leaked if len(leaked) >= LEAKED_COUNT_MIN else known
