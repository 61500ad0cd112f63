"""Keeps the program of a repeated query running, because its start costs several times more than a query.

The guard runs the program as a resident check, with two named pipes as its input and its output. If an answer
is late, incomplete or marked as final, the input is closed. The program then ends as if it had been run for
that query alone.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from aisexec.host.watchers import READ, Loop, Watcher
from aisexec.services.base.programs import FINAL, LIFETIME, RESIDENT, Command, Ran

WITH_PIPES: Final = ("/bin/sh", "-c", 'exec <"$0.in" >"$0.out" && echo && exec "$@"')
"""A prefix for the pipes' name and the command. The empty line says that both pipes are open."""

CLOSE_TIME: Final = 0.2
"""The seconds without a whole answer after which the input is closed."""
IDLE_TIME: Final = 5.0
"""The seconds without a query after which the program is ended."""
ANSWER_MAX: Final = 64 * 1024
KILLED: Final = -9


class _Client:
    """One running program. Raises OSError if its pipes cannot be made."""

    def __init__(self, loop: Loop, path: str, number: int, command: Command, started_at: float) -> None:
        self._loop = loop
        self._paths = f"{path}.in", f"{path}.out"
        self.number = number
        """The request under which the guard runs the program."""
        self.command = command
        self.started_at = started_at
        self.asked = 0
        """The request that awaits an answer, or 0."""
        self.answer = b""
        self.has_opened = False
        self.input = self.output = -1
        self._watchers: dict[str, Watcher] = {}
        try:
            for one in self._paths:
                os.mkfifo(one, 0o600)
            # With both ends open, a write raises no SIGPIPE, and a read sees no end of the file.
            self.input = os.open(self._paths[0], os.O_RDWR | os.O_NONBLOCK)
            self.output = os.open(self._paths[1], os.O_RDWR | os.O_NONBLOCK)
        except OSError:
            self.close()
            raise

    def watch_output(self, callback: Callable[[], None]) -> None:
        self._watchers["output"] = self._loop.io(self.output, READ)
        self._watchers["output"].start(callback)

    def set_timer(self, name: str, seconds: float, callback: Callable[[], None]) -> None:
        self.cancel(name)
        self._watchers[name] = self._loop.timer(seconds)
        self._watchers[name].start(callback)

    def cancel(self, name: str) -> None:
        if (watcher := self._watchers.pop(name, None)) is not None:
            watcher.stop()
            watcher.close()

    def read(self) -> None:
        with suppress(BlockingIOError):
            self.answer = (self.answer + os.read(self.output, ANSWER_MAX))[-ANSWER_MAX:]

    def take_answer(self) -> str:
        answer, self.answer = self.answer, b""
        return answer.decode("utf-8", "replace").strip("\n")

    def remove_names(self) -> None:
        for one in self._paths:
            with suppress(OSError):
                os.unlink(one)

    def close_input(self) -> None:
        if self.input >= 0:
            os.close(self.input)
            self.input = -1

    def close(self) -> None:
        for name in list(self._watchers):
            self.cancel(name)
        self.remove_names()
        self.close_input()
        if self.output >= 0:
            os.close(self.output)
            self.output = -1


class KeptClients:
    """Runs the commands that have a `last_line`, with one program for each component's name.

    The pipes' names begin with `prefix`. `run` and `kill` send the guard's requests.
    """

    def __init__(
        self,
        loop: Loop,
        clock: Callable[[], float],
        prefix: str,
        run: Callable[[int, str, Command, float], None],
        kill: Callable[[int], None],
        deliver: Callable[[Ran], object],
    ) -> None:
        self._loop = loop
        self._clock = clock
        self._prefix = prefix
        self._run = run
        self._kill = kill
        self._deliver = deliver
        self._clients: dict[str, _Client] = {}
        self._ended: dict[str, int] = {}
        """The program that was ended last for each name. It may exit by itself before the guard kills it."""

    def ask(self, number: int, component: str, command: Command, timeout: float) -> None:
        """Have a `Ran` event delivered with the program's answer to the command's input.

        An earlier query under the same name that is still unanswered gets no event.
        """
        client = self._clients.get(component)
        if client is not None and not self._can_reuse(client, command):
            self._end(component)
        try:
            client = self._clients.get(component) or self._start(number, component, command, timeout)
        except OSError:
            self._run(number, component, command, timeout)
            return
        client.asked = number
        with suppress(BlockingIOError):  # a program that does not read its input times out
            os.write(client.input, command.input.encode())
        client.set_timer("end", timeout, lambda: self._on_timeout(component))
        if client.has_opened:
            client.set_timer("close", CLOSE_TIME, client.close_input)

    def on_ran(self, result: Ran) -> bool:
        """Handle the exit of a program. Return False if the result is that of another command."""
        component = next((name for name, one in self._clients.items() if one.number == result.number), None)
        if component is None:
            return result.number in self._ended.values()
        client = self._clients.pop(component)
        client.read()
        client.close()
        if client.asked:
            output = f"{client.take_answer()}\n{result.output}".strip("\n")
            self._deliver(result._replace(number=client.asked, output=output))
        return True

    def clear(self) -> None:
        """Forget all programs and their queries, because the guard has stopped everything or is gone."""
        for component in list(self._clients):
            self._end(component)

    def _can_reuse(self, client: _Client, command: Command) -> bool:
        is_ready = client.input >= 0 and not (client.asked or client.answer)
        return is_ready and client.command == command and self._clock() < client.started_at + LIFETIME

    def _start(self, number: int, component: str, command: Command, timeout: float) -> _Client:
        path = f"{self._prefix}.query-{number}"
        client = self._clients[component] = _Client(self._loop, path, number, command, self._clock())
        client.watch_output(lambda: self._on_output(component))
        argv, env = (*WITH_PIPES, path, *command.argv), {**command.env, RESIDENT: "1"}
        self._run(number, component, command._replace(argv=argv, env=env, input=""), LIFETIME + 2 * timeout)
        return client

    def _on_output(self, component: str) -> None:
        client = self._clients[component]
        client.read()
        if not client.has_opened:
            client.has_opened = True
            client.remove_names()
            client.set_timer("close", CLOSE_TIME, client.close_input)
        last_line = client.command.last_line
        if client.answer.endswith(f"{FINAL}{last_line}\n".encode()):
            client.close_input()
        elif client.asked and client.answer.endswith(f"{last_line}\n".encode()):
            number, client.asked = client.asked, 0
            client.cancel("close")
            client.set_timer("end", IDLE_TIME, lambda: self._on_timeout(component))
            self._deliver(Ran(number, 0, False, client.take_answer()))

    def _on_timeout(self, component: str) -> None:
        client = self._end(component)
        if client.asked:
            self._deliver(Ran(client.asked, KILLED, True, ""))

    def _end(self, component: str) -> _Client:
        client = self._clients.pop(component)
        client.close()
        self._ended[component] = client.number
        self._kill(client.number)
        return client
