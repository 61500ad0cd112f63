"""Application failover for operators: what runs where and why, and orders.

    with amf_admin.Handle() as amf:
        for row in amf.entities():
            print(row.label, row.note)
        amf.order(Operation.SI_SWAP, "web", node="beta")

Entities are called by their names or by short ones: `web`, a node's name, `web/alpha`, `cluster`.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from typing import Never

from aisexec_ipc.layouts.amf import (
    AMF_ENTITY_REQUEST,
    AMF_LIST_REQUEST,
    AMF_LIST_RESPONSE,
    AMF_TEXT_RESPONSE,
    AMF_WHAT_IF_REQUEST,
    NO_OP,
    SERVICE_NAME,
    Admin,
    AmfEntityRequest,
    AmfListRequest,
    AmfRequest,
    AmfWhatIfRequest,
    Entity,
    HaState,
    Operation,
    Operational,
    Presence,
    Row,
    unpack_rows,
)
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.waiting import Waiter
from libais._handle import ServiceHandle
from libais._sa_types import packed_name
from libais.errors import BadOperationError, CsError, NotExistError, from_code

__all__ = [
    "Admin",
    "Entity",
    "HaState",
    "Handle",
    "Operation",
    "Operational",
    "Presence",
    "RefusedError",
    "Row",
]


class RefusedError(BadOperationError):
    """An order that makes no sense now; the text says why."""


class Handle(ServiceHandle[Never]):
    """A connection; closed as a context manager."""

    _prefix = "amf_admin"

    def __init__(
        self,
        *,
        retry_for: float = 0.0,
        connect_timeout: float | None = None,
        waiter: Waiter | None = None,
    ) -> None:
        """See libais._handle.ServiceHandle."""
        super().__init__(SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)

    def entities(self, *, components: bool = False) -> list[Row]:
        """The cluster, nodes, services, their assignments, units.

        components: of units that have several; else only while one of them is started or ended.
        """
        wanted = "components" if components else ""
        return self._rows("entities", lambda skip: self._list_request(AmfRequest.LIST, skip, wanted))

    def history(self, entity: str = "") -> list[Row]:
        """What has changed, the newest first; of everything, or of an entity.  Raises NotExistError."""
        return self._rows("history", lambda skip: self._list_request(AmfRequest.HISTORY, skip, entity))

    def what_if(self, nodes: Sequence[int]) -> list[Row]:
        """Who takes over what when these nodes (by number) are lost together, and after how long."""
        size = AMF_WHAT_IF_REQUEST.size + 4 * len(nodes)

        def request(skip: int) -> bytes:
            head = AmfWhatIfRequest(AmfRequest.WHAT_IF, size, skip, len(nodes))
            return AMF_WHAT_IF_REQUEST.pack(head) + struct.pack(f"<{len(nodes)}I", *nodes)

        return self._rows("what_if", request)

    def why(self, entity: str) -> str:
        """Why it is as it is: lines for people.  Raises NotExistError."""
        error, text = self._text("why", AmfRequest.WHY, 0, entity, "")
        if error != CsError.OK:
            raise from_code(error, "why")
        return text

    def order(self, operation: Operation, entity: str, node: str = "") -> bool:
        """Ordered when this returns, and carried out soon; False: it was so already.

        Raises RefusedError with the reason, NotExistError, TryAgainError.
        """
        error, text = self._text("order", AmfRequest.ADMIN, operation, entity, node)
        if error == CsError.NOT_EXIST:
            raise NotExistError(text, code=error)
        if error not in (CsError.OK, NO_OP):
            raise RefusedError(text, code=error)
        return error == CsError.OK

    def _text(self, what: str, kind: int, operation: int, entity: str, node: str) -> tuple[int, str]:
        names = packed_name(what, entity), packed_name(what, node)
        request = AmfEntityRequest(kind, AMF_ENTITY_REQUEST.size, operation, *names)
        answer = self._request(what, AMF_ENTITY_REQUEST.pack(request), vague=True)
        head = self._unpack(what, AMF_TEXT_RESPONSE, answer)
        return head.error, answer[AMF_TEXT_RESPONSE.size : head.size].decode("utf-8", "replace")

    def _list_request(self, kind: int, skip: int, entity: str) -> bytes:
        name = packed_name("list", entity)
        return AMF_LIST_REQUEST.pack(AmfListRequest(kind, AMF_LIST_REQUEST.size, skip, name))

    def _rows(self, what: str, request: Callable[[int], bytes]) -> list[Row]:
        rows: list[Row] = []
        while True:
            answer = self._request(what, request(len(rows)))
            try:
                rows += unpack_rows(answer)
            except BadMessageError as error:
                raise from_code(CsError.LIBRARY, f"{what}: {error}") from None
            if not self._unpack(what, AMF_LIST_RESPONSE, answer).left:
                return rows
