"""The host of a simulated node: its name, disk and wall clock."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from aisexec.config.types.cluster import Component
from aisexec.config.types.disks import mount_unit_of, pool_of, source_of
from aisexec.journal.steps import Stored
from aisexec.services.base.machine import DiskProbe, NoMachine, Watchdog, Writes
from aisexec.services.base.unit_disks import disks_of_unit
from aisexec_guard.core.mount_table import Entry
from aisexec_tools.sim.cluster.disk import PROBE, Disk
from aisexec_tools.sim.guard.kernel import FakeKernel

EPOCH = 1_700_000_000
"""The Unix time at which a run begins."""

UPTIME = 1000
"""A host's uptime in seconds when the run begins. Each host adds its nodeid."""


def host_name(nodeid: int) -> str:
    return f"host{nodeid}"


class SimulatedMachine(NoMachine):
    """A simulated host. Its wall clock drifts with its monotonic clock and can be stepped."""

    has_earlier_guard = False
    """True if the guard held something when the daemon started."""

    def __init__(self, nodeid: int, zero: float) -> None:
        """Create a host whose monotonic clock reads `zero` at the start of the run."""
        super().__init__()
        self._nodeid = nodeid
        self._zero = zero
        self.disk: Disk
        self.kernel: FakeKernel
        self.ahead = 0.0
        """Seconds by which the wall clock has been stepped forward."""
        self.space = DiskProbe(0, 0.0, 0, 0, 0)
        """What test writes find. With these values they are fast, and the disk's size is unknown."""
        self._probe: DiskProbe | None = None
        self.watchdog: Watchdog | None = None

    def mounts_of(self, steps: Sequence[Component]) -> list[list[Entry]]:
        return [self._mounts_of(step) for step in steps]

    def _mounts_of(self, step: Component) -> list[Entry]:
        if unit := mount_unit_of(step):
            return disks_of_unit(unit, self.kernel.mounts.table)
        return self.kernel.mounts.entries_of(source_of(step).device, pool_of(step))

    def interfaces_with(self, addresses: Collection[str]) -> list[tuple[str, tuple[str, ...]]]:
        return [(address, (name,)) for address, name in self.kernel.network.listed() if address in addresses]

    def open_watchdog(self, path: str) -> Watchdog:
        return self.watchdog or super().open_watchdog(path)

    def journal(self) -> Stored:
        return self.disk.read()

    def load(self, name: str) -> bytes:
        return self.disk.newest(name)

    def store(self, name: str, content: bytes) -> str:
        self.disk.store(name, content)
        return ""

    def is_synced(self, name: str) -> bool:
        return self.disk.is_stored(name)

    def writes(self) -> tuple[Writes]:
        return (self.disk.file_writes(),)

    def retry_writes(self) -> None:
        self.disk.retry_files()

    def probe_disk(self) -> None:
        self.disk.store(PROBE, b"")
        self._probe = self.space._replace(serial=self._probe.serial + 1 if self._probe else 1)

    def disk_probe(self) -> DiskProbe | None:
        return self._probe

    def wall_time(self, now: float) -> int:
        return int((EPOCH + now - self._zero + self.ahead) * 1e9)

    def boot_time(self) -> int:
        return int((EPOCH - UPTIME - self._nodeid) * 1e9)

    def name(self) -> str:
        return host_name(self._nodeid)
