"""Fuzz target for the event service: client requests and messages from other nodes."""

from __future__ import annotations

import random
from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from aisexec.services.base.messages import EXEC_HEADER, exec_id
from aisexec.services.data.evt import codec, messages
from aisexec.services.data.evt.codec import Function
from aisexec.services.data.evt.engine import Evt
from aisexec.services.data.evt.messages import ChannelKey, Copy, KnownChannel
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts import evt
from aisexec_ipc.layouts.evt import EvtEvent, EvtNotice, EvtRequest
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import pack_name
from aisexec_ipc.limits import MESSAGE_SIZE
from tests.fuzz.executive import LibraryModel, Stage, header_of
from tests.fuzz.records import Step, join, mutation_of
from tests.fuzz.session import DISCONNECT, MESSAGE, PROPER, RING, TIME, Session
from tests.unit.services.data.evt import support as calls

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 5.0

LAYOUTS: Final[dict[int, tuple[Layout[Any], ...]]] = {
    Function.PUBLISH: (codec.EVT_PUBLISH,),
    Function.OPEN: (codec.EVT_NAMED,),
    Function.RELEASE: (codec.EVT_NAMED,),
    Function.UNLINK: (codec.EVT_NAMED,),
    Function.CLEAR: (codec.EVT_NAMED,),
    Function.EXPIRE: (codec.EVT_IDS,),
    Function.STATE: (codec.EVT_STATE, codec.EVT_CHANNEL, codec.EVT_PAST),
    Function.RETAINED: (codec.EVT_PART, codec.EVT_RETAINED, evt.EVT_EVENT),
    Function.FORGET: (codec.EVT_IDS,),
    Function.SLOW: (codec.EVT_NAMED,),
    Function.RESUME: (codec.EVT_NAMED,),
}
"""The layouts that each message starts with, by function number."""


class EvtLibrary(LibraryModel):
    """Checks notifications as libais parses them."""

    def event(self, message: bytes) -> None:
        head = RESPONSE_HEADER.unpack(message)
        assert head.size == len(message) <= MESSAGE_SIZE
        assert head.id in tuple(EvtNotice)
        if head.id == EvtNotice.CHANNEL_OPENED:
            evt.EVT_OPENED_NOTICE.unpack(message)


def fuzz(data: bytes) -> None:
    """Check the Stage's invariants, and that departed clients leave no memory or channel in use."""
    stage = Stage()
    stage.settle()
    SESSION.play(stage, data)
    service = stage.executive.services[Evt.id]
    assert isinstance(service, Evt)
    assert service.connections.budget.used == 0
    stage.check()
    assert not any(1 in channel.users for channel in service.channels.values())


def _requests() -> list[bytes]:
    """Return a client session that uses one channel."""
    filters = [(evt.EvtFilterType.PREFIX, b"a"), (evt.EvtFilterType.PASS_ALL, b"")]
    subscribe = calls.pack(
        evt.EVT_SUBSCRIBE_REQUEST, EvtRequest.SUBSCRIBE, 1, 2, len(filters), tail=evt.pack_filters(filters)
    )
    return [
        calls.open_request(1, b"news"),
        subscribe,
        calls.publish_request(1, b"data", [b"abc", b"d"], publisher=b"me"),
        calls.publish_request(1, b"kept", [b"abc"], retention=calls.SECOND, priority=0),
        calls.pack(evt.EVT_TAKE_REQUEST, EvtRequest.EVENTS_TAKE, 10, 1000),
        calls.pack(evt.EVT_CLEAR_REQUEST, EvtRequest.RETENTION_TIME_CLEAR, 1, 5000),
        calls.open_request(2, b"news", call=EvtRequest.CHANNEL_OPEN_ASYNC),
        calls.pack(evt.EVT_CHANNEL_REQUEST, EvtRequest.CHANNEL_ABANDON, 2),
        calls.pack(evt.EVT_UNLINK_REQUEST, EvtRequest.CHANNEL_UNLINK, pack_name(b"news")),
        calls.pack(evt.EVT_UNSUBSCRIBE_REQUEST, EvtRequest.UNSUBSCRIBE, 1, 2),
        calls.pack(evt.EVT_CHANNEL_REQUEST, EvtRequest.CHANNEL_CLOSE, 1),
    ]


def _messages() -> list[bytes]:
    """Return one valid message of each type from another node."""
    key, other = ChannelKey(b"news", 0), ChannelKey(b"x", 3)
    tail = evt.pack_event_tail([b"abc"], b"me", b"data")
    event = EvtEvent(1 << 50, 1, calls.SECOND, 2, 1, 3, 4, 2, 3)
    copy = Copy(key, calls.SECOND, evt.EVT_EVENT.pack(event._replace(event_id=1 << 51)) + tail)
    return [
        codec.pack_channel_message(messages.Open(1, key.name, create=True)),
        b"".join(codec.pack_publish(key, event, tail)),
        codec.pack_retained([copy]),
        codec.pack_channel_message(messages.Clear(0, key, 1 << 50)),
        codec.pack_ids(messages.Expire([1 << 50, 1 << 51])),
        codec.pack_ids(messages.Forget([7])),
        codec.pack_state(messages.State(5, [KnownChannel(key, True, True)], 0)),
        codec.pack_state(
            messages.State(5, [KnownChannel(key, True, True), KnownChannel(other, False, False, True)], 9)
        ),
        calls.message_of_2_1(Function.SLOW, key),
        calls.message_of_2_1(Function.RESUME, key),
        codec.pack_channel_message(messages.Unlink(0, key)),
        codec.pack_channel_message(messages.Release(key)),
    ]


SESSION: Final = Session("evt", EvtLibrary, evt.CALLS, lambda function: LAYOUTS.get(function, (EXEC_HEADER,)))


@cache
def seeds() -> Sequence[bytes]:
    """Return sessions of requests and messages, in sequence and mixed, with membership changes."""
    requests = [Step(PROPER, 0, request) for request in _requests()]
    remote = [Step(MESSAGE, 1, message) for message in _messages()]
    assert all(header_of(message).id >> 16 == exec_id(Evt.id, 0) >> 16 for message in _messages())
    time, ring = Step(TIME, 0, b""), Step(RING, 6, b"")
    sessions = [
        [step for request in requests for step in (request, time)],
        [*requests[:4], time, *remote],
        [*remote[:3], *requests[:5], ring, remote[6], time, *requests[5:]],
        [*requests[:2], ring, remote[6], time, *remote[:4], Step(DISCONNECT, 0, b""), time],
    ]
    return [join(session) for session in sessions]


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Mutate a field of a request or message, or the order of the steps."""
    return mutation_of(SESSION.fields, seeds())(data, rng)


def inputs() -> SearchStrategy[bytes]:
    """Generate requests and messages from their layouts, and corrupted seed sessions."""
    from hypothesis import strategies as st

    from tests.fuzz.strategies import cut, damaged, followed, mixed, step, step_lists, structure

    requests = st.one_of(
        *(followed(structure(call.request), st.binary(max_size=60)) for call in evt.CALLS.values())
    )
    heads = [structure(layouts[0]) for layouts in LAYOUTS.values()]
    remote = st.one_of(*(followed(head, st.binary(max_size=60)) for head in heads))
    one = step(st.integers(0, 1), cut(requests)) | step(st.just(MESSAGE), cut(remote))
    return mixed(step_lists(one), damaged(seeds(), mutate))
