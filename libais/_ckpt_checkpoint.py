"""An open checkpoint: its sections and their data."""

from __future__ import annotations

from collections.abc import Sequence
from types import TracebackType
from typing import Any, Self

from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import (
    CKPT_CHECKPOINT_REQUEST,
    CKPT_OVERWRITE_REQUEST,
    CKPT_RETENTION_REQUEST,
    CKPT_SECTION_CREATE_REQUEST,
    CKPT_SECTION_CREATE_RESPONSE,
    CKPT_SECTION_REQUEST,
    CKPT_STATUS_RESPONSE,
    CKPT_SYNCHRONIZE_REQUEST,
    DATA_MAX,
    CkptCheckpointRequest,
    CkptOverwriteRequest,
    CkptRequest,
    CkptRetentionRequest,
    CkptSectionCreateRequest,
    CkptSectionRequest,
    CkptSectionsChosen,
    CkptSynchronizeRequest,
    pack_vectors,
)
from libais._call_thread import CallThread, awaitable
from libais._ckpt_iteration import SectionIteration
from libais._ckpt_types import ReadParts, Status, WriteParts, attributes_of
from libais._ckpt_vectors import Reading, section_id, write_batches
from libais._handle import ServiceHandle
from libais._sa_types import Name, to_time
from libais.errors import BadHandleError, InvalidParamError


class Checkpoint:
    """Made by `Handle.open`; closed as a context manager, or with its handle.

    Methods are named as the C library's functions, saCkptSectionCreate is `section_create`.  Each has a
    twin for asyncio with an `a` before its name: `await checkpoint.aread("state")`.

    All of them raise BadHandleError after close(), LibraryError when the executive is gone, and TryAgainError
    when it asks to wait longer than the handle's `retry_for`; those that change something AccessError
    without OpenFlag.WRITE, and NotExistError without active replica (see `active_replica_set`).
    """

    def __init__(self, handle: ServiceHandle[Any], call_thread: CallThread, number: int, name: bytes) -> None:
        self.name = name
        self.call_thread = call_thread
        self._handle = handle
        self._number = number
        self._closed = False

    @property
    def closed(self) -> bool:
        """True after close(), its own or the handle's."""
        return self._closed or self._handle.closed

    def _check_open(self, what: str) -> None:
        if self._closed:
            raise BadHandleError(f"{what}: the checkpoint is closed")

    def _request(self, what: str, parts: Sequence[Buffer] | Buffer) -> bytes:
        self._check_open(what)
        return self._handle._request(what, parts)

    def _ask(self, what: str, request: CkptRequest) -> bytes:
        head = CkptCheckpointRequest(request, CKPT_CHECKPOINT_REQUEST.size, self._number)
        return self._request(what, CKPT_CHECKPOINT_REQUEST.pack(head))

    def close(self) -> None:
        """Give it back; twice is harmless.  saCkptCheckpointClose."""
        if not self.closed:
            self._ask("saCkptCheckpointClose", CkptRequest.CHECKPOINT_CLOSE)
            self._closed = True

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        state = " closed" if self.closed else ""
        return f"<libais.ckpt.Checkpoint {self.name!r}{state}>"

    # --- the checkpoint ------------------------------------------------------------------------

    def retention_duration_set(self, seconds: float | None) -> None:
        """How long it is kept after the last close, None for ever."""
        request = CkptRetentionRequest(
            CkptRequest.RETENTION_DURATION_SET, CKPT_RETENTION_REQUEST.size, to_time(seconds), self._number
        )
        self._request("saCkptCheckpointRetentionDurationSet", CKPT_RETENTION_REQUEST.pack(request))

    def active_replica_set(self) -> None:
        """Make this node's replica the active one of a collocated checkpoint.

        Raises BadOperationError for any other checkpoint.
        """
        self._ask("saCkptActiveReplicaSet", CkptRequest.ACTIVE_REPLICA_SET)

    def status_get(self) -> Status:
        """Attributes, number of sections, memory."""
        what = "saCkptCheckpointStatusGet"
        answer = self._handle._unpack(what, CKPT_STATUS_RESPONSE, self._ask(what, CkptRequest.STATUS_GET))
        return Status(attributes_of(answer.attributes), answer.section_count, answer.memory_used)

    def synchronize(self) -> None:
        """Return when every replica has all that was written; BadOperationError when writes wait anyway."""
        self._ask("saCkptCheckpointSynchronize", CkptRequest.SYNCHRONIZE)

    def synchronize_async(self, invocation: int = 0) -> None:
        """The same without waiting: a `Synchronized` event with this number tells the end."""
        request = CkptSynchronizeRequest(
            CkptRequest.SYNCHRONIZE_ASYNC, CKPT_SYNCHRONIZE_REQUEST.size, invocation, self._number
        )
        self._request("saCkptCheckpointSynchronizeAsync", CKPT_SYNCHRONIZE_REQUEST.pack(request))

    # --- sections ------------------------------------------------------------------------------

    def section_create(
        self, section: Name = b"", data: Buffer = b"", expiration_time: float | None = None
    ) -> bytes:
        """A new section, and its id: without a name one is generated.

        expiration_time: the moment it vanishes, as time.time() gives them; None for never.
        Raises ExistError, NoSpaceError beyond what the attributes allow, InvalidParamError for a longer id or
        more data than they allow.
        """
        what = "saCkptSectionCreate"
        content = memoryview(data).cast("B")
        first = content[:DATA_MAX]
        key = section_id(section, what)
        request = CkptSectionCreateRequest(
            CkptRequest.SECTION_CREATE,
            CKPT_SECTION_CREATE_REQUEST.size + len(key) + len(first),
            to_time(expiration_time),
            len(content),
            self._number,
            len(key),
            len(first),
        )
        response = self._request(what, [CKPT_SECTION_CREATE_REQUEST.pack(request), key, first])
        size = self._handle._unpack(what, CKPT_SECTION_CREATE_RESPONSE, response).section_id_size
        made = response[CKPT_SECTION_CREATE_RESPONSE.size :][:size]
        self._write_rest(made, content)
        return made

    def section_delete(self, section: Name) -> None:
        """Raises NotExistError, InvalidParamError for the default section."""
        self._section_request("saCkptSectionDelete", CkptRequest.SECTION_DELETE, section, 0)

    def section_expiration_time_set(self, section: Name, expiration_time: float | None) -> None:
        """The moment it vanishes, None for never; raises NotExistError, InvalidParamError for the default
        section."""
        self._section_request(
            "saCkptSectionExpirationTimeSet",
            CkptRequest.EXPIRATION_TIME_SET,
            section,
            to_time(expiration_time),
        )

    def _section_request(self, what: str, identifier: CkptRequest, section: Name, time: int) -> None:
        key = section_id(section, what)
        request = CkptSectionRequest(
            identifier, CKPT_SECTION_REQUEST.size + len(key), time, self._number, len(key)
        )
        self._request(what, [CKPT_SECTION_REQUEST.pack(request), key])

    def section_overwrite(self, section: Name, data: Buffer) -> None:
        """Let it hold these bytes and no others; raises NotExistError, InvalidParamError when too long."""
        what = "saCkptSectionOverwrite"
        content = memoryview(data).cast("B")
        first = content[:DATA_MAX]
        key = section_id(section, what)
        request = CkptOverwriteRequest(
            CkptRequest.OVERWRITE,
            CKPT_OVERWRITE_REQUEST.size + len(key) + len(first),
            len(content),
            self._number,
            len(key),
            len(first),
        )
        self._request(what, [CKPT_OVERWRITE_REQUEST.pack(request), key, first])
        self._write_rest(key, content)

    def sections(
        self, chosen: CkptSectionsChosen = CkptSectionsChosen.ANY, expiration_time: float | None = None
    ) -> SectionIteration:
        """The sections as they are now.  saCkptSectionIterationInitialize.

        chosen: ANY; FOREVER those that never expire; LEQ_EXPIRATION_TIME, GEQ_EXPIRATION_TIME those that
        expire until or from that moment on; CORRUPTED.
        """
        self._check_open("saCkptSectionIterationInitialize")
        return SectionIteration(self._handle, self._number, chosen, to_time(expiration_time))

    # --- data ----------------------------------------------------------------------------------

    def write(self, section: Name, data: Buffer, offset: int = 0) -> None:
        """Replace a part of the section, which grows when need be.  saCkptCheckpointWrite.

        Raises NotExistError, InvalidParamError beyond the largest section, NoSpaceError beyond the largest
        checkpoint.
        """
        self.write_parts([(section, offset, data)])

    def write_parts(self, parts: WriteParts) -> None:
        """Several writes, each (section, offset, data): all or nothing up to a million bytes."""
        what = "saCkptCheckpointWrite"
        for batch in write_batches(parts, what):
            self._request(what, pack_vectors(CkptRequest.WRITE, self._number, batch.vectors))

    def _write_rest(self, section: bytes, content: memoryview) -> None:
        if len(content) > DATA_MAX:
            self.write_parts([(section, DATA_MAX, content[DATA_MAX:])])

    def read(self, section: Name = b"", size: int | None = None, offset: int = 0) -> bytes:
        """The section's bytes from `offset` on, at most `size`.  saCkptCheckpointRead.

        Answered by this node.  Raises NotExistError, InvalidParamError beyond the end, AccessError without
        OpenFlag.READ.
        """
        return self.read_parts([(section, offset, size)])[0]

    def read_parts(self, parts: ReadParts) -> list[bytes]:
        """Several reads, each (section, offset, size or None); of one moment up to a million bytes."""
        what = "saCkptCheckpointRead"
        reading = Reading(parts, what)
        while batch := reading.next_batch():
            try:
                response = self._request(what, pack_vectors(CkptRequest.READ, self._number, batch.vectors))
            except InvalidParamError:
                # A section that became shorter since the request before has no more.
                if not reading.end_part():
                    raise
            else:
                reading.take(batch, response)
        return reading.results()

    # --- for asyncio ---------------------------------------------------------------------------

    aclose = awaitable(close)
    aretention_duration_set = awaitable(retention_duration_set)
    aactive_replica_set = awaitable(active_replica_set)
    astatus_get = awaitable(status_get)
    asynchronize = awaitable(synchronize)
    asection_create = awaitable(section_create)
    asection_delete = awaitable(section_delete)
    asection_expiration_time_set = awaitable(section_expiration_time_set)
    asection_overwrite = awaitable(section_overwrite)
    awrite = awaitable(write)
    awrite_parts = awaitable(write_parts)
    aread = awaitable(read)
    aread_parts = awaitable(read_parts)
