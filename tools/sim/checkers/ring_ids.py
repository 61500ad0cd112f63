"""Check that no ring id is reused, even after a restart (Totem's stable storage).

A ring's sequence number is persisted before the ring is installed, and it increases across a node's
incarnations. A node that has lost its state directory must not reuse an id as representative either. Only
a power cut that takes back the representative's last writes of the number allows reuse.

A reboot before a full or hanging disk has taken those writes counts as such a power cut.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from aisexec.totem.types import RingId
from aisexec_tools.sim.checkers.index import Ring, Tenure, index, name
from aisexec_tools.sim.cluster.history import Ended, History, Regular, Started, Stored, Violation

PROPERTY = "ring ids"


class _Disk:
    """A node's last persisted ring sequence number and its last installed ring."""

    def __init__(self) -> None:
        self.stored: Stored | None = None
        self.installed: Regular | None = None


def check(history: History) -> None:
    if history.corrupted:
        return
    disks: dict[int, _Disk] = {}
    rewinds: list[Stored] = []
    for record in index(history).numbers:
        nodeid = record.incarnation[0]
        disk = disks.setdefault(nodeid, _Disk())
        if isinstance(record, Ended):
            if record.how == "lost":
                disks[nodeid] = _Disk()
        elif isinstance(record, Started):
            _check_start(record, disk)
        elif isinstance(record, Stored) and record.is_rewound:
            disk.stored, disk.installed = record, None
            rewinds.append(record)
        elif isinstance(record, Stored):
            _check_stored(record, disk)
            disk.stored = record
        else:
            _check_installed(record, disk)
            disk.installed = record
    _check_reuse(index(history).rings, rewinds)


def _check_reuse(rings: Mapping[Ring, Sequence[Tenure]], rewinds: Sequence[Stored]) -> None:
    known: dict[RingId, Ring] = {}
    for ring, tenures in rings.items():
        other = known.setdefault(ring.id, ring)
        if other != ring and not any(
            one.incarnation[0] == ring.id.rep and one.ring_seq < ring.id.seq and one.at <= tenures[0].at
            for one in rewinds
        ):
            both = rings[other][0], tenures[0]
            descriptions = (
                f"{name(one.incarnation)} at {one.at:.6f} with {list(one.members)}" for one in both
            )
            raise Violation(
                PROPERTY,
                f"two rings have the id {ring.id}, installed by {' and by '.join(descriptions)}",
                tuple(one.installed for one in both if one.installed is not None),
            )


def _check_start(record: Started, disk: _Disk) -> None:
    before = disk.stored.ring_seq if disk.stored is not None else 0
    if record.ring_seq != before:
        raise Violation(
            PROPERTY,
            f"{name(record.incarnation)} starts at {record.at:.6f} with sequence number"
            f" {record.ring_seq:x}, but its"
            f" disk has {before:x}",
            (record,) if disk.stored is None else (disk.stored, record),
        )


def _check_stored(record: Stored, disk: _Disk) -> None:
    if disk.stored is not None and record.ring_seq <= disk.stored.ring_seq:
        raise Violation(
            PROPERTY,
            f"{name(record.incarnation)} stores sequence number {record.ring_seq:x} at {record.at:.6f} after"
            f" {disk.stored.ring_seq:x} at {disk.stored.at:.6f}",
            (disk.stored, record),
        )


def _check_installed(record: Regular, disk: _Disk) -> None:
    seq, before = record.ring.seq, disk.installed
    if before is not None and seq <= before.ring.seq:
        raise Violation(
            PROPERTY,
            f"{name(record.incarnation)} installs ring {record.ring} at {record.at:.6f}, after ring"
            f" {before.ring}"
            f" at {before.at:.6f}",
            (before, record),
        )
    if disk.stored is None or disk.stored.ring_seq < seq:
        raise Violation(
            PROPERTY,
            f"{name(record.incarnation)} installs ring {record.ring} at {record.at:.6f} before its number"
            " is on the"
            " disk",
            (record,),
        )
