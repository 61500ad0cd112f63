"""The wire encoding of the event service's messages."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum
from typing import Annotated, Final

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.base.service import AnomalyError
from aisexec.services.data.evt.messages import (
    SERVICE,
    ChannelKey,
    ChannelMessage,
    Clear,
    Copy,
    Expire,
    Forget,
    KnownChannel,
    Open,
    Publish,
    Release,
    State,
    Unlink,
)
from aisexec_ipc.layout import I64, U8, U16, U32, U64, Layout, Nested, ShortBufferError
from aisexec_ipc.layouts.evt import EVT_EVENT, EvtEvent, event_size, is_within_limits
from aisexec_ipc.layouts.sa import NAME_MAX, SA_NAME, SaName, name_of
from aisexec_ipc.structure import NamedTuple


class Function(IntEnum):
    """The function number in a message's header."""

    PUBLISH = 0
    OPEN = 1
    RELEASE = 2
    UNLINK = 3
    CLEAR = 4
    EXPIRE = 5
    STATE = 6
    RETAINED = 7
    FORGET = 8
    SLOW = 9
    RESUME = 10
    """Members with 2.1.0 send SLOW and RESUME to pace publishers. They expect no answer, and are ignored."""


IDS_PER_MESSAGE: Final = 4096
"""Maximum number of event ids in one EXPIRE or FORGET message."""


class EvtPublish(NamedTuple):
    """The start of PUBLISH. The rest of the event follows, then the channel's name."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    generation: U32
    name_size: U16
    event: Annotated[EvtEvent, Nested(EVT_EVENT)]


class EvtNamed(NamedTuple):
    """The layout that OPEN, RELEASE, UNLINK, CLEAR, SLOW and RESUME share. Unused fields are zero."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    token: U64
    event_id: U64
    generation: U32
    create: U8
    name: Annotated[SaName, Nested(SA_NAME)]


class EvtIds(NamedTuple):
    """The start of EXPIRE and FORGET. `number` event ids follow."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    number: U32


class EvtState(NamedTuple):
    """The start of STATE. `channels` EvtChannel entries follow, then an EvtPast."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    digest: U64
    channels: U32


class EvtChannel(NamedTuple):
    """A channel in a STATE message. Its name follows."""

    generation: U32
    name_size: U16
    linked: U8
    used: U8


class EvtPast(NamedTuple):
    """The second section of STATE. `ended` tombstones follow, as EvtChannel entries."""

    quorate_ring: U64
    ended: U32


class EvtRetained(NamedTuple):
    """One entry of RETAINED. The event follows, then the channel's name."""

    left: I64
    event_size: U32
    generation: U32
    name_size: U16


class EvtPart(NamedTuple):
    """The start of RETAINED. `number` EvtRetained entries follow."""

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

_EVENT_AT: Final = EVT_PUBLISH.offset_of("event")


def _header(function: int, size: int) -> ExecHeader:
    return ExecHeader(exec_id(SERVICE, function), size)


def pack_publish(key: ChannelKey, event: EvtEvent, tail: bytes) -> list[bytes]:
    """Encode a Publish as parts to multicast. `tail` is what follows the head `event`."""
    size = EVT_PUBLISH.size + len(tail) + len(key.name)
    head = EvtPublish(_header(Function.PUBLISH, size), key.generation, len(key.name), event)
    return [EVT_PUBLISH.pack(head), tail, key.name]


def unpack_publish(message: bytes) -> Publish:
    """Decode a Publish. Call `check_event` before using its event."""
    head = EVT_PUBLISH.unpack(message)
    end = len(message) - head.name_size
    return Publish(ChannelKey(message[end:], head.generation), head.event, message[_EVENT_AT:end])


def pack_channel_message(message: ChannelMessage) -> bytes:
    """Encode a message about one channel."""
    token, event_id, create = 0, 0, False
    match message:
        case Open(token, channel_name, create):
            function, key = Function.OPEN, ChannelKey(channel_name, 0)
        case Release(key):
            function = Function.RELEASE
        case Unlink(token, key):
            function = Function.UNLINK
        case Clear(token, key, event_id):
            function = Function.CLEAR
    header, name = _header(function, EVT_NAMED.size), SaName(len(key.name), key.name)
    return EVT_NAMED.pack(EvtNamed(header, token, event_id, key.generation, create, name))


def _unpack_named(message: bytes) -> tuple[EvtNamed, ChannelKey]:
    named = EVT_NAMED.unpack(message)
    try:
        return named, ChannelKey(name_of(named.name), named.generation)
    except ValueError as error:
        raise AnomalyError(str(error)) from None


def unpack_open(message: bytes) -> Open:
    named, key = _unpack_named(message)
    return Open(named.token, key.name, bool(named.create))


def unpack_release(message: bytes) -> Release:
    return Release(_unpack_named(message)[1])


def unpack_unlink(message: bytes) -> Unlink:
    named, key = _unpack_named(message)
    return Unlink(named.token, key)


def unpack_clear(message: bytes) -> Clear:
    named, key = _unpack_named(message)
    return Clear(named.token, key, named.event_id)


def pack_ids(message: Expire | Forget) -> bytes:
    function, ids = Function.EXPIRE if isinstance(message, Expire) else Function.FORGET, message.event_ids
    head = EvtIds(_header(function, EVT_IDS.size + 8 * len(ids)), len(ids))
    return EVT_IDS.pack(head) + struct.pack(f"<{len(ids)}Q", *ids)


def unpack_ids(message: bytes) -> tuple[int, ...]:
    """Return the event ids of an Expire or Forget. Raises AnomalyError if their number is wrong."""
    count = EVT_IDS.unpack(message).number
    if count > IDS_PER_MESSAGE or EVT_IDS.size + 8 * count > len(message):
        raise AnomalyError(f"{count} event ids in {len(message)} bytes")
    return struct.unpack_from(f"<{count}Q", message, EVT_IDS.size)


def pack_state(state: State) -> bytes:
    there = [known for known in state.channels if not known.ended]
    entries = _pack_channels(there)
    ended = [known for known in state.channels if known.ended]
    entries += EVT_PAST.pack(EvtPast(state.quorate_ring, len(ended))) + _pack_channels(ended)
    size = EVT_STATE.size + len(entries)
    return EVT_STATE.pack(EvtState(_header(Function.STATE, size), state.digest, len(there))) + entries


def _pack_channels(channels: Iterable[KnownChannel]) -> bytes:
    return b"".join(
        EVT_CHANNEL.pack(EvtChannel(key.generation, len(key.name), linked, used)) + key.name
        for key, linked, used, _ in channels
    )


def unpack_state(message: bytes) -> State:
    """Decode a State."""
    head = EVT_STATE.unpack(message)
    channels, end = _unpack_channels(message, EVT_STATE.size, head.channels, ended=False)
    past = EVT_PAST.unpack(message, end)
    ended, _ = _unpack_channels(message, end + EVT_PAST.size, past.ended, ended=True)
    return State(head.digest, channels + ended, past.quorate_ring)


def _unpack_channels(
    message: bytes, offset: int, count: int, *, ended: bool
) -> tuple[list[KnownChannel], int]:
    """Decode `count` channels, and return them with the offset of their end."""
    channels = []
    for _ in range(count):
        entry = EVT_CHANNEL.unpack(message, offset)
        offset += EVT_CHANNEL.size
        key = ChannelKey(_name(message, offset, entry.name_size), entry.generation)
        offset += entry.name_size
        channels.append(KnownChannel(key, bool(entry.linked), bool(entry.used), ended))
    return channels, offset


def pack_retained(copies: Sequence[Copy]) -> bytes:
    """Encode a RETAINED message."""
    entries = []
    for (name, generation), left, event in copies:
        entries += [EVT_RETAINED.pack(EvtRetained(left, len(event), generation, len(name))), event, name]
    size = EVT_PART.size + sum(map(len, entries))
    return EVT_PART.pack(EvtPart(_header(Function.RETAINED, size), len(copies))) + b"".join(entries)


def unpack_retained(message: bytes) -> Iterator[Copy]:
    """Yield the events of a RETAINED message. Raises AnomalyError or ShortBufferError at a malformed one."""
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
    """Raise AnomalyError unless the event is within all limits and has exactly `size` bytes."""
    if not is_within_limits(head) or event_size(head) != size:
        raise AnomalyError(f"event that does not fit into its {size} bytes: {head}")


def _name(message: bytes, offset: int, size: int) -> bytes:
    if size > NAME_MAX:
        raise AnomalyError(f"channel name of {size} bytes")
    if offset + size > len(message):
        raise ShortBufferError(f"channel name of {size} bytes at {offset} of {len(message)}")
    return message[offset : offset + size]
