"""The corosync-qnetd of a rehearsed cluster, which nodes reach over their cluster network."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.config.types.quorum import DeviceOptions
from aisexec_tools.sim.cluster.arbiter import Arbiter

HEARTBEAT: Final = 0.8
"""The heartbeat interval of corosync-qdevice, as a fraction of the device's timeout."""
DEAD_HEARTBEATS: Final = 1.5
"""corosync-qnetd declares a silent node dead after this many heartbeats, and only then moves the vote."""


class Qnetd(Arbiter):
    """An arbiter that uses the configured device timeout and can be made unreachable."""

    BEAT = 1.0

    def __init__(self, device: DeviceOptions, reached: Callable[[int], bool]) -> None:
        super().__init__()
        self._reached = reached
        self.is_lost = False
        """True if no node can reach the arbiter."""
        self.SILENCE = max(DEAD_HEARTBEATS * HEARTBEAT * device.timeout / 1000, self.SILENCE)

    def reaches(self, nodeid: int, now: float) -> bool:
        return not self.is_lost and self._reached(nodeid) and super().reaches(nodeid, now)
