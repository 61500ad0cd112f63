"""The reference for aisexec.journal._record_packing."""

from __future__ import annotations

from collections.abc import Sequence

from aisexec.journal.records import _RECORD, Fields


def pack_records(records: Sequence[Fields]) -> bytes:
    """Encode the records of a commit. Raises struct.error if a number does not fit into its field."""
    parts: list[bytes] = []
    for kind, key, offset, data in records:
        parts += _RECORD.pack(kind, len(key), len(data), offset), key, data
    return b"".join(parts)
