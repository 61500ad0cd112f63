"""Serves the local clients' requests that upload a long change. See aisexec.services.data.ckpt.uploads."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.base.service import Context
from aisexec.services.data.ckpt import codec, responses
from aisexec.services.data.ckpt.limits import CKPT_ATOMIC_WRITE_BYTES_MAX, Limits
from aisexec.services.data.ckpt.messages import Function, UploadPiece
from aisexec.services.data.ckpt.ops import size_error
from aisexec.services.data.ckpt.outbox import Outbox
from aisexec.services.data.ckpt.queries import requested_checkpoint
from aisexec.services.data.ckpt.registry import Registry
from aisexec.services.data.ckpt.scheduler import Handler, Scheduler
from aisexec.services.data.ckpt.state import Checkpoint
from aisexec.services.data.ckpt.uploads import Demand, Uploads, announced_demand, demand_of
from aisexec.services.data.ckpt.user import Pending, User
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.layouts.ckpt import (
    CKPT_UPLOAD_REQUEST,
    DATA_MAX,
    UPLOAD_BYTES_MAX,
    CkptOpenFlag,
    CkptRequest,
)

_WRITE_ID = CkptRequest.WRITE.to_bytes(4, "little")
"""The first bytes of a WRITE request."""


class Uploading:
    """The handlers of UPLOAD and UPLOAD_COMMIT."""

    def __init__(
        self,
        context: Context,
        scheduler: Scheduler,
        registry: Registry,
        outbox: Outbox,
        limits: Callable[[], Limits],
    ) -> None:
        self._context = context
        self._scheduler = scheduler
        self._registry = registry
        self._outbox = outbox
        self._limits = limits
        self.uploads = Uploads()

    def handlers(self) -> dict[int, Handler]:
        """Return the handlers by request id."""
        return {CkptRequest.UPLOAD: self._upload, CkptRequest.UPLOAD_COMMIT: self._commit}

    def abort(self, client: int) -> None:
        """Make all nodes drop a local client's upload, if it has one."""
        if self.uploads.has(self._context.nodeid, client):
            self._outbox.submit(Pending(None, Function.UPLOAD_ABORT, None, codec.pack_client(client)))

    def _upload(self, user: User, message: bytes) -> None:
        request = CKPT_UPLOAD_REQUEST.unpack(message)
        data = memoryview(message)[CKPT_UPLOAD_REQUEST.size :]
        if len(data) > DATA_MAX or not request.offset + len(data) <= request.total_size <= UPLOAD_BYTES_MAX:
            raise BadMessageError(
                f"{len(data)} bytes at offset {request.offset} of an upload of {request.total_size} bytes"
            )
        checkpoint = self._scheduler.opened(user, message, request.checkpoint, CkptOpenFlag.WRITE)
        if checkpoint is None:
            return
        if request.offset == 0 and (error := self._early_refusal(checkpoint, data, request.total_size)):
            self._scheduler.refuse(user, message, error)
            return
        user.busy = True
        body = codec.pack_upload(UploadPiece(user.id, request.total_size, request.offset, data))
        self._outbox.submit(Pending(user, CkptRequest.UPLOAD, None, body))

    def _commit(self, user: User, message: bytes) -> None:
        checkpoint = self._scheduler.opened(user, message, requested_checkpoint(message), CkptOpenFlag.WRITE)
        if checkpoint is None:
            return
        whole = self.uploads.whole(self._context.nodeid, user.id)
        refusal = (CsError.INTERRUPT, 0) if whole is None else self._refusal(checkpoint, demand_of(whole))
        if refusal is not None:
            self.abort(user.id)
            self._context.respond(user.id, responses.commit_response(*refusal))
            return
        user.busy = True
        self._outbox.submit(Pending(user, CkptRequest.UPLOAD_COMMIT, checkpoint, codec.pack_client(user.id)))

    def _refusal(self, checkpoint: Checkpoint, demand: Demand) -> tuple[CsError, int] | None:
        """Return the error and the vector's index if this node refuses the request, and otherwise None."""
        limits, registry = self._limits(), self._registry
        if demand.expiration < 0:
            return CsError.INVALID_PARAM, 0
        if demand.function is CkptRequest.SECTION_CREATE and registry.sections >= limits.sections:
            return CsError.NO_RESOURCES, 0
        index = registry.first_excess(checkpoint, demand.ends, limits.bytes)
        return None if index is None else (CsError.NO_RESOURCES, index)

    def _early_refusal(self, checkpoint: Checkpoint, first_piece: Buffer, total: int) -> CsError | None:
        """Return the error of a request that is too long, so that the nodes need not collect it.

        After NOT_SUPPORTED or INVALID_PARAM a library splits the request. The latter is therefore only for
        a section that its attributes never allow, whose first part then gets the final error.
        """
        if first_piece[: len(_WRITE_ID)] == _WRITE_ID:
            return CsError.NOT_SUPPORTED if total > CKPT_ATOMIC_WRITE_BYTES_MAX else None
        demand = announced_demand(first_piece, total)
        if demand is None:
            return None
        ((key, size),) = demand.ends
        if size > checkpoint.attributes.max_section_size:
            return CsError.INVALID_PARAM
        if _has_other_error(checkpoint, demand, key):
            return None
        if self._refusal(checkpoint, demand) is not None:
            return CsError.NO_RESOURCES
        section = checkpoint.sections.get(key)
        return size_error(checkpoint, 0 if section is None else section.size, size)


def _has_other_error(checkpoint: Checkpoint, demand: Demand, key: bytes) -> bool:
    """Return True if a creation or an overwrite fails before its size is checked."""
    if checkpoint.inactive or demand.expiration < 0:
        return True
    if demand.function is not CkptRequest.SECTION_CREATE:
        return key not in checkpoint.sections
    attributes = checkpoint.attributes
    is_taken = attributes.max_sections == 1 or key in checkpoint.sections
    return is_taken or len(key) > attributes.max_section_id_size
