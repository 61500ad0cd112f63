"""Groups whole sections into the requests that read, store or delete many of them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import DATA_MAX, STRING_OVERHEAD


def packed_size(key: bytes, value: Buffer) -> int:
    """Return the bytes that a section takes in a request."""
    return 2 * STRING_OVERHEAD + len(key) + len(value)


def batches(entries: Iterable[tuple[bytes, bytes]], count: int) -> Iterator[dict[bytes, bytes]]:
    """Group ids and their data for requests of up to `count` sections.  A long section comes alone."""
    batch: dict[bytes, bytes] = {}
    size = 0
    for key, value in entries:
        needed = packed_size(key, value)
        if batch and (len(batch) == count or size + needed > DATA_MAX):
            yield batch
            batch = {}
            size = 0
        batch[key] = value
        size += needed
    if batch:
        yield batch
