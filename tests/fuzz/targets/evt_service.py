"""The event service: requests of programs, and what other nodes say of channels and events."""

from __future__ import annotations

import random
from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from aisexec.services.evt import messages
from aisexec.services.evt.engine import Evt
from aisexec.services.evt.messages import ChannelKey, Copy, KnownChannel
from aisexec.services.messages import EXEC_HEADER, exec_id
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts import evt
from aisexec_ipc.layouts.evt import EvtEvent, EvtNotice, EvtRequest
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import pack_name
from aisexec_ipc.limits import MESSAGE_SIZE
from tests.fuzz.executive import LibraryModel, Stage, header_of
from tests.fuzz.records import Step, join, mutation_of
from tests.fuzz.session import HANG_UP, MESSAGE, PROPER, RING, TIME, Session
from tests.unit.services.evt import support as calls

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 5.0

LAYOUTS: Final[dict[int, tuple[Layout[Any], ...]]] = {
    messages.PUBLISH: (messages.EVT_PUBLISH,),
    messages.OPEN: (messages.EVT_NAMED,),
    messages.RELEASE: (messages.EVT_NAMED,),
    messages.UNLINK: (messages.EVT_NAMED,),
    messages.CLEAR: (messages.EVT_NAMED,),
    messages.EXPIRE: (messages.EVT_IDS,),
    messages.STATE: (messages.EVT_STATE, messages.EVT_CHANNEL, messages.EVT_PAST),
    messages.RETAINED: (messages.EVT_PART, messages.EVT_RETAINED, evt.EVT_EVENT),
    messages.FORGOTTEN: (messages.EVT_IDS,),
}
"""What the messages of nodes begin with."""


class EvtLibrary(LibraryModel):
    """What libais does with a notice."""

    def event(self, message: bytes) -> None:
        head = RESPONSE_HEADER.unpack(message)
        assert head.size == len(message) <= MESSAGE_SIZE
        assert head.id in tuple(EvtNotice)
        if head.id == EvtNotice.CHANNEL_OPENED:
            evt.EVT_OPENED_NOTICE.unpack(message)


def fuzz(data: bytes) -> None:
    """What Stage promises; and what programs made us keep is given back when they go."""
    stage = Stage()
    stage.settle()
    SESSION.play(stage, data)
    service = stage.executive.services[Evt.id]
    assert isinstance(service, Evt)
    assert service.programs.budget.used == 0
    stage.check()
    assert not any(1 in channel.users for channel in service.channels.values())


def _requests() -> list[bytes]:
    """A program's life with one channel."""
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
    """What another node says."""
    key, other = ChannelKey(b"news", 0), ChannelKey(b"x", 3)
    tail = evt.pack_event_tail([b"abc"], b"me", b"data")
    event = EvtEvent(1 << 50, 1, calls.SECOND, 2, 1, 3, 4, 2, 3)
    copy = Copy(key, calls.SECOND, evt.EVT_EVENT.pack(event._replace(event_id=1 << 51)) + tail)
    return [
        messages.pack_named(messages.OPEN, key, token=1, create=True),
        b"".join(messages.pack_publish(key, event, tail)),
        messages.pack_retained([copy]),
        messages.pack_named(messages.CLEAR, key, event_id=1 << 50),
        messages.pack_ids(messages.EXPIRE, [1 << 50, 1 << 51]),
        messages.pack_ids(messages.FORGOTTEN, [7]),
        messages.pack_state(messages.State(5, [KnownChannel(key, True, True)], None)),
        messages.pack_state(
            messages.State(5, [KnownChannel(key, True, True), KnownChannel(other, False, False, True)], 9)
        ),
        messages.pack_named(messages.UNLINK, key),
        messages.pack_named(messages.RELEASE, key),
    ]


SESSION: Final = Session("evt", EvtLibrary, evt.CALLS, lambda function: LAYOUTS.get(function, (EXEC_HEADER,)))


@cache
def seeds() -> Sequence[bytes]:
    """Both, one after the other and mixed, with rings that change."""
    requests = [Step(PROPER, 0, request) for request in _requests()]
    said = [Step(MESSAGE, 1, message) for message in _messages()]
    assert all(header_of(message).id >> 16 == exec_id(Evt.id, 0) >> 16 for message in _messages())
    time, ring = Step(TIME, 0, b""), Step(RING, 6, b"")
    sessions = [
        [step for request in requests for step in (request, time)],
        [*requests[:4], time, *said],
        [*said[:3], *requests[:5], ring, said[6], time, *requests[5:]],
        [*requests[:2], ring, said[6], time, *said[:4], Step(HANG_UP, 0, b""), time],
    ]
    return [join(session) for session in sessions]


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Fields of a request or message, or their order."""
    return mutation_of(SESSION.fields, seeds())(data, rng)


def inputs() -> SearchStrategy[bytes]:
    """Requests and messages from the layouts, and spoilt sessions."""
    from hypothesis import strategies as st

    from tests.fuzz.strategies import cut, damaged, followed, mixed, step, step_lists, structure

    requests = st.one_of(
        *(followed(structure(call.request), st.binary(max_size=60)) for call in evt.CALLS.values())
    )
    heads = [structure(layouts[0]) for layouts in LAYOUTS.values()]
    said = st.one_of(*(followed(head, st.binary(max_size=60)) for head in heads))
    one = step(st.integers(0, 1), cut(requests)) | step(st.just(MESSAGE), cut(said))
    return mixed(step_lists(one), damaged(seeds(), mutate))
