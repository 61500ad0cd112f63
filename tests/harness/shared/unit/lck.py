"""A lock service in a single-node ring, and its clients."""

from __future__ import annotations

from typing import Any

from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.service import Client
from aisexec.services.data.lck.engine import Lck
from aisexec.services.fencing.engine import FenceMonitor
from aisexec.services.ledger.engine import NoLedger
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER
from aisexec_ipc.layouts.lck import LckMode, LckNotice, LckRequest
from aisexec_ipc.layouts.sa import pack_name
from tests.unit.services.support import StageContext

SECOND = 10**9


class Node:
    """A lock service in a ring of one, which delivers its own multicasts on demand."""

    def __init__(self, ledger=NoLedger) -> None:
        self.context = StageContext()
        self.context.now = 1.0
        self.context.room = 1_000_000
        self.ledger = ledger(self.context, FenceMonitor(self.context))
        self.lck = Lck(self.context, self.ledger)
        self.handlers = self.lck.requests()
        self.lck.start()
        self.synchronise(4)

    def synchronise(self, seq: int) -> None:
        ring = RingId(1, seq)
        self.lck.on_configuration(Configuration(False, (1,), (), (), ring))
        self.lck.sync_init((1,), (1,), ring)
        while not self.lck.sync_process():
            self.deliver()
        self.deliver()
        self.lck.sync_activate()
        self.lck.on_synchronised()
        self.deliver()

    def deliver(self) -> None:
        while self.context.sent:
            message = self.context.sent.pop(0)
            self.lck.messages()[EXEC_HEADER.unpack(message).id & 0xFFFF].handler(1, message)

    def pass_time(self, seconds: float) -> None:
        self.context.pass_time(seconds)
        self.deliver()


class LockClient:
    """A client with resource 1 open."""

    def __init__(self, node: Node, number: int, resource: bytes = b"r") -> None:
        self.node = node
        self.client = Client(number, 1000, 0, 0)
        node.lck.on_connected(self.client)
        self.call(lck.LCK_OPEN_REQUEST, LckRequest.RESOURCE_OPEN, 1, 1, pack_name(resource))

    def send(self, layout: Layout[Any], call: LckRequest, *values: Any) -> None:
        request = layout.pack(layout.cls(call, layout.size, *values))
        self.node.handlers[REQUEST_HEADER.unpack(request).id].handler(self.client, request)

    def call(self, layout: Layout[Any], call: LckRequest, *values: Any) -> bytes:
        self.send(layout, call, *values)
        self.node.deliver()
        client, answer = self.node.context.answers.pop()
        assert client == self.client.id
        return answer

    def lock(self, number: int, timeout: int = SECOND) -> lck.LckLockResponse:
        how = (1, number, 1 + self.client.id, 0, timeout, LckMode.EXCLUSIVE, 0)
        return lck.LCK_LOCK_RESPONSE.unpack(self.call(lck.LCK_LOCK_REQUEST, LckRequest.LOCK, *how))


def outcomes(node: Node) -> list[tuple[int, int]]:
    """Return and clear the (client, status) pairs of all lock responses and grant notifications."""
    context = node.context
    answers = [(client, lck.LCK_LOCK_RESPONSE.unpack(answer).status) for client, answer in context.answers]
    notices = [
        (client, lck.LCK_GRANTED_NOTICE.unpack(event).status)
        for client, event in context.events
        if RESPONSE_HEADER.unpack(event).id == LckNotice.GRANTED
    ]
    context.answers.clear()
    context.events.clear()
    return answers + notices
