"""Data types of the event API: events and filters.  Times are in seconds."""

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
from libais._common.sa_types import encode, from_time

if TYPE_CHECKING:
    from libais.evt._channel import Channel

FilterType = EvtFilterType


@dataclass(frozen=True, slots=True)
class Filter:
    """A condition on the event's pattern at the same position as this filter (SaEvtEventFilterT)."""

    type: FilterType
    pattern: bytes = b""


Pattern = str | bytes | Filter
"""A subscription pattern.  In a str, a leading or trailing `*` is a wildcard."""


def to_filter(pattern: Pattern) -> Filter:
    """Convert a subscription pattern to a `Filter`."""
    if isinstance(pattern, Filter):
        return pattern
    if isinstance(pattern, str) and pattern.endswith("*"):
        return Filter(FilterType.PREFIX, encode(pattern[:-1]))
    if isinstance(pattern, str) and pattern.startswith("*"):
        return Filter(FilterType.SUFFIX, encode(pattern[1:]))
    return Filter(FilterType.EXACT, encode(pattern))


def to_patterns(patterns: str | bytes | Iterable[str | bytes]) -> list[bytes]:
    """Encode an event's patterns, given as a single pattern or an iterable."""
    return [encode(p) for p in ([patterns] if isinstance(patterns, str | bytes) else patterns)]


@dataclass(frozen=True, slots=True)
class Event:
    """An event that was published on a channel.

    subscription: the number of the subscription that matched.
    publisher, publisher_node: the name that the publisher gave, and the id of its node.
    publish_time: the time.time() value on the publisher's node.
    retention_time: how long the event is kept for later subscribers; None means indefinitely.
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
        """True if this is a notice of missed events: the program read too slowly, or a partition healed."""
        return self.event_id == EVENT_ID_LOST


@dataclass(frozen=True, slots=True)
class Opened:
    """The result of `Handle.open_async`: the channel, or the exception that `open` would have raised."""

    invocation: int
    channel: Channel | None
    error: Exception | None


def event_of(channel: Channel, subscription: int, packed: Buffer) -> Event:
    """Convert an event from its IPC form.  Raises ValueError if it is malformed."""
    head = EVT_EVENT.unpack(packed)
    return Event(
        channel=channel,
        subscription=subscription,
        event_id=head.event_id,
        data=unpack_data(packed, head),
        patterns=tuple(unpack_patterns(packed, head)) if head.patterns or head.pattern_bytes else (),
        priority=head.priority,
        publisher=unpack_publisher(packed, head) if head.publisher_size else b"",
        publisher_node=head.publisher_node,
        publish_time=head.publish_time / 1e9,
        retention_time=from_time(head.retention_time),
    )
