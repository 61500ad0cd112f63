"""Runs the journal's disk steps in threads and reports their completion to the event loop."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from aisexec.host._sync_thread import SyncThread
from aisexec.host.journal_files import JournalFiles
from aisexec.host.memory import start_thread
from aisexec.host.watchers import Loop, Watcher
from aisexec.journal.steps import Commit, DropSegments, Files, KeepSegments, NewSegment, ReadSegment, Step
from aisexec.turn._environment import Environment


class JournalWriter:
    """Writes one node's journal. It creates no file and starts no thread before the first step."""

    def __init__(self, state_dir: str) -> None:
        self._files = JournalFiles(state_dir)
        self._thread: SyncThread | None = None
        self._done = -1
        self._watcher: Watcher | None = None
        self._error: str | None = None
        self._on_done: Callable[[str | None], object]
        self._loop: Loop
        self._environment: Environment

    def read(self) -> Files:
        """Return the journal's files. Raises StateError."""
        return self._files.open()

    def connect(self, loop: Loop, environment: Environment, on_done: Callable[[str | None], object]) -> None:
        """Attach the writer to the loop, which calls `on_done` after each step with an error text or None."""
        self._loop, self._environment, self._on_done = loop, environment, on_done

    def start(self, step: Step) -> None:
        """Start a step. The previous step must have completed."""
        try:
            thread = self._sync_thread()
            if isinstance(step, Commit):
                file = self._files.segment(step.segment)
                thread.start(file, step.offset, step.data, step.confirmation)
            else:
                # Reading, creating and deleting files is rare, but would block the loop for too long.
                start_thread("journal", partial(self._file_step, step))
        except OSError as error:
            self._finish(error)

    def _sync_thread(self) -> SyncThread:
        if self._thread is None:
            self._done = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
            self._watcher = self._loop.io(self._done, 1)
            self._watcher.start(self.poll)
            self._thread = SyncThread(self._done, self._environment)
        return self._thread

    def _file_step(self, step: NewSegment | DropSegments | KeepSegments | ReadSegment) -> None:
        with suppress(PermissionError):  # without root, a daemon that was started with nice cannot undo it
            os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), 0)
        try:
            if isinstance(step, NewSegment):
                self._files.new_segment(step)
                self._files.segment(step.number)  # opening it and closing the last one can block, too
            elif isinstance(step, ReadSegment):
                self._files.read_part(step)
            elif isinstance(step, KeepSegments):
                self._files.keep(step)
            else:
                self._files.drop(step)
        except OSError as error:
            self._finish(error)
        else:
            os.eventfd_write(self._done, 1)

    def _finish(self, error: OSError) -> None:
        self._error = f"{self._files.path}: {error.strerror} ({error.errno})"
        os.eventfd_write(self._done, 1)

    def descriptor(self) -> int:
        """Return the descriptor that is readable when a step has completed, or -1 before the first step."""
        return self._done

    def poll(self) -> None:
        """Call `on_done` if the running step has completed."""
        try:
            os.eventfd_read(self._done)
        except BlockingIOError:
            return  # the thread has not signalled yet, or its signal was already consumed
        error, self._error = self._error, None
        if self._thread is not None and self._thread.busy and (number := self._thread.finish()):
            error = f"{self._files.path}: {os.strerror(number)} ({number})"
        self._on_done(error)

    def close(self) -> None:
        """Stop reporting completions. This does not wait for a disk that hangs."""
        if self._thread is None or self._watcher is None:
            return
        self._watcher.stop()
        self._watcher.close()
        busy = self._thread.busy
        self._thread.close()
        if not busy:
            self._files.close()
