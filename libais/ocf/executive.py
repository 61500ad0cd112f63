"""A connection to the executive for an agent's command."""

from __future__ import annotations

from aisexec_ipc.annotations import Any
from aisexec_ipc.layouts.amf import (
    AMF_ATTRIBUTE_REQUEST,
    AMF_ERROR_REQUEST,
    AMF_LIST_REQUEST,
    AMF_LIST_RESPONSE,
    AMF_TEXT_RESPONSE,
    SERVICE_NAME,
    AmfAttributeRequest,
    AmfErrorRequest,
    AmfListRequest,
    AmfRequest,
    Keep,
    Row,
    Scope,
    unpack_rows,
)
from libais._handle import ServiceHandle
from libais._sa_types import packed_name
from libais.errors import NotExistError

PATIENCE = 5.0
"""Seconds for nodes that are not in step, until the agent is told that it has not worked."""

RESTART = 2
"""SA_AMF_COMPONENT_RESTART."""


class Executive(ServiceHandle[Any]):
    """Closed as a context manager."""

    _prefix = "ocf"

    def __init__(self) -> None:
        """Raises CsException at once when there is none."""
        super().__init__(SERVICE_NAME, retry_for=0.0, connect_timeout=PATIENCE, waiter=None)
        self.retry_for = PATIENCE

    def read(self, name: str, node: str, scope: Scope) -> str | None:
        """None: there is no such attribute."""
        try:
            return self._attribute(Keep.READ, name, "", node, scope)
        except NotExistError:
            return None

    def write(self, name: str, value: str, node: str, scope: Scope) -> None:
        """All nodes have it when this returns."""
        self._attribute(Keep.WRITE, name, value, node, scope)

    def remove(self, name: str, node: str, scope: Scope) -> None:
        """Also right when it is not there."""
        self._attribute(Keep.REMOVE, name, "", node, scope)

    def _attribute(self, what: Keep, name: str, value: str, node: str, scope: Scope) -> str:
        said, text = name.encode(), value.encode("utf-8", "surrogateescape")
        size = AMF_ATTRIBUTE_REQUEST.size + len(said) + len(text)
        head = AmfAttributeRequest(
            AmfRequest.ATTRIBUTE, size, what, scope, len(said), len(text), packed_name(name, node)
        )
        answer = self._request(name, AMF_ATTRIBUTE_REQUEST.pack(head) + said + text)
        return answer[AMF_TEXT_RESPONSE.size :].decode("utf-8", "replace")

    def rows(self) -> list[Row]:
        """Nodes, services and where they are."""
        rows: list[Row] = []
        while True:
            request = AmfListRequest(
                AmfRequest.LIST, AMF_LIST_REQUEST.size, len(rows), packed_name("list", "")
            )
            answer = self._request("list", AMF_LIST_REQUEST.pack(request))
            rows += unpack_rows(answer)
            if not AMF_LIST_RESPONSE.unpack(answer).left:
                return rows

    def report(self, component: str) -> None:
        """It is to be started anew."""
        request = AmfErrorRequest(
            AmfRequest.ERROR_REPORT, AMF_ERROR_REQUEST.size, 0, RESTART, packed_name("report", component)
        )
        self._request("report", AMF_ERROR_REQUEST.pack(request))
