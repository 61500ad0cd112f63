"""The messages that event services multicast. Their encoding is in `codec`.

A `token` is chosen by the sender, which uses it to find the waiting request when the message is delivered.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from aisexec_ipc.layouts.evt import EvtEvent
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 20
"""The service id in message headers. corosync drops these messages unread."""


class ChannelKey(NamedTuple):
    """Identifies a channel. Reusing the name of an unlinked channel creates the next generation.

    The key names no node, so channels created under one name in two partitions are the same channel.
    """

    name: bytes
    generation: int


class Publish(NamedTuple):
    """Publishes an event on a channel. `body` is the encoded event, which starts with `head`."""

    channel: ChannelKey
    head: EvtEvent
    body: bytes


class Open(NamedTuple):
    """Adds the sender to the users of the linked channel `name`, creating the channel if `create`."""

    token: int
    name: bytes
    create: bool


class Release(NamedTuple):
    """Removes the sender from a channel's users, because none of its clients has it open any more."""

    channel: ChannelKey


class Unlink(NamedTuple):
    """Unlinks the channel that has the name `channel.name`, whatever its generation."""

    token: int
    channel: ChannelKey


class Clear(NamedTuple):
    """Removes a retained event from a channel at a client's request."""

    token: int
    channel: ChannelKey
    event_id: int


ChannelMessage = Open | Release | Unlink | Clear


class Expire(NamedTuple):
    """Removes retained events whose retention time has passed."""

    event_ids: Sequence[int]


class Forget(NamedTuple):
    """Transfers tombstones after a merge: these events ended in the sender's partition."""

    event_ids: Sequence[int]


class Copy(NamedTuple):
    """A retained event in a RETAINED transfer. `left` is its remaining retention time in nanoseconds."""

    key: ChannelKey
    left: int
    event: bytes


class KnownChannel(NamedTuple):
    """A member's report on one channel. `used` means that the member itself has it open."""

    key: ChannelKey
    linked: bool
    used: bool
    ended: bool = False
    """True for a tombstone: the channel was unlinked and then closed everywhere."""


class State(NamedTuple):
    """One part of a member's report during synchronisation."""

    digest: int
    """A hash of the member's retained events and their tombstones."""
    channels: Sequence[KnownChannel]
    quorate_ring: int
    """The sequence number of the newest quorate ring that the member's channel table was part of."""
