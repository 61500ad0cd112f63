"""Turns STORE_SECTIONS and DELETE_SECTIONS into ordinary operations, which are in flight together.

The local copy decides between a creation and an overwrite. The response says which operations have succeeded,
and the library repeats the others singly, to learn their errors.
"""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.services.data.ckpt.state import Checkpoint
from aisexec.services.data.ckpt.user import Pending, User
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import (
    CKPT_OVERWRITE_REQUEST,
    CKPT_SECTION_CREATE_REQUEST,
    CKPT_SECTION_REQUEST,
    CkptOverwriteRequest,
    CkptRequest,
    CkptSectionCreateRequest,
    CkptSectionRequest,
)
from aisexec_ipc.layouts.sa import TIME_END


def assignments(
    user: User, checkpoint: Checkpoint, keys: list[bytes], values: list[bytes], sections: int, size: int
) -> Iterator[Pending]:
    """Yield an overwrite or a creation for each section. Its `number` is its place, counted from 1.

    `sections` and `size` are what the configured limits have room for. A section that does not fit is left
    out, and so is an empty id, for which a creation would generate one.
    """
    for number, (key, value) in enumerate(zip(keys, values, strict=True), 1):
        section = checkpoint.sections.get(key)
        growth = max(0, len(value) - (0 if section is None else section.size))
        if not key or growth > max(0, size) or (section is None and sections <= 0):
            continue
        size -= growth
        if section is None:
            sections -= 1
            yield Pending(user, CkptRequest.SECTION_CREATE, checkpoint, _creation(key, value), number)
        else:
            yield Pending(user, CkptRequest.OVERWRITE, checkpoint, _overwrite(key, value), number)


def deletions(user: User, checkpoint: Checkpoint, keys: list[bytes]) -> Iterator[Pending]:
    """Yield a deletion for each section. Its `number` is its place, counted from 1."""
    for number, key in enumerate(keys, 1):
        yield Pending(user, CkptRequest.SECTION_DELETE, checkpoint, deletion(key), number)


def deletion(key: bytes) -> bytes:
    """Return the request in the operation that deletes a section."""
    size = CKPT_SECTION_REQUEST.size + len(key)
    head = CkptSectionRequest(CkptRequest.SECTION_DELETE, size, 0, 0, len(key))
    return CKPT_SECTION_REQUEST.pack(head) + key


def has_succeeded(pending: Pending, error: CsError) -> bool:
    """Return True if an operation's section is stored or gone, so that the library need not repeat it."""
    if error is CsError.NOT_EXIST and pending.function == CkptRequest.SECTION_DELETE:
        # A checkpoint without an active replica has the same error.
        return pending.checkpoint is not None and not pending.checkpoint.chooses_replica
    return error is CsError.OK


def _creation(key: bytes, value: bytes) -> bytes:
    size = CKPT_SECTION_CREATE_REQUEST.size + len(key) + len(value)
    head = CkptSectionCreateRequest(
        CkptRequest.SECTION_CREATE, size, TIME_END, len(value), 0, len(key), len(value)
    )
    return b"".join((CKPT_SECTION_CREATE_REQUEST.pack(head), key, value))


def _overwrite(key: bytes, value: bytes) -> bytes:
    size = CKPT_OVERWRITE_REQUEST.size + len(key) + len(value)
    head = CkptOverwriteRequest(CkptRequest.OVERWRITE, size, len(value), 0, len(key), len(value))
    return b"".join((CKPT_OVERWRITE_REQUEST.pack(head), key, value))
