"""The plain-Python twin of aisexec/node/_dispatch.pyx, without its shortcuts."""

from __future__ import annotations

from aisexec.node.executive import Executive
from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.service import AnomalyError
from aisexec_ipc.layout import ShortBufferError
from aisexec_ipc.layouts.calls import BadMessageError


class Dispatch:
    """Dispatches messages to services, and leaves every request to the executive's full checks."""

    def __init__(self, executive: Executive) -> None:
        self._executive = executive
        self._messages = executive._messages

    def route(self, messages) -> None:
        self._messages = messages

    def request(self, known: object, message: bytes) -> bool:
        return False

    def message(self, nodeid: int, message: bytes) -> bool:
        if len(message) < EXEC_HEADER.size:
            return False
        ident = EXEC_HEADER.unpack(message).id
        service, function = ident >> 16, ident & 0xFFFF
        entry = self._messages.get(service, {}).get(function)
        if entry is None or len(message) < entry.size:
            return False
        try:
            entry.handler(nodeid, message)
        except (AnomalyError, BadMessageError, ShortBufferError) as error:
            self._executive.anomaly(nodeid, f"message {function} of service {service}: {error}")
        return True
