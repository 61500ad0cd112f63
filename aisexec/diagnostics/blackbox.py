"""Dumps the flight recorder on request, on SIGUSR2, and after an unexpected exception."""

from __future__ import annotations

import faulthandler
import threading
import time
import traceback
from collections.abc import Callable
from types import TracebackType
from typing import Any, Final

import gevent
from gevent.event import AsyncResult

from aisexec.config.model import Logging
from aisexec.diagnostics.log import Logger
from aisexec.diagnostics.recorder import FlightRecorder, rescue
from aisexec.icmap import Change, Icmap
from aisexec.totem.types import LOG_CRIT, LOG_ERR, LOG_NOTICE, LOG_WARNING
from aisexec_ipc.ratelimit import RateLimit

DUMP_KEY: Final = "runtime.blackbox.dump_flight_data"
STATE_KEY: Final = "runtime.blackbox.dump_state"
"""The cmap keys that request a dump. As in corosync, any change triggers one, and the value is not reset."""

FAILURE_INTERVAL: Final = 60.0
"""The minimum seconds between two reports and dumps for the same exception."""

REQUEST_INTERVAL: Final = 1.0
"""The average seconds between two dumps that clients request, of the flight data or of the state."""

REQUEST_BURST: Final = 5
"""The number of requested dumps that may come in a burst. Further requests are coalesced."""

WRITING_WAIT: Final = 0.01
"""Seconds to wait for a requested dump; corosync's corosync-blackbox(8) reads it right after the request."""

TRACEBACK_LINES_MAX: Final = 60
"""The maximum number of traceback lines that are logged. The innermost are kept."""


class Blackbox:
    """Owns the daemon's flight recorder. As a context manager, it dumps it on an unexpected exception."""

    def __init__(self, config: Logging, logger: Logger) -> None:
        self._config = config
        self._logger = logger
        self._failures = RateLimit(FAILURE_INTERVAL)
        self._recorder: FlightRecorder | None = None
        self._missing = "logging.blackbox is off"
        self._writing = threading.Lock()
        self._in_thread = False
        self._once_more = False
        self._requested_dump = RateLimitedAction(self.dump_in_thread)

    def __enter__(self) -> Blackbox:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        # Errors with an exit code are expected ones, and have their own message.
        if error is not None and not hasattr(error, "exit_code"):
            self.failed(error)
        self.close()

    def open(self, state_dir: str) -> None:
        """Save the recording that a crashed executive left behind, and start recording.

        Call this after the last fork, with the state directory's lock held.
        """
        try:
            found = rescue(state_dir)
        except OSError as error:
            found = f"Cannot save the flight recording of the previous daemon: {error}"
        if found is not None:
            self._log(LOG_WARNING, found)
        if self._config.blackbox:
            try:
                self._recorder = FlightRecorder(state_dir, self._config.blackbox_size)
            except OSError as error:
                self._missing = f"{error.strerror} ({error.filename or '/dev/shm'})"
                self._log(LOG_WARNING, f"Cannot start the flight recorder: {self._missing}")
        self._logger.record_with(self._recorder)
        if self._recorder is not None:
            faulthandler.enable(self._recorder.crash_descriptor, all_threads=True)
        # gevent prints exceptions in loop callbacks to standard error, which is discarded in the background.
        setattr(gevent.get_hub(), "print_exception", self._loop_failed)  # noqa: B010 - no plain method

    @property
    def records(self) -> int:
        """The number of records so far."""
        return 0 if self._recorder is None else self._recorder.records

    def watch(self, map_: Icmap, dump_state: Callable[[], object]) -> None:
        """Track the two cmap keys with which corosync-blackbox(8) requests dumps."""
        paced_state = RateLimitedAction(dump_state)

        def flight_data(change: Change) -> None:
            self._requested_dump.call()

        def state(change: Change) -> None:
            paced_state.call()

        map_.track(DUMP_KEY, flight_data)
        map_.track(STATE_KEY, state)

    def dump(self) -> None:
        """Write all records to the state directory, and log the file's path or the error."""
        if self._recorder is None:
            self._log(LOG_WARNING, f"There is no flight recording: {self._missing}")
            return
        self._log_result(self._write(self._recorder))

    def _write(self, recorder: FlightRecorder) -> str | OSError:
        """Write a dump and return its path or the error. This also runs in a thread."""
        try:
            with self._writing:
                return recorder.dump()
        except OSError as error:
            return error

    def _log_result(self, written: str | OSError) -> None:
        if isinstance(written, OSError):
            self._log(LOG_ERR, f"Can't store blackbox file: {written.strerror} ({written.filename})")
        else:
            self._log(LOG_NOTICE, f"Flight data is in {written}: corosync-blackbox --file {written}")

    def dump_in_thread(self) -> None:
        """Dump in a thread, so that a large recording or a slow disk does not delay the token."""
        recorder = self._recorder
        if recorder is None:
            self.dump()
            return
        if self._in_thread:
            self._once_more = True
            return
        self._in_thread = True
        over = threading.Event()

        def write() -> str | OSError:
            try:
                return self._write(recorder)
            finally:
                over.set()

        gevent.get_hub().threadpool.spawn(write).rawlink(self._on_written)
        over.wait(WRITING_WAIT)

    def _on_written(self, result: AsyncResult[str | OSError]) -> None:
        self._in_thread = False
        if result.value is not None:
            self._log_result(result.value)
        if self._once_more:
            self._once_more = False
            self._requested_dump.call()

    def failed(self, error: BaseException) -> None:
        """Log an unexpected exception with its traceback, and dump the recorder."""
        if self._log_failure(error):
            self.dump()

    def _log_failure(self, error: BaseException) -> bool:
        """Log an exception with its traceback. Return False if the rate limit has suppressed it."""
        frames = traceback.extract_tb(error.__traceback__)
        place = f"{frames[-1].filename}:{frames[-1].lineno}" if frames else "nowhere"
        silent = self._failures.allow((type(error).__name__, place), time.monotonic())
        if silent is None:
            return False
        more = f" (and {silent} times since the last report)" if silent else ""
        self._log(LOG_CRIT, f"Internal error {type(error).__name__} at {place}: {error}{more}")
        lines = "".join(traceback.format_exception(error)).splitlines()
        for line in lines[-TRACEBACK_LINES_MAX:]:
            self._log(LOG_CRIT, line)
        return True

    def close(self) -> None:
        """Remove the recorder from shared memory, before the node's lock is released. May be called twice."""
        if self._recorder is not None:
            faulthandler.disable()
            self._logger.record_with(None)
            self._recorder.close()
            self._recorder = None

    def _loop_failed(
        self,
        context: object,
        kind: type[BaseException],
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self._log_failure(error if error is not None else kind()):
            self.dump_in_thread()  # the daemon may continue

    def _log(self, priority: int, line: str) -> None:
        self._logger.log("MAIN", priority, line)


class RateLimitedAction:
    """Rate-limits an action to a burst of REQUEST_BURST calls and then one per REQUEST_INTERVAL."""

    def __init__(self, action: Callable[[], object]) -> None:
        self._action = action
        self._free_at = float("-inf")
        """The time at which the whole burst allowance is available again."""
        self._timer: Any = None

    def call(self) -> None:
        """Run the action now or as soon as the limit allows. Calls in between are coalesced."""
        if self._timer is not None:
            return
        wait = self._free_at - (REQUEST_BURST - 1) * REQUEST_INTERVAL - time.monotonic()
        if wait <= 0:
            self._run()
        else:
            self._timer = gevent.get_hub().loop.timer(wait)
            self._timer.start(self._run)

    def _run(self) -> None:
        if self._timer is not None:
            self._timer.close()
            self._timer = None
        self._free_at = max(self._free_at, time.monotonic()) + REQUEST_INTERVAL
        self._action()
