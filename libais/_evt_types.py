"""Events and filters as Python programs see them.  Times are seconds."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.evt import (
    EVENT_ID_LOST,
    EVT_EVENT,
    EvtFilterType,
    unpack_data,
    unpack_patterns,
    unpack_publisher,
)
from libais._sa_types import encode, from_time

if TYPE_CHECKING:
    from libais._evt_channel import Channel

FilterType = EvtFilterType


@dataclass(frozen=True, slots=True)
class Filter:
    """What the pattern in the same place has to look like (SaEvtEventFilterT)."""

    type: EvtFilterType
    pattern: bytes = b""


Pattern = str | bytes | Filter
"""In a subscription.  Text may have a `*` at its beginning or end, which stands for anything."""


def to_filter(pattern: Pattern) -> Filter:
    """What a program means by it."""
    if isinstance(pattern, Filter):
        return pattern
    if isinstance(pattern, str) and pattern.endswith("*"):
        return Filter(FilterType.PREFIX, encode(pattern[:-1]))
    if isinstance(pattern, str) and pattern.startswith("*"):
        return Filter(FilterType.SUFFIX, encode(pattern[1:]))
    return Filter(FilterType.EXACT, encode(pattern))


def to_patterns(patterns: str | bytes | Iterable[str | bytes]) -> list[bytes]:
    """Of an event; one needs no list."""
    return [encode(p) for p in ([patterns] if isinstance(patterns, str | bytes) else patterns)]


@dataclass(frozen=True, slots=True)
class Event:
    """An event that was published on a channel.

    subscription: which one of the channel wanted it.  publisher: the name that the publisher gave itself,
    publisher_node: the id of its node.  publish_time: as time.time() of that node.  retention_time: for how
    long it is kept for later subscribers, None for ever.
    """

    channel: Channel
    subscription: int
    event_id: int
    data: bytes
    patterns: tuple[bytes, ...]
    priority: int
    publisher: bytes
    publisher_node: int
    publish_time: float
    retention_time: float | None

    @property
    def lost(self) -> bool:
        """No event: a notice that others were lost, because the program did not take them in time."""
        return self.event_id == EVENT_ID_LOST


@dataclass(frozen=True, slots=True)
class Opened:
    """What came of `Handle.open_async`: the channel, or the exception that `open` would have raised."""

    invocation: int
    channel: Channel | None
    error: Exception | None


def event_of(channel: Channel, subscription: int, packed: Buffer) -> Event:
    """From what came over the border; raises ValueError."""
    head = EVT_EVENT.unpack(packed)
    return Event(
        channel=channel,
        subscription=subscription,
        event_id=head.event_id,
        data=unpack_data(packed, head),
        patterns=tuple(unpack_patterns(packed, head)),
        priority=head.priority,
        publisher=unpack_publisher(packed, head),
        publisher_node=head.publisher_node,
        publish_time=head.publish_time / 1e9,
        retention_time=from_time(head.retention_time),
    )
