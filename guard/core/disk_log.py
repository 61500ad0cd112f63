"""Names each process that the guard has killed for a disk, and each foreign mount that it has unmounted."""

from __future__ import annotations

from collections import deque
from typing import Final

from aisexec_guard.core.effects import WriteSystemLog
from aisexec_guard.core.events import MountCleared, UsersKilled
from aisexec_guard.core.resource import Context
from aisexec_guard.protocol import KILLED_FOR_DISK, TEXT_MAX, UNMOUNTED_FOR_DISK, Notice

NAMED_MAX: Final = 16384
"""The most processes that are remembered. One that waits for its disk gets SIGKILL in every attempt."""
UNSENT_MAX: Final = 200
"""The most lines that wait for the next executive."""
DETAILS_MAX: Final = 2 * TEXT_MAX
"""The most characters of the names or the directory in one line."""


class DiskLog:
    def __init__(self, context: Context) -> None:
        self._context = context
        self._named: set[tuple[int, str]] = set()
        self._unsent: deque[Notice] = deque(maxlen=UNSENT_MAX)

    def on_killed(self, event: UsersKilled, *, has_executive: bool) -> None:
        names = [name for name in event.names if (event.resource, name) not in self._named]
        if not names:
            return
        if len(self._named) + len(names) > NAMED_MAX:
            self._named.clear()
        self._named.update((event.resource, name) for name in names)
        killed = ", ".join(names)[:DETAILS_MAX]
        notice = Notice(event.component + KILLED_FOR_DISK + killed, component=event.component, killed=killed)
        self._log(notice, has_executive=has_executive)

    def on_cleared(self, event: MountCleared, *, has_executive: bool) -> None:
        letters = event.directory[:DETAILS_MAX]
        directory = "".join(letter if letter.isprintable() else "?" for letter in letters)
        if event.is_made_by_start:  # nothing is lost, so neither the history nor a command gets it
            text = f"{event.component}: unmounted what a start had mounted on its disk: {directory}"
            notice = Notice(text)
        else:
            text = event.component + UNMOUNTED_FOR_DISK + directory
            notice = Notice(text, component=event.component, unmounted=directory)
        self._log(notice, has_executive=has_executive)

    def _log(self, notice: Notice, *, has_executive: bool) -> None:
        if has_executive:
            self._context.send(notice)
        else:  # the guard may exit before another executive connects
            self._context.emit(WriteSystemLog(notice.text))
            self._unsent.append(notice)

    def on_connected(self) -> None:
        while self._unsent:
            self._context.send(self._unsent.popleft())
