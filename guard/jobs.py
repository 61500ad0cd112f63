"""One program that the guard has started, with everything that belongs to it."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence

from aisexec_guard.child import start_child
from aisexec_guard.groups import Group
from aisexec_guard.identity import AS_GUARD, Identity
from aisexec_guard.loop import Loop, Timer
from aisexec_guard.output import Output
from aisexec_guard.system_log import SystemLog
from aisexec_guard.trees import Tree


class Job(Tree):
    """From its start until nothing is left of it."""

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
        """log: for what it prints.  Raises OSError when no process can be made."""
        super().__init__(loop, group)
        self.number = group.number
        self.component = component
        self.leased = True
        self.status: int | None = None
        """Of the program itself; negative: the signal that ended it."""
        self.error = ""
        """Why it was not executed."""
        self.executed: Callable[[], object] = lambda: None
        """Called when that is known."""
        self.ended: Callable[[], object] = lambda: None
        """Called when the program itself has ended."""
        self.deadline: Timer | None = None
        """When it will be killed."""
        self.output = Output(loop, log)
        try:
            self.pid, self._problem = start_child(argv, env, group, self.output.writer, identity)
        except OSError:
            self.output.close()
            raise
        finally:
            self.output.started()
        loop.watch(self._problem, self._learn_whether_executed)

    def silence(self) -> None:
        """Call nobody back before it is empty."""
        self.executed = self.ended = lambda: None

    def reaped(self, status: int) -> None:
        """The program itself has ended."""
        self._learn_whether_executed()
        self.status = status
        if self.deadline is not None:
            self.deadline.cancel()
        self.ended()

    def close(self) -> None:
        """Nothing is left of it."""
        super().close()
        self.output.text()  # its last words may wait in the pipe
        self.output.close()

    def _learn_whether_executed(self) -> None:
        if self._problem < 0:
            return
        self.error = os.read(self._problem, 4096).decode("utf-8", "replace")
        self.loop.forget(self._problem)
        os.close(self._problem)
        self._problem = -1
        self.executed()
