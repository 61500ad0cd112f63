"""Queues as clients see them while the membership is stable."""

from __future__ import annotations

from itertools import count

import pytest

from aisexec.services.base.service import Pipeline
from aisexec.services.data.msg.limits import MSG_CALLS_MAX
from aisexec.turn.callers import Callers
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import msg
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import MsgNotice, MsgOpenFlag, MsgRequest
from aisexec_ipc.layouts.sa import pack_name
from tests.unit.services.data.msg.support import (
    SECOND,
    FakeClient,
    Node,
    Ring,
    attributes,
    get_request,
    pack,
    received,
    reply_request,
    send_request,
    wait_request,
)

pytestmark = pytest.mark.tier("test")

OK, TIMEOUT = CsError.OK, CsError.TIMEOUT


@pytest.fixture
def ring() -> Ring:
    return Ring(Node(1), Node(2), Node(3))


def test_message_stays_queued_until_it_is_read(ring: Ring) -> None:
    one, two = (FakeClient(node) for node in ring.nodes[:2])
    assert one.put(b"a") == CsError.NOT_EXIST
    assert one.open() == OK
    assert [two.put(b"a"), one.put(b"b")] == [OK, OK]
    assert ring.nodes[2].waiting() == [b"a", b"b"]
    assert [one.get(), one.get(), one.get()] == [(OK, b"a"), (OK, b"b"), (TIMEOUT, b"")]
    assert ring.agree()
    assert ring.nodes[2].waiting() == []


def test_highest_priority_is_read_first(ring: Ring) -> None:
    one = FakeClient(ring.nodes[0])
    one.open()
    for priority in (2, 0, 1, 0):
        one.put(b"%d" % priority, priority=priority)
    assert [one.get()[1] for _ in range(4)] == [b"0", b"0", b"1", b"2"]
    assert one.put(b"", priority=3) == CsError.QUEUE_FULL, "this priority's area has size 0"
    assert one.put(b"", priority=4) == CsError.INVALID_PARAM


def test_queue_has_one_reader_in_the_cluster(ring: Ring) -> None:
    one, two = (FakeClient(node) for node in ring.nodes[:2])
    one.open()
    assert [two.open(), two.open(flags=0)] == [CsError.BUSY, CsError.BUSY]
    one.put(b"a")
    one.put(b"b")
    one.get()
    assert one.close() == OK
    assert two.open(how=attributes((1, 2, 3, 4))) == CsError.EXIST
    assert two.open(flags=0) == OK
    assert two.get() == (OK, b"b")
    assert one.get() == (CsError.BAD_HANDLE, b"")
    two.exit()
    assert one.open(2, flags=0) == OK
    assert ring.agree()


def test_waiting_get_is_answered_on_a_second_connection(ring: Ring) -> None:
    one, other = FakeClient(ring.nodes[0], 7), FakeClient(ring.nodes[0], 7)
    one.open()
    ticket = msg.MSG_RECEIVED_RESPONSE.unpack(one.call(get_request(timeout=SECOND))).ticket
    assert ticket
    unrelated = FakeClient(ring.nodes[0], 8)
    assert received(unrelated.call(wait_request(ticket)))[0] == CsError.NOT_EXIST
    other.send(wait_request(ticket))
    FakeClient(ring.nodes[1]).put(b"a")
    assert [received(answer) for answer in other.answers()] == [(OK, b"a")]
    ticket = msg.MSG_RECEIVED_RESPONSE.unpack(one.call(get_request(timeout=SECOND))).ticket
    other.send(wait_request(ticket))
    ring.pass_time(1.1)
    assert [received(answer) for answer in other.answers()] == [(TIMEOUT, b"")]
    ticket = msg.MSG_RECEIVED_RESPONSE.unpack(one.call(get_request(timeout=SECOND))).ticket
    other.send(wait_request(ticket))
    cancel = msg.MSG_QUEUE_REQUEST.pack(msg.MsgQueueRequest(MsgRequest.CANCEL, 24, 1))
    assert [one.error(cancel), one.error(cancel)] == [OK, CsError.NOT_EXIST]
    assert [received(answer) for answer in other.answers()] == [(CsError.INTERRUPT, b"")]


def test_unclaimed_tickets_are_limited_and_freed_on_exit(ring: Ring) -> None:
    one = FakeClient(ring.nodes[0])
    one.open()
    answers = [
        msg.MSG_RECEIVED_RESPONSE.unpack(one.call(get_request(timeout=1))) for _ in range(MSG_CALLS_MAX + 1)
    ]
    assert {answer.error for answer in answers[:-1]} == {OK}
    assert answers[-1].error == CsError.NO_RESOURCES
    ring.pass_time(1)
    assert received(one.call(get_request(timeout=1)))[0] == CsError.NO_RESOURCES
    one.exit()
    assert len(ring.nodes[0].msg.calls._tickets) == 0


def test_interrupted_client_cancels_its_wait(ring: Ring) -> None:
    """Without the cancellation, the next message would be taken for a call that no longer waits."""
    one, other = FakeClient(ring.nodes[0], 7), FakeClient(ring.nodes[0], 7)
    one.open()
    for asked_before in (True, False):
        ticket = msg.MSG_RECEIVED_RESPONSE.unpack(one.call(get_request(timeout=SECOND))).ticket
        if asked_before:
            other.send(wait_request(ticket))
        unrelated = FakeClient(ring.nodes[0], 8)
        assert unrelated.error(wait_request(ticket, MsgRequest.GIVE_UP)) == CsError.NOT_EXIST
        assert one.error(wait_request(ticket, MsgRequest.GIVE_UP)) == OK
        one.put(b"for the next one")
        if not asked_before:
            other.send(wait_request(ticket))
        error = CsError.INTERRUPT if asked_before else CsError.NOT_EXIST
        assert [received(answer) for answer in other.answers()] == [(error, b"")]
        assert one.error(wait_request(ticket, MsgRequest.GIVE_UP)) == CsError.NOT_EXIST
        assert one.get() == (OK, b"for the next one")


def test_message_too_long_for_the_buffer_stays_queued(ring: Ring) -> None:
    one = FakeClient(ring.nodes[0])
    one.open()
    one.put(b"12345")
    answer = msg.MSG_RECEIVED_RESPONSE.unpack(one.call(get_request(room=4)))
    assert (answer.error, answer.message.data_size) == (CsError.NO_SPACE, 5)
    assert one.get(room=5) == (OK, b"12345")


def test_full_queue_refuses_messages_until_one_is_read(ring: Ring) -> None:
    one = FakeClient(ring.nodes[0])
    one.open()
    assert [one.put(bytes(600)), one.put(bytes(600)), one.put(bytes(400))] == [OK, CsError.QUEUE_FULL, OK]
    one.get()
    ring.agree()
    assert one.put(bytes(600)) == OK


def test_request_gets_one_reply_or_times_out(ring: Ring) -> None:
    one, two, other = FakeClient(ring.nodes[0], 7), FakeClient(ring.nodes[1]), FakeClient(ring.nodes[0], 7)
    two.open()
    ask = send_request(b"how?", call=MsgRequest.SEND_RECEIVE, room=10)
    ticket = msg.MSG_RECEIVED_RESPONSE.unpack(one.call(ask)).ticket
    other.send(wait_request(ticket))
    question = msg.MSG_RECEIVED_RESPONSE.unpack(two.call(get_request()))
    assert two.error(reply_request(question.sender_id, b"so")) == OK
    assert two.error(reply_request(question.sender_id, b"so")) == CsError.NOT_EXIST
    assert [received(answer) for answer in other.answers()] == [(OK, b"so")]
    ticket = msg.MSG_RECEIVED_RESPONSE.unpack(one.call(ask)).ticket
    other.send(wait_request(ticket))
    ring.pass_time(1.1)
    assert [received(answer) for answer in other.answers()] == [(TIMEOUT, b"")]
    question = msg.MSG_RECEIVED_RESPONSE.unpack(two.call(get_request()))
    assert two.error(reply_request(question.sender_id, b"late")) == CsError.NOT_EXIST


def test_both_clients_learn_that_a_reply_is_too_long(ring: Ring) -> None:
    one, two, other = FakeClient(ring.nodes[0], 7), FakeClient(ring.nodes[1]), FakeClient(ring.nodes[0], 7)
    two.open()
    ask = send_request(b"how?", call=MsgRequest.SEND_RECEIVE, room=10)
    other.send(wait_request(msg.MSG_RECEIVED_RESPONSE.unpack(one.call(ask)).ticket))
    question = msg.MSG_RECEIVED_RESPONSE.unpack(two.call(get_request()))
    assert two.error(reply_request(question.sender_id, bytes(11))) == CsError.NO_SPACE
    (answer,) = (msg.MSG_RECEIVED_RESPONSE.unpack(answer) for answer in other.answers())
    assert (answer.error, answer.message.data_size) == (CsError.NO_SPACE, 11)
    assert two.error(reply_request(question.sender_id, b"so")) == CsError.NOT_EXIST
    assert ring.agree()


def test_async_send_without_notification_reports_that_it_cannot_succeed(ring: Ring) -> None:
    one, two = (FakeClient(node) for node in ring.nodes[:2])
    call = MsgRequest.SEND_ASYNC
    one.open()
    one.group(name=b"empty")
    assert two.put(b"a", call=call) == OK
    assert two.put(b"a", b"empty", call=call) == CsError.QUEUE_NOT_AVAILABLE
    assert two.put(bytes(1001), call=call) == two.put(b"", priority=3, call=call) == CsError.QUEUE_FULL
    two.send(send_request(b"b", call=call))
    two.send(send_request(b"b", b"nobody", call=call))
    ring.run()
    assert [RESPONSE_HEADER.unpack(answer).error for answer in two.answers()] == [OK, CsError.NOT_EXIST]
    unrelated = reply_request(12345, b"so", call=MsgRequest.REPLY_ASYNC)
    assert two.error(unrelated) == CsError.NOT_EXIST
    assert two.put(b"a", b"empty", call=call, flags=1) == OK, "a notification reports the error"
    (event,) = two.notices(MsgNotice.DELIVERED)
    assert RESPONSE_HEADER.unpack(event).error == CsError.QUEUE_NOT_AVAILABLE


def test_client_can_send_to_a_queue_that_it_is_still_opening(ring: Ring) -> None:
    one = FakeClient(ring.nodes[0])
    opening = (1, attributes(), MsgOpenFlag.CREATE, pack_name(b"q"))
    one.send(pack(msg.MSG_OPEN_REQUEST, MsgRequest.QUEUE_OPEN_ASYNC, *opening))
    one.send(send_request(b"a", call=MsgRequest.SEND_ASYNC))
    ring.run()
    assert one.get() == (OK, b"a")


def test_notifications_precede_the_responses_to_later_calls(ring: Ring) -> None:
    one = FakeClient(ring.nodes[0])
    one.open(flags=MsgOpenFlag.CREATE | MsgOpenFlag.RECEIVE_CALLBACK)
    one.send(send_request(b"a", call=MsgRequest.SEND_ASYNC, invocation=5, flags=1))
    assert len(one.answers()) == 1
    one.send(get_request())
    assert not one.answers(), "the get waits for the send"
    ring.run()
    assert [received(answer) for answer in one.answers()] == [(OK, b"a")]
    assert [
        msg.MSG_DELIVERED_NOTICE.unpack(event).invocation for event in one.notices(MsgNotice.DELIVERED)
    ] == [5]
    assert len(one.notices(MsgNotice.RECEIVED)) == 1


def test_unlinked_queue_is_deleted_when_closed(ring: Ring) -> None:
    one, two = (FakeClient(node) for node in ring.nodes[:2])
    one.open()
    one.put(b"a")
    assert two.about(MsgRequest.QUEUE_UNLINK) == OK
    assert two.about(MsgRequest.QUEUE_UNLINK) == CsError.NOT_EXIST
    assert two.open() == OK
    assert [two.get()[0], one.get()] == [TIMEOUT, (OK, b"a")]
    one.close()
    assert len(ring.nodes[2].msg.table.queues) == 1
    assert ring.agree()


def test_status_reports_usage_and_close_time(ring: Ring) -> None:
    one = FakeClient(ring.nodes[0])
    one.open()
    one.put(b"123", priority=0)
    usage = one.status().usage
    assert (usage.area_sizes, usage.used, usage.messages) == (
        (1000, 1000, 1000, 0),
        (3, 0, 0, 0),
        (1, 0, 0, 0),
    )
    assert one.status().close_time == 0
    one.close()
    assert one.status().close_time > 0


@pytest.mark.parametrize("timeout", [b"", msg.MSG_TIMEOUT.pack(0), msg.MSG_TIMEOUT.pack(SECOND)])
def test_get_many_gives_a_ticket_only_if_it_may_wait(timeout: bytes) -> None:
    node = Node(1)
    Ring(node)
    reader = FakeClient(node)
    assert reader.open() == OK
    request = pack(msg.MSG_GET_MANY_REQUEST, MsgRequest.GET_MANY, 1, 5, tail=timeout)
    first = msg.split_responses(reader.call(request))
    tickets = [msg.MSG_RECEIVED_RESPONSE.unpack(one).ticket for one in first]
    assert len(tickets) == any(timeout)
    assert (reader.put(b"a"), reader.put(b"b")) == (OK, OK)
    answers = [reader.call(wait_request(ticket)) for ticket in tickets]
    answers += msg.split_responses(reader.call(request))
    assert list(map(received, answers)) == [(OK, b"a"), (OK, b"b")]


def test_token_does_not_wait_for_one_reader_with_its_two_connections() -> None:
    node = Node(1)
    Ring(node)
    reader, delays = FakeClient(node), count()
    waiter, callers = FakeClient(node, reader.client.pid), Callers(lambda pid: next(delays))
    assert reader.open() == OK
    for now in range(4):
        ticket = msg.MSG_RECEIVED_RESPONSE.unpack(reader.call(get_request(1, SECOND))).ticket
        assert reader.put(b"a") == OK
        assert received(waiter.call(wait_request(ticket))) == (OK, b"a")
        answered = {one.client.id: Pipeline(one.client.pid, depth=1) for one in (reader, waiter)}
        assert not callers.look({**answered, **node.msg.take_pipelines()}, now / 50)


@pytest.mark.parametrize(
    ("call", "flags"), [(MsgRequest.REPLY, 0), (MsgRequest.REPLY_ASYNC, 0), (MsgRequest.REPLY_ASYNC, 1)]
)
def test_reply_to_a_plain_message_is_invalid(ring: Ring, call, flags) -> None:
    client = FakeClient(ring.nodes[0])
    assert client.error(reply_request(0, b"so", call=call, flags=flags)) == CsError.INVALID_PARAM
    assert not client.notices(MsgNotice.DELIVERED)
