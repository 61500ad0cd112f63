"""What event services of different nodes say to each other (service 20; corosync drops it unread).

A channel is named by its name and a generation: who creates a channel whose name an unlinked one still has
takes the next generation.  So channels made in two partitions are one when these merge.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Sequence
from typing import Annotated, Final, NamedTuple

from aisexec.services.base import AnomalyError
from aisexec.services.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec_ipc.layout import I64, U8, U16, U32, U64, Layout, Nested, ShortBufferError
from aisexec_ipc.layouts.evt import EVT_EVENT, EvtEvent, event_size, is_within_limits
from aisexec_ipc.layouts.sa import NAME_MAX, SA_NAME, SaName

SERVICE: Final = 20

PUBLISH, OPEN, RELEASE, UNLINK, CLEAR, EXPIRE, STATE, RETAINED, FORGOTTEN = range(9)

IDS_PER_MESSAGE: Final = 4096
"""Event ids in one EXPIRE or FORGOTTEN."""


class ChannelKey(NamedTuple):
    """One incarnation of a channel."""

    name: bytes
    generation: int


class EvtPublish(NamedTuple):
    """PUBLISH: behind the event its channel's name."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    generation: U32
    name_size: U16
    event: Annotated[EvtEvent, Nested(EVT_EVENT)]


class EvtNamed(NamedTuple):
    """OPEN, UNLINK, RELEASE, CLEAR.  `token` is the sender's, who knows by it what was asked for.

    OPEN and UNLINK concern the linked channel of that name; RELEASE says that no program of the sender
    has this channel open any more.
    """

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    token: U64
    event_id: U64
    generation: U32
    create: U8
    name: Annotated[SaName, Nested(SA_NAME)]


class EvtIds(NamedTuple):
    """EXPIRE: these events are over.  FORGOTTEN: they were, before the ring changed.  Ids follow."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    number: U32


class EvtState(NamedTuple):
    """STATE, in the synchronisation: a digest of the sender's retained events; entries follow."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    digest: U64
    channels: U32


class EvtChannel(NamedTuple):
    """A channel that the sender uses, or one that exists; its name follows."""

    generation: U32
    name_size: U16
    linked: U8
    used: U8


class EvtPast(NamedTuple):
    """Ends a STATE; nodes of version 0.1.0 do not say it, and do not look at it.

    quorate_ring: number of the newest ring with quorum that the sender knows of.  Channels that have ended
    follow, as in the STATE.
    """

    quorate_ring: U64
    ended: U32


class EvtRetained(NamedTuple):
    """An event on its way to nodes that may lack it; event and channel's name follow.

    `left`: nanoseconds for which it is still to be retained.
    """

    left: I64
    event_size: U32
    generation: U32
    name_size: U16


class EvtPart(NamedTuple):
    """RETAINED: so many structures EvtRetained follow."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    number: U32


EVT_PUBLISH = Layout(EvtPublish, align=0)
EVT_NAMED = Layout(EvtNamed, align=0)
EVT_IDS = Layout(EvtIds, align=0)
EVT_STATE = Layout(EvtState, align=0)
EVT_CHANNEL = Layout(EvtChannel, align=0)
EVT_PAST = Layout(EvtPast, align=0)
EVT_RETAINED = Layout(EvtRetained, align=0)
EVT_PART = Layout(EvtPart, align=0)


def _header(function: int, size: int) -> ExecHeader:
    return ExecHeader(exec_id(SERVICE, function), size)


def pack_publish(key: ChannelKey, event: EvtEvent, tail: bytes) -> list[bytes]:
    """The parts of PUBLISH."""
    size = EVT_PUBLISH.size + len(tail) + len(key.name)
    head = EvtPublish(_header(PUBLISH, size), key.generation, len(key.name), event)
    return [EVT_PUBLISH.pack(head), tail, key.name]


def pack_named(
    function: int, key: ChannelKey, *, token: int = 0, event_id: int = 0, create: bool = False
) -> bytes:
    """OPEN, UNLINK, RELEASE or CLEAR."""
    name = SaName(len(key.name), key.name)
    head = EvtNamed(_header(function, EVT_NAMED.size), token, event_id, key.generation, create, name)
    return EVT_NAMED.pack(head)


def pack_ids(function: int, ids: Sequence[int]) -> bytes:
    """EXPIRE or FORGOTTEN."""
    head = EvtIds(_header(function, EVT_IDS.size + 8 * len(ids)), len(ids))
    return EVT_IDS.pack(head) + struct.pack(f"<{len(ids)}Q", *ids)


def unpack_ids(message: bytes) -> tuple[int, ...]:
    """The ids in it; AnomalyError when they are too many or not there."""
    count = EVT_IDS.unpack(message).number
    if count > IDS_PER_MESSAGE or EVT_IDS.size + 8 * count > len(message):
        raise AnomalyError(f"{count} event ids in {len(message)} bytes")
    return struct.unpack_from(f"<{count}Q", message, EVT_IDS.size)


class KnownChannel(NamedTuple):
    """What a member says of a channel in the synchronisation."""

    key: ChannelKey
    linked: bool
    used: bool
    ended: bool = False
    """It was unlinked, and the last program has closed it."""


class State(NamedTuple):
    """What a member says in a STATE."""

    digest: int
    channels: Sequence[KnownChannel]
    quorate_ring: int | None
    """None: it is of version 0.1.0."""


def pack_state(state: State) -> bytes:
    """STATE."""
    there = [known for known in state.channels if not known.ended]
    entries = _pack_channels(there)
    if state.quorate_ring is not None:
        ended = [known for known in state.channels if known.ended]
        entries += EVT_PAST.pack(EvtPast(state.quorate_ring, len(ended))) + _pack_channels(ended)
    size = EVT_STATE.size + len(entries)
    return EVT_STATE.pack(EvtState(_header(STATE, size), state.digest, len(there))) + entries


def _pack_channels(channels: Iterable[KnownChannel]) -> bytes:
    return b"".join(
        EVT_CHANNEL.pack(EvtChannel(key.generation, len(key.name), linked, used)) + key.name
        for key, linked, used, _ in channels
    )


def unpack_state(message: bytes) -> State:
    """Inverse of pack_state; AnomalyError or ShortBufferError when it cannot be used."""
    head = EVT_STATE.unpack(message)
    channels, end = _unpack_channels(message, EVT_STATE.size, head.channels, ended=False)
    if end == len(message):
        return State(head.digest, channels, None)
    past = EVT_PAST.unpack(message, end)
    ended, _ = _unpack_channels(message, end + EVT_PAST.size, past.ended, ended=True)
    return State(head.digest, channels + ended, past.quorate_ring)


def _unpack_channels(
    message: bytes, offset: int, count: int, *, ended: bool
) -> tuple[list[KnownChannel], int]:
    """So many, and where they end."""
    channels = []
    for _ in range(count):
        entry = EVT_CHANNEL.unpack(message, offset)
        offset += EVT_CHANNEL.size
        key = ChannelKey(_name(message, offset, entry.name_size), entry.generation)
        offset += entry.name_size
        channels.append(KnownChannel(key, bool(entry.linked), bool(entry.used), ended))
    return channels, offset


class Copy(NamedTuple):
    """A retained event with its channel and the nanoseconds it has left."""

    key: ChannelKey
    left: int
    event: bytes


def pack_retained(copies: Sequence[Copy]) -> bytes:
    """RETAINED."""
    entries = []
    for (name, generation), left, event in copies:
        entries += [EVT_RETAINED.pack(EvtRetained(left, len(event), generation, len(name))), event, name]
    size = EVT_PART.size + sum(map(len, entries))
    return EVT_PART.pack(EvtPart(_header(RETAINED, size), len(copies))) + b"".join(entries)


def unpack_retained(message: bytes) -> Iterator[Copy]:
    """The events in it; AnomalyError or ShortBufferError at one that cannot be used."""
    offset = EVT_PART.size
    for _ in range(EVT_PART.unpack(message).number):
        entry = EVT_RETAINED.unpack(message, offset)
        start = offset + EVT_RETAINED.size
        offset = start + entry.event_size
        if entry.left < 0 or offset > len(message):
            raise AnomalyError(f"retained event of {entry.event_size} bytes with {entry.left} ns left")
        event = message[start:offset]
        check_event(EVT_EVENT.unpack(event), len(event))
        name = _name(message, offset, entry.name_size)
        offset += entry.name_size
        yield Copy(ChannelKey(name, entry.generation), entry.left, event)


def check_event(head: EvtEvent, size: int) -> None:
    """AnomalyError unless the event has exactly so many bytes and is within all limits."""
    if not is_within_limits(head) or event_size(head) != size:
        raise AnomalyError(f"event that does not fit into its {size} bytes: {head}")


def _name(message: bytes, offset: int, size: int) -> bytes:
    if size > NAME_MAX:
        raise AnomalyError(f"channel's name of {size} bytes")
    if offset + size > len(message):
        raise ShortBufferError(f"channel's name of {size} bytes at {offset} of {len(message)}")
    return message[offset : offset + size]
