"""The connection to the daemon that the OCF helper commands use."""

from __future__ import annotations

from typing import Any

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
    AttributeOperation,
    Row,
    Scope,
    unpack_rows,
)
from libais._common.handle import ServiceHandle
from libais._common.sa_types import packed_name
from libais.errors import NotExistError

TIMEOUT = 5.0
"""The timeout in seconds for connecting and for nodes to synchronise.  The command fails after it."""

RESTART = 2
"""The recommended recovery SA_AMF_COMPONENT_RESTART."""


class Executive(ServiceHandle[Any]):
    """A connection to the AMF service for attributes and status.  Use it as a context manager."""

    _prefix = "ocf"

    def __init__(self) -> None:
        """Connect to the daemon.  Raises CsException at once if it is not running."""
        super().__init__(SERVICE_NAME, retry_for=0.0, connect_timeout=TIMEOUT, waiter=None)
        self.retry_for = TIMEOUT

    def read(self, name: str, node: str, scope: Scope) -> str | None:
        """Return an attribute's value, or None if it does not exist."""
        try:
            return self._attribute(AttributeOperation.READ, name, "", node, scope)
        except NotExistError:
            return None

    def write(self, name: str, value: str, node: str, scope: Scope) -> None:
        """Set an attribute.  All nodes have the new value when this returns."""
        self._attribute(AttributeOperation.WRITE, name, value, node, scope)

    def remove(self, name: str, node: str, scope: Scope) -> None:
        """Delete an attribute.  A missing attribute is not an error."""
        self._attribute(AttributeOperation.REMOVE, name, "", node, scope)

    def _attribute(self, what: AttributeOperation, name: str, value: str, node: str, scope: Scope) -> str:
        encoded, text = name.encode(), value.encode("utf-8", "surrogateescape")
        size = AMF_ATTRIBUTE_REQUEST.size + len(encoded) + len(text)
        head = AmfAttributeRequest(
            AmfRequest.ATTRIBUTE, size, what, scope, len(encoded), len(text), packed_name(name, node)
        )
        answer = self._request(name, AMF_ATTRIBUTE_REQUEST.pack(head) + encoded + text)
        return answer[AMF_TEXT_RESPONSE.size :].decode("utf-8", "replace")

    def rows(self) -> list[Row]:
        """Return the status rows of the nodes, services and assignments."""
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
        """Report an error of `component`, so that it is restarted."""
        request = AmfErrorRequest(
            AmfRequest.ERROR_REPORT, AMF_ERROR_REQUEST.size, 0, RESTART, packed_name("report", component)
        )
        self._request("report", AMF_ERROR_REQUEST.pack(request))
