"""Iteration over the cluster's CPG groups."""

from __future__ import annotations

from aisexec_ipc.layouts.cpg import (
    ITERATION_INITIALIZE_REQUEST,
    ITERATION_INITIALIZE_RESPONSE,
    ITERATION_NEXT_RESPONSE,
    ITERATION_REQUEST,
    CpgRequest,
    IterationInitializeRequest,
    IterationRequest,
    IterationType,
    group_name,
)
from libais._common.handle import ServiceHandle
from libais._common.iteration import ServiceIteration
from libais.cpg._events import checked_group, decode_group
from libais.cpg._types import Event, GroupEntry
from libais.errors import InvalidParamError


class Iteration(ServiceIteration[GroupEntry]):
    """An iterator over a snapshot of the groups.  It is finalized when exhausted or by a `with` block.

    See cpg_iteration_initialize(3), cpg_iteration_next(3) and cpg_iteration_finalize(3).
    """

    def __init__(self, handle: ServiceHandle[Event], kind: IterationType, group: str | bytes | None) -> None:
        super().__init__(handle, "cpg_iteration_next")
        what = "cpg_iteration_initialize"
        if (kind == IterationType.ONE_GROUP) != (group is not None):
            raise InvalidParamError(f"{what}: pass a group with ONE_GROUP, and only with ONE_GROUP")
        name = checked_group(what, group or b"")
        request = IterationInitializeRequest(
            CpgRequest.ITERATION_INITIALIZE, ITERATION_INITIALIZE_REQUEST.size, len(name), name, kind
        )
        response = handle._request(what, ITERATION_INITIALIZE_REQUEST.pack(request))
        self._cookie = handle._unpack(what, ITERATION_INITIALIZE_RESPONSE, response).iteration_handle

    def _request_next(self) -> bytes:
        return self._call(CpgRequest.ITERATION_NEXT, "cpg_iteration_next")

    def _decode(self, response: bytes) -> GroupEntry:
        entry = ITERATION_NEXT_RESPONSE.unpack(response)
        return GroupEntry(decode_group(group_name(entry)), entry.nodeid, entry.pid)

    def _request_finalize(self) -> None:
        self._call(CpgRequest.ITERATION_FINALIZE, "cpg_iteration_finalize")

    def _call(self, identifier: CpgRequest, what: str) -> bytes:
        request = IterationRequest(identifier, ITERATION_REQUEST.size, self._cookie)
        return self._handle._request(what, ITERATION_REQUEST.pack(request))
