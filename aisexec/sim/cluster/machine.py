"""The computer that a simulated node believes it runs on: a name, and a clock on the wall."""

from __future__ import annotations

from aisexec.journal.steps import Stored
from aisexec.services.machine import NoMachine
from aisexec.sim.cluster.disk import Disk

EPOCH = 1_700_000_000
"""Seconds since 1970 when a run begins."""

UPTIME = 1000
"""Seconds for which computers are up then, and one more for each number of a node."""


def host_name(nodeid: int) -> str:
    """Of a node's computer."""
    return f"host{nodeid}"


class SimulatedMachine(NoMachine):
    """Its wall clock goes as fast or slow as its other clock, and can be set."""

    def __init__(self, nodeid: int, zero: float) -> None:
        """zero: what the node's monotonic clock shows at the beginning of the run."""
        super().__init__()
        self._nodeid = nodeid
        self._zero = zero
        self.disk: Disk
        self.ahead = 0.0
        """Seconds by which somebody has set the clock forward."""

    def journal(self) -> Stored:
        """See Machine."""
        return self.disk.read()

    def load(self, name: str) -> bytes:
        """See Machine."""
        return self.disk.load(name)

    def store(self, name: str, content: bytes) -> str:
        """See Machine."""
        self.disk.store(name, content)
        return ""

    def wall_time(self, now: float) -> int:
        """See Machine."""
        return int((EPOCH + now - self._zero + self.ahead) * 1e9)

    def boot_time(self) -> int:
        """See Machine."""
        return int((EPOCH - UPTIME - self._nodeid) * 1e9)

    def name(self) -> str:
        """See Machine."""
        return host_name(self._nodeid)
