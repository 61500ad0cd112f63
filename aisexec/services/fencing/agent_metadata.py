"""Reads from the metadata of fence agents whether they need unfencing, as Pacemaker does.

Such an agent marks its action `on` as automatic. It cuts off storage, and leaves the node running.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.icmap import text
from aisexec.services.fencing.fence_agents import UNFENCING, wants_unfencing
from aisexec.services.fencing.fence_topology import UNFENCING_AGENTS_KEY, Device, Topology
from aisexec.services.fencing.tasks import RETRY_MAX, Notify, Sleep, Steps, Task, Tasks, act

METADATA_TIMEOUT: Final = 10.0

NOT_EXECUTED: Final = (126, 127)
"""The exit statuses for an agent that is not installed, or not executable."""


class AgentMetadata:
    """Asks each configured agent once, and lists those that need unfencing in UNFENCING_AGENTS_KEY."""

    def __init__(self, tasks: Tasks) -> None:
        self._tasks = tasks
        self.on_read: Callable[[], None] = lambda: None
        """Called after each agent has been asked."""
        self._asked: set[str] = set()
        self._answers: dict[str, bool] = {}
        self._readers: dict[str, Task | None] = {}
        """The task for each configured agent, or None until the guard accepts commands."""
        self._has_guard = False

    @property
    def is_pending(self) -> bool:
        """True until each agent has answered or has failed to."""
        return not self._readers.keys() <= self._asked

    def configure(self) -> None:
        """Ask the agents that have been added to the configuration."""
        named = Topology(self._tasks.context.map).agents()
        programs = [one for one in named if one.rpartition("/")[2] not in UNFENCING]
        for program in self._readers.keys() - set(programs):
            if (task := self._readers.pop(program)) is not None:
                task.cancel()
        for program in programs:
            if self._readers.setdefault(program, None) is None and self._has_guard:
                task = self._readers[program] = Task(self._tasks, f"metadata={program}", self._read(program))
                task.resume()

    def on_guard_ready(self) -> None:
        """Begin asking. A guard that is still connecting would drop the commands."""
        self._has_guard = True
        self.configure()

    def _read(self, program: str) -> Steps:
        while program not in self._answers:
            result = yield from act(Device(program, "", (program,), {}, METADATA_TIMEOUT), "metadata")
            self._asked.add(program)
            if not (result.timed_out or result.status in NOT_EXECUTED):
                self._answers[program] = wants_unfencing(result.output)
            if self._answers.get(program):
                found = sorted(one for one, wants in self._answers.items() if wants)
                self._tasks.context.map.set(UNFENCING_AGENTS_KEY, text("\n".join(found)))
            yield Notify(self.on_read)
            if program not in self._answers:
                yield Sleep(RETRY_MAX)
