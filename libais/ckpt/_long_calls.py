"""Makes the changes and reads atomic that are too long for one request.  See `aisexec_ipc.layouts.ckpt`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any

from aisexec_ipc._cleanup import Override
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import (
    CKPT_CHECKPOINT_REQUEST,
    CKPT_COMMIT_RESPONSE,
    CKPT_SECTION_REQUEST,
    CKPT_UPLOAD_REQUEST,
    CKPT_VECTOR,
    DATA_MAX,
    UPLOAD_BYTES_MAX,
    CkptCheckpointRequest,
    CkptRequest,
    CkptSectionRequest,
    CkptUploadRequest,
    Vector,
    pack_vectors,
    unpack_contents,
)
from libais._common import send_check
from libais.ckpt._handle import CheckpointHandle
from libais.ckpt._types import ReadParts
from libais.ckpt._vectors import Reading, section_id, within_ring_limit
from libais.errors import InterruptError, InvalidParamError, LibraryError, NotExistError, NotSupportedError

Send = Callable[[str, Sequence[Buffer] | Buffer], bytes]


class LongCalls:
    """The long calls on one open checkpoint.  `change` and `query` send its requests."""

    def __init__(self, handle: CheckpointHandle[Any, Any], number: int, change: Send, query: Send) -> None:
        self._handle = handle
        self._number = number
        self._change = change
        self._query = query

    def upload(self, what: str, request: Sequence[Buffer]) -> bytes | None:
        """Apply a long request wholly or not at all, and return the id of the section that it has created.

        Return None if the request has had no effect, and must be split into ordinary requests.
        """
        total = sum(map(len, request))
        if total > UPLOAD_BYTES_MAX:
            return None
        with self._handle._long_call(what):
            while True:
                try:
                    if not self._send_pieces(what, request, total):
                        return None
                    response = self._change(what, self._plain(CkptRequest.UPLOAD_COMMIT))
                except InterruptError:
                    send_check.before_retry()
                else:
                    size = self._handle._unpack(what, CKPT_COMMIT_RESPONSE, response).section_id_size
                    return response[CKPT_COMMIT_RESPONSE.size :][:size]

    def _send_pieces(self, what: str, request: Sequence[Buffer], total: int) -> bool:
        offset = 0
        for piece in _pieces(request):
            size = sum(map(len, piece))
            head = CkptUploadRequest(
                CkptRequest.UPLOAD, CKPT_UPLOAD_REQUEST.size + size, total, offset, self._number
            )
            try:
                self._change(what, within_ring_limit([CKPT_UPLOAD_REQUEST.pack(head), *piece]))
            except (InvalidParamError, NotSupportedError):  # it is too long for the section, or to be atomic
                return False
            offset += size
        return True

    def read(self, what: str, parts: ReadParts) -> list[bytes]:
        """Read the parts from one state of the checkpoint."""
        with self._handle._long_call(what):
            while True:
                self._pin(what, parts)
                try:
                    results = self._read_pinned(what, parts, self._query)
                except InterruptError:
                    continue
                except (InvalidParamError, NotExistError):
                    self._query(what, self._plain(CkptRequest.UNPIN))
                    raise
                self._query(what, self._plain(CkptRequest.UNPIN))
                return results

    def take(self, section: bytes) -> bytes | None:
        """Delete a section, and return the deleted data.

        Return None if the request has had no effect, because the daemon lacks it or the section is the
        default one.
        """
        what = "saCkptSectionDelete"
        key = section_id(section, what)
        size = CKPT_SECTION_REQUEST.size + len(key)
        head = CkptSectionRequest(CkptRequest.TAKE_SECTION, size, 0, self._number, len(key))
        with self._handle._long_call(what):
            try:
                response = self._change(what, [CKPT_SECTION_REQUEST.pack(head), key])
            except InvalidParamError:
                return None
            try:
                _, ((_, data),) = unpack_contents(response)
            except ValueError as error:
                raise LibraryError(f"{what}: {error}") from None
            return self._read_deleted(what, key) if data is None else data

    def _read_deleted(self, what: str, key: bytes) -> bytes:
        """Read the pin that is the last copy of a section.  No lost lock or quorum may stop that."""
        with Override(send_check.current, None):
            (data,) = self._read_pinned(what, [(key, 0, None)], self._change)
            with suppress(LibraryError):  # the pin ends with the connection
                self._change(what, self._plain(CkptRequest.UNPIN))
        return data

    def _pin(self, what: str, parts: ReadParts) -> None:
        keys = dict.fromkeys(section_id(name, what) for name, _, _ in parts)
        # A pin has no data, so its ids may fill the request.  One without vectors pins all sections.
        fits = CKPT_VECTOR.size * len(keys) + sum(map(len, keys)) <= DATA_MAX
        vectors = [Vector(key, 0, 0, 0) for key in keys] if fits else []
        self._query(what, within_ring_limit(pack_vectors(CkptRequest.PIN, self._number, vectors)))

    def _read_pinned(self, what: str, parts: ReadParts, send: Send) -> list[bytes]:
        reading, request = Reading(parts, what), CkptRequest.READ_PINNED
        return reading.finish(lambda vectors: send(what, pack_vectors(request, self._number, vectors)))

    def _plain(self, request: CkptRequest) -> bytes:
        head = CkptCheckpointRequest(request, CKPT_CHECKPOINT_REQUEST.size, self._number)
        return CKPT_CHECKPOINT_REQUEST.pack(head)


def _pieces(request: Sequence[Buffer]) -> Iterator[list[Buffer]]:
    """Cut the buffers of a request into pieces of DATA_MAX bytes, without copying them."""
    piece: list[Buffer] = []
    room = DATA_MAX
    for buffer in request:
        rest = memoryview(buffer)
        while len(rest):
            piece.append(rest[:room])
            rest = rest[room:]
            room -= len(piece[-1])
            if not room:
                yield piece
                piece, room = [], DATA_MAX
    if piece:
        yield piece
