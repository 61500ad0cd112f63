"""With the defaults, a node without quorum changes no queue, and brings back none that is deleted."""

from __future__ import annotations

import gc
import weakref

import pytest

from aisexec.config.types.options import ExecutiveOptions
from aisexec.icmap import text
from aisexec.services.base.lease import configured_lease
from aisexec.services.data.msg import refusals, requests
from aisexec.services.data.msg.limits import MSG_UNLINKED_MAX
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import msg
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import MsgAckFlag, MsgNotice, MsgOpenFlag, MsgPolicy, MsgRequest
from aisexec_ipc.layouts.sa import TIME_END, pack_name
from tests.unit.services.data.msg.support import (
    SECOND,
    FakeClient,
    Node,
    Ring,
    attributes,
    get_request,
    pack,
    received,
    send_request,
    wait_request,
)

pytestmark = pytest.mark.tier("test")

OK, TRY_AGAIN, TIMEOUT = CsError.OK, CsError.TRY_AGAIN, CsError.TIMEOUT
LEASE = configured_lease(Node(1).context)
G = pack_name(b"g")
CHANGES = {
    "send": send_request(b"a"),
    "create": pack(
        msg.MSG_OPEN_REQUEST, MsgRequest.QUEUE_OPEN, 2, attributes(), MsgOpenFlag.CREATE, pack_name(b"new")
    ),
    "unlink": pack(msg.MSG_NAME_REQUEST, MsgRequest.QUEUE_UNLINK, pack_name(b"q")),
    "purge": pack(msg.MSG_NAME_REQUEST, MsgRequest.PURGE, pack_name(b"q")),
    "group": pack(msg.MSG_GROUP_CREATE_REQUEST, MsgRequest.GROUP_CREATE, MsgPolicy.BROADCAST, G),
}
each_change = pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)


class Three:
    """Three nodes with a quorum provider. A client on the third has the queue `q` open, with one message."""

    def __init__(self, **keys: str) -> None:
        self.nodes = [Node(nodeid) for nodeid in (1, 2, 3)]
        for node in self.nodes:
            node.context.options = ExecutiveOptions(votequorum=True)
            for key, value in keys.items():
                node.context.map.set(f"msg.{key}", text(value))
            node.msg.start()
        self.third = self.nodes[2]
        self.heal()
        self.client = FakeClient(self.third, 7)
        assert (self.client.open(), self.client.put(b"old")) == (OK, OK)

    def form(self, *nodes: Node) -> Ring:
        ring = Ring(*nodes, synchronise=False)
        for node in nodes:
            node.context.quorate = len(nodes) > 1
            node.msg.on_quorum_changed()
        ring.synchronise()
        return ring

    def cut(self) -> None:
        self.third.context.last_rotation_at = self.third.context.now
        self.form(*self.nodes[:2])
        self.form(self.third)

    def heal(self) -> Ring:
        for node in self.nodes[:2]:
            node.context.last_rotation_at = node.context.now
        return self.form(*self.nodes)

    def pass_time(self, seconds: float) -> None:
        for ring in {node.ring for node in self.nodes}:
            assert ring is not None
            ring.pass_time(seconds)

    def errors(self) -> list[int]:
        return [RESPONSE_HEADER.unpack(answer).error for answer in self.client.answers()]

    def is_unchanged(self) -> bool:
        table = self.nodes[0].msg.table
        return (list(table.names), table.groups) == ([b"q"], {}) and self.nodes[0].waiting() == [b"old"]

    def wait_for_message(self, timeout: int) -> FakeClient:
        waiter = FakeClient(self.third, 7)
        ticket = msg.MSG_RECEIVED_RESPONSE.unpack(self.client.call(get_request(timeout=timeout))).ticket
        waiter.send(wait_request(ticket))
        return waiter


@each_change
def test_change_waits_through_a_short_outage(change: bytes) -> None:
    three = Three()
    three.cut()
    three.client.send(change)
    three.pass_time(LEASE - 0.1)
    assert three.errors() == []
    assert three.third.msg.waited_until == three.third.context.now
    assert three.heal().agree()
    assert three.errors() == [OK]
    assert not three.is_unchanged()


@each_change
def test_unsent_change_is_refused_when_the_lease_expires_and_never_sent(change: bytes) -> None:
    three = Three()
    three.cut()
    three.client.send(change)
    three.pass_time(LEASE)
    assert three.errors() == [TRY_AGAIN]
    three.pass_time(5)
    assert three.client.error(change) == TRY_AGAIN
    assert three.third.msg.waited_until == three.third.context.now
    assert three.heal().agree()
    assert three.is_unchanged()
    assert three.client.error(change) == OK


@each_change
def test_change_that_found_no_room_in_totem_is_withdrawn_when_the_lease_expires(change: bytes) -> None:
    three = Three()
    context = three.third.context
    context.room = 0
    three.client.send(change)
    context.room, context.last_rotation_at = 1000, context.now - LEASE
    three.form(three.third)
    assert three.errors() == [TRY_AGAIN]
    assert three.heal().agree()
    assert three.is_unchanged()


@each_change
def test_waiting_change_ends_with_its_program(change: bytes) -> None:
    three = Three()
    three.cut()
    three.client.send(change)
    three.client.exit()
    assert three.heal().agree()
    assert three.is_unchanged()


@each_change
@pytest.mark.parametrize(("outage", "result"), [(LEASE - 0.1, OK), (LEASE, TIMEOUT)])
def test_change_in_flight_gets_its_result_or_timeout(change: bytes, outage: float, result: CsError) -> None:
    three = Three()
    three.client.send(change)
    three.cut()
    assert three.errors() == []
    three.pass_time(outage)
    assert three.heal().agree()
    assert three.errors() == [result]
    assert getattr(three.nodes[0].msg.table.names.get(b"new"), "opener", None) is None or result == OK
    assert three.nodes[0].msg.table.messages <= 2


@each_change
def test_every_change_uses_safe_delivery(change: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    three, used = Three(), []
    monkeypatch.setattr(three.third.context, "multicast", lambda parts, safe: used.append(safe) or True)
    three.client.send(change)
    assert used == [True]


def test_asynchronous_sends_do_not_wait_for_each_other() -> None:
    three = Three()
    for _ in range(100):
        three.client.send(send_request(b"a", call=MsgRequest.SEND_ASYNC, flags=MsgAckFlag.DELIVERED))
    assert (three.errors(), len(three.third.context.ordinary)) == ([OK] * 100, 100)
    assert not three.client.notices(MsgNotice.DELIVERED)


@pytest.mark.parametrize(("outage", "result"), [(LEASE - 0.1, (OK, b"old")), (LEASE, (TRY_AGAIN, b""))])
@pytest.mark.parametrize("timeout", [0, TIME_END])
@pytest.mark.parametrize("removal", ["later", "first"])
def test_receiving_waits_until_the_lease_expires(removal, timeout, outage, result) -> None:
    three = Three(removal=removal)
    three.cut()
    waiter = three.wait_for_message(timeout)
    three.pass_time(LEASE - 0.2)
    assert not waiter.answers()
    assert three.third.msg.waited_until == three.third.context.now
    three.pass_time(outage - LEASE + 0.21)
    assert three.heal().agree()
    assert [received(answer) for answer in waiter.answers()] == [result]
    assert three.is_unchanged() == (result[0] == TRY_AGAIN)


def test_receiving_is_refused_at_once_after_the_lease() -> None:
    three = Three()
    three.cut()
    three.pass_time(LEASE)
    assert [received(answer)[0] for answer in three.wait_for_message(TIME_END).answers()] == [TRY_AGAIN]


def test_receiving_from_an_empty_queue_times_out_after_a_short_outage() -> None:
    three = Three()
    assert three.client.get() == (OK, b"old")
    three.cut()
    waiter = three.wait_for_message(SECOND)
    three.pass_time(2)
    assert three.heal().agree()
    assert [received(answer)[0] for answer in waiter.answers()] == [TIMEOUT]


def test_removal_that_was_never_sent_is_refused_and_keeps_its_message() -> None:
    three = Three(removal="first")
    ticket = get_as_the_ring_breaks(three, is_removed=False)
    three.pass_time(LEASE)
    assert three.client.error(wait_request(ticket)) == TRY_AGAIN
    assert three.heal().agree()
    assert three.client.get() == (OK, b"old")


@pytest.mark.parametrize("outage", [0, LEASE])
def test_close_needs_no_quorum_and_leaves_the_queue_to_the_next_reader(outage: float) -> None:
    three = Three()
    three.cut()
    three.pass_time(outage)
    assert three.client.close() == OK
    successor = FakeClient(three.nodes[0])
    assert successor.open() == OK
    assert three.heal().agree()
    assert successor.get() == (OK, b"old")


def test_close_after_an_open_that_the_library_has_given_up_ends_that_open() -> None:
    three = Three()
    three.cut()
    three.client.send(CHANGES["create"])
    three.client.send(pack(msg.MSG_QUEUE_REQUEST, MsgRequest.QUEUE_CLOSE, 2))
    assert three.errors() == [TRY_AGAIN, CsError.BAD_HANDLE]
    assert three.heal().agree()
    assert three.is_unchanged()


def test_partition_go_still_changes_queues_without_quorum() -> None:
    three = Three(partition="go")
    three.cut()
    three.pass_time(2 * LEASE)
    assert (three.client.put(b"a"), three.client.get()) == (OK, (OK, b"old"))


@pytest.mark.parametrize("is_open", [True, False])
@pytest.mark.parametrize("is_restarted", [True, False])
def test_idle_partition_brings_back_nothing_however_many_deletions_it_missed(is_open, is_restarted) -> None:
    three, names = Three(), [b"%d" % number for number in range(MSG_UNLINKED_MAX + 44)]
    for number, name in enumerate(names, 2):
        assert three.client.open(number, name, how=attributes(retention=3600 * SECOND, flags=0)) == OK
        assert three.client.put(b"a", name) == three.client.group(name=name) == OK
        assert three.client.insert(name, name) == OK
        assert is_open or three.client.close(number) == OK
    three.cut()
    if is_restarted:
        three.nodes[0] = Node(1, 2.0)
        three.form(*three.nodes[:2])
    other = FakeClient(three.nodes[1])
    for name in names:
        assert other.about(MsgRequest.QUEUE_UNLINK, name) == other.about(MsgRequest.GROUP_DELETE, name) == OK
    three.pass_time(1)
    for name in names:
        assert other.open(1, b"new " + name) == other.close() == OK
        assert other.about(MsgRequest.QUEUE_UNLINK, b"new " + name) == OK
    assert three.heal().agree()
    assert three.is_unchanged()
    assert not any(node.msg.table.left_open for node in three.nodes)


def test_queue_keeps_its_name_if_it_has_only_expired_while_its_reader_was_cut_off() -> None:
    three = Three()
    assert three.client.open(2, b"short", how=attributes(retention=SECOND, flags=0)) == OK
    three.cut()
    three.pass_time(2)
    assert b"short" not in three.nodes[0].msg.table.names
    assert three.heal().agree()
    assert FakeClient(three.nodes[0]).put(b"a", b"short") == OK


def test_old_synchronisation_is_freed_without_the_garbage_collector() -> None:
    three = Three()
    three.cut()
    three.heal()
    gc.disable()
    try:
        exchanges = [weakref.ref(node.msg._sync._exchange) for node in three.nodes]
        three.cut()
        three.heal()
        assert [exchange() for exchange in exchanges] == [None] * 3
    finally:
        gc.enable()


def test_acknowledged_message_survives_any_number_of_later_refusals(monkeypatch: pytest.MonkeyPatch) -> None:
    """The others refuse the message as the ring breaks, but its sender's node accepts it."""
    monkeypatch.setattr(refusals, "MSG_REFUSED_MAX", 1024)
    three = Three()
    three.client.send(send_request(bytes(1000)))
    message = three.third.context.ordinary.popleft()
    three.third.msg.on_configuration(Configuration(True, (3,), (), (), RingId(3, 1)))
    for node in three.nodes:
        node.deliver(3, message)
    three.cut()
    other = FakeClient(three.nodes[0])
    for _ in range(1100):
        other.node.context.answers.clear()
        assert other.put(bytes(1000)) == CsError.QUEUE_FULL
    assert three.heal().agree()
    assert three.errors() == [OK]
    assert three.nodes[0].waiting() == [b"old", bytes(1000)]


def test_sender_is_refused_before_it_has_more_in_flight_than_others_remember(monkeypatch) -> None:
    assert 2 * requests.MSG_IN_FLIGHT_MAX < refusals.MSG_REFUSED_MAX
    monkeypatch.setattr(requests, "MSG_IN_FLIGHT_MAX", 10)
    three = Three()
    for _ in range(11):
        three.client.send(send_request(b"a", call=MsgRequest.SEND_ASYNC))
    assert three.errors() == [OK] * 10 + [TRY_AGAIN]


@each_change
@pytest.mark.parametrize("is_alone_first", [False, True])
def test_change_in_the_send_queue_of_a_paused_daemon_has_no_effect(change: bytes, is_alone_first) -> None:
    three = Three()
    three.client.send(change)
    three.form(*three.nodes[:2])
    assert FakeClient(three.nodes[0]).put(b"next holder") == OK
    three.third.context.pass_time(LEASE + 5)
    if is_alone_first:
        three.form(three.third)
    assert three.heal().agree()
    assert three.errors() == [TIMEOUT]
    table = three.nodes[0].msg.table
    assert (list(table.names), table.groups) == ([b"q"], {})
    assert three.nodes[0].waiting() == [b"old", b"next holder"]
    three.pass_time(1)
    assert three.client.error(change) == OK


def get_as_the_ring_breaks(three: Three, *, is_removed: bool) -> int:
    """Begin a `get` with `removal: first`, cut its node off, and return the call's ticket."""
    three.client.send(get_request(timeout=TIME_END))
    if is_removed:
        taken = three.third.context.ordinary.popleft()
        for node in three.nodes:
            node.msg.on_configuration(Configuration(True, (node.nodeid,), (), (), RingId(3, 1)))
            node.deliver(3, taken)
    three.cut()
    (answer,) = three.client.answers()
    return msg.MSG_RECEIVED_RESPONSE.unpack(answer).ticket


@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.parametrize("is_closed", [False, True])
@pytest.mark.parametrize("is_claimed_late", [False, True])
@pytest.mark.parametrize("outage", [0, LEASE])
def test_held_get_blocks_no_close_and_loses_nothing(is_removed, is_closed, is_claimed_late, outage) -> None:
    three = Three(removal="first")
    waiter, ticket = FakeClient(three.third, 7), get_as_the_ring_breaks(three, is_removed=is_removed)
    if not is_claimed_late:
        waiter.send(wait_request(ticket))
    three.pass_time(outage)
    assert not is_closed or three.client.close() == OK
    assert three.heal().agree()
    if is_claimed_late:
        waiter.send(wait_request(ticket))
        assert three.heal().agree()
    results = [received(answer) for answer in waiter.answers()]
    if is_removed or not (is_closed or outage):
        assert (results, three.nodes[0].waiting()) == ([(OK, b"old")], [])
    else:
        assert results == [(TRY_AGAIN if outage else CsError.INTERRUPT, b"")]
        assert three.is_unchanged()


def test_interrupted_get_keeps_the_message_that_has_left_its_queue() -> None:
    three = Three(removal="first")
    waiter, ticket = FakeClient(three.third, 7), get_as_the_ring_breaks(three, is_removed=True)
    waiter.send(wait_request(ticket))
    three.client.error(pack(msg.MSG_WAIT_REQUEST, MsgRequest.GIVE_UP, ticket))
    assert three.heal().agree()
    assert [received(answer) for answer in waiter.answers()] == [(OK, b"old")]


def test_held_get_ends_with_its_program() -> None:
    three = Three(removal="first")
    get_as_the_ring_breaks(three, is_removed=False)
    three.client.exit()
    assert three.heal().agree()
    assert three.is_unchanged()
