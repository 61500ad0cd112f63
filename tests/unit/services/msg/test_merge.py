"""What becomes of queues when nodes are lost, part and meet."""

from __future__ import annotations

import pytest

from aisexec.services.exchange import Version
from aisexec.services.msg.entries import FOLLOWS_UNIONS
from aisexec.services.msg.items import HEAD
from aisexec.services.msg.merge import Merger
from aisexec.services.msg.seen import Seen
from aisexec.services.msg.sides import Side
from aisexec.services.msg.table import Table
from aisexec.services.serials import Key
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import msg
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import MsgNotice, MsgOpenFlag, MsgPolicy, MsgRequest
from tests.unit.services.msg.support import (
    SECOND,
    Node,
    Program,
    Ring,
    attributes,
    get_request,
    parted,
    received,
    reply_request,
    send_request,
    wait_request,
)

OK = CsError.OK


@pytest.fixture
def nodes() -> list[Node]:
    nodes = [Node(nodeid) for nodeid in (1, 2, 3)]
    Ring(*nodes)
    return nodes


def read_all(program: Program, number: int = 1) -> list[bytes]:
    found = []
    while (got := program.get(number))[0] == OK:
        found.append(got[1])
    return found


def test_an_empty_node_with_the_lowest_id_gets_everything(nodes: list[Node]) -> None:
    two = Program(nodes[1])
    two.open()
    two.group()
    two.insert(b"q")
    for text in (b"a", b"b", b"c"):
        two.put(text)
    two.get()
    fresh = Node(1, now=5.0)
    ring = Ring(fresh, *nodes[1:])
    assert ring.agree()
    assert fresh.waiting() == [b"b", b"c"]
    assert Program(fresh).put(b"d", b"g") == OK
    assert read_all(two) == [b"b", b"c", b"d"]


def test_a_reader_goes_on_where_its_dead_node_was(nodes: list[Node]) -> None:
    one, two = Program(nodes[0]), Program(nodes[1])
    one.open()
    for text in (b"a", b"b", b"c"):
        one.put(text)
    one.get()
    assert nodes[0].ring
    nodes[0].ring.pass_time(1)
    one.get()
    ring = Ring(*nodes[1:])
    assert ring.agree()
    assert two.open(flags=0) == OK
    assert read_all(two) == [b"b", b"c"], "what the others had not heard of comes again"


def test_what_was_read_just_before_a_ring_change_is_gone(nodes: list[Node]) -> None:
    one = Program(nodes[0])
    one.open()
    for text in (b"a", b"b", b"c"):
        one.put(text)
    one.get()
    ring = Ring(*nodes)
    assert ring.agree()
    assert nodes[2].waiting() == [b"b", b"c"]
    assert read_all(one) == [b"b", b"c"]


def test_messages_of_both_parts_each_once(nodes: list[Node]) -> None:
    one, two, three = map(Program, nodes)
    two.open()
    for text in (b"a", b"b", b"c"):
        one.put(text)
    parted(nodes, (1,), (2, 3))
    one.put(b"1")
    three.put(b"3")
    assert two.get() == (OK, b"a")
    two.put(b"2")
    (ring,) = parted(nodes, (1, 2, 3))
    assert ring.agree()
    assert nodes[0].waiting() == [b"b", b"c", b"3", b"2", b"1"]
    assert read_all(two) == [b"b", b"c", b"3", b"2", b"1"]


def test_a_queue_that_was_open_on_both_sides_stays_with_the_first(nodes: list[Node]) -> None:
    one, two, waiter = Program(nodes[0]), Program(nodes[1]), Program(nodes[0], 1001)
    two.open()
    parted(nodes, (1,), (2, 3))
    nodes[0].context.pass_time(1)
    assert one.open(flags=0) == OK
    ticket = msg.MSG_RECEIVED_RESPONSE.unpack(one.call(get_request(timeout=60 * SECOND))).ticket
    waiter.send(wait_request(ticket))
    (ring,) = parted(nodes, (1, 2, 3))
    assert ring.agree()
    assert [received(answer)[0] for answer in waiter.answers()] == [CsError.INTERRUPT]
    assert one.get()[0] == CsError.BAD_HANDLE
    assert two.put(b"a") == OK
    assert two.get() == (OK, b"a")


def test_a_queue_that_both_have_made(nodes: list[Node]) -> None:
    one, three = Program(nodes[0]), Program(nodes[2])
    parted(nodes, (1,), (2, 3))
    one.open(how=attributes((10, 10, 10, 10)))
    one.put(b"small")
    three.open(how=attributes((5, 20, 5, 5)))
    three.put(b"large")
    one.close()
    (ring,) = parted(nodes, (1, 2, 3))
    assert ring.agree()
    assert one.status().usage.area_sizes == (10, 20, 10, 10)
    assert read_all(three) == [b"large", b"small"]


def test_what_is_unlinked_does_not_come_back(nodes: list[Node]) -> None:
    one, two = Program(nodes[0]), Program(nodes[1])
    for number, name in enumerate((b"old", b"used"), 1):
        one.open(number, name)
        one.put(b"before", name)
        one.close(number)
    parted(nodes, (1,), (2, 3))
    for name in (b"old", b"used"):
        assert one.about(MsgRequest.QUEUE_UNLINK, name) == OK
    two.put(b"after", b"used")
    (ring,) = parted(nodes, (1, 2, 3))
    assert ring.agree()
    assert one.status(b"used").usage.messages[1] == 2
    assert one.about(MsgRequest.STATUS_GET, b"old") == CsError.NOT_EXIST


def test_a_node_that_was_away_does_not_bring_back_what_was_read(nodes: list[Node]) -> None:
    one, three = Program(nodes[0]), Program(nodes[2])
    one.open()
    for number in range(5):
        one.put(b"%d" % number)
    parted(nodes, (1, 2), (3,))
    assert len(read_all(one)) == 5
    three.put(b"new")
    (ring,) = parted(nodes, (1, 2, 3))
    assert ring.agree()
    assert read_all(one) == [b"new"]


def test_a_restarted_node_does_not_drop_messages_of_its_earlier_life(nodes: list[Node]) -> None:
    one, two = Program(nodes[0]), Program(nodes[1])
    two.open()
    one.put(b"a")
    fresh = Node(1, now=9.0)
    parted([fresh, *nodes[1:]], (1,), (2, 3))
    again = Program(fresh)
    again.open(1, b"other")
    again.put(b"x", b"other")
    (ring,) = parted([fresh, *nodes[1:]], (1, 2, 3))
    assert ring.agree()
    assert read_all(two) == [b"a"]
    assert read_all(again) == [b"x"]


def test_parting_again_while_messages_are_on_their_way(nodes: list[Node]) -> None:
    two, three = Program(nodes[1]), Program(nodes[2])
    two.open()
    for number in range(10):
        two.put(bytes([65 + number]) * 90)
    fresh = Node(1)
    ring = Ring(fresh, *nodes[1:], synchronise=False)
    for node in ring.nodes:
        node.context.room = 1
    ring.synchronise_only()
    assert fresh.waiting()[0] == b"(not here)"
    everybody = [fresh, *nodes[1:]]
    alone, others = parted(everybody, (1,), (2, 3))
    assert alone.agree()
    assert fresh.waiting() == []
    assert Program(fresh).put(b"new") == OK
    (ring,) = parted(everybody, (1, 2, 3))
    assert ring.agree()
    assert fresh.waiting() == [*(bytes([65 + n]) * 90 for n in range(10)), b"new"]
    assert others
    assert len(read_all(two)) == 11
    assert three.put(b"x") == OK


def test_a_question_that_a_dead_reader_took_is_answered_by_the_next(nodes: list[Node]) -> None:
    one, two, three, other = Program(nodes[0], 7), Program(nodes[1]), Program(nodes[2]), Program(nodes[0], 7)
    three.open()
    ask = send_request(b"how?", call=MsgRequest.SEND_RECEIVE, timeout=60 * SECOND)
    ticket = msg.MSG_RECEIVED_RESPONSE.unpack(one.call(ask)).ticket
    other.send(wait_request(ticket))
    three.get()
    ring = Ring(*nodes[:2])
    assert ring.agree()
    assert two.open(flags=0) == OK
    question = msg.MSG_RECEIVED_RESPONSE.unpack(two.call(get_request()))
    assert two.error(reply_request(question.sender_id, b"so")) == OK
    assert [received(answer) for answer in other.answers()] == [(OK, b"so")]


def test_groups_of_both_sides(nodes: list[Node]) -> None:
    one, two = Program(nodes[0]), Program(nodes[1])
    for number, name in enumerate((b"a", b"b", b"c"), 1):
        one.open(number, name)
    one.group()
    one.insert(b"a")
    one.track(2)
    parted(nodes, (1,), (2, 3))
    one.insert(b"b")
    two.insert(b"c")
    two.group(MsgPolicy.BROADCAST, b"h")
    (ring,) = parted(nodes, (1, 2, 3))
    assert ring.agree()
    group = nodes[0].msg.table.groups[b"g"]
    assert sorted(queue.name for queue in group.queues) == [b"a", b"b", b"c"]
    changed = one.notices(MsgNotice.GROUP_CHANGED)
    assert msg.MSG_GROUP_CHANGED_NOTICE.unpack(changed[-1]).member_count == 3


def test_copies_that_were_read_in_one_queue_stay_in_the_other(nodes: list[Node]) -> None:
    one, two = Program(nodes[0]), Program(nodes[1])
    one.open(1, b"a")
    two.open(1, b"b")
    one.group(MsgPolicy.BROADCAST)
    one.insert(b"a")
    one.insert(b"b")
    assert one.put(b"x", b"g") == OK
    parted(nodes, (1,), (2, 3))
    assert read_all(one) == [b"x"]
    (ring,) = parted(nodes, (1, 2, 3))
    assert ring.agree()
    assert (read_all(one), read_all(two)) == ([], [b"x"])


def test_a_queue_stays_without_its_reader_for_as_long_as_it_was_made_for(nodes: list[Node]) -> None:
    one = Program(nodes[0])
    one.open(how=attributes(retention=10 * SECOND, flags=0))
    one.close()
    assert nodes[0].ring
    nodes[0].ring.pass_time(6)
    ring = Ring(*nodes[1:])
    ring.pass_time(3)
    two = Program(nodes[1])
    assert two.status().creation_flags == 0
    ring.pass_time(2)
    assert two.about(MsgRequest.STATUS_GET) == CsError.NOT_EXIST


def test_each_message_is_announced_once(nodes: list[Node]) -> None:
    one, two = Program(nodes[0]), Program(nodes[1])
    two.open(flags=MsgOpenFlag.CREATE | MsgOpenFlag.RECEIVE_CALLBACK)
    one.put(b"a")
    parted(nodes, (1,), (2, 3))
    one.put(b"b")
    (ring,) = parted(nodes, (1, 2, 3))
    assert ring.agree()
    assert len(two.notices(MsgNotice.RECEIVED)) == 2


def test_messages_come_along_to_an_older_queue_of_that_name(nodes: list[Node]) -> None:
    one, three = Program(nodes[0]), Program(nodes[2])
    parted(nodes, (1,), (2, 3))
    one.open()
    one.close()
    three.open()
    three.put(b"a")
    (ring,) = parted(nodes, (1, 2, 3))
    assert ring.agree()
    assert nodes[0].waiting() == [b"a"]


def test_a_queue_that_has_become_one_with_another_is_not_taken_for_unlinked() -> None:
    nodes = [Node(nodeid) for nodeid in (1, 2, 3, 4)]
    one, two, _, four = map(Program, nodes)
    parted(nodes, (1,), (2, 3, 4))
    for program in (one, two):
        program.open()
        program.close()
        nodes[1].context.pass_time(1)
    parted(nodes, (2, 3), (4,))
    assert (four.put(b"c"), two.put(b"d")) == (OK, OK)
    parted(nodes, (1, 2), (3, 4))
    (ring,) = parted(nodes, (1, 2, 3, 4))
    assert ring.agree()
    assert sorted(nodes[0].waiting()) == [b"c", b"d"]


def test_what_is_read_from_a_queue_that_has_become_one_with_another_elsewhere_is_gone(
    nodes: list[Node],
) -> None:
    one, three = Program(nodes[0]), Program(nodes[2])
    parted(nodes, (1,), (2, 3))
    one.open()
    one.close()
    three.open()
    three.put(b"m")
    parted(nodes, (1, 2), (3,))
    assert read_all(three) == [b"m"]
    (ring,) = parted(nodes, (1, 2, 3))
    assert ring.agree()
    assert read_all(three) == []


@pytest.mark.parametrize(("in_time", "kept"), [(3, True), (1, False)])
def test_a_message_without_room_when_the_ring_breaks_is_where_its_sender_was_told(
    nodes: list[Node], in_time: int, kept: bool
) -> None:
    """One node gets it before the ring breaks, and has no room; for the others there is no limit then."""
    one, two = Program(nodes[0]), Program(nodes[1])
    two.open()
    one.put(b"a" * 900)
    one.answers()
    one.send(send_request(b"b" * 200))
    message = nodes[0].context.ordinary.popleft()
    for node in nodes:
        if node.nodeid != in_time:
            ring_id = RingId(1, Ring.last + 4)
            node.msg.configuration(Configuration(True, (node.nodeid,), (), (), ring_id))
        node.deliver(1, message)
    parted(nodes, (in_time,), tuple({1, 2, 3} - {in_time}))
    (answer,) = one.answers()
    assert CsError(RESPONSE_HEADER.unpack(answer).error) == (OK if kept else CsError.QUEUE_FULL)
    for _ in range(2):
        (ring,) = parted(nodes, (1, 2, 3))
        assert ring.agree()
        assert nodes[2].waiting() == [b"a" * 900, *[b"b" * 200] * kept]
        parted(nodes, (in_time,), tuple({1, 2, 3} - {in_time}))
    assert two.get() == (OK, b"a" * 900)
    assert two.get()[0] == (OK if kept else CsError.TIMEOUT)
    (ring,) = parted(nodes, (1, 2, 3))
    assert ring.agree()
    assert nodes[2].waiting() == []


def side(nodeid, *, saw, counts=True):
    found = Side(Version(0, frozenset({nodeid}), []))
    found.counts, found.lives = counts, {1: (Seen(1, saw),)}
    return found


def test_a_durable_message_that_those_who_count_have_refused_is_not_taken_for_stored() -> None:
    """Its sender's node had it in the transitional configuration, where there is room for all."""
    others = side(2, saw=7)
    others.refused[Key(1, 7)] = None
    merger = Merger([side(1, saw=7, counts=False), others], Table(), 1, 0.0, FOLLOWS_UNIONS)
    assert merger.counting_saw(1, 6)
    assert not merger.counting_saw(1, 7)


def test_a_durable_message_that_was_dropped_with_a_part_is_remembered_as_refused() -> None:
    """Its sender may come later, and all have seen what one of them has."""
    dropped, table = side(3, saw=7, counts=False), Table()
    dropped.messages[Key(1, 1), 0].append(HEAD.pack(6, 1, 20) + HEAD.pack(7, 1, 20))
    dropped.be_silent_of([Key(1, 1)])
    Merger([side(2, saw=6), dropped], table, 2, 0.0, FOLLOWS_UNIONS).take_over()
    assert list(table.refused) == [Key(1, 7)]
