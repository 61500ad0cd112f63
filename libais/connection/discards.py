"""Notices the merges that discard a dictionary's changes, even while the program makes no call.

Each dictionary has a handle of its own, and a program may have hundreds or open one for each request.  One
thread therefore polls them all, for as long as any is open.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from typing import Final

from aisexec_ipc._forks import after_fork, notice_fork
from aisexec_ipc.waiting import default_waiter
from libais import ckpt
from libais._common.background import is_thread_harmful, start_thread
from libais.errors import CsException

POLL_PAUSE: Final = 0.5
"""The seconds between two looks at each handle."""


class _Watcher:
    def __init__(self) -> None:
        self._callbacks: dict[ckpt.Handle, Callable[[], object]] = {}
        self._is_running = False
        self._changing = threading.Lock()

    def add(self, handle: ckpt.Handle, on_discarded: Callable[[], object]) -> None:
        with self._changing:
            self._callbacks[handle] = on_discarded
            was_running, self._is_running = self._is_running, True
        if not was_running:
            try:
                start_thread("libais.settings", self._run)
            except RuntimeError:  # Python exits, or has no thread left, but the dictionary works without one
                self._is_running = False
                self._callbacks.pop(handle, None)

    def _run(self) -> None:
        while True:
            default_waiter().sleep(POLL_PAUSE)
            for handle in self._callbacks.copy():
                if not self._poll(handle):
                    del self._callbacks[handle]
            with self._changing:
                if not self._callbacks:
                    self._is_running = False
                    return

    def _poll(self, handle: ckpt.Handle) -> bool:
        """Return False if the handle has ended.  The dictionary's next call then opens another."""
        with contextlib.suppress(CsException):
            for _ in handle.events(0):
                self._callbacks[handle]()
            return True
        return False


_watcher = _Watcher()


def watch(handle: ckpt.Handle, on_discarded: Callable[[], object]) -> None:
    """Call `on_discarded` for each event of a dictionary's handle, until that is closed or broken."""
    notice_fork()
    if not is_thread_harmful():
        _watcher.add(handle, on_discarded)


def _on_fork() -> None:
    global _watcher
    _watcher = _Watcher()


after_fork(_on_fork)
