"""Has a journal's steps carried out beside the loop, and tells when they are done."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import Protocol

from aisexec.host._sync_thread import SyncThread
from aisexec.host.journal_files import JournalFiles
from aisexec.journal.steps import Commit, DropSegments, NewSegment, Step, Stored
from aisexec.turn._environment import Environment


class Watcher(Protocol):
    """Of a gevent loop."""

    def start(self, callback: Callable[[], object]) -> None: ...
    def stop(self) -> None: ...
    def close(self) -> None: ...


class Loop(Protocol):
    """What is used of gevent's."""

    def io(self, fd: int, events: int) -> Watcher: ...


class JournalWriter:
    """Of one node.  No file is made and no thread runs before the first step."""

    def __init__(self, state_dir: str) -> None:
        self._files = JournalFiles(state_dir)
        self._thread: SyncThread | None = None
        self._done = -1
        self._watcher: Watcher | None = None
        self._error: str | None = None
        self._told: Callable[[str | None], object]
        self._loop: Loop
        self._environment: Environment

    def read(self) -> Stored:
        """What the files hold.  Raises StateError."""
        return self._files.read()

    def connect(self, loop: Loop, environment: Environment, told: Callable[[str | None], object]) -> None:
        """environment: of the turn.  told: called in the loop when a step is done, with what went wrong."""
        self._loop, self._environment, self._told = loop, environment, told

    def start(self, step: Step) -> None:
        """One at a time."""
        try:
            thread = self._started()
            if isinstance(step, Commit):
                file = self._files.segment(step.segment)
                thread.start(file, step.offset, step.data, step.confirmation)
            else:
                # Rare, and longer than the loop may wait.
                threading.Thread(target=self._arrange, args=(step,), name="journal", daemon=True).start()
        except OSError as error:
            self._finish(error)

    def _started(self) -> SyncThread:
        if self._thread is None:
            self._done = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
            self._watcher = self._loop.io(self._done, 1)
            self._watcher.start(self.look)
            self._thread = SyncThread(self._done, self._environment)
        return self._thread

    def _arrange(self, step: NewSegment | DropSegments) -> None:
        os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), 0)
        try:
            if isinstance(step, NewSegment):
                self._files.new_segment(step)
            else:
                self._files.drop(step)
        except OSError as error:
            self._finish(error)
        else:
            os.eventfd_write(self._done, 1)

    def _finish(self, error: OSError) -> None:
        self._error = f"{self._files.path}: {error.strerror} ({error.errno})"
        os.eventfd_write(self._done, 1)

    def look(self) -> None:
        """Tell if the step is done."""
        try:
            os.eventfd_read(self._done)
        except BlockingIOError:
            return  # the thread is about to say so, or has been heard
        error, self._error = self._error, None
        if self._thread is not None and self._thread.busy and (number := self._thread.finish()):
            error = f"{self._files.path}: {os.strerror(number)} ({number})"
        self._told(error)

    def close(self) -> None:
        """Nothing is told any more; a disk that hangs is not waited for."""
        if self._thread is None or self._watcher is None:
            return
        self._watcher.stop()
        self._watcher.close()
        busy = self._thread.busy
        self._thread.close()
        if not busy:
            self._files.close()
