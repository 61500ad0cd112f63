"""Measures the key-value store, the queues, the state directory and /run against their limits.

A store or a queue that stays at 80 % gets its notice at the next check, which runs about every second. The
notice stays until ten checks in a row have found less than 75 %. <!-- promise: notice-is-timely -->

The store is full if the largest possible write, or another lease, would not fit. /run is nearly full with 20
MiB free, because systemd refuses to reload below 16 MiB. A disk is slow if two of the last three test writes
have taken 0.5 s or more.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping
from typing import Final

from aisexec.journal.limits import SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN, SEGMENT_ROOM
from aisexec.services.base.machine import DiskProbe
from aisexec.services.data.msg.limits import MSG_JOBS_MAX, Limits
from aisexec.services.data.msg.queue import Queue
from aisexec.services.data.msg.table import Table
from aisexec.services.disk.faults import printable
from aisexec.services.notices.latches import CLEAR_PERCENT, RAISE_PERCENT, Finding, Reading
from aisexec_ipc import kv
from aisexec_ipc.status.health import NoticeKind
from aisexec_ipc.structure import NamedTuple

MIB: Final = 1024 * 1024

NO_RESERVE: Final = "No reserve is left, so a client such as Patroni cannot fail over"
"""Part of the detail of STORE_FULL, which members of every release show as it is."""

QUEUES_PER_CHECK: Final = 1024
"""The most queues that one check measures, so that it does not delay the token."""

RESERVE_PERCENT: Final = 5
RESERVE_BYTES_MAX: Final = 1024 * MIB
"""The state directory should keep this share of its file system free for other files, up to this size."""

RELOAD_BYTES: Final = 16 * MIB
"""systemd refuses to reload with less free space in /run. The guard needs a reload to stop a unit."""
RELOAD_RISK: Final = f". Below {RELOAD_BYTES // MIB} MiB, a shutdown can hang because systemd cannot reload"

SLOW_WRITE: Final = 0.5
"""A disk is slow if most of the last test writes take this many seconds. It recovers below half of that."""

PROBES_KEPT: Final = 3
"""The number of those writes. A single one may be slow because the whole machine was paused."""


class Usage(NamedTuple):
    """How much of one limit is used. The limit is above 0."""

    used: int
    limit: int
    unit: str

    @property
    def share(self) -> float:
        """The used share of the limit."""
        return self.used / self.limit

    def __str__(self) -> str:
        return f"{100 * self.used // self.limit} % of the limit of {self.limit:,} {self.unit}"


def _fullest(*usages: Usage) -> Usage:
    return max(usages, key=lambda usage: usage.share)


def store_readings(counters: Mapping[str, int]) -> Iterator[Reading]:
    """Yield the readings of the key-value store, given the counters of its service."""
    keys, size, leases = counters["keys"], counters["bytes"], counters["leases"]
    is_used_up = {
        Usage(size, kv.STORE_BYTES_MAX, "bytes"): kv.is_full(0, size - kv.RESERVED_BYTES, 0),
        Usage(keys, kv.KEYS_MAX, "keys"): kv.is_full(keys - kv.RESERVED_KEYS, 0, 0),
        Usage(leases, kv.LEASES_MAX, "leases"): kv.is_full(0, 0, leases - kv.RESERVED_LEASES),
    }
    usage = max(is_used_up, key=lambda usage: (is_used_up[usage], usage.share))
    detail, is_full = str(usage), kv.is_full(keys, size, leases)
    if is_used_up[usage]:
        detail += f". {NO_RESERVE}"
    elif is_full:
        detail += ". Root and the etcd gateway can still use the reserve"
    finding = Finding(NoticeKind.STORE_FULL, usage.unit, detail)
    yield Reading(finding, is_full, not is_full)
    finding = Finding(NoticeKind.STORE_NEARLY_FULL, usage.unit, str(usage))
    yield Reading.of_share(finding, usage.used, usage.limit)


class QueueGauge:
    """Finds the fullest queue. One round over all queues may take several checks."""

    def __init__(self) -> None:
        self._unmeasured: list[bytes] = []
        self._fullest: tuple[Usage, bytes] | None = None
        self._nearly_full = 0

    def readings(self, table: Table, limits: Limits) -> Iterator[Reading]:
        """Measure the next queues, and yield a reading if that completes a round."""
        if not self._unmeasured:
            self._unmeasured, self._fullest, self._nearly_full = list(table.names), None, 0
        for name in self._unmeasured[-QUEUES_PER_CHECK:]:
            if name in table.names:
                self._measure(table.names[name], limits)
        del self._unmeasured[-QUEUES_PER_CHECK:]
        if self._unmeasured:
            return
        usage, subject, others = Usage(table.bytes, max(1, limits.bytes), "bytes"), "", 0
        if self._fullest is not None and self._fullest[0].share >= usage.share:
            usage, others = self._fullest[0], self._nearly_full - 1
            subject = printable(self._fullest[1].decode("utf-8", "replace"))
        detail = f"{usage}, and {others} more at {RAISE_PERCENT} % or above" if others > 0 else str(usage)
        finding = Finding(NoticeKind.QUEUE_NEARLY_FULL, subject, detail)
        yield Reading.of_share(finding, usage.used, usage.limit)

    def _measure(self, queue: Queue, limits: Limits) -> None:
        most, unit = (MSG_JOBS_MAX, "jobs") if queue.is_work_queue else (max(1, limits.messages), "messages")
        areas = [(area.used, area.size, len(area.messages)) for area in queue.areas]
        if queue.is_work_queue:  # its delayed jobs use the room of the others
            areas = [(queue.used, sum(area[1] for area in areas), sum(area[2] for area in areas))]
        areas = [area for area in areas if all(area[1:])]
        if not areas:
            return
        usage = _fullest(
            *(Usage(used, size, "bytes") for used, size, _ in areas),
            *(Usage(count, most, unit) for _, _, count in areas),
        )
        self._nearly_full += 100 * usage.used >= RAISE_PERCENT * usage.limit
        if self._fullest is None or usage.share > self._fullest[0].share:
            self._fullest = usage, queue.name


def space_needed(probe: DiskProbe, live_bytes: int) -> int:
    """Return the free bytes that the state directory should have.

    The journal keeps SEGMENT_ROOM times the live data and two segments. After a failed write, it makes one
    more copy. However large it is, it creates a segment before it deletes one.
    """
    segment = max(SEGMENT_BYTES_MIN, min(SEGMENT_ROOM * live_bytes, SEGMENT_BYTES_MAX))
    peak = (SEGMENT_ROOM + 1) * live_bytes + 2 * segment
    reserve = min(probe.total * RESERVE_PERCENT // 100, RESERVE_BYTES_MAX)
    return max(peak - probe.journal, segment) + reserve


def _space_reading(directory: str, needed: int, free: int, risk: str = "") -> Reading:
    enough = 100 * needed // CLEAR_PERCENT // MIB + 1  # so much clears the notice
    detail = f"{free // MIB:,} MiB are free, and {enough:,} MiB should be{risk}"
    return Reading.of_share(Finding(NoticeKind.DISK_NEARLY_FULL, directory, detail), needed, free)


class DiskGauge:
    """Judges the state directory by its test writes."""

    def __init__(self) -> None:
        self._serial = 0
        self._durations: deque[float] = deque(maxlen=PROBES_KEPT)

    def readings(self, directory: str, probe: DiskProbe | None, live_bytes: int) -> Iterator[Reading]:
        """Yield the readings that the test writes so far allow."""
        if probe is None:
            return
        directory = printable(directory)
        spaces = []
        if probe.run_free is not None:
            spaces.append(_space_reading("/run", RELOAD_BYTES, probe.run_free, RELOAD_RISK))
        if probe.total:  # some file systems report no sizes
            spaces.append(_space_reading(directory, space_needed(probe, live_bytes), probe.free))
        if spaces:  # a node has one notice of each kind
            yield max(spaces, key=lambda reading: (reading.is_bad, not reading.is_good))
        if probe.serial != self._serial:
            self._serial = probe.serial
            self._durations.append(probe.seconds)
        if len(self._durations) == PROBES_KEPT:
            median = sorted(self._durations)[PROBES_KEPT // 2]
            finding = Finding(NoticeKind.DISK_SLOW, directory, f"a small write takes {median:.1f} s")
            yield Reading(finding, median >= SLOW_WRITE, median < SLOW_WRITE / 2)
