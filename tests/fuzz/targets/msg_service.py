"""Fuzz target for the message service: client requests and messages from other nodes."""

from __future__ import annotations

import random
from collections.abc import Sequence
from enum import IntEnum
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from aisexec.services.base.exchange import STATE_HEAD, Origin, pack_state
from aisexec.services.base.messages import EXEC_HEADER, exec_id
from aisexec.services.base.serials import Key
from aisexec.services.data.msg import codec, messages
from aisexec.services.data.msg.codec import ENTRY, MSG_CONTENT, MSG_CONTENTS, Function
from aisexec.services.data.msg.engine import Msg
from aisexec.services.data.msg.messages import SERVICE
from aisexec.services.data.msg.snapshot import snapshot
from aisexec.services.data.msg.table import AwaitedReply, Table
from aisexec.services.data.msg.work import messages as jobs
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts import msg, msg_work
from aisexec_ipc.layouts.msg import MsgAttributes, MsgMessage, MsgNotice, MsgPolicy, MsgRequest, MsgThresholds
from aisexec_ipc.layouts.msg_work import WorkNotice, WorkOutcome, WorkRequest
from aisexec_ipc.layouts.sa import pack_name
from tests.fuzz.executive import Stage
from tests.fuzz.records import Step, join, mutation_of
from tests.fuzz.session import DISCONNECT, MESSAGE, PROPER, RING, TIME, NoticeLibrary, Session

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 5.0


def fuzz(data: bytes) -> None:
    """Check the Stage's invariants, and that departed clients leave no connection or reader behind."""
    stage = Stage()
    stage.settle()
    SESSION.play(stage, data)
    service = stage.executive.services[Msg.id]
    assert isinstance(service, Msg)
    stage.check()
    assert not service.calls.connections
    assert not len(service.calls.reading)
    assert not service._work_calls.workers.sessions


def _layouts(function: int) -> tuple[Layout[Any], ...]:
    """Return the layouts that a message with this function number starts with."""
    special: dict[int, tuple[Layout[Any], ...]] = {
        Function.STATE: (STATE_HEAD, ENTRY),
        Function.SEND: (codec.MSG_SEND,),
        Function.REPLY: (codec.MSG_SEND,),
        Function.TAKEN: (codec.MSG_TAKEN, codec.MSG_TAKEN_FROM),
        Function.CONTENTS: (MSG_CONTENTS, MSG_CONTENT),
        **dict.fromkeys(jobs.Function, (jobs.WORK_HEAD,)),
    }
    return special.get(function, (codec.MSG_OP,) if function in tuple(Function) else (EXEC_HEADER,))


def _pack(layout: Layout[Any], call: int, *values: Any, tail: bytes = b"") -> bytes:
    return layout.pack(layout.cls(call, layout.size + len(tail), *values)) + tail


ATTRIBUTES: Final = MsgAttributes((100, 100, 100, 0), 10**9, 0)


def _requests() -> list[bytes]:
    """Return a client session that uses one queue and one group."""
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
    head = (sender_id, 5, serial, 2, *MsgMessage(1, 1, 2, 0, 1))
    return b"".join(codec.pack_send(function, name, 10, 100, head, b"hi"))


def _messages() -> list[bytes]:
    """Return one valid message of each type from another node."""
    table = Table()
    _, queue = table.open(b"q", Key(2, 9), ATTRIBUTES, 1, 7, 5)
    assert queue is not None
    stored = codec.unpack_send(2, _sent(Function.SEND, b"", 11)).stored
    table.send(b"q", Key(2, 11), 1, stored, 2, 10)
    table.create_group(b"g", Key(2, 12), 1)
    table.insert(b"g", b"q", Key(2, 13), 10)
    table.awaited[5] = AwaitedReply(2, 100)
    table.record(2, 13)
    table.moved[Key(2, 12)] = Key(2, 9)
    pack = codec.pack_operation
    return [
        pack(9, 5, messages.Open(b"q", 7, 1, ATTRIBUTES)),
        _sent(Function.SEND, b"q", 10, 2**33),
        _sent(Function.REPLY, b"", 11, 2**33),
        codec.pack_taken(
            messages.Taken(12, messages.Epoch(4, 0), [messages.Removal(Key(2, 9), (0, 1, 0, 0))])
        ),
        pack(13, 5, messages.GroupCreate(b"g", 1)),
        pack(14, 5, messages.GroupInsert(b"g", b"q", 9)),
        pack_state(
            exec_id(SERVICE, Function.STATE),
            codec.state_head(8, 5, Origin(4, 2)),
            b"".join(map(codec.pack_entry, snapshot(table, 5.0))),
        ),
        codec.pack_contents(messages.Contents(4, [messages.Content(Key(2, 9), 1, 0, stored)])),
        codec.pack_delay_status(messages.DelayStatus(4, True, True, 1)),
        codec.pack_delays(4, messages.DelaysEntry(Key(2, 9), messages.DELAY.pack(bytes(12), 5))),
        pack(15, 5, messages.GroupRemove(b"g", b"q", 0)),
        pack(16, 5, messages.GroupDelete(b"g")),
        pack(17, 5, messages.SetRetention(9, 10**9)),
        pack(18, 5, messages.SetThresholds(9, MsgThresholds((0,) * 4, (0,) * 4))),
        pack(19, 5, messages.Purge(b"q")),
        pack(20, 5, messages.CancelReply(2**33)),
        pack(21, 5, messages.Complete(4)),
        pack(22, 5, messages.Close(9)),
        pack(23, 5, messages.Expire(Key(2, 9), 5)),
        pack(24, 5, messages.Unlink(b"q")),
    ]


def _work_session() -> list[Step]:
    """Return a session with a work queue, in which another node sends one message of each type."""
    names, call = (pack_name(b"w"), pack_name(b"d")), msg_work.WORK_CALL_REQUEST
    backoff = msg_work.BACKOFF.pack(0.005, 1)
    numbers = 1, 100, 10**9, 2, 2, 0
    opening = _pack(msg_work.WORK_OPEN_REQUEST, WorkRequest.OPEN, *numbers, *names, tail=backoff)
    batch, worker = msg_work.pack_batch([b"hi", b""]), jobs.Worker(Key(2, 30), b"w", 2, b"d")
    delay = msg_work.MILLISECONDS.pack(5)
    requests = [
        opening,
        opening,
        _pack(call, WorkRequest.PUT, 2, 2, tail=batch),
        _pack(call, WorkRequest.WANT, 0, 0),
        _pack(call, WorkRequest.SETTLE, 3, WorkOutcome.REJECTED, tail=msg_work.pack_tags([2])),
        _pack(call, WorkRequest.CANCEL, 4, 0),
        _pack(call, WorkRequest.PUT_DELAYED, 5, 2, tail=delay + batch),
        _pack(call, WorkRequest.EXTEND, 6, 0, tail=delay + msg_work.pack_tags([1])),
        _pack(call, WorkRequest.POSTPONE, 7, 0, tail=delay + msg_work.pack_tags([1])),
        _pack(call, WorkRequest.REQUEUE, 8, 5, tail=b"d"),
        _pack(call, WorkRequest.COUNT, 9, 0),
        _pack(msg.MSG_NAME_REQUEST, WorkRequest.HOLDERS, names[0]),
        _pack(call, WorkRequest.UNCOUNT, 0, 0, tail=msg_work.pack_tags([1])),
        _pack(call, WorkRequest.RETURN, 0, 0, tail=msg_work.pack_tags([1])),
    ]
    remote: list[jobs.WorkMessage] = [
        jobs.Hello(jobs.Version(0, 0), worker, [bytes(12)], [0]),
        jobs.Declare(30, 5, b"w", b"d", 100, False),
        jobs.Put(32, 5, b"w", (2, 0), batch),
        jobs.Want(worker, 1),
        jobs.Settle(1, worker, WorkOutcome.DONE, [(bytes(12), 1)]),
        jobs.Postpone(34, 5, jobs.Settle(2, worker, WorkOutcome.REJECTED, [(bytes(12), 1)])),
        jobs.Wake(b"w", [(bytes(12), 0)]),
        jobs.Requeue(35, b"w", b"d", 5),
        jobs.Confirm(35),
        jobs.Begin(worker, [(bytes(12), 1)]),
        jobs.Fail(36, jobs.Settle(3, worker, WorkOutcome.ABANDONED, [(bytes(12), 2)])),
    ]
    steps = [step for request in requests for step in (Step(PROPER, 0, request), Step(TIME, 0, b""))]
    return steps + [Step(MESSAGE, 1, jobs.pack(4, message)) for message in remote]


CALLS: Final = {**msg.CALLS, **msg_work.CALLS}
Notice = IntEnum("Notice", {one.name: one.value for one in (*MsgNotice, *WorkNotice)})
SESSION: Final = Session("msg", lambda: NoticeLibrary(Notice), CALLS, _layouts)


@cache
def seeds() -> Sequence[bytes]:
    """Return sessions of requests and messages, in sequence and mixed, with membership changes."""
    requests = [Step(PROPER, 0, request) for request in _requests()]
    remote = [Step(MESSAGE, 1, message) for message in _messages()]
    time, ring = Step(TIME, 0, b""), Step(RING, 6, b"")
    sessions = [
        [step for request in requests for step in (request, time)],
        [*requests[:7], time, *remote],
        [*remote[:3], *requests[:7], ring, remote[6], time, *requests[7:]],
        [*requests[:8], ring, remote[6], time, *remote[:8], Step(DISCONNECT, 0, b""), time],
        _work_session(),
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
        *(followed(structure(call.request), st.binary(max_size=60)) for call in CALLS.values())
    )
    heads = [structure(layout) for layout in (codec.MSG_OP, codec.MSG_SEND, codec.MSG_TAKEN, STATE_HEAD)]
    remote = st.one_of(*(followed(head, st.binary(max_size=60)) for head in heads))
    one = step(st.integers(0, 1), cut(requests)) | step(st.just(MESSAGE), cut(remote))
    return mixed(step_lists(one), damaged(seeds(), mutate))
