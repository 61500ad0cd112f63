"""Collects the pieces of the requests that are too long for one message.

Each piece is an operation in the total order, and changes no checkpoint. UPLOAD_COMMIT then applies the whole
request as one operation, so replicas, followers and the journal never see a part of it. Every sync drops all
uploads, because a joining node lacks their pieces. Their clients get INTERRUPT, and begin again.

When a program or node fails, the pieces of its unfinished calls are freed.
<!-- promise: ckpt-pieces-freed -->
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, cast

from aisexec.services.data.ckpt.codec import AT
from aisexec.services.data.ckpt.limits import CKPT_IDLE_CALL_SECONDS, CKPT_UPLOADS_BYTES_MAX
from aisexec.services.data.ckpt.messages import UploadPiece
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer, ShortBufferError
from aisexec_ipc.layouts.calls import BadMessageError, payload
from aisexec_ipc.layouts.ckpt import (
    CKPT_OVERWRITE_REQUEST,
    CKPT_SECTION_CREATE_REQUEST,
    CKPT_VECTORS_REQUEST,
    SECTION_ID_MAX,
    UPLOAD_VECTORS_MAX,
    CkptRequest,
    unpack_vectors,
)
from aisexec_ipc.layouts.headers import REQUEST_HEADER
from aisexec_ipc.structure import NamedTuple

ANNOUNCEMENT_BYTES: Final = CKPT_SECTION_CREATE_REQUEST.size + SECTION_ID_MAX
"""The longest beginning of a creation or an overwrite, up to its data."""


@dataclass(slots=True)
class Upload:
    """The pieces of one request that have been delivered."""

    total: int
    time: int
    """The sender's wall clock at the last piece, in nanoseconds."""
    message: bytearray
    """Room for an operation's header, followed by the pieces. A section keeps it, and is written in place."""

    @property
    def received(self) -> int:
        return len(self.message) - AT


class Uploads:
    """The unfinished uploads of all nodes' clients. They depend only on the delivered messages."""

    def __init__(self) -> None:
        self.by_node: dict[int, dict[int, Upload]] = {}
        """The upload of each connection, by node id and client id."""

    def reset(self) -> None:
        """Drop all uploads at a sync."""
        self.by_node = {}

    def has(self, nodeid: int, client: int) -> bool:
        return client in self.by_node.get(nodeid, ())

    def add(self, nodeid: int, piece: UploadPiece, time: int) -> CsError:
        """Add a delivered piece, and return the answer for its client."""
        uploads = self.by_node.setdefault(nodeid, {})
        if piece.offset == 0:
            uploads.pop(piece.client, None)
            if not _make_room(uploads, piece.total, time):
                return CsError.TRY_AGAIN
            uploads[piece.client] = Upload(piece.total, time, bytearray(AT))
        upload = uploads.get(piece.client)
        if upload is None:
            return CsError.INTERRUPT
        if piece.offset != upload.received or piece.offset + len(piece.data) > upload.total:
            del uploads[piece.client]
            return CsError.INTERRUPT
        upload.message += piece.data
        upload.time = time
        return CsError.OK

    def whole(self, nodeid: int, client: int) -> bytes | None:
        """Return an upload's message with an empty header, or None unless all its pieces are here."""
        upload = self.by_node.get(nodeid, {}).get(client)
        if upload is None or upload.received != upload.total:
            return None
        return cast(bytes, upload.message)

    def take(self, nodeid: int, client: int, header: bytes) -> bytes | None:
        """Remove an upload. Return it as an operation with this header, or None if it is incomplete.

        The result is really the upload's bytearray, because a copy would stall the daemon.
        """
        assert len(header) == AT
        upload = self.by_node.get(nodeid, {}).pop(client, None)
        if upload is None or upload.received != upload.total:
            return None
        upload.message[:AT] = header
        return cast(bytes, upload.message)

    def drop(self, nodeid: int, client: int) -> None:
        self.by_node.get(nodeid, {}).pop(client, None)


def _make_room(uploads: dict[int, Upload], size: int, time: int) -> bool:
    """Return True if one node's uploads have room for another. Drop the idle ones if that is necessary."""

    def has_room() -> bool:
        return size + sum(upload.total for upload in uploads.values()) <= CKPT_UPLOADS_BYTES_MAX

    if not has_room():
        for client, upload in list(uploads.items()):
            # A clock that was set back must not keep an upload for ever.
            if abs(time - upload.time) > CKPT_IDLE_CALL_SECONDS * 1_000_000_000:
                del uploads[client]
    return has_room()


class Demand(NamedTuple):
    """What an uploaded request asks for."""

    function: CkptRequest
    ends: list[tuple[bytes, int]]
    """The section id and the end offset of each write."""
    expiration: int = 0


def function_of(message: bytes) -> CkptRequest:
    """Return the kind of an uploaded request. Raises BadMessageError or ShortBufferError."""
    function = REQUEST_HEADER.unpack(message, AT).id
    if function not in (CkptRequest.SECTION_CREATE, CkptRequest.WRITE, CkptRequest.OVERWRITE):
        raise BadMessageError(f"request {function} cannot be uploaded")
    return CkptRequest(function)


def announced_demand(first_piece: Buffer, total: int) -> Demand | None:
    """Return what the beginning of a request asks for, or None if it is too short or malformed."""
    try:
        return demand_of(bytes(AT) + first_piece[:ANNOUNCEMENT_BYTES], AT + total)
    except (BadMessageError, ShortBufferError):
        return None


def demand_of(message: bytes, size: int | None = None) -> Demand:
    """Validate an uploaded request. Raises BadMessageError or ShortBufferError.

    `size` is that of the whole message, if `message` is only its beginning.
    """
    size = len(message) if size is None else size
    function, expiration = function_of(message), 0
    if function is CkptRequest.WRITE:
        count = CKPT_VECTORS_REQUEST.unpack(message, AT).vector_count
        if count > UPLOAD_VECTORS_MAX:
            raise BadMessageError(f"an upload of {count} I/O vectors, limit {UPLOAD_VECTORS_MAX}")
        vectors, data_at = unpack_vectors(message, AT + CKPT_VECTORS_REQUEST.size, count)
        data_size = sum(vector.data_size for vector, _ in vectors)
        ends = [(key, vector.data_offset + vector.data_size) for vector, key in vectors]
    else:
        if function is CkptRequest.SECTION_CREATE:
            creation = CKPT_SECTION_CREATE_REQUEST.unpack(message, AT)
            id_at, expiration = AT + CKPT_SECTION_CREATE_REQUEST.size, creation.expiration_time
            id_size, data_size = creation.section_id_size, creation.data_size
        else:
            overwrite = CKPT_OVERWRITE_REQUEST.unpack(message, AT)
            id_at = AT + CKPT_OVERWRITE_REQUEST.size
            id_size, data_size = overwrite.section_id_size, overwrite.data_size
        data_at = id_at + id_size
        ends = [(payload(message, id_at, id_size), data_size)]
    if data_at + data_size != size:
        raise BadMessageError(f"the sizes in an upload do not match its size of {size - AT} bytes")
    return Demand(function, ends, expiration)
