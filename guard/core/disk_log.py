"""Names each process that the guard has killed for a disk, and each foreign mount that it has unmounted."""

from __future__ import annotations

from collections import deque
from typing import Final

from aisexec_guard.core.effects import WriteSystemLog
from aisexec_guard.core.events import MountCleared, UsersKilled
from aisexec_guard.core.resource import Context
from aisexec_guard.protocol import KILLED_FOR_DISK, UNMOUNTED_FOR_DISK

NAMED_MAX: Final = 16384
"""The most processes that are remembered. One that waits for its disk gets SIGKILL in every attempt."""
UNSENT_MAX: Final = 200
"""The most lines that wait for the next executive."""


class DiskLog:
    def __init__(self, context: Context) -> None:
        self._context = context
        self._named: set[tuple[int, str]] = set()
        self._unsent: deque[str] = deque(maxlen=UNSENT_MAX)

    def on_killed(self, event: UsersKilled, *, has_executive: bool) -> None:
        names = [name for name in event.names if (event.resource, name) not in self._named]
        if not names:
            return
        if len(self._named) + len(names) > NAMED_MAX:
            self._named.clear()
        self._named.update((event.resource, name) for name in names)
        self._log(event.component + KILLED_FOR_DISK + ", ".join(names), has_executive=has_executive)

    def on_cleared(self, event: MountCleared, *, has_executive: bool) -> None:
        directory = "".join(letter if letter.isprintable() else "?" for letter in event.directory)
        if event.is_made_by_start:  # nothing is lost, so neither the history nor a command gets it
            text = f"{event.component}: unmounted what a start had mounted on its disk: {directory}"
        else:
            text = event.component + UNMOUNTED_FOR_DISK + directory
        self._log(text, has_executive=has_executive)

    def _log(self, text: str, *, has_executive: bool) -> None:
        if has_executive:
            self._context.log(text)
        else:  # the guard may exit before another executive connects
            self._context.emit(WriteSystemLog(text))
            self._unsent.append(text)

    def on_connected(self) -> None:
        while self._unsent:
            self._context.log(self._unsent.popleft())
