"""The event service as programs on several nodes see it."""

from __future__ import annotations

import pytest

from aisexec.icmap import u32
from aisexec.services.base import AnomalyError
from aisexec.services.evt import limits
from aisexec.services.evt.engine import Evt
from aisexec.services.evt.events import SERIAL_BITS, EventIds, matches
from aisexec.services.evt.messages import PUBLISH, RETAINED, STATE, ChannelKey, pack_named
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import evt
from aisexec_ipc.layouts.evt import EvtFilterType, EvtNotice, EvtOpenFlag, EvtRequest
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.unit.services.evt.support import (
    BOTH,
    SECOND,
    Cluster,
    Program,
    open_request,
    pack,
    publish_request,
    unlink_request,
)

PREFIX, SUFFIX, EXACT, ALL = EvtFilterType


def listener(cluster: Cluster, nodeid: int, name: bytes = b"news") -> Program:
    program = cluster[nodeid].program()
    assert program.open(1, name) is CsError.OK
    assert program.subscribe(1) is CsError.OK
    return program


# Filters.


@pytest.mark.parametrize(
    ("filters", "patterns", "expected"),
    [
        ([(PREFIX, b"ab")], [b"abc"], True),
        ([(PREFIX, b"abc")], [b"ab"], False),
        ([(SUFFIX, b"bc")], [b"abc"], True),
        ([(SUFFIX, b"ab")], [b"abc"], False),
        ([(EXACT, b"abc")], [b"abc"], True),
        ([(EXACT, b"abc")], [b"abcd"], False),
        ([(ALL, b"zzz")], [b"abc"], True),
        ([(EXACT, b"a\0b")], [b"a\0c"], False),
        ([(EXACT, b"a"), (EXACT, b"b")], [b"a", b"b", b"c"], True),
        ([(EXACT, b"a"), (EXACT, b"b")], [b"a"], False),
        ([(EXACT, b"a"), (ALL, b"")], [b"a"], True),
        ([(PREFIX, b"")], [], True),
        ([], [b"a"], True),
    ],
)
def test_each_filter_is_for_the_pattern_in_its_place(
    filters: list[tuple[int, bytes]], patterns: list[bytes], expected: bool
) -> None:
    assert matches(filters, patterns) is expected


# Channels.


def test_events_reach_subscribers_on_all_nodes() -> None:
    cluster = Cluster(1, 2, 3)
    programs = [listener(cluster, nodeid) for nodeid in (1, 2, 3)]
    event_id = programs[1].publish(1, b"hello", patterns=[b"greeting"])
    assert [program.take() for program in programs] == [[(1, 1, event_id, b"hello")]] * 3


def test_a_channel_has_to_be_created() -> None:
    cluster = Cluster(1, 2)
    one, two = cluster[1].program(), cluster[2].program()
    assert two.open(1, flags=EvtOpenFlag.SUBSCRIBER) is CsError.NOT_EXIST
    assert one.open(1) is CsError.OK
    assert two.open(1, flags=EvtOpenFlag.SUBSCRIBER) is CsError.OK
    assert one.open(1) is CsError.INVALID_PARAM
    assert one.open(2, flags=8) is CsError.BAD_FLAGS
    assert one.open(2, b"") is CsError.INVALID_PARAM
    assert one.close(2) is CsError.BAD_HANDLE


def test_a_channel_stays_when_all_have_closed_it() -> None:
    cluster = Cluster(1, 2)
    one, two = cluster[1].program(), cluster[2].program()
    one.open(1)
    assert one.close(1) is CsError.OK
    assert two.open(1, flags=EvtOpenFlag.PUBLISHER) is CsError.OK


def test_an_unlinked_channel_lives_until_the_last_close() -> None:
    cluster = Cluster(1, 2)
    old, other = listener(cluster, 1), listener(cluster, 2)
    assert other.unlink() is CsError.OK
    assert other.unlink() is CsError.NOT_EXIST
    assert other.open(2, flags=EvtOpenFlag.SUBSCRIBER) is CsError.NOT_EXIST
    assert other.open(2) is CsError.OK  # another one of the same name
    other.subscribe(2)
    old.publish(1, b"old")
    other.publish(2, b"new")
    assert old.data() == [b"old"]
    assert [(channel, data) for channel, _, _, data in other.take()] == [(1, b"old"), (2, b"new")]
    assert len(cluster.agreed(lambda evt: set(evt.channels))) == 2
    old.exit()
    assert len(cluster[2].evt.channels) == 2
    other.close(1)
    assert cluster.agreed(lambda evt: set(evt.channels)) == {ChannelKey(b"news", 1)}


def test_asynchronous_open() -> None:
    cluster = Cluster(1)
    program = cluster[1].program()
    request = open_request(7, b"news", BOTH, EvtRequest.CHANNEL_OPEN_ASYNC, 99)
    assert program.error(request) is CsError.OK
    (notice,) = program.notices(EvtNotice.CHANNEL_OPENED)
    opened = evt.EVT_OPENED_NOTICE.unpack(notice)
    assert (opened.error, opened.channel, opened.invocation) == (CsError.OK, 7, 99)
    assert program.subscribe(7) is CsError.OK
    missing = open_request(8, b"?", EvtOpenFlag.SUBSCRIBER, EvtRequest.CHANNEL_OPEN_ASYNC, 100)
    assert program.error(missing) is CsError.OK
    opened = evt.EVT_OPENED_NOTICE.unpack(program.notices(EvtNotice.CHANNEL_OPENED)[1])
    assert (opened.error, opened.invocation) == (CsError.NOT_EXIST, 100)


def test_an_abandoned_open_leaves_nothing() -> None:
    cluster = Cluster(1, 2)
    program = cluster[1].program()
    abandon = pack(evt.EVT_CHANNEL_REQUEST, EvtRequest.CHANNEL_ABANDON, 1)
    program.send(open_request(1, b"news"))
    program.send(abandon)
    (answer,) = cluster[1].context.answers
    assert RESPONSE_HEADER.unpack(answer[1]).error == CsError.TIMEOUT
    cluster.run()
    assert program.open(1) is CsError.OK
    program.send(abandon)
    cluster.run()
    assert program.close(1) is CsError.BAD_HANDLE
    assert not cluster.agreed(lambda evt: evt.channels[ChannelKey(b"news", 0)].users)


def test_a_close_does_not_take_the_channel_from_who_is_opening_it() -> None:
    cluster = Cluster(1, 2)
    one, two = listener(cluster, 1), cluster[1].program()
    two.send(open_request(1, b"news"))
    assert one.close(1) is CsError.OK
    assert cluster.agreed(lambda evt: evt.channels[ChannelKey(b"news", 0)].users) == {1}
    two.unlink()
    two.send(open_request(2, b"news", call=EvtRequest.CHANNEL_OPEN_ASYNC))
    assert two.close(1) is CsError.OK
    assert cluster.agreed(lambda evt: set(evt.channels)) == {ChannelKey(b"news", 1)}
    two.exit()
    assert cluster.agreed(lambda evt: evt.channels[ChannelKey(b"news", 1)].users) == set()


# Events.


def test_access_modes_and_bad_arguments() -> None:
    cluster = Cluster(1)
    program = cluster[1].program()
    program.open(1, flags=EvtOpenFlag.PUBLISHER | EvtOpenFlag.CREATE)
    program.open(2, flags=EvtOpenFlag.SUBSCRIBER)
    assert program.subscribe(1) is CsError.ACCESS
    assert program.subscribe(3) is CsError.BAD_HANDLE
    assert program.subscribe(2, filters=[(5, b"")]) is CsError.INVALID_PARAM
    assert program.subscribe(2) is CsError.OK
    assert program.subscribe(2) is CsError.EXIST
    assert program.unsubscribe(2, 9) is CsError.NOT_EXIST
    assert program.error(publish_request(2)) is CsError.ACCESS
    assert program.error(publish_request(3)) is CsError.BAD_HANDLE
    assert program.error(publish_request(1, priority=4)) is CsError.INVALID_PARAM
    assert program.error(publish_request(1, retention=-1)) is CsError.INVALID_PARAM
    assert program.error(publish_request(1, bytes(65537))) is CsError.TOO_BIG
    assert program.publish(1, bytes(65536))
    assert program.clear(1, 1000) is CsError.INVALID_PARAM
    assert program.clear(1, 5000) is CsError.NOT_EXIST


def test_a_request_that_contradicts_itself_ends_the_connection() -> None:
    cluster = Cluster(1)
    program = listener(cluster, 1)
    program.send(publish_request(1, b"abc")[:-1])
    program.send(pack(evt.EVT_SUBSCRIBE_REQUEST, EvtRequest.SUBSCRIBE, 1, 2, 3))
    assert len(cluster[1].context.closed) == 2


def test_urgent_events_come_first() -> None:
    cluster = Cluster(1)
    program = listener(cluster, 1)
    for priority in (3, 1, 2, 0, 1):
        program.publish(1, b"%d" % priority, priority=priority)
    assert len(program.notices(EvtNotice.AVAILABLE)) == 1
    assert [event[3] for event in program.take(1)] == [b"0"]
    assert len(program.notices(EvtNotice.AVAILABLE)) == 2  # there are more
    assert program.data() == [b"1", b"1", b"2", b"3"]
    assert len(program.notices(EvtNotice.AVAILABLE)) == 2


def test_what_is_taken_is_bounded_in_bytes_but_for_one_event() -> None:
    cluster = Cluster(1)
    program = listener(cluster, 1)
    for _ in range(3):
        program.publish(1, bytes(1000))
    assert len(program.take(size=10)) == 1
    assert len(program.take(size=3000)) == 2


def test_events_that_others_could_want_back_come_alone() -> None:
    cluster = Cluster(1)
    program = listener(cluster, 1)
    for retention in (0, 0, SECOND, 0, 0):
        program.publish(1, retention=retention)
    assert [len(program.take()) for _ in range(3)] == [2, 3, 0]
    program.subscribe(1, 2)
    program.publish(1)
    program.publish(1)
    assert [len(program.take()) for _ in range(3)] == [1, 1, 0]


def test_an_event_comes_once_for_each_open_channel() -> None:
    cluster = Cluster(1)
    program = listener(cluster, 1)
    program.subscribe(1, 2)
    program.open(2)
    program.subscribe(2, 3)
    program.publish(1)
    assert [event[:2] for event in program.take()] == [(1, 1), (2, 3)]


def test_unsubscribing_takes_back_what_nobody_wants_any_more() -> None:
    cluster = Cluster(1)
    program = cluster[1].program()
    program.open(1)
    program.subscribe(1, 1, [(PREFIX, b"a")])
    program.subscribe(1, 2, [(SUFFIX, b"z")])
    program.publish(1, b"only first", patterns=[b"a"])
    program.publish(1, b"both", patterns=[b"az"])
    assert program.unsubscribe(1, 1) is CsError.OK
    assert [(event[1], event[3]) for event in program.take()] == [(2, b"both")]


# Retention.


def test_late_subscribers_get_each_retained_event_once() -> None:
    cluster = Cluster(1, 2)
    publisher = listener(cluster, 1)
    publisher.publish(1, b"kept", retention=10 * SECOND)
    publisher.publish(1, b"gone")
    late = listener(cluster, 2)
    assert late.data() == [b"kept"]
    late.subscribe(1, 2)
    late.unsubscribe(1, 1)
    late.subscribe(1, 1)
    assert late.data() == []
    assert publisher.data() == [b"kept", b"gone"]
    publisher.subscribe(1, 2)
    assert publisher.data() == []


def test_what_was_taken_back_undelivered_is_retained_for_the_next_subscription() -> None:
    cluster = Cluster(1)
    program = listener(cluster, 1)
    program.publish(1, b"kept", retention=10 * SECOND)
    program.unsubscribe(1)
    program.subscribe(1)
    assert program.data() == [b"kept"]


def test_retention_ends_everywhere() -> None:
    cluster = Cluster(1, 2)
    program = listener(cluster, 2)
    program.publish(1, b"short", retention=SECOND)
    program.publish(1, b"long", retention=3 * SECOND)
    program.publish(1, b"for ever", retention=2**63 - 1)
    cluster.pass_time(2)
    assert cluster.agreed(lambda evt: len(evt.retained)) == 2
    assert listener(cluster, 1).data() == [b"long", b"for ever"]
    cluster.pass_time(2)
    assert listener(cluster, 1).data() == [b"for ever"]
    cluster.pass_time(10**6)
    assert listener(cluster, 1).data() == [b"for ever"]


def test_the_next_node_ends_retention_when_the_lowest_is_gone() -> None:
    cluster = Cluster(1, 2, 3)
    listener(cluster, 3).publish(1, retention=SECOND)
    cluster.rings((1,), (2, 3))
    cluster.pass_time(2)
    assert cluster.agreed(lambda evt: len(evt.retained)) == 0


def test_clearing_the_retention_time() -> None:
    cluster = Cluster(1, 2)
    program, other = listener(cluster, 1), listener(cluster, 2, b"other")
    event_id = program.publish(1, b"kept", retention=10 * SECOND)
    assert other.clear(1, event_id) is CsError.NOT_EXIST  # on another channel
    assert program.clear(1, event_id) is CsError.OK
    assert program.clear(1, event_id) is CsError.NOT_EXIST
    assert program.data() == [b"kept"]
    assert listener(cluster, 2).data() == []


def test_retained_events_go_with_their_channel() -> None:
    cluster = Cluster(1, 2)
    program = listener(cluster, 1)
    program.publish(1, retention=10 * SECOND)
    program.unlink()
    assert cluster.agreed(lambda evt: len(evt.retained)) == 1
    program.exit()
    assert cluster.agreed(lambda evt: (len(evt.retained), len(evt.channels))) == (0, 0)


# Slow subscribers.


def test_a_slow_subscriber_loses_the_least_urgent_and_is_told() -> None:
    cluster = Cluster(1, queue_events=u32(4))
    slow, quick = listener(cluster, 1), listener(cluster, 1)
    for priority in (2, 2, 3, 3, 1, 3, 1, 1, 1, 1):
        slow.publish(1, b"%d" % priority, priority=priority)
        quick.take()
    events = slow.take()
    assert [data for *_, data in events] == [b"", b"1", b"1", b"1", b"1"]
    assert events[0][:3] == (1, 1, evt.EVENT_ID_LOST)
    assert cluster[1].evt.counters()["lost_events"] == 6
    slow.publish(1, b"next")
    assert slow.data() == [b"next"]


def test_the_notice_has_the_pattern_of_the_specification() -> None:
    cluster = Cluster(1, queue_events=u32(1))
    program = listener(cluster, 1)
    program.publish(1)
    program.publish(1)
    answer = program.call(pack(evt.EVT_TAKE_REQUEST, EvtRequest.EVENTS_TAKE, 1, 0))
    ((_, event),) = evt.unpack_taken(answer)
    assert evt.unpack_patterns(event, evt.EVT_EVENT.unpack(event)) == [b"SA_EVT_LOST_EVENT_PATTERN\0"]


def test_queues_are_bounded_in_bytes() -> None:
    cluster = Cluster(1, queue_bytes=u32(10_000))
    program = listener(cluster, 1)
    for _ in range(20):
        program.publish(1, bytes(1000))
    assert len(program.take()) == 10  # nine, and the notice
    program.publish(1, bytes(20_000))
    assert len(program.take()) == 1  # one always fits


def test_all_programs_together_have_a_limit() -> None:
    cluster = Cluster(1, clients_bytes=u32(100_000))
    programs = [listener(cluster, 1, b"%d" % n) for n in range(4)]
    for _ in range(10):
        for program in programs:
            program.publish(1, bytes(5000))
    budget = cluster[1].evt.programs.budget
    assert budget.used < 102_000
    assert sum(len(program.take()) for program in programs) < 25
    for program in programs:
        program.exit()
    assert budget.used == 0


def test_retained_events_are_not_lost_to_late_subscribers_for_want_of_room() -> None:
    cluster = Cluster(1, queue_events=u32(2))
    publisher = cluster[1].program()
    publisher.open(1)
    for _ in range(10):
        publisher.publish(1, retention=10 * SECOND)
    assert len(listener(cluster, 1).take_all()) == 10


# Limits.


def test_limits_of_the_configuration() -> None:
    cluster = Cluster(1, channels=u32(2), opens=u32(3), retained_events=u32(1), retained_bytes=u32(1000))
    program = cluster[1].program()
    assert [program.open(n, b"%d" % n) for n in (1, 2, 3)] == [CsError.OK, CsError.OK, CsError.NO_RESOURCES]
    assert [program.open(n, b"1") for n in (3, 4)] == [CsError.OK, CsError.NO_RESOURCES]
    assert program.error(publish_request(1, bytes(1000), retention=1)) is CsError.NO_RESOURCES
    program.publish(1, retention=SECOND)
    assert program.error(publish_request(1, retention=1)) is CsError.NO_RESOURCES
    assert any("evt.channels" in line for line in cluster[1].context.lines)
    assert any("evt.retained_events" in line for line in cluster[1].context.lines)


def test_limits_that_nodes_keep_together(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("aisexec.services.evt.engine.EVT_RETAINED_EVENTS_MAX", 2)
    monkeypatch.setattr("aisexec.services.evt.engine.EVT_CHANNELS_MAX", 1)
    cluster = Cluster(1, 2)
    program = listener(cluster, 1)
    for _ in range(3):
        program.publish(1, retention=10 * SECOND)
    assert len(program.take_all()) == 3
    assert cluster.agreed(lambda evt: (len(evt.retained), evt.retained.digest))[0] == 2
    assert program.open(2, b"second") is CsError.NO_RESOURCES


# Event ids.


def test_a_restarted_node_does_not_use_ids_again() -> None:
    ids = EventIds(5)
    first = [ids.next(10**18) for _ in range(3)]
    assert first == [first[0], first[0] + 1, first[0] + 2]
    assert EventIds(5).next(10**18 + 10**9) > first[-1]
    behind = EventIds(5)
    behind.seen(first[-1])
    assert behind.next(0) == first[-1] + 1
    assert EventIds(6).next(10**18) >> SERIAL_BITS != first[0] >> SERIAL_BITS


def test_ids_are_reserved_for_a_program_that_publishes_more_than_once() -> None:
    cluster = Cluster(1)
    program, other = listener(cluster, 1), listener(cluster, 1, b"other")
    answers = [evt.EVT_PUBLISH_RESPONSE.unpack(program.call(publish_request(1))) for _ in range(3)]
    first = answers[0].event_id
    assert [(answer.event_id - first, answer.reserved) for answer in answers] == [(0, 0), (1, 16), (18, 256)]
    for event_id in (first + 19, first + 21):  # one may be left out
        program.send(silent_request(1, event_id))
    cluster.run()
    assert [event[2] - first for event in program.take()] == [0, 1, 18, 19, 21]
    assert not cluster[1].context.closed
    program.exit()
    assert other.publish(1) == first + 22
    for event_id in (first + 19, first + 500, 0):
        other.send(silent_request(1, event_id))
    assert len(cluster[1].context.closed) == 3


def silent_request(channel: int, event_id: int) -> bytes:
    return publish_request(channel, event_id=event_id, call=EvtRequest.PUBLISH_SILENTLY)


# Members that say what cannot be.


def test_messages_that_cannot_be_are_anomalies() -> None:
    cluster = Cluster(1)
    program = listener(cluster, 1)
    program.send(publish_request(1, b"data", patterns=[b"p"], retention=SECOND))
    (good,) = cluster[1].context.sent[cluster[1].read :]
    broken = bytearray(good)
    broken[evt.EVT_EVENT.offset_of("data_size") + 24] += 1
    with pytest.raises(AnomalyError):
        cluster[1].deliver(1, bytes(broken))
    name = bytearray(pack_named(PUBLISH, ChannelKey(b"news", 0)))
    name[-258:-256] = b"\xff\xff"
    for function in (1, 2, 3):
        with pytest.raises(AnomalyError):
            cluster[1].evt.messages()[function].handler(1, bytes(name))
    assert limits.EVT_CHANNELS_MAX > 1
    assert {RETAINED, STATE} <= set(cluster[1].evt.messages())


# Rings that change.


def test_partitions_add_up_their_retained_events() -> None:
    cluster = Cluster(1, 2, 3)
    left, right = listener(cluster, 1), listener(cluster, 3)
    left.publish(1, b"before", retention=100 * SECOND)
    cluster.rings((1, 2), (3,))
    left.publish(1, b"left", retention=100 * SECOND)
    right.publish(1, b"right", retention=100 * SECOND)
    left.publish(1, b"not retained")
    cluster.rings((1, 2, 3))
    assert cluster.agreed(lambda evt: evt.retained.digest)
    assert left.data() == [b"right", b"before", b"left", b"not retained"]
    assert right.data() == [b"left", b"before", b"right"]
    assert sorted(listener(cluster, 2).data()) == [b"before", b"left", b"right"]


def test_a_merge_does_not_bring_back_what_was_cleared_or_has_expired() -> None:
    cluster = Cluster(1, 2)
    one, two = listener(cluster, 1), listener(cluster, 2)
    event_id = one.publish(1, b"cleared", retention=100 * SECOND)
    one.publish(1, b"expired", retention=SECOND)
    cluster.rings((1,), (2,))
    assert two.clear(1, event_id) is CsError.OK
    cluster[1].context.pass_time(2)  # the clock of node 2 is slow
    cluster.run()
    assert (len(cluster[1].evt.retained), len(cluster[2].evt.retained)) == (1, 1)
    cluster.rings((1, 2))
    assert cluster.agreed(lambda evt: (len(evt.retained), evt.retained.digest))[0] == 0
    assert listener(cluster, 1).data() == []
    assert two.data() == [b"cleared", b"expired"]


@pytest.mark.parametrize("clearing", [1, 2])
def test_an_old_event_that_is_cleared_stays_away(monkeypatch: pytest.MonkeyPatch, clearing: int) -> None:
    """More events that are younger have ended than nodes remember together."""
    monkeypatch.setattr("aisexec.services.evt.engine.EVT_FORGOTTEN_MAX", 4)
    cluster = Cluster(1, 2)
    program = listener(cluster, clearing)
    old = program.publish(1, b"old", retention=100 * SECOND)
    for _ in range(4):
        assert program.clear(1, program.publish(1, retention=100 * SECOND)) is CsError.OK
    program.take_all()
    cluster.rings((1,), (2,))
    assert program.clear(1, old) is CsError.OK
    cluster.rings((1, 2))
    cluster[clearing].context.pass_time(0)
    cluster.run()
    assert program.data() == []
    assert cluster.agreed(lambda evt: (len(evt.retained), evt.retained.digest))[0] == 0


def test_what_is_cleared_while_a_node_still_lacks_it_is_gone_everywhere() -> None:
    cluster = Cluster(1, 2)
    program = listener(cluster, 1)
    first = [program.publish(1, bytes(1000), retention=100 * SECOND) for _ in range(100)]
    cluster.restart(2)
    cluster[1].context.room = 4  # for the synchronisation, and a part
    cluster.rings((1, 2))
    assert 0 < len(cluster[2].evt.retained) < 100
    cluster[1].context.room = 1
    assert program.clear(1, first[-1]) is CsError.OK
    cluster[1].context.room = 100
    cluster[1].evt.token_passed()
    cluster.run()
    assert cluster.agreed(lambda evt: (len(evt.retained), evt.retained.digest))[0] == 99
    assert program.clear(1, first[-1]) is CsError.NOT_EXIST


def test_what_is_over_just_when_partitions_merge_is_gone_everywhere() -> None:
    cluster = Cluster(1, 2, 3)
    cluster.rings((1,), (2, 3))
    listener(cluster, 2).publish(1, b"short", retention=SECOND)
    for nodeid in (2, 3):
        cluster[nodeid].context.now += 2  # its alarm has not rung yet
    cluster.rings((1, 2, 3))
    assert cluster.agreed(lambda evt: (len(evt.retained), evt.retained.digest))[0] == 0


def test_retention_goes_on_with_the_remaining_time() -> None:
    cluster = Cluster(1, 2)
    listener(cluster, 1).publish(1, b"kept", retention=10 * SECOND)
    cluster.pass_time(6)
    cluster.restart(2)
    cluster.rings((1, 2))
    assert listener(cluster, 2).data() == [b"kept"]
    cluster.rings((2,))
    cluster.pass_time(3)
    assert len(cluster[2].evt.retained) == 1
    cluster.pass_time(2)
    assert len(cluster[2].evt.retained) == 0


def test_a_node_that_joins_gets_everything_in_parts_and_nobody_gets_anything_twice() -> None:
    cluster = Cluster(1, 2)
    old = listener(cluster, 1)
    for _ in range(200):
        old.publish(1, bytes(1000), retention=100 * SECOND)
    cluster.restart(2)
    early = listener(cluster, 2)  # subscribes to a channel of its own that becomes the other one
    before = cluster.messages
    cluster.rings((1, 2))
    assert 6 < cluster.messages - before < 20
    assert len(early.take_all()) == 200
    assert len(old.take_all()) == 200
    assert cluster.agreed(lambda evt: (len(evt.channels), evt.retained.digest))[0] == 1
    before = cluster.messages
    cluster.rings((1, 2))
    assert cluster.messages - before == 2  # all have the same: nothing is sent again


def test_what_dead_nodes_and_programs_had_open_is_gone() -> None:
    cluster = Cluster(1, 2, 3)
    programs = {nodeid: listener(cluster, nodeid) for nodeid in (1, 2, 3)}
    programs[1].unlink()
    cluster.rings((1, 2), (3,))
    programs[2].exit()
    assert cluster[1].evt.channels[ChannelKey(b"news", 0)].users == {1}
    programs[1].exit()
    assert len(cluster[1].evt.channels) == 0
    cluster.restart(3)
    cluster.rings((1, 2, 3))
    assert cluster.agreed(lambda evt: len(evt.channels)) == 0


def test_a_channel_that_one_partition_has_replaced() -> None:
    cluster = Cluster(1, 2)
    one, two = listener(cluster, 1), listener(cluster, 2)
    cluster.rings((1,), (2,))
    two.unlink()
    two.open(2)
    two.subscribe(2)
    cluster.rings((1, 2))
    assert cluster.agreed(lambda evt: evt.channels.linked(b"news")) == ChannelKey(b"news", 1)
    one.publish(1, b"old")
    assert [(channel, data) for channel, _, _, data in two.take()] == [(1, b"old")]


def test_calls_under_way_are_finished_in_the_next_ring() -> None:
    cluster = Cluster(1, 2)
    program, other = listener(cluster, 1), listener(cluster, 2)
    program.send(publish_request(1, b"under way"))
    program.send(open_request(2, b"new"))
    cluster[1].context.answers.clear()
    cluster.rings((1, 2))
    assert len(cluster[1].context.answers) == 1
    assert other.data() == [b"under way"]
    assert program.close(2) is CsError.OK


def waits(engine: Evt) -> bool:
    return engine.wants_token


def test_messages_wait_for_room_in_the_send_queue() -> None:
    cluster = Cluster(1, 2)
    program = listener(cluster, 1)
    program.publish(1, retention=SECOND)
    context, engine = cluster[1].context, cluster[1].evt
    context.room = 0
    assert program.error(publish_request(1)) is CsError.TRY_AGAIN
    assert program.open(2) is CsError.TRY_AGAIN
    cluster.pass_time(2)
    program.close(1)
    assert waits(engine)
    assert context.token_wanted
    context.room = 100
    engine.token_passed()
    cluster.run()
    engine.token_passed()
    cluster.run()
    assert not waits(engine)
    assert cluster.agreed(lambda evt: len(evt.retained)) == 0
    assert cluster.agreed(lambda evt: [channel.users for channel in evt.channels.values()]) == [set()]


def quorate(cluster: Cluster, *nodeids: int) -> None:
    """These have quorum, and no others."""
    for node in cluster.nodes.values():
        node.context.quorate = node.context.nodeid in nodeids
        node.evt.quorum_changed()


def linked(cluster: Cluster) -> list[int]:
    """Generations of the channel that programs find, the same on all nodes."""
    return cluster.agreed(lambda evt: [key.generation for key, one in evt.channels.items() if one.linked])


@pytest.mark.parametrize("in_use", [True, False])
def test_who_had_quorum_says_which_channels_are_linked(in_use: bool) -> None:
    cluster = Cluster(1, 2, 3)
    majority, alone = cluster[1].program(), cluster[3].program()
    assert majority.open(1) == CsError.OK
    cluster.rings((1, 2), (3,))
    quorate(cluster, 1, 2)
    event = majority.publish(1, b"acknowledged", retention=60 * SECOND)
    if not in_use:
        assert majority.close(1) == CsError.OK
    assert alone.unlink() == CsError.OK
    cluster.rings((1, 2, 3))
    assert linked(cluster) == [0]
    assert cluster.agreed(lambda evt: list(evt.retained.ids)) == [event]


def test_what_ended_under_quorum_does_not_come_back() -> None:
    cluster = Cluster(1, 2, 3)
    majority, alone = cluster[1].program(), cluster[3].program()
    assert majority.open(1) == CsError.OK
    cluster.rings((1, 2), (3,))
    quorate(cluster, 1, 2)
    assert majority.close(1) == majority.unlink() == CsError.OK
    assert alone.open(1) == CsError.OK
    cluster.rings((1, 2, 3))
    assert linked(cluster) == []
    assert majority.open(2) == CsError.OK
    assert linked(cluster) == [1], "another one than the program on node 3 has open"
    assert alone.close(1) == CsError.OK
    assert cluster.agreed(lambda evt: len(evt.channels)) == 1


def test_a_channel_replaced_without_quorum() -> None:
    cluster = Cluster(1, 2, 3)
    majority, alone = cluster[1].program(), cluster[3].program()
    assert majority.open(1) == alone.open(1) == CsError.OK
    cluster.rings((1, 2), (3,))
    quorate(cluster, 1, 2)
    assert alone.unlink() == alone.open(2) == CsError.OK
    cluster.rings((1, 2, 3))
    assert linked(cluster) == [0]


def test_without_quorum_what_is_in_use_stays() -> None:
    cluster = Cluster(1, 2, 3)
    one, three = cluster[1].program(), cluster[3].program()
    assert one.open(1) == CsError.OK
    cluster.rings((1, 2), (3,))
    assert one.close(1) == one.unlink() == three.open(1) == CsError.OK
    cluster.rings((1, 2, 3))
    assert linked(cluster) == [0]


def test_a_node_of_the_first_release_knows_nothing_of_quorum() -> None:
    cluster = Cluster(1, 2, 3)
    majority, alone = cluster[1].program(), cluster[3].program()
    assert majority.open(1) == CsError.OK
    cluster.rings((1, 2), (3,))
    quorate(cluster, 1, 2)
    assert alone.open(1) == alone.unlink() == CsError.OK
    cluster[3].first_release = True
    cluster.rings((1, 2, 3))
    assert linked(cluster) == []
    assert alone.close(1) == majority.close(1) == CsError.OK
    assert cluster.agreed(lambda evt: len(evt.channels.ended)) == 0


def test_a_channel_unlinked_in_the_moment_of_the_break() -> None:
    """Only its own node has heard of it, and answers when it is sure to stay."""
    cluster = Cluster(1, 2, 3)
    majority, alone = cluster[1].program(), cluster[3].program()
    assert majority.open(1) == CsError.OK
    alone.send(unlink_request())
    cluster.break_off(3)
    assert not cluster[3].context.answers
    quorate(cluster, 1, 2)
    cluster.rings((1, 2, 3))
    assert [RESPONSE_HEADER.unpack(answer).error for _, answer in cluster[3].context.answers] == [CsError.OK]
    assert linked(cluster) == []


def test_a_program_that_is_gone_does_not_unlink_again() -> None:
    cluster = Cluster(1, 2)
    one, two = cluster[1].program(), cluster[2].program()
    assert one.open(1) == CsError.OK
    two.send(unlink_request())
    cluster.break_off(2)
    two.exit()
    cluster.rings((1,), (2,))
    cluster.rings((1, 2))
    assert not cluster[2].context.answers
