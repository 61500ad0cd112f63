"""What two programs and other nodes say to one service, step by step."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from aisexec.services.messages import GROUP_SERVICES
from aisexec.totem.stack import EXECUTIVE_MESSAGE_MAX
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts.calls import Call
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER
from tests.fuzz.executive import MEMBERS, LibraryModel, Stage, header_of, rightly_sized
from tests.fuzz.hostile import Leaf, leaves
from tests.fuzz.records import Step, steps

REQUEST, PROPER, MESSAGE, RING, TIME, HANG_UP, OTHER = range(7)
"""Step.what; Step.where is the client, the sender or the ring's members.

A proper request's header says its size.
"""

CLIENTS: Final = 2
SENDERS: Final = (1, 2, 3, 77)

Layouts = tuple[Layout[Any], ...]


class NoticeLibrary(LibraryModel):
    """What libais does with a notice: one of `kinds`, whose header says its size."""

    def __init__(self, kinds: type) -> None:
        super().__init__()
        self._kinds = tuple(kinds)  # type: ignore[arg-type]

    def event(self, message: bytes) -> None:
        head = RESPONSE_HEADER.unpack(message)
        assert head.id in self._kinds
        assert head.size == len(message)


class Session:
    """library: makes the model of one program's.  said: what the messages of nodes begin with, by function.

    other: a kind of step that only this service has.
    """

    def __init__(
        self,
        socket: str,
        library: Callable[[], LibraryModel],
        calls: Mapping[Any, Call],
        said: Callable[[int], Layouts],
        other: Callable[[Stage, Step], object] | None = None,
    ) -> None:
        self._socket = socket
        self._library = library
        self._calls = calls
        self._said = said
        self._other = other

    def play(self, stage: Stage, data: bytes) -> None:
        """All steps; then the programs go."""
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
                message = rightly_sized(step.data) if what == PROPER else step.data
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
        """Where a request or message can be spoilt."""
        layouts: Layouts = (REQUEST_HEADER,)
        if step.what % OTHER == MESSAGE:
            layouts = self._said(header_of(step.data).id & 0xFFFF)
        elif len(step.data) >= REQUEST_HEADER.size:
            call = self._calls.get(REQUEST_HEADER.unpack(step.data).id)
            layouts = (call.request,) if call else layouts
        found: list[Leaf] = []
        at = 0
        for layout in layouts:
            found += leaves(layout, at)
            at += layout.size
        return found
