"""The client of the year: what the database has acknowledged to it, and when."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from aisexec_tools.lab import Host


class Pause(NamedTuple):
    """The Unix times of two successive acknowledgements."""

    start: float
    end: float

    @property
    def seconds(self) -> float:
        return self.end - self.start

    def without(self, stops: list[Pause]) -> float:
        """Return the seconds of the pause that lie outside the deliberate stops."""
        overlaps = (min(self.end, one.end) - max(self.start, one.start) for one in stops)
        return self.seconds - sum(max(0, one) for one in overlaps)


class Client:
    """Runs writer.py on a host of its own."""

    def __init__(self, host: Host, addresses: Sequence[str], log: Path, first: int = 1) -> None:
        """Clients of one table need `first` numbers that are far apart."""
        self._log = log
        words = [sys.executable, "-I", str(Path(__file__).with_name("writer.py")), str(first), *addresses]
        with log.open("w") as output:
            self._writer = subprocess.Popen(host.enter(words), stdout=output)

    def rows(self) -> dict[int, float]:
        """Return the acknowledged numbers with their times, in order."""
        assert self._writer.poll() is None, "the writer has exited"
        lines = self._log.read_text().split("\n")[:-1]
        return {int(number): float(time) for number, time in map(str.split, lines)}

    def last_write(self) -> float:
        """Return the time of the last acknowledgement, or 0."""
        return max(self.rows().values(), default=0.0)

    def pauses(self, since: float) -> list[Pause]:
        """Return the pauses that have ended after that time."""
        return [Pause(*times) for times in pairwise(self.rows().values()) if times[1] > since]

    def close(self) -> None:
        self._writer.kill()
        self._writer.wait()
