"""Polls several addresses every 10 ms from a separate host, and records which node answers.

    python -m tests.harness.answers PORT ADDRESS... > file

The server at these addresses is `tests/harness/web.py`.
"""

from __future__ import annotations

import itertools
import json
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from queue import Queue
from typing import NamedTuple

from aisexec_tools.lab import Host
from tests.harness.wait import wait_until

INTERVAL = 0.01
ANSWER_TIME = 0.2
"""The timeout of one request, in seconds. A later answer counts as none."""
STALL_MIN = 0.1
"""If no thread of the polling program has run for this many seconds, the machine has stalled."""
UNWRITTEN_MAX = 10_000
"""The most answers that wait to be written."""


class Answer(NamedTuple):
    """One answer of the server. Times are seconds on the monotonic clock."""

    asked: float
    received: float
    address: str
    node: str
    pid: int
    stalled: float = 0.0
    """The total time for which the machine had stalled when the answer was received."""


class Clock:
    """A monotonic clock that adds up the stalls of this process."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._latest = time.monotonic()
        self._stalled = 0.0

    def read(self) -> tuple[float, float]:
        """Return the time, and the total length of the stalls so far."""
        with self._lock:
            before, self._latest = self._latest, time.monotonic()
            if self._latest - before > STALL_MIN:
                self._stalled += self._latest - before - INTERVAL
            return self._latest, self._stalled

    def tick_for_ever(self) -> None:
        """Keep reading the clock, so that waiting for an answer does not count as a stall."""
        while True:
            self.read()
            time.sleep(INTERVAL)


def ask(address: str, port: int, clock: Clock) -> Answer | None:
    asked = time.monotonic()
    try:
        with socket.create_connection((address, port), ANSWER_TIME) as connection:
            text = connection.recv(256).decode()
    except OSError:
        return None
    if not text:
        return None
    node, pid = text.split()
    received, stalled = clock.read()
    return Answer(asked, received, address, node, int(pid), stalled)


def ask_for_ever(address: str, port: int, clock: Clock, answers: Queue[Answer]) -> None:
    while True:
        began = time.monotonic()
        if (answer := ask(address, port, clock)) is not None:
            answers.put(answer)
        time.sleep(max(0.0, began + INTERVAL - time.monotonic()))


def write_for_ever(answers: Queue[Answer]) -> None:
    """Write the answers. A polling thread must not wait for a busy disk, which would look like an outage."""
    while True:
        sys.stdout.write(json.dumps(answers.get()) + "\n")
        sys.stdout.flush()


class Observer:
    """Runs the polling program on a host that the test does not disturb, and reads its output."""

    def __init__(self, host: Host, addresses: Sequence[str], port: int, path: Path) -> None:
        self._path = path
        self._read = 0
        self._answers: list[Answer] = []
        command = [sys.executable, "-m", "tests.harness.answers", str(port), *addresses]
        with path.open("wb") as file:
            self._process = subprocess.Popen(
                host.enter(command), stdout=file, cwd=Path(__file__).parents[2], stdin=subprocess.DEVNULL
            )

    def close(self) -> None:
        self._process.kill()
        self._process.wait()

    def answers(self, address: str = "") -> list[Answer]:
        """Return the answers received so far, in the order of their arrival."""
        with self._path.open("rb") as file:
            file.seek(self._read)
            lines = file.read().splitlines(keepends=True)
        if lines and not lines[-1].endswith(b"\n"):
            lines.pop()
        self._read += sum(map(len, lines))
        self._answers += (Answer(*json.loads(line)) for line in lines)
        self._answers.sort(key=lambda one: one.received)
        return [one for one in self._answers if address in ("", one.address)]

    def wait_for(
        self, good: Callable[[Answer], bool], timeout: float, what: str | Callable[[], str]
    ) -> Answer:
        """Return the first answer to a request made after this call for which `good` is true."""
        now = time.monotonic()

        def look() -> Answer | None:
            return next((one for one in self.answers() if one.asked > now and good(one)), None)

        found = wait_until(look, timeout, what)
        assert found is not None
        return found


def longest_outage(answers: Sequence[Answer]) -> float:
    """Return the longest time between two consecutive answers, in seconds."""
    return max(after.received - before.received for before, after in itertools.pairwise(answers))


def without_stalls(answers: Sequence[Answer]) -> list[Answer]:
    """Return the answers with times of arrival on a clock that stands still while the machine stalls."""
    return [one._replace(received=one.received - one.stalled) for one in answers]


def active_nodes(answers: Sequence[Answer]) -> list[str]:
    """Return the sequence of nodes that answered. Two nodes active at once would alternate in it."""
    names: list[str] = []
    changed_at = 0.0
    for answer in answers:
        # The previous node may have sent this answer before the change, to a thread that then lost the CPU.
        is_late = names[-2:-1] == [answer.node] and answer.asked < changed_at
        if names[-1:] != [answer.node] and not is_late:
            names.append(answer.node)
            changed_at = answer.received
    return names


def main() -> None:
    port, *addresses = sys.argv[1:]
    clock = Clock()
    answers: Queue[Answer] = Queue(UNWRITTEN_MAX)
    threading.Thread(target=write_for_ever, args=(answers,)).start()
    for address in addresses:
        threading.Thread(target=ask_for_ever, args=(address, int(port), clock, answers)).start()
    clock.tick_for_ever()


if __name__ == "__main__":
    main()
