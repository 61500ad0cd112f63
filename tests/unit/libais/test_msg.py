"""Tests libais.msg against a fake daemon, mainly with interrupted calls."""

from __future__ import annotations

import gc
import weakref
from collections.abc import Iterator

import gevent
import pytest

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import msg as layout
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.msg import MsgRequest
from aisexec_ipc.waiting import GeventWaiter
from libais import errors, msg
from tests.unit.libais.scripted_executive import ScriptedExecutive


@pytest.fixture
def executive() -> Iterator[ScriptedExecutive]:
    played = ScriptedExecutive()
    yield played
    played.close()


@pytest.fixture
def handle(executive: ScriptedExecutive, monkeypatch: pytest.MonkeyPatch) -> Iterator[msg.Handle]:
    monkeypatch.setattr(msg, "SERVICE_NAME", executive.service)
    with executive.serving(executive.answer), msg.Handle(waiter=GeventWaiter(), retry_for=0) as opened:
        yield opened


def packed(data: bytes, error: int = CsError.OK, ticket: int = 0) -> bytes:
    message = layout.MsgMessage(0, 0, len(data), 0, 1)
    size = layout.MSG_RECEIVED_RESPONSE.size + len(data)
    head = layout.MsgReceivedResponse(MsgRequest.GET, size, error, ticket, 0, 10**9, 5, 2, message)
    return layout.MSG_RECEIVED_RESPONSE.pack(head) + data


def answer(executive: ScriptedExecutive, data: bytes, ticket: int = 0) -> None:
    assert executive.rings[1].write(packed(data, ticket=ticket))


def interrupt(queue: msg.Queue) -> None:
    with pytest.raises(gevent.Timeout), gevent.Timeout(0.02):
        queue.get()


def test_message_of_an_interrupted_get_is_returned_next(
    executive: ScriptedExecutive, handle: msg.Handle
) -> None:
    executive.respond(CsError.OK)
    queue = handle.open("orders")
    interrupt(queue)
    answer(executive, b"first")
    first = queue.get()  # it must not wait for a further message
    answer(executive, b"second")
    assert (first.data, first.id, first.sent, first.wants_reply) == (b"first", (2, 5), 1.0, False)
    assert queue.get().data == b"second"


def test_get_may_be_interrupted_while_cancelling_an_earlier_ticket(
    executive: ScriptedExecutive, handle: msg.Handle
) -> None:
    executive.respond(CsError.OK)
    queue = handle.open("orders")
    interrupt(queue)
    answer(executive, b"", ticket=7)
    interrupt(queue)  # the GIVE_UP for the ticket gets no response
    executive.respond(CsError.OK)
    executive.respond(CsError.NOT_EXIST)
    answer(executive, b"only one")
    assert queue.get().data == b"only one"


def test_messages_of_an_interrupted_get_many_are_returned_next(
    executive: ScriptedExecutive, handle: msg.Handle
) -> None:
    executive.respond(CsError.OK)
    queue = handle.open("orders")
    with pytest.raises(gevent.Timeout), gevent.Timeout(0.02):
        queue.get_many()
    many = b"".join(map(packed, (b"1", b"2", b"3")))
    assert executive.rings[1].write(pack_response(MsgRequest.GET_MANY, CsError.OK) + many)
    assert queue.get().data == b"1"
    assert [message.data for message in queue.get_many(2)] == [b"2", b"3"]
    assert executive.rings[1].write(pack_response(MsgRequest.GET_MANY, CsError.OK) + packed(b"4"))
    assert [message.data for message in queue.get_many(2)] == [b"4"]


def test_ticket_of_an_interrupted_get_many_is_cancelled(
    executive: ScriptedExecutive, handle: msg.Handle
) -> None:
    executive.respond(CsError.OK)
    queue = handle.open("orders")
    with pytest.raises(gevent.Timeout), gevent.Timeout(0.02):
        queue.get_many()
    assert executive.rings[1].write(pack_response(MsgRequest.GET_MANY, CsError.OK) + packed(b"", ticket=7))
    executive.respond(CsError.OK)
    answer(executive, b"1")
    assert queue.get().data == b"1"
    _, _, give_up, _ = (executive.request() for _ in range(4))
    assert layout.MSG_WAIT_REQUEST.unpack(give_up)[::2] == (MsgRequest.GIVE_UP, 7)


def test_an_interrupted_open_is_closed_later(executive: ScriptedExecutive, handle: msg.Handle) -> None:
    with pytest.raises(gevent.Timeout), gevent.Timeout(0.02):
        handle.open("orders")
    abandoned = layout.MSG_OPEN_REQUEST.unpack(executive.request()).queue
    for _ in range(3):
        executive.respond(CsError.OK)
    handle.open("orders")
    close = layout.MSG_QUEUE_REQUEST.unpack(executive.request())
    assert (close.id, close.queue) == (MsgRequest.QUEUE_CLOSE, abandoned)


def test_open_retries_after_a_concurrent_create(executive: ScriptedExecutive, handle: msg.Handle) -> None:
    """Another program creates the queue with different attributes between the open and the create."""
    for error in (CsError.NOT_EXIST, CsError.EXIST, CsError.OK):
        executive.respond(error)
    handle.open("orders", create=True, sizes=(5, 6))
    flags = [layout.MSG_OPEN_REQUEST.unpack(executive.request()).open_flags for _ in range(3)]
    assert flags == [0, layout.MsgOpenFlag.CREATE, 0]


def test_wrong_arguments_are_not_sent(executive: ScriptedExecutive, handle: msg.Handle) -> None:
    with pytest.raises(errors.TooBigError):
        handle.send("orders", bytes(msg.DATA_MAX + 1))
    with pytest.raises(errors.InvalidParamError):
        handle.send("orders", priority=4)
    with pytest.raises(errors.InvalidParamError):
        handle.send("x" * 257)
    assert executive.rings[0].pending() == 0


def test_missing_queue_error_says_how_to_create_it(executive: ScriptedExecutive, handle: msg.Handle) -> None:
    for call in (handle.send, handle.ask, handle.open):
        executive.respond(CsError.NOT_EXIST)
        with pytest.raises(errors.NotExistError) as caught:
            call(b"jobs")
        assert caught.value.advice == "queue 'jobs' does not exist; create it with open('jobs', create=True)"


def test_number_as_data_raises_a_clear_type_error(handle: msg.Handle) -> None:
    with pytest.raises(TypeError, match="values must be bytes, not int"):
        handle.send("jobs", 17)  # type: ignore[arg-type]


def test_handle_does_not_keep_a_closed_queue(executive: ScriptedExecutive, handle: msg.Handle) -> None:
    executive.respond(CsError.OK)
    executive.respond(CsError.OK)
    with handle.open("orders") as queue:
        reference = weakref.ref(queue)
    del queue
    gc.collect()
    assert reference() is None
