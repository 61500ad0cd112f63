"""Asks a node's fence devices whether it is powered off, and switches nothing."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from aisexec.services.fencing.fence_agents import IS_OFF, IS_ON
from aisexec.services.fencing.fence_topology import Level
from aisexec.services.fencing.tasks import Notify, Steps, Task, Tasks, act, has_status, problem_of

QUERY_COMPONENT: Final = "fence-query="
"""The prefix of the name under which the guard runs a query, so that cancelling a fence does not kill it."""


class PowerQuery:
    """One query. The node is off if all devices of one level say so.

    The levels are asked at the same time, because a management board that has lost its power takes long to
    fail.
    """

    def __init__(self, tasks: Tasks, levels: list[Level], on_answer: Callable[[bool], None]) -> None:
        self._on_answer = on_answer
        self._open = len(levels)
        self.problem = ""
        """Why a device has reported neither "on" nor "off", or an empty string."""
        self._tasks = [Task(tasks, QUERY_COMPONENT + level[0].node, self._ask(level)) for level in levels]
        for task in self._tasks:
            task.resume()

    def cancel(self) -> None:
        """Drop the answer, if it has not been given yet."""
        for task in self._tasks:
            task.cancel()

    def _ask(self, level: Level) -> Steps:
        is_off = True
        # "On" does not end the query, because a fence needs every device, and the next one may be silent.
        for device in level:
            result = yield from act(device, "status")
            if not has_status(result, IS_OFF):
                is_off = False
                if problem := problem_of(device, result, IS_ON):
                    self.problem = self.problem or problem
                    break
        self._open -= 1
        if is_off:
            yield Notify(self._on_off)
        elif not self._open:
            yield Notify(partial(self._on_answer, False))

    def _on_off(self) -> None:
        self.cancel()
        self._on_answer(True)
