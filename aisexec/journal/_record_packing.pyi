"""Encodes the records of a commit.  tests/twins/record_packing.py is the reference."""

from collections.abc import Sequence

def records_size(records: Sequence[tuple[int, bytes, int, bytes]]) -> int:
    """Return the size of these `records.Fields` in a segment."""

def pack_records(records: Sequence[tuple[int, bytes, int, bytes]]) -> bytes:
    """Encode these `records.Fields`.  Raises OverflowError if a number does not fit into its field."""
