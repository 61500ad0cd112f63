"""The message service: requests of programs, and what other nodes say of queues."""

from __future__ import annotations

import random
from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from aisexec.services.exchange import STATE_HEAD, Origin, State, pack_state
from aisexec.services.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.msg import messages
from aisexec.services.msg.engine import Msg
from aisexec.services.msg.entries import ENTRY, TELLS_LIVES, entries
from aisexec.services.msg.messages import SERVICE, Epoch, Function, MsgSend, MsgStored, Taken
from aisexec.services.msg.table import Asked, Table
from aisexec.services.msg.transfer import MSG_CONTENT, MSG_CONTENTS, MsgContent, MsgContents
from aisexec.services.serials import Key
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts import msg
from aisexec_ipc.layouts.msg import MsgAttributes, MsgMessage, MsgNotice, MsgPolicy, MsgRequest, MsgThresholds
from aisexec_ipc.layouts.sa import pack_name
from tests.fuzz.executive import Stage
from tests.fuzz.records import Step, join, mutation_of
from tests.fuzz.session import HANG_UP, MESSAGE, PROPER, RING, TIME, NoticeLibrary, Session

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 5.0


def fuzz(data: bytes) -> None:
    """What Stage promises; and nothing is read for programs that have gone."""
    stage = Stage()
    stage.settle()
    SESSION.play(stage, data)
    service = stage.executive.services[Msg.id]
    assert isinstance(service, Msg)
    stage.check()
    assert not service.calls.programs
    assert not len(service.calls.reading)


def _layouts(function: int) -> tuple[Layout[Any], ...]:
    """What the messages of nodes begin with."""
    special: dict[int, tuple[Layout[Any], ...]] = {
        Function.STATE: (STATE_HEAD, ENTRY),
        Function.SEND: (messages.MSG_SEND,),
        Function.REPLY: (messages.MSG_SEND,),
        Function.TAKEN: (messages.MSG_TAKEN, messages.MSG_TAKEN_FROM),
        Function.CONTENTS: (MSG_CONTENTS, MSG_CONTENT),
    }
    return special.get(function, (messages.MSG_OP,) if function in tuple(Function) else (EXEC_HEADER,))


def _pack(layout: Layout[Any], call: MsgRequest, *values: Any, tail: bytes = b"") -> bytes:
    return layout.pack(layout.cls(call, layout.size + len(tail), *values)) + tail


ATTRIBUTES: Final = MsgAttributes((100, 100, 100, 0), 10**9, 0)


def _requests() -> list[bytes]:
    """A program's life with one queue and one group."""
    second, name, group = 10**9, pack_name(b"q"), pack_name(b"g")
    about, send = MsgMessage(1, 1, 2, 0, 1), msg.MSG_SEND_REQUEST
    member = msg.MSG_MEMBER_REQUEST
    return [
        _pack(msg.MSG_OPEN_REQUEST, MsgRequest.QUEUE_OPEN, 1, ATTRIBUTES, 3, name),
        _pack(msg.MSG_GROUP_CREATE_REQUEST, MsgRequest.GROUP_CREATE, MsgPolicy.BROADCAST, group),
        _pack(msg.MSG_TRACK_REQUEST, MsgRequest.GROUP_TRACK, 3, 0, group),
        _pack(member, MsgRequest.GROUP_INSERT, group, name),
        _pack(send, MsgRequest.SEND, 0, 0, 0, 0, about, name, tail=b"hi"),
        _pack(send, MsgRequest.SEND_ASYNC, 5, 0, 0, 1, about, group, tail=b"hi"),
        _pack(send, MsgRequest.SEND_RECEIVE, 5, second, 10, 0, about, name, tail=b"hi"),
        _pack(msg.MSG_GET_REQUEST, MsgRequest.GET, 1, second, 100),
        _pack(msg.MSG_GET_MANY_REQUEST, MsgRequest.GET_MANY, 1, 2),
        _pack(msg.MSG_WAIT_REQUEST, MsgRequest.WAIT, 1),
        _pack(msg.MSG_REPLY_REQUEST, MsgRequest.REPLY, 0, 2**32 + 1, 0, about, tail=b"hi"),
        _pack(
            msg.MSG_THRESHOLDS_REQUEST, MsgRequest.THRESHOLDS_SET, 1, MsgThresholds((9, 9, 9, 0), (0,) * 4)
        ),
        _pack(msg.MSG_BROWSE_REQUEST, MsgRequest.BROWSE, 0, 1, name),
        _pack(msg.MSG_LIST_REQUEST, MsgRequest.LIST, 0),
        _pack(msg.MSG_LIST_REQUEST, MsgRequest.LIST_GROUPS, 0),
        _pack(msg.MSG_LIMIT_REQUEST, MsgRequest.LIMIT_GET, 1),
        _pack(msg.MSG_QUEUE_REQUEST, MsgRequest.CANCEL, 1),
        _pack(msg.MSG_NAME_REQUEST, MsgRequest.PURGE, name),
        _pack(msg.MSG_NAME_REQUEST, MsgRequest.QUEUE_UNLINK, name),
        _pack(msg.MSG_QUEUE_REQUEST, MsgRequest.QUEUE_CLOSE, 1),
    ]


def _sent(function: Function, name: bytes, serial: int, sender_id: int = 0) -> bytes:
    stored = MsgStored(sender_id, 5, serial, 2, MsgMessage(1, 1, 2, 0, 1), 0)
    size = messages.MSG_SEND.size + 2 + len(name)
    head = MsgSend(ExecHeader(exec_id(SERVICE, function), size), 100, 10, len(name), stored)
    return messages.MSG_SEND.pack(head) + b"hi" + name


def _messages() -> list[bytes]:
    """What another node says."""
    table = Table()
    _, queue = table.open(b"q", Key(2, 9), ATTRIBUTES, 1, 7, 5)
    assert queue is not None
    stored = _sent(Function.SEND, b"", 11)[messages.STORED_AT :]
    table.send(b"q", Key(2, 11), 1, stored, 2, 10)
    table.create_group(b"g", Key(2, 12), 1)
    table.insert(b"g", b"q", Key(2, 13), 10)
    table.asked[5] = Asked(2, 100)
    table.saw(2, 13)
    table.moved[Key(2, 12)] = Key(2, 9)
    pack = messages.pack_op
    attributes = msg.MSG_ATTRIBUTES.pack(ATTRIBUTES)
    size = MSG_CONTENTS.size + MSG_CONTENT.size + len(stored)
    contents = MsgContents(ExecHeader(exec_id(SERVICE, Function.CONTENTS), size), 4)
    place = MSG_CONTENT.pack(MsgContent(9, 0, 2, 1, len(stored)))
    return [
        pack(Function.OPEN, 9, 5, name=b"q", about=7, detail=1, body=attributes),
        _sent(Function.SEND, b"q", 10, 2**33),
        _sent(Function.REPLY, b"", 11, 2**33),
        messages.pack_taken(12, Epoch(4, 0), [Taken(Key(2, 9), (0, 1, 0, 0))]),
        pack(Function.GROUP_CREATE, 13, 5, name=b"g", detail=1),
        pack(Function.GROUP_INSERT, 14, 5, name=b"g", other=b"q", detail=9),
        pack_state(
            exec_id(SERVICE, Function.STATE),
            State(8, TELLS_LIVES, 5, Origin(4, 2)),
            b"".join(entries(table, 5.0, lives=True)),
        ),
        MSG_CONTENTS.pack(contents) + place + stored,
        pack(Function.GROUP_REMOVE, 15, 5, name=b"g", other=b"q"),
        pack(Function.GROUP_DELETE, 16, 5, name=b"g"),
        pack(Function.RETENTION, 17, 5, about=9, number=10**9),
        pack(Function.THRESHOLDS, 18, 5, about=9, body=bytes(msg.MSG_THRESHOLDS.size)),
        pack(Function.PURGE, 19, 5, name=b"q"),
        pack(Function.GIVE_UP, 20, 5, about=2**33),
        pack(Function.COMPLETE, 21, 5, about=4),
        pack(Function.CLOSE, 22, 5, about=9),
        pack(Function.EXPIRE, 23, 5, about=9, nodeid=2, number=5),
        pack(Function.UNLINK, 24, 5, name=b"q"),
    ]


SESSION: Final = Session("msg", lambda: NoticeLibrary(MsgNotice), msg.CALLS, _layouts)


@cache
def seeds() -> Sequence[bytes]:
    """Both, one after the other and mixed, with rings that change."""
    requests = [Step(PROPER, 0, request) for request in _requests()]
    said = [Step(MESSAGE, 1, message) for message in _messages()]
    time, ring = Step(TIME, 0, b""), Step(RING, 6, b"")
    sessions = [
        [step for request in requests for step in (request, time)],
        [*requests[:7], time, *said],
        [*said[:3], *requests[:7], ring, said[6], time, *requests[7:]],
        [*requests[:8], ring, said[6], time, *said[:8], Step(HANG_UP, 0, b""), time],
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
        *(followed(structure(call.request), st.binary(max_size=60)) for call in msg.CALLS.values())
    )
    heads = [
        structure(layout) for layout in (messages.MSG_OP, messages.MSG_SEND, messages.MSG_TAKEN, STATE_HEAD)
    ]
    said = st.one_of(*(followed(head, st.binary(max_size=60)) for head in heads))
    one = step(st.integers(0, 1), cut(requests)) | step(st.just(MESSAGE), cut(said))
    return mixed(step_lists(one), damaged(seeds(), mutate))
