"""Has the guard run notifications, and repeats those that the guard has lost."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.base.deadlines import Deadlines
from aisexec.services.base.programs import Clean, Command, ProgramEvent, Ran
from aisexec.services.base.service import Context
from aisexec_ipc.structure import NamedTuple

FIRST_REQUESTS: Final = {"alert": 2**58, "hook": 2**59}
"""The lowest request numbers, by kind. They lie between those of AMF and those of fencing."""

ANSWER_TIME: Final = 1.0
"""The seconds after a command's timeout within which a guard that has the command reports its end."""


class _Request(NamedTuple):
    name: str
    command: Command
    timeout: float
    on_done: Callable[[Ran], None]
    is_obsolete: Callable[[], bool]


class Runner:
    """The running commands of one kind. Each has a name, and no two have the same."""

    def __init__(self, context: Context, kind: str) -> None:
        self._context = context
        self._kind = kind
        self._last_number = 0
        self._requests: dict[int, _Request] = {}
        self._doubted = Deadlines[int](context, self._repeat)
        self.running: set[str] = set()

    def run(
        self,
        name: str,
        command: Command,
        timeout: float,
        on_done: Callable[[Ran], None],
        is_obsolete: Callable[[], bool] = lambda: False,
    ) -> None:
        """Start a command, and call `on_done` with its result.

        A command that the guard has lost is repeated. If it has become obsolete, it ends without a result.
        """
        assert name not in self.running
        self.running.add(name)
        self._submit(_Request(name, command, timeout, on_done, is_obsolete))

    def _submit(self, request: _Request) -> None:
        # Numbers follow the clock, so that a result for an earlier daemon matches no request.
        number = max(self._last_number + 1, FIRST_REQUESTS[self._kind] + int(self._context.now * 1e6))
        self._last_number, self._requests[number] = number, request
        component = f"{self._kind}={request.name}"
        self._context.machine.programs.run(number, component, request.command, request.timeout)

    def on_guard_event(self, event: ProgramEvent) -> None:
        """Pass on a result. After `Clean`, only time tells whether the guard still has a command.

        A guard whose lease has expired lets it finish, but a new guard has killed it.
        """
        if isinstance(event, Ran) and event.number in self._requests:
            request = self._requests.pop(event.number)
            self.running.remove(request.name)
            request.on_done(event)
        elif isinstance(event, Clean):
            for number, request in self._requests.items():
                self._doubted.set(request.timeout + ANSWER_TIME, number)

    def _repeat(self, number: int) -> None:
        request = self._requests.pop(number, None)
        if request is None:
            return
        if request.is_obsolete():
            self.running.remove(request.name)
        else:
            self._submit(request)
