"""Encodes and decodes the requests that read or store many whole sections."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from aisexec_ipc.layouts.ckpt import (
    CKPT_SECTIONS_REQUEST,
    DATA_MAX,
    STRING_OVERHEAD,
    CkptRequest,
    CkptSectionsRequest,
    pack_strings,
)


def batches(entries: Iterable[tuple[bytes, bytes]], count: int) -> Iterator[dict[bytes, bytes]]:
    """Group ids and their data for requests of up to `count` sections.  A long section comes alone."""
    batch: dict[bytes, bytes] = {}
    size = 0
    for key, value in entries:
        needed = 2 * STRING_OVERHEAD + len(key) + len(value)
        if batch and (len(batch) == count or size + needed > DATA_MAX):
            yield batch
            batch = {}
            size = 0
        batch[key] = value
        size += needed
    if batch:
        yield batch


def pack_sections_request(
    request: CkptRequest, checkpoint: int, keys: Sequence[bytes], values: Sequence[bytes] = ()
) -> bytes:
    """Encode READ_SECTIONS or STORE_SECTIONS."""
    body = pack_strings(keys) + pack_strings(values)
    head = CkptSectionsRequest(request, CKPT_SECTIONS_REQUEST.size + len(body), checkpoint, len(keys))
    return CKPT_SECTIONS_REQUEST.pack(head) + body
