"""Answers the `systemctl show` commands for many units with one process.

Moving a unit takes five such commands. Each would cost more than the start or stop itself.
"""

from __future__ import annotations

import re
from functools import partial
from itertools import count
from typing import Final

from aisexec_guard.core.effects import AS_GUARD, Spawn
from aisexec_guard.core.events import Emptied, Event, Executed, Exited, Queued
from aisexec_guard.core.processes import KILLED
from aisexec_guard.core.unit_names import full_name
from aisexec_guard.kernel.jobs import Emit, Jobs, end_at_once
from aisexec_guard.kernel.loop import Loop, Timer
from aisexec_guard.protocol import OUTPUT_MAX

BATCH_MAX: Final = 16
"""The most commands that one process answers. systemd needs milliseconds for each, and all wait."""
BATCH_OUTPUT_MAX: Final = BATCH_MAX * OUTPUT_MAX
BATCH_WAIT: Final = 5.0
"""The most seconds for which a batch waits for the previous one, which may hang."""

_PLAIN_NAME: Final = re.compile(r"[A-Za-z0-9:_.@\\-]+")
"""Excludes patterns and paths, for which systemctl shows any number of units."""
_NUMBERS: Final = count(-(2**40), -1)
"""The batches' numbers in `Jobs`. The core counts up from 1, and `DropIns` down from -1."""


class UnitQueries:
    """Batches the commands that consist of `prefix` and unit names. Each causes the events of a process.

    A command never joins a running batch, whose output could be older than the command.
    """

    def __init__(self, loop: Loop, jobs: Jobs, emit: Emit, prefix: tuple[str, ...]) -> None:
        self._loop = loop
        self._jobs = jobs
        self._emit = emit
        self._prefix = prefix
        self._waiting: dict[int, Spawn] = {}
        self._batches: dict[int, dict[int, Spawn]] = {}
        """The unanswered commands of each running batch, by resource."""
        self._latest = 0
        """The process for which the next batch waits. More clients would only slow systemd down."""
        self._timer: Timer | None = None

    def begin(self, effect: Spawn) -> bool:
        """Queue a command, or return False if it is of another kind."""
        prefix, names = tuple(effect.argv[: len(self._prefix)]), effect.argv[len(self._prefix) :]
        if prefix != self._prefix or effect.env or effect.identity != AS_GUARD:
            return False
        if not (names and all(map(_PLAIN_NAME.fullmatch, names))):
            return False
        self._waiting[effect.resource] = effect
        if self._timer is None:
            self._start_after(0.0)
        return True

    def cancel(self, resource: int) -> None:
        """End a command, and kill its batch if no other command needs that."""
        if self._waiting.pop(resource, None) is not None:
            end_at_once(self._emit, resource, KILLED, "")
        for number, batch in list(self._batches.items()):
            if batch.pop(resource, None) is not None:
                self._end(resource, KILLED, "")
                if not batch:
                    self._jobs.kill(number)

    def _units(self, effect: Spawn) -> list[str]:
        return [full_name(name) for name in effect.argv[len(self._prefix) :]]

    def _start_after(self, seconds: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_later(seconds, self._start)

    def _start(self) -> None:
        self._timer = None
        due = sorted(self._waiting.values(), key=lambda effect: not effect.is_urgent)[:BATCH_MAX]
        batch = {effect.resource: self._waiting.pop(effect.resource) for effect in due}
        if not batch:
            return
        self._start_after(BATCH_WAIT)
        if len(batch) == 1:
            self._latest, single = batch.popitem()
            self._jobs.spawn(single, self._on_single_event)
            return
        for resource in batch:
            self._emit(Executed(resource))
        self._latest = number = next(_NUMBERS)
        self._batches[number] = batch
        units = list({unit: None for effect in batch.values() for unit in self._units(effect)})
        command = Spawn(number, "", (*self._prefix, *units), {})
        self._jobs.spawn(command, partial(self._on_batch_event, units), BATCH_OUTPUT_MAX)

    def _on_single_event(self, event: Event) -> None:
        self._emit(event)
        if isinstance(event, Exited):
            self._on_exit(event)

    def _on_exit(self, event: Exited) -> None:
        if not event.status:
            for resource in self._waiting:
                self._emit(Queued(resource))
        if event.resource == self._latest:
            self._start_after(0.0)

    def _on_batch_event(self, units: list[str], event: Event) -> None:
        if not isinstance(event, Exited):
            return
        self._on_exit(event)
        blocks = event.output.split("\n\n")
        may_be_truncated = len(event.output) > BATCH_OUTPUT_MAX // 2
        shown = dict(zip(units, blocks, strict=False))
        for effect in self._batches.pop(event.resource).values():
            if event.status or len(blocks) != len(units) or may_be_truncated:
                self._jobs.spawn_soon(effect)  # one bad unit must not fail the others
            else:
                self._end(effect.resource, 0, "\n\n".join(shown[unit] for unit in self._units(effect)))

    def _end(self, resource: int, status: int, output: str) -> None:
        self._emit(Exited(resource, status, output[-OUTPUT_MAX:]))
        self._emit(Emptied(resource))
