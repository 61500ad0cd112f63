"""Encodes and decodes the requests that read, store or delete many whole sections."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import (
    CKPT_SECTIONS_REQUEST,
    DATA_MAX,
    STRING_OVERHEAD,
    CkptRequest,
    CkptSectionsRequest,
    pack_strings,
)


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


def pack_sections_request(
    request: CkptRequest, checkpoint: int, keys: Sequence[bytes], values: Sequence[Buffer] = ()
) -> bytes:
    """Encode READ_SECTIONS, STORE_SECTIONS or DELETE_SECTIONS."""
    ids, data = pack_strings(keys), pack_strings(values)
    size = CKPT_SECTIONS_REQUEST.size + len(ids) + len(data)
    head = CkptSectionsRequest(request, size, checkpoint, len(keys))
    return b"".join((CKPT_SECTIONS_REQUEST.pack(head), ids, data))
