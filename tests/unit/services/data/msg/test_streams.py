"""Streams of asynchronous sends: when the token waits for them, and when a read may overtake them."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from aisexec.services.data.msg.limits import MSG_ASYNC_SENDERS, MSG_OVERTAKEN_MAX
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import MsgRequest
from tests.unit.services.data.msg.support import (
    FakeClient,
    Node,
    Ring,
    attributes,
    get_request,
    received,
    send_request,
)

pytestmark = pytest.mark.tier("test")

OK = CsError.OK
AREA = 1000


@pytest.fixture
def ring() -> Ring:
    return Ring(Node(1), Node(2), Node(3))


@pytest.fixture
def reader(ring: Ring) -> FakeClient:
    reader = FakeClient(ring.nodes[0])
    assert reader.open(how=attributes((AREA,) * 4)) == OK
    return reader


def send_async(
    client: FakeClient, data: bytes, name: bytes = b"q", priority: int = 1, flags: int = 0
) -> None:
    client.send(send_request(data, name, priority, call=MsgRequest.SEND_ASYNC, flags=flags))
    assert len(client.answers()) == 1


@pytest.mark.parametrize(
    ("sender", "waits"), [(1, 7), (0, 7), (None, 50)], ids=["remote", "local", "itself"]
)
def test_token_waits_for_a_sender_until_it_outruns_another_reader(
    ring: Ring, reader: FakeClient, monkeypatch: pytest.MonkeyPatch, sender: int | None, waits: int
) -> None:
    client, expect = reader if sender is None else FakeClient(ring.nodes[sender]), Mock()
    monkeypatch.setattr(client.node.context, "expect_request", expect)
    monkeypatch.setattr(client.node.context, "pace_clients", pace := Mock())
    for _ in range(50):
        send_async(client, bytes(AREA // 1000))
    assert (expect.call_count, pace.call_count) == (waits, 50 - waits)


# Sends without a notification, and the room of their queue.


def send_until_one_waits(client: FakeClient, data: bytes, name: bytes = b"q") -> int:
    """Return the number of sends that are answered before their delivery."""
    client.answers()
    for count in range(AREA):
        client.send(send_request(data, name, call=MsgRequest.SEND_ASYNC))
        if not client.answers():
            return count
    raise AssertionError("no send has waited")


def errors(client: FakeClient) -> list[int]:
    return [RESPONSE_HEADER.unpack(answer).error for answer in client.answers()]


@pytest.mark.parametrize(("used", "in_flight"), [(0, 12), (200, 10), (520, 6), (920, 1), (921, 0)])
def test_send_waits_only_beyond_a_sixteenth_of_the_free_room(ring, reader, used, in_flight):
    sender = FakeClient(ring.nodes[1])
    assert sender.put(bytes(used)) == OK
    assert send_until_one_waits(sender, bytes(5)) == in_flight
    ring.run()
    assert errors(sender) == [OK]


def test_limit_on_the_number_of_messages_counts_as_room(ring, reader):
    calls = reader.node.msg.calls
    calls.limits = calls.limits._replace(messages=48)
    assert send_until_one_waits(reader, b"") == 3
    ring.run()
    assert send_until_one_waits(reader, b"") == 2


def test_group_has_the_room_of_its_emptiest_queue(ring, reader):
    assert [reader.open(2, b"other"), reader.group(), reader.insert(b"q")] == [OK] * 3
    assert reader.insert(b"other") == reader.put(bytes(AREA)) == OK
    assert send_until_one_waits(reader, bytes(5), b"g") == 12


def test_sends_during_a_membership_change_keep_to_the_room(ring, reader):
    Ring(*ring.nodes, synchronise=False)
    assert send_until_one_waits(reader, bytes(5)) == 12


@pytest.mark.parametrize("count", [1, MSG_ASYNC_SENDERS // 2])
def test_each_send_to_a_filling_queue_arrives_or_is_refused(ring, reader, count):
    senders, accepted, results = [FakeClient(ring.nodes[number % 3]) for number in range(count)], 0, [OK]
    while OK in results:
        accepted += sum(send_until_one_waits(sender, bytes(2)) for sender in senders)
        ring.run()
        results = [error for sender in senders for error in errors(sender)]
        accepted += results.count(OK)
    assert results == [CsError.QUEUE_FULL] * count
    assert accepted == len(reader.node.waiting()) == AREA // 2


def test_overrun_by_many_senders_is_counted_and_logged_once_a_minute(ring, reader, monkeypatch):
    node = ring.nodes[1]
    monkeypatch.setattr(node.context, "log", log := Mock())
    for rounds, (pause, lines) in enumerate([(0, 1), (59, 1), (2, 2)], 1):
        ring.pass_time(pause)
        assert reader.about(MsgRequest.PURGE) == OK
        senders = [FakeClient(node) for _ in range(25)]
        for sender in senders:
            send_async(sender, bytes(AREA // 20))
        senders[-1].exit()
        assert node.msg.counters()["dropped"] == 5 * rounds
        assert sum("to 'q' failed with QUEUE_FULL" in call.args[1] for call in log.call_args_list) == lines


# Reads that overtake.


def read_at_once(reader: FakeClient) -> list[bytes]:
    reader.send(get_request())
    return [received(answer)[1] for answer in reader.answers()]


@pytest.mark.parametrize("priority", [1, 2])
def test_read_overtakes_sends_that_cannot_change_its_answer(reader: FakeClient, priority: int) -> None:
    reader.put(b"old")
    send_async(reader, b"new", priority=priority)
    assert read_at_once(reader) == [b"old"]
    assert reader.get() == (OK, b"new")


@pytest.mark.parametrize("priorities", [(0,), (0, 1), (1, 0), (1, 0, 1)])
def test_read_waits_for_a_send_of_higher_priority(
    ring: Ring, reader: FakeClient, priorities: tuple[int, ...]
) -> None:
    reader.put(b"old")
    for priority in priorities:
        send_async(reader, b"%d" % priority, priority=priority)
    assert not read_at_once(reader)
    ring.run()
    assert [received(answer) for answer in reader.answers()] == [(OK, b"0")]


@pytest.mark.parametrize("reason", ["notification", "other-queue", "group", "many", "removal-first"])
def test_read_waits_for_sends_that_it_orders_or_paces(ring: Ring, reader: FakeClient, reason: str) -> None:
    assert [reader.open(2, b"other"), reader.group(), reader.insert(b"q"), reader.put(b"old")] == [OK] * 4
    reader.node.msg.calls.reading.removes_first = reason == "removal-first"
    name = {"other-queue": b"other", "group": b"g"}.get(reason, b"q")
    send_async(reader, b"a", name, flags=int(reason == "notification"))
    for _ in range(MSG_OVERTAKEN_MAX if reason == "many" else 1):
        send_async(reader, b"b")
    assert not read_at_once(reader)
    assert reader.node.msg.calls.reading.read == 0
    ring.run()
    assert [received(answer) for answer in reader.answers()] == [(OK, b"old")]


@pytest.mark.parametrize("window", [2, 11, 16, 20])
@pytest.mark.parametrize("limit", ["bytes", "messages"])
def test_window_that_fits_the_queue_loses_nothing(
    ring: Ring, reader: FakeClient, window: int, limit: str
) -> None:
    """The queue has room for 20 messages, and those that were read keep their room until they are removed."""
    calls, size = reader.node.msg.calls, AREA // 20 if limit == "bytes" else 3
    if limit == "messages":
        calls.limits, window = calls.limits._replace(messages=20), min(window, 16)
    sent, got = [(b"%03d" % number).ljust(size) for number in range(100)], []
    for number, data in enumerate(sent, 1):
        reader.send(send_request(data, call=MsgRequest.SEND_ASYNC))
        if not (results := errors(reader)):
            ring.run()
            results = errors(reader)
        assert results == [OK]
        if number >= window:
            if not (answers := read_at_once(reader)):
                ring.run()
                answers = [received(answer)[1] for answer in reader.answers()]
            got += answers
    assert got == sent[: len(sent) - window + 1]
