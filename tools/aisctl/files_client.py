"""The client of the daemon's distribution service."""

from __future__ import annotations

from typing import Final, Never, TypeVar

from aisexec.services.configuration.distribution import codec
from aisexec.services.configuration.distribution.limits import PACKED_FILES_BYTES_MAX
from aisexec.services.configuration.distribution.messages import (
    SOCKET,
    Change,
    InUse,
    Outcome,
    Query,
    State,
    UseQuery,
)
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, RequestHeader
from aisexec_tools.aisctl.output import CommandError
from libais._common.handle import ServiceHandle

T = TypeVar("T")

START_TIMEOUT: Final = 10.0
"""The seconds for which a command that changes the cluster waits for a daemon that has just been started."""


class Files(ServiceHandle[Never]):
    """A connection through which root reads and changes the cluster's configuration files."""

    _prefix = SOCKET

    def __init__(self, retry_for: float = START_TIMEOUT) -> None:
        super().__init__(SOCKET, retry_for=retry_for, connect_timeout=None, waiter=None)

    def state(self) -> State:
        """Return the files that this node's daemon has loaded, and their previous versions."""
        return self._ask(Query(), State)

    def in_use(self) -> InUse:
        """Return which key this node's daemon has loaded, and whether it uses its amf.conf."""
        return self._ask(UseQuery(), InUse)

    def change(self, change: Change) -> Outcome:
        """Have all running nodes check files and, unless `is_check` is set, install them."""
        return self._ask(change, Outcome)

    def _ask(self, request: Query | UseQuery | Change, kind: type[T]) -> T:
        body = codec.pack(request)
        if len(body) > PACKED_FILES_BYTES_MAX:
            size = f"the files compress to {len(body)} bytes, and the limit is {PACKED_FILES_BYTES_MAX}"
            raise CommandError(f"{size}\nCopy them to each node and run `corosync-cfgtool -R` instead.")
        header = RequestHeader(codec.REQUESTS.index(type(request)), REQUEST_HEADER.size + len(body))
        answer = self._request("configuration files", REQUEST_HEADER.pack(header) + body)
        return codec.unpack(kind, bytes(answer[RESPONSE_HEADER.size : RESPONSE_HEADER.unpack(answer).size]))
