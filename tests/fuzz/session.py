"""Drive one service step by step with the requests of two clients and the messages of other nodes."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from aisexec.services.base.messages import GROUP_SERVICES
from aisexec.totem.stack import EXECUTIVE_MESSAGE_MAX
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts.calls import Call
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER
from tests.fuzz.executive import MEMBERS, LibraryModel, Stage, header_of, with_correct_size
from tests.fuzz.hostile import Leaf, leaves
from tests.fuzz.records import Step, steps

REQUEST, PROPER, MESSAGE, RING, TIME, DISCONNECT, OTHER = range(7)
"""Values of Step.what. PROPER is a request with a correct size in its header. Step.where selects the client,
the sender or the ring's members.
"""

CLIENTS: Final = 2
SENDERS: Final = (1, 2, 3, 77)

Layouts = tuple[Layout[Any], ...]


class NoticeLibrary(LibraryModel):
    """Asserts what libais expects of a notice: a type from `kinds`, and a correct size in its header."""

    def __init__(self, kinds: type) -> None:
        super().__init__()
        self._kinds = tuple(kinds)  # type: ignore[arg-type]

    def event(self, message: bytes) -> None:
        head = RESPONSE_HEADER.unpack(message)
        assert head.id in self._kinds
        assert head.size == len(message)


class Session:
    """Runs fuzz inputs against one service.

    `library` creates a client's model, `message_layouts` returns the layouts of a peer message for a function
    number, and `other` handles a step that is specific to the service.
    """

    def __init__(
        self,
        socket: str,
        library: Callable[[], LibraryModel],
        calls: Mapping[Any, Call],
        message_layouts: Callable[[int], Layouts],
        other: Callable[[Stage, Step], object] | None = None,
    ) -> None:
        self._socket = socket
        self._library = library
        self._calls = calls
        self._message_layouts = message_layouts
        self._other = other

    def play(self, stage: Stage, data: bytes) -> None:
        """Run all steps of an input, then disconnect the clients."""
        clients = [self._connect(stage) for _ in range(CLIENTS)]
        for step in steps(data):
            self._take(stage, clients, step)
        for number in clients:
            stage.disconnect(number)

    def _connect(self, stage: Stage) -> int:
        number = stage.connect(self._socket)
        stage.libraries[number] = self._library()
        return number

    def _take(self, stage: Stage, clients: list[int], step: Step) -> None:
        index = step.where % CLIENTS
        match step.what % (OTHER if self._other is None else OTHER + 1):
            case 0 | 1 as what:
                message = with_correct_size(step.data) if what == PROPER else step.data
                stage.request(clients[index], message[:EXECUTIVE_MESSAGE_MAX])
            case 2:
                stage.deliver(GROUP_SERVICES, SENDERS[step.where % len(SENDERS)], step.data)
            case 3:
                stage.ring([n for n in MEMBERS if n == 1 or step.where >> n & 1])
            case 4:
                stage.now += 2.0
                stage.executive.handle_timer(stage.now)
                stage.settle()
            case 5:
                stage.disconnect(clients[index])
            case _:
                assert self._other is not None
                self._other(stage, step)
        for place, client in enumerate(clients):
            if client not in stage.libraries:
                clients[place] = self._connect(stage)

    def fields(self, step: Step) -> Sequence[Leaf]:
        """Return the fields of a step's request or message that can be corrupted."""
        layouts: Layouts = (REQUEST_HEADER,)
        if step.what % OTHER == MESSAGE:
            layouts = self._message_layouts(header_of(step.data).id & 0xFFFF)
        elif len(step.data) >= REQUEST_HEADER.size:
            call = self._calls.get(REQUEST_HEADER.unpack(step.data).id)
            layouts = (call.request,) if call else layouts
        found: list[Leaf] = []
        at = 0
        for layout in layouts:
            found += leaves(layout, at)
            at += layout.size
        return found
