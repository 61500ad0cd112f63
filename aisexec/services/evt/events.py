"""Events as nodes keep them, and the filters that subscribers choose them by."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from aisexec_ipc.layouts.evt import (
    EVENT_ID_LOST,
    EVENT_ID_RESERVED_MAX,
    EVT_EVENT,
    LOST_PATTERN,
    EvtEvent,
    EvtFilterType,
    EvtPriority,
    pack_event_tail,
    unpack_patterns,
)
from aisexec_ipc.layouts.sa import TIME_END

Filters = Sequence[tuple[int, bytes]]
"""Types and bytes; the first is for an event's first pattern, and so on."""

SERIAL_BITS: Final = 48
SERIAL_MASK: Final = 2**SERIAL_BITS - 1
SERIAL_UNIT: Final = 16_000
"""Nanoseconds of the wall clock that make one serial number when a node starts counting."""


class Event:
    """A published event; its bytes are shared by all who wait for it."""

    __slots__ = ("body", "id", "patterns", "priority", "waiting")

    def __init__(self, head: EvtEvent, body: bytes) -> None:
        """body: `head` and all that follows it; raises BadMessageError when its patterns contradict it."""
        self.id = head.event_id
        self.priority = min(head.priority, EvtPriority.LOWEST)
        self.body = body
        self.waiting = 0
        """Queues of clients that it is in."""
        self.patterns = unpack_patterns(body, head)


def lost_notice(nodeid: int, publish_time: int) -> Event:
    """The event that tells a subscriber that others were lost, in front of all that are still there."""
    head = EvtEvent(
        event_id=EVENT_ID_LOST,
        publish_time=publish_time,
        retention_time=0,
        publisher_node=nodeid,
        patterns=1,
        pattern_bytes=len(LOST_PATTERN),
        data_size=0,
        publisher_size=0,
        priority=EvtPriority.HIGHEST,
    )
    return Event(head, EVT_EVENT.pack(head) + pack_event_tail([LOST_PATTERN], b"", b""))


def matches(filters: Filters, patterns: Sequence[bytes]) -> bool:
    """Does each filter match the pattern in its place?  Where an event has none, it is empty."""
    for place, (kind, wanted) in enumerate(filters):
        pattern = patterns[place] if place < len(patterns) else b""
        if kind == EvtFilterType.PREFIX:
            found = pattern.startswith(wanted)
        elif kind == EvtFilterType.SUFFIX:
            found = pattern.endswith(wanted)
        elif kind == EvtFilterType.EXACT:
            found = pattern == wanted
        else:
            found = True
        if not found:
            return False
    return True


class EventIds:
    """Ids of the events that one node publishes: unique in the cluster, also over its restarts.

    16 bits made of the node id, and a serial number that begins at the wall clock: it falls behind the
    clock by itself as long as the node publishes less than 62,500 events a second in the long run.
    """

    def __init__(self, nodeid: int) -> None:
        self._node = (nodeid ^ nodeid >> 16) & 0xFFFF
        self._serial = 0

    def next(self, wall_time: int, count: int = 1) -> int:
        """The first of `count` new ones; wall_time: nanoseconds since 1970."""
        if not self._serial:
            self._serial = max(wall_time // SERIAL_UNIT, EVENT_ID_RESERVED_MAX)
        first = (self._serial + 1) & SERIAL_MASK
        self._serial = (self._serial + count) & SERIAL_MASK
        return self._node << SERIAL_BITS | first

    def give_back(self, ids: range) -> None:
        """These were not used: if nobody got later ones, the next event has the first of them."""
        if ids and ids.stop - 1 & SERIAL_MASK == self._serial:
            self._serial = ids.start - 1 & SERIAL_MASK

    def seen(self, event_id: int) -> None:
        """One that is in use: after a restart with a clock set back it may be ahead of us."""
        if event_id >> SERIAL_BITS == self._node:
            self._serial = max(self._serial, event_id & SERIAL_MASK)


def seconds_left(nanoseconds: int) -> float:
    """A retention time as seconds; infinite for SA_TIME_END."""
    return float("inf") if nanoseconds >= TIME_END else nanoseconds / 1e9


def nanoseconds_left(seconds: float) -> int:
    """The same the other way round; never negative."""
    return TIME_END if seconds == float("inf") else max(0, int(seconds * 1e9))
