"""The event service's encodings, against bytes that release 1.3.4 produced."""

import pytest

from aisexec.services.data.evt import codec
from aisexec.services.data.evt.messages import (
    ChannelKey,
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
from aisexec_ipc.layouts.evt import EVT_EVENT, EvtEvent, pack_event_tail

KEY = ChannelKey(b"news", 3)
HEAD = EvtEvent(9, 8, 7, 2, 1, 1, 2, 1, 3)
TAIL = pack_event_tail([b"p"], b"m", b"hi")

CHANNEL_MESSAGES = [
    (
        Open(5, b"news", create=True),
        codec.unpack_open,
        "010014000000000028010000000000000500000000000000000000000000000000000000010004006e657773",
    ),
    (
        Release(KEY),
        codec.unpack_release,
        "020014000000000028010000000000000000000000000000000000000000000003000000000004006e657773",
    ),
    (
        Unlink(5, KEY),
        codec.unpack_unlink,
        "030014000000000028010000000000000500000000000000000000000000000003000000000004006e657773",
    ),
    (
        Clear(5, KEY, 9),
        codec.unpack_clear,
        "040014000000000028010000000000000500000000000000090000000000000003000000000004006e657773",
    ),
]
"""The encodings are padded with zeros to CHANNEL_MESSAGE_SIZE bytes."""
CHANNEL_MESSAGE_SIZE = 296
ID_MESSAGES = [
    (
        Expire((9, 10)),
        "05001400000000002800000000000000020000000000000009000000000000000a00000000000000",
    ),
    (
        Forget((9,)),
        "0800140000000000200000000000000001000000000000000900000000000000",
    ),
]
PUBLISH = bytes.fromhex(
    "000014000000000054000000000000000300000004000000090000000000000008000000000000000700000000000000"
    "020000000100000001000000020000000100030000000000010000006d7068696e657773"
)
RETAINED = bytes.fromhex(
    "07001400000000006c000000000000000100000000000000060000000000000038000000030000000400000000000000"
    "090000000000000008000000000000000700000000000000020000000100000001000000020000000100030000000000"
    "010000006d7068696e657773"
)
STATE = bytes.fromhex(
    "060014000000000045000000000000000500000000000000010000000000000003000000040001016e6577730c000000"
    "000000000100000000000000010000000100000078"
)


@pytest.mark.parametrize(
    ("message", "unpack", "wire"), CHANNEL_MESSAGES, ids=["open", "release", "unlink", "clear"]
)
def test_channel_message_round_trips(message, unpack, wire):
    packed = bytes.fromhex(wire).ljust(CHANNEL_MESSAGE_SIZE, b"\0")
    assert codec.pack_channel_message(message) == packed
    assert unpack(packed) == message


@pytest.mark.parametrize(("message", "wire"), ID_MESSAGES, ids=["expire", "forget"])
def test_event_ids_round_trip(message, wire):
    assert codec.pack_ids(message).hex() == wire
    assert codec.unpack_ids(bytes.fromhex(wire)) == message.event_ids


def test_publish_round_trips():
    assert b"".join(codec.pack_publish(KEY, HEAD, TAIL)) == PUBLISH
    assert codec.unpack_publish(PUBLISH) == Publish(KEY, HEAD, EVT_EVENT.pack(HEAD) + TAIL)


def test_retained_events_round_trip():
    copies = [Copy(KEY, 6, EVT_EVENT.pack(HEAD) + TAIL)]
    assert codec.pack_retained(copies) == RETAINED
    assert list(codec.unpack_retained(RETAINED)) == copies


def test_state_round_trips():
    tombstone = KnownChannel(ChannelKey(b"x", 1), linked=False, used=False, ended=True)
    state = State(5, [KnownChannel(KEY, linked=True, used=True), tombstone], 12)
    assert codec.pack_state(state) == STATE
    assert codec.unpack_state(STATE) == state
