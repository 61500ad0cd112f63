"""Reads the mount table, and runs the helpers that touch file systems and devices."""

from __future__ import annotations

import json
import os
import select
from collections.abc import Callable, MutableMapping
from functools import partial
from typing import Any, Final

from aisexec_guard.core.effects import AbortMount, ReleaseMount, ResolveMount
from aisexec_guard.core.events import Event, MountReleased, MountResolved, MountsChanged
from aisexec_guard.core.mount_table import Entry, parse
from aisexec_guard.kernel import mount_helper
from aisexec_guard.kernel.child import start_helper
from aisexec_guard.kernel.loop import Loop

CHANGE_INTERVAL: Final = 0.05
"""The least seconds between two reports of a change. A container's start can cause hundreds."""
RESULT_MAX: Final = 64 * 1024


class Mounts:
    def __init__(
        self, loop: Loop, emit: Callable[[Event], object], children: MutableMapping[int, Any]
    ) -> None:
        """`children` gets the pid of each helper."""
        self._loop = loop
        self._emit = emit
        self._children = children
        self._table = -1
        self._is_due = False

    def table(self) -> list[Entry]:
        """Read the mount table. Only the first call needs a free descriptor, so no answer fails for that."""
        self._watch_table()
        with open(self._table, "rb", 0, closefd=False) as file:
            file.seek(0)
            return parse(file.read())

    def _watch_table(self) -> None:
        """Report each change of the mount table from now on. Most guards never need that."""
        if self._table < 0:
            self._table = os.open("/proc/self/mountinfo", os.O_RDONLY)
            self._loop.watch(self._table, self._on_change, select.EPOLLPRI)

    def _on_change(self) -> None:
        if not self._is_due:
            self._is_due = True
            self._loop.call_later(CHANGE_INTERVAL, self._report_change)

    def _report_change(self) -> None:
        self._is_due = False
        self._emit(MountsChanged(self.table()))

    def resolve(self, effect: ResolveMount) -> None:
        self._run(
            partial(mount_helper.resolve, effect), partial(self._answer, MountResolved, effect.resource)
        )

    def release(self, effect: ReleaseMount, spared: set[int]) -> None:
        work = partial(mount_helper.release, effect, spared)
        self._run(work, partial(self._answer, MountReleased, effect.resource))

    def abort(self, effect: AbortMount) -> None:
        self._run(partial(mount_helper.abort, effect), lambda result: None)

    def _answer(self, kind: Callable[..., Event], resource: int, result: dict[str, Any]) -> None:
        self._emit(kind(resource, self.table(), **result))

    def _run(self, work: Callable[[], object], done: Callable[[dict[str, Any]], None]) -> None:
        self._watch_table()
        try:
            pid, pipe = start_helper(work)
        except OSError as error:
            done({"is_busy": True, "problem": f"cannot start a helper: {error.strerror}"})
            return
        self._children[pid] = None
        self._loop.watch(pipe, partial(self._on_result, pipe, done))

    def _on_result(self, pipe: int, done: Callable[[dict[str, Any]], None]) -> None:
        data = os.read(pipe, RESULT_MAX)
        self._loop.forget(pipe)
        os.close(pipe)
        try:
            result = json.loads(data)
        except ValueError:
            result = {
                "is_busy": True,
                "problem": f"its helper has failed: {data[:200].decode('utf-8', 'replace')}",
            }
        done(result)
