"""Events, their ids, and the filters that subscriptions select them by."""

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
"""A subscription's filters as (type, bytes). The n-th filter applies to an event's n-th pattern."""

SERIAL_BITS: Final = 48
SERIAL_MASK: Final = 2**SERIAL_BITS - 1
SERIAL_UNIT: Final = 16_000
"""A node's first serial number is the wall clock in units of this many nanoseconds."""


class Event:
    """A published event. All clients that have it queued share this object."""

    __slots__ = ("_patterns", "body", "id", "priority", "waiting")

    def __init__(self, head: EvtEvent, body: bytes) -> None:
        """`body` is the encoded event, including `head`. Raises BadMessageError for bad pattern sizes."""
        self.id = head.event_id
        self.priority = min(head.priority, EvtPriority.LOWEST)
        self.body = body
        self.waiting = 0
        """The number of client queues that contain the event."""
        self._patterns: list[bytes] | None = unpack_patterns(body, head)

    @property
    def patterns(self) -> list[bytes]:
        if self._patterns is None:
            return unpack_patterns(self.body, EVT_EVENT.unpack(self.body))
        return self._patterns

    def compact(self) -> None:
        """Free the decoded patterns, which an event that only waits in queues rarely needs again."""
        self._patterns = None


def lost_notice(nodeid: int, publish_time: int) -> Event:
    """Return the highest-priority event that tells a subscriber that events were lost."""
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
    """Return whether each filter matches its pattern. A missing pattern counts as empty."""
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
    """Generates one node's event ids, which are unique in the cluster and across restarts.

    An id is 16 bits derived from the node id, and a serial number that starts at the wall clock. The serial
    number stays behind the clock as long as the node averages fewer than 62,500 events a second.
    """

    def __init__(self, nodeid: int) -> None:
        self._node = (nodeid ^ nodeid >> 16) & 0xFFFF
        self._serial = 0

    def next(self, wall_time: int, count: int = 1) -> int:
        """Allocate `count` ids and return the first. `wall_time` is in nanoseconds since 1970."""
        if not self._serial:
            self._serial = max(wall_time // SERIAL_UNIT, EVENT_ID_RESERVED_MAX)
        first = (self._serial + 1) & SERIAL_MASK
        self._serial = (self._serial + count) & SERIAL_MASK
        return self._node << SERIAL_BITS | first

    def give_back(self, ids: range) -> None:
        """Return unused ids for reuse, provided that no later ones have been allocated."""
        if ids and ids.stop - 1 & SERIAL_MASK == self._serial:
            self._serial = ids.start - 1 & SERIAL_MASK

    def seen(self, event_id: int) -> None:
        """Skip past an id that is in use, which can be ahead after a restart with the clock set back."""
        if event_id >> SERIAL_BITS == self._node:
            self._serial = max(self._serial, event_id & SERIAL_MASK)


def seconds_left(nanoseconds: int) -> float:
    """Convert a retention time to seconds. SA_TIME_END becomes infinity."""
    return float("inf") if nanoseconds >= TIME_END else nanoseconds / 1e9


def nanoseconds_left(seconds: float) -> int:
    """Convert seconds to a retention time that is never negative. Infinity becomes SA_TIME_END."""
    return TIME_END if seconds == float("inf") else max(0, int(seconds * 1e9))
