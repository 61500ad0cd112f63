"""Checks that clients get the same answers from the compiled fast paths as from the plain ones.

The fast paths are `Dispatch` and the loopback delivery of a single-node ring.
"""

from __future__ import annotations

import random

import pytest

from aisexec.node.effects import CloseClient, Event, Events, ExecutiveEffect, Respond
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.services.base.messages import EXEC_HEADER, GROUP_SERVICES, ExecHeader, exec_id
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.totem.types import LOG_WARNING, Log, Unicast
from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt
from aisexec_ipc.layouts.ckpt import CkptRequest
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, RequestHeader
from aisexec_ipc.layouts.sa import pack_name
from aisexec_ipc.limits import LONG_PAYLOAD
from aisexec_tools.sim.services.registry import SERVICES
from tests.harness.requests import Memory
from tests.harness.simulated import FAST
from tests.twins.dispatch import Dispatch
from tests.unit.services.data.ckpt.support import ATTRIBUTES, EVERYTHING

pytestmark = pytest.mark.tier("test")

CLIENTS = dict(enumerate((*SERVICES, "cpg", "quorum"), start=1))
CKPT = next(client for client, service in CLIENTS.items() if service == Ckpt.socket)


class SingleNode:
    """An executive in a single-node ring, with one client of each service."""

    def __init__(self, *, short: bool) -> None:
        self.executive = executive = Executive(FAST, 1, 0, ExecutiveOptions(), Memory())
        self.now = 0.0
        self.received: list[object] = []
        self.complaints: list[str] = []
        if not short:
            executive.dispatch = executive.intake._dispatch = Dispatch(executive)  # type: ignore[assignment]
            executive.totem.set_sink(executive.multicasts)
            executive.core.take_loopback = None
        executive.start(self.now)
        while not executive.ready:
            self.settle()
            self.now = max(self.now, executive.next_timer() or 0.0)
            executive.handle_timer(self.now)
        self.settle()
        for client, service in CLIENTS.items():
            executive.connections.open(client, service, 100 + client, 0, 0)

    def settle(self) -> None:
        """Run until the ring is idle."""
        while effects := self.executive.take_effects():
            for effect in effects:
                self._note(effect)
            own = [(effect.frame, "self") for effect in effects if isinstance(effect, Unicast)]
            if own:
                self.executive.receive(own, self.now)

    def _note(self, effect: ExecutiveEffect) -> None:
        if isinstance(effect, EventBatch):
            self.received += [
                (clients, effect.event(n)) for clients, a, b in effect.runs() for n in range(a, b)
            ]
        elif isinstance(effect, Event):
            self.received.append(((effect.client,), b"".join(effect.parts)))
        elif isinstance(effect, Events):
            self.received.append((effect.clients, b"".join(effect.parts)))
        elif isinstance(effect, Respond | CloseClient):
            self.received.append(effect)
        elif isinstance(effect, Log) and effect.priority <= LOG_WARNING:
            self.complaints.append(effect.text)

    def ask(self, client: int, message: bytes) -> list[object]:
        """Return how many requests were taken, followed by what the clients received."""
        self.received = []
        taken = self.executive.intake.take(client, [message], 0)
        self.settle()
        return [taken, *self.received]


def anything(draw: random.Random, side: SingleNode, client: int) -> bytes:
    """Return a request with a random body, usually of a type that the service knows."""
    known = side.executive.connections.requests[side.executive.clients[client][1].id]
    ident = draw.choice([*known, 99])
    size = known[ident].size if ident in known else 16
    size += draw.choice((0, 0, 0, 40, -8))
    body = bytes(draw.choice((0, 0, 0, 1, 2, 255)) for _ in range(max(0, size - 16)))
    sent_messages = size + (draw.random() < 0.05)
    return (REQUEST_HEADER.pack(RequestHeader(ident, sent_messages)) + body)[: max(0, size)]


def overwrite(data: bytes) -> bytes:
    size = ckpt.CKPT_OVERWRITE_REQUEST.size + len(data)
    return (
        ckpt.CKPT_OVERWRITE_REQUEST.pack(
            ckpt.CkptOverwriteRequest(CkptRequest.OVERWRITE, size, len(data), 7, 0, len(data))
        )
        + data
    )


def open_checkpoint() -> bytes:
    attributes = ATTRIBUTES._replace(max_sections=1)
    return ckpt.CKPT_OPEN_REQUEST.pack(
        ckpt.CkptOpenRequest(
            id=CkptRequest.CHECKPOINT_OPEN,
            size=ckpt.CKPT_OPEN_REQUEST.size,
            invocation=0,
            attributes=attributes,
            checkpoint=7,
            open_flags=EVERYTHING,
            name=pack_name(b"one"),
        )
    )


@pytest.mark.parametrize("seed", range(10))
def test_clients_get_the_same_answers(seed: int) -> None:
    draw = random.Random(seed)
    short, long = SingleNode(short=True), SingleNode(short=False)
    assert short.ask(CKPT, open_checkpoint()) == long.ask(CKPT, open_checkpoint())
    answers = 0
    for number in range(150):
        client = draw.choice(list(CLIENTS))
        if client == CKPT and draw.random() < 0.7:
            message = overwrite(bytes(draw.choice((0, 10, 5000))) + b"%d" % number)
        else:
            message = anything(draw, short, client)
        received = short.ask(client, message)
        assert received == long.ask(client, message), f"request {number} of {CLIENTS[client]}"
        answers += len(received) > 1
    assert answers > 50


@pytest.mark.parametrize(
    "message",
    [
        b"",
        bytes(15),
        EXEC_HEADER.pack(ExecHeader(exec_id(Ckpt.id, 99), 16)),
        EXEC_HEADER.pack(ExecHeader(exec_id(Ckpt.id, CkptRequest.OVERWRITE), 16)),
        EXEC_HEADER.pack(ExecHeader(exec_id(Ckpt.id, CkptRequest.CHECKPOINT_UNLINK), 0)).ljust(60, b"\xff"),
        EXEC_HEADER.pack(ExecHeader(exec_id(63, 1), 16)),
    ],
)
def test_invalid_messages_are_logged_alike(message: bytes) -> None:
    lines: list[list[str]] = []
    for short in (True, False):
        side = SingleNode(short=short)
        side.executive.core.take_loopback = None
        side.received = []
        assert side.executive.totem.submit(GROUP_SERVICES, [message])
        side.settle()
        lines.append(side.complaints)
    assert lines[0] == lines[1]
    assert bool(lines[0]) == (EXEC_HEADER.size > len(message) or message[2] != 63)


@pytest.mark.parametrize("is_written_in_place", [False, True])
def test_write_does_not_change_a_long_response_that_is_not_in_the_ring_yet(is_written_in_place: bool) -> None:
    def vectors(request: CkptRequest, size: int, data: bytes = b"") -> bytes:
        return b"".join(ckpt.pack_vectors(request, 7, [ckpt.Vector(b"", 0, size, size, data)]))

    side, content = SingleNode(short=True), b"o" * LONG_PAYLOAD
    side.ask(CKPT, open_checkpoint())
    side.ask(CKPT, overwrite(content))
    if is_written_in_place:
        side.ask(CKPT, vectors(CkptRequest.WRITE, 1, b"o"))
    requests = [vectors(CkptRequest.READ, len(content)), vectors(CkptRequest.WRITE, 3, b"new")]
    for request in requests:
        assert side.executive.intake.take(CKPT, [request], 0) == 1
    read, written = (effect.message for effect in side.executive.take_effects())
    assert RESPONSE_HEADER.unpack(written).error == CsError.OK
    assert (read if is_written_in_place else b"".join(read)).endswith(content)


def test_single_node_ring_answers_without_the_token() -> None:
    side = SingleNode(short=True)
    side.ask(CKPT, open_checkpoint())
    tokens = side.executive.totem.stats.orf_token_rx
    assert side.executive.intake.take(CKPT, [overwrite(b"quick")], 0) == 1
    (answer,) = side.executive.take_effects()
    assert isinstance(answer, Respond)
    assert RESPONSE_HEADER.unpack(answer.message).error == CsError.OK
    assert side.executive.totem.stats.orf_token_rx == tokens


def test_single_node_ring_keeps_the_order() -> None:
    """The test sends more messages than one turn delivers."""
    side = SingleNode(short=True)
    delivered: list[bytes] = []
    side.executive.deliver = lambda group, nodeid, message: delivered.append(message)  # type: ignore[method-assign]
    sent_messages = [b"%d" % number for number in range(200)]
    for message in sent_messages:
        assert side.executive.totem.submit(b"nobody", [message])
    side.settle()
    assert delivered == sent_messages
