"""Reads the mount table, and runs the helpers that touch file systems and devices.

The kernel reuses mount ids. If a `mount` step's disk is unmounted and mounted again between two readings of
the table, the guard takes the new mount for its own. The first changes of each second are therefore read at
once.
"""

from __future__ import annotations

import json
import os
import select
from collections.abc import Callable, MutableMapping
from contextlib import suppress
from functools import partial
from typing import Any, Final

from aisexec_guard.core.effects import AbortMount, ReadDevice, ReleaseMount, ResolveMount
from aisexec_guard.core.events import (
    DeviceRead,
    Event,
    MountCleared,
    MountReleased,
    MountResolved,
    MountsChanged,
    UsersKilled,
)
from aisexec_guard.core.mount_table import Entry, parse
from aisexec_guard.kernel import device_reader, mount_helper
from aisexec_guard.kernel.child import start_helper
from aisexec_guard.kernel.loop import Loop, now
from aisexec_guard.kernel.mount_helper import Progress

CHANGE_INTERVAL: Final = 0.05
"""The seconds for which changes are collected in a burst. A container's start can cause hundreds."""
PROMPT_CHANGES_MAX: Final = 8
"""So many changes a second are reported at once. A new mount can reuse the id of one that ended unseen."""
RESULT_MAX: Final = 64 * 1024

Done = Callable[[dict[str, Any]], object]


class Mounts:
    def __init__(
        self, loop: Loop, emit: Callable[[Event], object], children: MutableMapping[int, Any]
    ) -> None:
        """`children` gets the pid of each helper."""
        self._loop = loop
        self._emit = emit
        self._children = children
        self._clearing: set[str] = set()
        """The directories of the foreign mounts that the running helpers may unmount."""
        self._table = -1
        self._content = b""
        """The text of the mount table when `table` last read it."""
        self._changes = select.poll()
        self._has_changed = self._has_timer = False
        self._second = self._changes_in_second = 0

    def table(self) -> list[Entry]:
        """Read the mount table. Only the first call needs a free descriptor, so no answer fails for that."""
        self._watch_table()
        self._content = self._read()
        return parse(self._content)

    def _read(self) -> bytes:
        with open(self._table, "rb", 0, closefd=False) as file:
            file.seek(0)
            return file.read()

    def compare_table(self) -> None:
        """Look for a change that the kernel does not signal, such as `mount --make-rslave`."""
        self._has_changed |= self._table >= 0 and self._read() != self._content

    def _watch_table(self) -> None:
        """Report each change of the mount table from now on. Most guards never need that."""
        if self._table < 0:
            self._table = os.open("/proc/self/mountinfo", os.O_RDONLY)
            self._loop.watch(self._table, self._on_change, select.EPOLLPRI)
            self._changes.register(self._table, select.POLLPRI)

    def _on_change(self) -> None:
        if (second := int(now())) != self._second:
            self._second, self._changes_in_second = second, 0
        self._changes_in_second += 1
        self._has_changed = True
        if self._changes_in_second <= PROMPT_CHANGES_MAX:
            self.report_change()
        elif not self._has_timer:
            self._has_timer = True
            self._loop.call_later(CHANGE_INTERVAL, self._on_timer)

    def _on_timer(self) -> None:
        self._has_timer = False
        self.report_change()

    def report_change(self) -> None:
        """Report the table if it has changed. The kernel signals a change once, here or to the loop."""
        with suppress(OSError):  # poll(2) fails if the limit on descriptors is 0
            self._has_changed |= self._table >= 0 and bool(self._changes.poll(0))
        if self._has_changed:
            self._has_changed = False
            self._emit(MountsChanged(self.table()))

    def resolve(self, effect: ResolveMount) -> None:
        done = partial(self._answer, MountResolved, effect.resource)
        self._run(lambda send: mount_helper.resolve(effect), done)

    def release(self, effect: ReleaseMount, spared: set[int]) -> None:
        """Only one helper at a time clears a directory, as a second one could unmount what lies beneath."""
        clears = [entry for entry in effect.clears if entry.directory not in self._clearing]
        directories = {entry.directory for entry in clears}
        self._clearing |= directories

        def done(result: dict[str, Any]) -> None:
            self._clearing -= directories
            self._answer(MountReleased, effect.resource, result)

        work = partial(mount_helper.release, effect._replace(clears=clears), spared)
        self._run(work, done, partial(self._on_progress, effect))

    def _on_progress(self, effect: ReleaseMount, progress: list[str] | str) -> None:
        if isinstance(progress, str):
            self._emit(MountCleared(effect.component, progress, progress in effect.made_by_starts))
        else:
            self._emit(UsersKilled(effect.resource, effect.component, progress))

    def abort(self, effect: AbortMount) -> None:
        self._run(lambda send: mount_helper.abort(effect), lambda result: None)

    def read_device(self, effect: ReadDevice) -> None:
        """Read a device in a helper. A failure of the helper itself is no error of the device."""
        self._run(
            lambda send: device_reader.read_device(effect),
            lambda result: self._emit(DeviceRead(effect.node, result.get("error", ""))),
        )

    def _answer(self, kind: Callable[..., Event], resource: int, result: dict[str, Any]) -> None:
        self._emit(kind(resource, self.table(), **result))

    def _run(self, work: Callable[..., object], done: Done, report: Progress = lambda line: None) -> None:
        try:
            self._watch_table()
            pid, pipe = start_helper(work)
        except OSError as error:
            done({"is_busy": True, "problem": f"cannot start a helper: {error.strerror}"})
            return
        self._children[pid] = None
        self._loop.watch(pipe, partial(self._on_output, pipe, bytearray(), done, report))

    def _on_output(self, pipe: int, rest: bytearray, done: Done, report: Progress) -> None:
        """Read a helper's lines: its progress, and then its result."""
        data = os.read(pipe, RESULT_MAX)
        *lines, rest[:] = (rest + data).split(b"\n")
        result = None
        for line in lines:
            with suppress(ValueError):
                if isinstance(value := json.loads(line), list | str):
                    report(value)
                else:
                    result = value
        if result is None and (not data or len(rest) > RESULT_MAX):
            problem = f"its helper has failed: {rest[:200].decode('utf-8', 'replace')}"
            result = {"is_busy": True, "problem": problem}
        if result is not None:
            self._loop.forget(pipe)
            os.close(pipe)
            done(result)
