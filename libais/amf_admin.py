"""Administration of application failover: service status, explanations and administrative commands.

    with amf_admin.Handle() as amf:
        for row in amf.entities():
            print(row.label, row.note)
        amf.order(Operation.SI_SWAP, "web", node="beta")

An entity is given by its full name or a short one: `web`, a node name, `web/alpha` or `cluster`.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Never

from aisexec_ipc.history import Event, EventKind, read_events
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
from libais._common.handle import ServiceHandle
from libais._common.sa_types import packed_name
from libais.errors import AccessError, BadOperationError, CsError, NotExistError, from_code

if TYPE_CHECKING:
    from aisexec_ipc.status.health import ClusterHealth
    from aisexec_ipc.status.rolling import RestartPlan, StandbyPlan

__all__ = [
    "Admin",
    "Entity",
    "Event",
    "EventKind",
    "HaState",
    "Handle",
    "Operation",
    "Operational",
    "Presence",
    "RefusedError",
    "Row",
]


class RefusedError(BadOperationError):
    """The daemon refused an administrative command in the current state.  The message gives the reason."""


class _ForbiddenError(AccessError, RefusedError):
    """The user lacks the right `order`.  Programs may catch this as any other refusal."""

    advice = "see section rights of corosync.conf"


class Handle(ServiceHandle[Never]):
    """A connection for AMF status and administrative commands.  Use it as a context manager."""

    _prefix = "amf_admin"

    def __init__(
        self,
        *,
        retry_for: float = 0.0,
        connect_timeout: float | None = None,
        waiter: Waiter | None = None,
    ) -> None:
        """Connect to the daemon.  For the arguments, see `libais.cpg.Handle`."""
        super().__init__(SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)

    def entities(self, *, components: bool = False) -> list[Row]:
        """Return the status of the cluster, nodes, services, assignments and units.

        components: also list the components of units that have several.  By default they are listed only
        while one of them is starting or stopping.
        """
        wanted = "components" if components else ""
        return self._rows("entities", lambda skip: self._list_request(AmfRequest.LIST, skip, wanted))

    def health(self, *, services: bool = True) -> ClusterHealth:
        """Return the health of the cluster, its nodes and, if wanted, its services, as this node sees it.

        Raises TryAgainError if the membership or the configuration keeps changing during the call.
        """
        from aisexec_ipc.status.health import read_pages  # imported late, to keep other commands fast

        def page(skip: int) -> bytes:
            answer = self._request("health", self._list_request(AmfRequest.HEALTH, skip, ""))
            return answer[AMF_TEXT_RESPONSE.size :]

        found = read_pages(page, services=services)
        if found is None:
            raise from_code(CsError.TRY_AGAIN, "health")
        return found

    def history(self, entity: str = "") -> list[Row]:
        """Return the recent changes of one entity or of all, newest first.  Raises NotExistError."""
        return self._rows("history", lambda skip: self._list_request(AmfRequest.HISTORY, skip, entity))

    def full_history(self, entity: str = "") -> list[Event]:
        """Return the history of one entity or of all, oldest first.

        Unlike `history`, this includes the actions of steps, operators' commands and the events of nodes.
        Raises NotExistError.
        """

        def page(skip: int) -> bytes:
            answer = self._request("full_history", self._list_request(AmfRequest.EVENTS, skip, entity))
            return answer[AMF_TEXT_RESPONSE.size :]

        return read_events(page)

    def what_if(self, nodes: Sequence[int]) -> list[Row]:
        """Predict which nodes take over which services, and how soon, if the given node ids fail together."""
        size = AMF_WHAT_IF_REQUEST.size + 4 * len(nodes)

        def request(skip: int) -> bytes:
            head = AmfWhatIfRequest(AmfRequest.WHAT_IF, size, skip, len(nodes))
            return AMF_WHAT_IF_REQUEST.pack(head) + struct.pack(f"<{len(nodes)}I", *nodes)

        return self._rows("what_if", request)

    def standby_plan(self, node: str, position: int = 0) -> StandbyPlan:
        """Return the verdict on a node's standby, and a batch of its moves.  Nothing is changed.

        Raises NotExistError.
        """
        from aisexec_ipc.status.rolling import StandbyPlan

        return StandbyPlan.unpack(self._plan(node, position))

    def restart_plan(self, service: str) -> RestartPlan:
        """Like `standby_plan`, for the rolling restart of a service."""
        from aisexec_ipc.status.rolling import RestartPlan

        return RestartPlan.unpack(self._plan(service, 0))

    def _plan(self, entity: str, position: int) -> bytes:
        answer = self._request("plan", self._list_request(AmfRequest.PLAN, position, entity))
        return answer[AMF_TEXT_RESPONSE.size :]

    def why(self, entity: str) -> str:
        """Return a human-readable explanation of an entity's state.  Raises NotExistError."""
        error, text = self._text("why", AmfRequest.WHY, 0, entity, "")
        if error != CsError.OK:
            raise from_code(error, "why")
        return text

    def order(self, operation: Operation, entity: str, node: str = "") -> bool:
        """Submit an administrative command.  Return False if the entity is already in the requested state.

        The call returns once the command is stored, which may be before it has been carried out.  Raises
        RefusedError with the reason, NotExistError or TryAgainError.  If the user lacks the right `order`,
        the RefusedError is also an AccessError.
        """
        error, text = self._text("order", AmfRequest.ADMIN, operation, entity, node)
        if error == CsError.ACCESS:
            raise _ForbiddenError(text or "this command needs the right 'order'")
        if error == CsError.NOT_EXIST:
            raise NotExistError(text, code=error)
        if error not in (CsError.OK, NO_OP):
            raise RefusedError(text, code=error)
        return error == CsError.OK

    def _text(self, what: str, kind: int, operation: int, entity: str, node: str) -> tuple[int, str]:
        names = packed_name(what, entity), packed_name(what, node)
        request = AmfEntityRequest(kind, AMF_ENTITY_REQUEST.size, operation, *names)
        answer = self._request(what, AMF_ENTITY_REQUEST.pack(request), lenient=True)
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
