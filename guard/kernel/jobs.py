"""A program that the guard has started."""

from __future__ import annotations

import os
import select
from collections.abc import Callable, Mapping, Sequence

from aisexec_guard.child import start_child
from aisexec_guard.groups import Group
from aisexec_guard.identity import AS_GUARD, Identity
from aisexec_guard.loop import Loop, Timer
from aisexec_guard.output import Output
from aisexec_guard.secrets import secrets_in
from aisexec_guard.system_log import SystemLog
from aisexec_guard.trees import Tree

Completed = Callable[[int, bool, str], object]
"""A callback for a finished command: exit status, whether it timed out, and its output or start error."""


class Job(Tree):
    """A started program and all its descendants, tracked until the last of them has exited."""

    def __init__(
        self,
        loop: Loop,
        component: str,
        argv: Sequence[str],
        env: Mapping[str, str],
        group: Group,
        log: SystemLog | None = None,
        identity: Identity = AS_GUARD,
    ) -> None:
        """Start the program, and send its output to `log` if given. Raises OSError if the fork fails."""
        super().__init__(loop, group)
        self.number = group.number
        self.component = component
        self.leased = True
        self.changes_component = False
        """True for a command that starts or promotes something, as opposed to a check or a service."""
        self.status: int | None = None
        """The main process's exit status, or the negated number of the fatal signal; None while it runs."""
        self.error = ""
        """The reason why the program could not be executed, or ""."""
        self.on_exec: Callable[[], object] = lambda: None
        """Called once it is known whether the program could be executed."""
        self.on_exit: Callable[[], object] = lambda: None
        """Called when the main process has exited."""
        self.deadline: Timer | None = None
        """The timer that kills the job when its timeout expires."""
        self.output = Output(loop, log, secrets_in(env))
        try:
            self.pid, self._error_pipe = start_child(argv, env, group, self.output.writer, identity)
        except OSError:
            self.output.close()
            raise
        finally:
            self.output.started()
        loop.watch(self._error_pipe, self._read_exec_result)

    def mute(self) -> None:
        """Disable the `on_exec` and `on_exit` callbacks. The `when_empty` callbacks still run."""
        self.on_exec = self.on_exit = lambda: None

    @property
    def is_before_exec(self) -> bool:
        """True while the process has neither executed its program nor failed to."""
        if self._error_pipe < 0:
            return False
        result = select.poll()  # the loop may not have noticed it yet
        result.register(self._error_pipe, select.POLLIN)
        return not result.poll(0)

    def on_reaped(self, status: int) -> None:
        """Record the main process's exit status and call `on_exit`."""
        self._read_exec_result()
        self.status = status
        if self.deadline is not None:
            self.deadline.cancel()
        self.on_exit()

    def close(self) -> None:
        super().close()
        self.output.text()  # drain the pipe, so that the last lines reach the log
        self.output.close()

    def _read_exec_result(self) -> None:
        if self._error_pipe < 0:
            return
        self.error = os.read(self._error_pipe, 4096).decode("utf-8", "replace")
        self.loop.forget(self._error_pipe)
        os.close(self._error_pipe)
        self._error_pipe = -1
        self.on_exec()
