"""Counts the store's keys in a journal without decoding them. tests/twins/key_count.py is the reference."""

from collections.abc import Mapping

from aisexec.journal.recovery import Value

def count_keys(entries: Mapping[bytes, Value], prefix: bytes) -> tuple[dict[bytes, Value], int, set[int]]:
    """Return the entries that are not well-formed keys, and the keys' bytes of data and their leases."""
