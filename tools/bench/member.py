"""Control a benchmark client process, which reads commands and prints JSON events."""

from __future__ import annotations

import contextlib
import json
import subprocess
import threading
import time
from collections.abc import Callable
from typing import Any

from aisexec_tools.bench.figures import BenchError, Result, parse_result
from aisexec_tools.bench.wire import Mode, Senders

SLACK = 60.0
"""Extra seconds allowed after sending, for messages in flight and for the reports."""
END_TIMEOUT = 10.0


class Member:
    """Owns a client process that was started with text-mode pipes."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        self._events: list[dict[str, Any]] = []
        self._changed = threading.Condition()
        self._ended = False
        self.node = 0
        """The client's node id, set by `wait_ready`."""
        self.pid = 0
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        assert self.process.stdout is not None
        # The pipe may be closed during the read when the process is killed.
        with contextlib.suppress(ValueError, OSError):
            for line in self.process.stdout:
                with self._changed:
                    with contextlib.suppress(json.JSONDecodeError):
                        self._events.append(json.loads(line))
                    self._changed.notify_all()
        with self._changed:
            self._ended = True
            self._changed.notify_all()

    def mark(self) -> int:
        """Return the index of the next event, for use as `since` in `wait`."""
        with self._changed:
            return len(self._events)

    def wait(
        self, wanted: Callable[[dict[str, Any]], bool], what: str, timeout: float, since: int = 0
    ) -> dict[str, Any]:
        """Return the first wanted event from index `since` on. Raise BenchError on error, exit or timeout."""
        deadline = time.monotonic() + timeout
        position = since
        with self._changed:
            while True:
                for event in self._events[position:]:
                    if wanted(event):
                        return event
                    if event.get("event") == "error":
                        raise BenchError(f"client on node {self.node or '?'}: {event.get('text')}")
                position = len(self._events)
                if self._ended:
                    raise BenchError(f"the client on node {self.node or '?'} exited while waiting for {what}")
                if not self._changed.wait(max(0.0, deadline - time.monotonic())):
                    raise BenchError(f"the client on node {self.node or '?'}: no {what} in {timeout:g} s")

    def wait_ready(self, timeout: float = SLACK) -> None:
        """Wait until the client has joined the group."""
        event = self.wait(lambda event: event.get("event") == "ready", "join", timeout)
        self.node, self.pid = event["node"], event["pid"]

    def wait_members(self, count: int, timeout: float = SLACK) -> list[tuple[int, int]]:
        """Wait until the group has `count` members, and return the (node id, pid) of each."""
        event = self.wait(
            lambda event: event.get("event") == "members" and len(event["members"]) == count,
            f"group of {count} members",
            timeout,
        )
        return [(node, pid) for node, pid in event["members"]]

    def members(self) -> list[tuple[int, int]]:
        """Return the (node id, pid) of each member in the latest membership event."""
        with self._changed:
            changes = [event for event in self._events if event.get("event") == "members"]
        return [(node, pid) for node, pid in changes[-1]["members"]] if changes else []

    def command(self, line: str) -> None:
        """Send one command line to the client."""
        assert self.process.stdin is not None
        try:
            self.process.stdin.write(f"{line}\n")
            self.process.stdin.flush()
        except OSError:
            raise BenchError(f"the client on node {self.node or '?'} has exited") from None

    def run(
        self,
        mode: Mode,
        size: int,
        seconds: float,
        *,
        warmup: float = 0.0,
        interval: float = 0.0,
        senders: Senders = Senders.ONE,
    ) -> Result:
        """Start a run on all members and return its result. Times are in seconds. Raises BenchError."""
        since = self.mark()
        self.command(
            f"run {mode.name.lower()} {size} {seconds:.6f} {warmup:.6f} {interval * 1e6:.6f} "
            f"{senders.name.lower()}"
        )
        event = self.wait(
            lambda event: event.get("event") == "result", "result", warmup + seconds + SLACK, since
        )
        return parse_result(event)

    def quit(self) -> None:
        """Ask the client to exit, and kill it if it does not."""
        with contextlib.suppress(BenchError):
            self.command("quit")
        try:
            self.process.wait(END_TIMEOUT)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        with contextlib.suppress(OSError):
            if self.process.stdin is not None:
                self.process.stdin.close()
