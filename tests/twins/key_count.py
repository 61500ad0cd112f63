"""The reference for aisexec_tools.common._key_count."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from aisexec.journal.recovery import Value
from aisexec_ipc._kv_reader import Reader
from aisexec_ipc.kv_codec import pack_entry


def count_keys(entries: Mapping[bytes, Value], prefix: bytes) -> tuple[dict[bytes, Value], int, set[int]]:
    """Return the entries that are not well-formed keys of the store, and the keys' bytes and leases."""
    others, size, leases = dict(entries), 0, set()
    for key, value in entries.items():
        with suppress(ValueError):
            entry = Reader(bytes(value)).entry()
            if (key, value) == (prefix + entry.key, pack_entry(entry)):
                del others[key]
                size += len(entry.value)
                leases.add(entry.lease)
    return others, size, leases - {0}
