"""What aisexec.host.state does to the ring id file and the ledger file, on a simulated disk."""

from __future__ import annotations

from aisexec.services.base.machine import DiskAge
from aisexec.services.ledger.storage import LEDGER_FILE
from aisexec.totem.limits import RING_SEQ_SKIP
from aisexec_tools.sim.cluster.disk import Disk
from aisexec_tools.sim.cluster.history import Incarnation, Stored
from aisexec_tools.sim.cluster.world import World


def mark_new_disk(disk: Disk) -> DiskAge:
    """Create an empty ledger file on a disk without a ring id."""
    age = DiskAge.of(has_ring_id=bool(disk.ring_seq), has_ledger_file=disk.has(LEDGER_FILE))
    if not disk.ring_seq:
        disk.create(LEDGER_FILE)
    return age


class RingIdFile:
    """The ring id file of one node. It is never synced, so a power cut may take back its last writes."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._written: list[int] = []
        self._is_rewound = False

    def load(self, disk: Disk, incarnation: Incarnation, *, may_skip: bool) -> None:
        """Create the file, or skip the numbers that a power cut took back."""
        if not disk.ring_seq:
            self._written = []
            self.store(disk, incarnation, self._world.begin_ring_seq())
        elif self._is_rewound and may_skip and disk.read().segments:
            self.store(disk, incarnation, disk.ring_seq + RING_SEQ_SKIP)
        self._is_rewound = False

    def store(self, disk: Disk, incarnation: Incarnation, seq: int) -> None:
        disk.ring_seq = seq
        self._written.append(seq)
        self._world.record(Stored(self._world.now, incarnation, seq))

    def lose_writes(self, disk: Disk, incarnation: Incarnation, count: int) -> None:
        """Take back the last `count` writes, but never the one that created the file."""
        if disk.ring_seq and len(self._written) > 1:
            del self._written[max(1, len(self._written) - count) :]
            disk.ring_seq, self._is_rewound = self._written[-1], True
            self._world.record(Stored(self._world.now, incarnation, disk.ring_seq, is_rewound=True))
