"""The event service as clients on several nodes see it."""

from __future__ import annotations

import pytest

from aisexec.icmap import u32
from aisexec.services.base.service import AnomalyError
from aisexec.services.data.evt import limits
from aisexec.services.data.evt.codec import Function, pack_channel_message
from aisexec.services.data.evt.engine import Evt
from aisexec.services.data.evt.events import SERIAL_BITS, EventIds, matches
from aisexec.services.data.evt.messages import ChannelKey, Release
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import evt
from aisexec_ipc.layouts.evt import EvtFilterType, EvtNotice, EvtOpenFlag, EvtRequest
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.harness.function_calls import function_calls
from tests.unit.services.data.evt.support import (
    BOTH,
    SECOND,
    Cluster,
    FakeClient,
    open_request,
    pack,
    publish_request,
    unlink_request,
)

PREFIX, SUFFIX, EXACT, ALL = EvtFilterType


def listener(cluster: Cluster, nodeid: int, name: bytes = b"news") -> FakeClient:
    client = cluster[nodeid].client()
    assert client.open(1, name) is CsError.OK
    assert client.subscribe(1) is CsError.OK
    return client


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
def test_each_filter_applies_to_the_pattern_at_its_position(
    filters: list[tuple[int, bytes]], patterns: list[bytes], expected: bool
) -> None:
    assert matches(filters, patterns) is expected


# Channels.


def test_events_reach_subscribers_on_all_nodes() -> None:
    cluster = Cluster(1, 2, 3)
    programs = [listener(cluster, nodeid) for nodeid in (1, 2, 3)]
    event_id = programs[1].publish(1, b"hello", patterns=[b"greeting"])
    assert [client.take() for client in programs] == [[(1, 1, event_id, b"hello")]] * 3


def test_channel_must_be_created_before_it_is_opened() -> None:
    cluster = Cluster(1, 2)
    one, two = cluster[1].client(), cluster[2].client()
    assert two.open(1, flags=EvtOpenFlag.SUBSCRIBER) is CsError.NOT_EXIST
    assert one.open(1) is CsError.OK
    assert two.open(1, flags=EvtOpenFlag.SUBSCRIBER) is CsError.OK
    assert one.open(1) is CsError.INVALID_PARAM
    assert one.open(2, flags=8) is CsError.BAD_FLAGS
    assert one.open(2, b"") is CsError.INVALID_PARAM
    assert one.close(2) is CsError.BAD_HANDLE


def test_channel_still_exists_after_the_last_close() -> None:
    cluster = Cluster(1, 2)
    one, two = cluster[1].client(), cluster[2].client()
    one.open(1)
    assert one.close(1) is CsError.OK
    assert two.open(1, flags=EvtOpenFlag.PUBLISHER) is CsError.OK


def test_an_unlinked_channel_lives_until_the_last_close() -> None:
    cluster = Cluster(1, 2)
    old, other = listener(cluster, 1), listener(cluster, 2)
    assert other.unlink() is CsError.OK
    assert other.unlink() is CsError.NOT_EXIST
    assert other.open(2, flags=EvtOpenFlag.SUBSCRIBER) is CsError.NOT_EXIST
    assert other.open(2) is CsError.OK  # a new channel with the same name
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
    client = cluster[1].client()
    request = open_request(7, b"news", BOTH, EvtRequest.CHANNEL_OPEN_ASYNC, 99)
    assert client.error(request) is CsError.OK
    (notice,) = client.notices(EvtNotice.CHANNEL_OPENED)
    opened = evt.EVT_OPENED_NOTICE.unpack(notice)
    assert (opened.error, opened.channel, opened.invocation) == (CsError.OK, 7, 99)
    assert client.subscribe(7) is CsError.OK
    missing = open_request(8, b"?", EvtOpenFlag.SUBSCRIBER, EvtRequest.CHANNEL_OPEN_ASYNC, 100)
    assert client.error(missing) is CsError.OK
    opened = evt.EVT_OPENED_NOTICE.unpack(client.notices(EvtNotice.CHANNEL_OPENED)[1])
    assert (opened.error, opened.invocation) == (CsError.NOT_EXIST, 100)


def test_an_abandoned_open_leaves_nothing() -> None:
    cluster = Cluster(1, 2)
    client = cluster[1].client()
    abandon = pack(evt.EVT_CHANNEL_REQUEST, EvtRequest.CHANNEL_ABANDON, 1)
    client.send(open_request(1, b"news"))
    client.send(abandon)
    (answer,) = cluster[1].context.answers
    assert RESPONSE_HEADER.unpack(answer[1]).error == CsError.TIMEOUT
    cluster.run()
    assert client.open(1) is CsError.OK
    client.send(abandon)
    cluster.run()
    assert client.close(1) is CsError.BAD_HANDLE
    assert not cluster.agreed(lambda evt: evt.channels[ChannelKey(b"news", 0)].users)


def test_close_does_not_release_a_channel_that_another_client_is_opening() -> None:
    cluster = Cluster(1, 2)
    one, two = listener(cluster, 1), cluster[1].client()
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


@pytest.mark.parametrize(
    ("count", "size", "expected"),
    [
        (1024, 64, CsError.OK),
        (1025, 0, CsError.NO_RESOURCES),
        (1, 65536, CsError.OK),
        (1, 65537, CsError.NO_RESOURCES),
        (1024, 65, CsError.NO_RESOURCES),
    ],
)
def test_too_many_filters_are_refused_and_the_client_stays(count: int, size: int, expected: CsError) -> None:
    cluster = Cluster(1)
    client = cluster[1].client()
    client.open(1, flags=EvtOpenFlag.SUBSCRIBER | EvtOpenFlag.CREATE)
    assert client.subscribe(1, filters=[(EXACT, b"x" * size)] * count) is expected
    assert client.subscribe(1, subscription=2) is CsError.OK


def test_access_modes_and_bad_arguments() -> None:
    cluster = Cluster(1)
    client = cluster[1].client()
    client.open(1, flags=EvtOpenFlag.PUBLISHER | EvtOpenFlag.CREATE)
    client.open(2, flags=EvtOpenFlag.SUBSCRIBER)
    assert client.subscribe(1) is CsError.ACCESS
    assert client.subscribe(3) is CsError.BAD_HANDLE
    assert client.subscribe(2, filters=[(5, b"")]) is CsError.INVALID_PARAM
    assert client.subscribe(2) is CsError.OK
    assert client.subscribe(2) is CsError.EXIST
    assert client.unsubscribe(2, 9) is CsError.NOT_EXIST
    assert client.error(publish_request(2)) is CsError.ACCESS
    assert client.error(publish_request(3)) is CsError.BAD_HANDLE
    assert client.error(publish_request(1, priority=4)) is CsError.INVALID_PARAM
    assert client.error(publish_request(1, retention=-1)) is CsError.INVALID_PARAM
    assert client.error(publish_request(1, bytes(65537))) is CsError.TOO_BIG
    assert client.publish(1, bytes(65536))
    assert client.clear(1, 1000) is CsError.INVALID_PARAM
    assert client.clear(1, 5000) is CsError.NOT_EXIST


def test_malformed_request_closes_the_connection() -> None:
    cluster = Cluster(1)
    client = listener(cluster, 1)
    client.send(publish_request(1, b"abc")[:-1])
    client.send(pack(evt.EVT_SUBSCRIBE_REQUEST, EvtRequest.SUBSCRIBE, 1, 2, 3))
    assert len(cluster[1].context.closed) == 2


def test_urgent_events_come_first() -> None:
    cluster = Cluster(1)
    client = listener(cluster, 1)
    for priority in (3, 1, 2, 0, 1):
        client.publish(1, b"%d" % priority, priority=priority)
    assert len(client.notices(EvtNotice.AVAILABLE)) == 1
    assert [event[3] for event in client.take(1)] == [b"0"]
    assert len(client.notices(EvtNotice.AVAILABLE)) == 2  # more events are queued
    assert client.data() == [b"1", b"1", b"2", b"3"]
    assert len(client.notices(EvtNotice.AVAILABLE)) == 2


def test_batch_is_limited_in_bytes_but_has_at_least_one_event() -> None:
    cluster = Cluster(1)
    client = listener(cluster, 1)
    for _ in range(3):
        client.publish(1, bytes(1000))
    assert len(client.take(size=10)) == 1
    assert len(client.take(size=3000)) == 2


def test_batch_ends_before_an_event_that_another_subscription_could_want() -> None:
    cluster = Cluster(1)
    client = listener(cluster, 1)
    for retention in (0, 0, SECOND, 0, 0):
        client.publish(1, retention=retention)
    assert [len(client.take()) for _ in range(3)] == [2, 3, 0]
    client.subscribe(1, 2)
    client.publish(1)
    client.publish(1)
    assert [len(client.take()) for _ in range(3)] == [1, 1, 0]


def test_an_event_comes_once_for_each_open_channel() -> None:
    cluster = Cluster(1)
    client = listener(cluster, 1)
    client.subscribe(1, 2)
    client.open(2)
    client.subscribe(2, 3)
    client.publish(1)
    assert [event[:2] for event in client.take()] == [(1, 1), (2, 3)]


def test_unsubscribe_drops_queued_events_without_another_subscription() -> None:
    cluster = Cluster(1)
    client = cluster[1].client()
    client.open(1)
    client.subscribe(1, 1, [(PREFIX, b"a")])
    client.subscribe(1, 2, [(SUFFIX, b"z")])
    client.publish(1, b"only first", patterns=[b"a"])
    client.publish(1, b"both", patterns=[b"az"])
    assert client.unsubscribe(1, 1) is CsError.OK
    assert [(event[1], event[3]) for event in client.take()] == [(2, b"both")]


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


def test_retained_event_dropped_by_unsubscribe_goes_to_the_next_subscription() -> None:
    cluster = Cluster(1)
    client = listener(cluster, 1)
    client.publish(1, b"kept", retention=10 * SECOND)
    client.unsubscribe(1)
    client.subscribe(1)
    assert client.data() == [b"kept"]


def test_retention_ends_everywhere() -> None:
    cluster = Cluster(1, 2)
    client = listener(cluster, 2)
    client.publish(1, b"short", retention=SECOND)
    client.publish(1, b"long", retention=3 * SECOND)
    client.publish(1, b"for ever", retention=2**63 - 1)
    cluster.pass_time(2)
    assert cluster.agreed(lambda evt: len(evt.retained)) == 2
    assert listener(cluster, 1).data() == [b"long", b"for ever"]
    cluster.pass_time(2)
    assert listener(cluster, 1).data() == [b"for ever"]
    cluster.pass_time(10**6)
    assert listener(cluster, 1).data() == [b"for ever"]


def test_next_coordinator_expires_events_when_the_lowest_node_is_gone() -> None:
    cluster = Cluster(1, 2, 3)
    listener(cluster, 3).publish(1, retention=SECOND)
    cluster.rings((1,), (2, 3))
    cluster.pass_time(2)
    assert cluster.agreed(lambda evt: len(evt.retained)) == 0


def test_clearing_the_retention_time() -> None:
    cluster = Cluster(1, 2)
    client, other = listener(cluster, 1), listener(cluster, 2, b"other")
    event_id = client.publish(1, b"kept", retention=10 * SECOND)
    assert other.clear(1, event_id) is CsError.NOT_EXIST  # on another channel
    assert client.clear(1, event_id) is CsError.OK
    assert client.clear(1, event_id) is CsError.NOT_EXIST
    assert client.data() == [b"kept"]
    assert listener(cluster, 2).data() == []


def test_retained_events_are_deleted_with_their_channel() -> None:
    cluster = Cluster(1, 2)
    client = listener(cluster, 1)
    client.publish(1, retention=10 * SECOND)
    client.unlink()
    assert cluster.agreed(lambda evt: len(evt.retained)) == 1
    client.exit()
    assert cluster.agreed(lambda evt: (len(evt.retained), len(evt.channels))) == (0, 0)


# Slow subscribers.

UNFETCHED = 70.0
"""After these seconds without a fetch, a queue may not exceed its own limits."""


def test_slow_subscriber_loses_the_least_urgent_events_and_is_notified() -> None:
    cluster = Cluster(1, queue_events=u32(4))
    slow, quick = listener(cluster, 1), listener(cluster, 1)
    for priority in (2, 2, 3, 3, 1, 3, 1, 1, 1, 1):
        slow.publish(1, b"%d" % priority, priority=priority)
        quick.take()
        cluster.pass_time(UNFETCHED)
    events = slow.take()
    assert [data for *_, data in events] == [b"", b"1", b"1", b"1", b"1"]
    assert events[0][:3] == (1, 1, evt.EVENT_ID_LOST)
    assert cluster[1].evt.counters()["lost_events"] == 6
    slow.publish(1, b"next")
    assert slow.data() == [b"next"]


def test_lost_event_notice_has_the_specified_pattern() -> None:
    cluster = Cluster(1, queue_events=u32(1))
    client = listener(cluster, 1)
    client.publish(1)
    cluster.pass_time(UNFETCHED)
    client.publish(1)
    answer = client.call(pack(evt.EVT_TAKE_REQUEST, EvtRequest.EVENTS_TAKE, 1, 0))
    ((_, event),) = evt.unpack_taken(answer)
    assert evt.unpack_patterns(event, evt.EVT_EVENT.unpack(event)) == [b"SA_EVT_LOST_EVENT_PATTERN\0"]


def test_queues_are_bounded_in_bytes() -> None:
    cluster = Cluster(1, queue_bytes=u32(10_000))
    client = listener(cluster, 1)
    for _ in range(20):
        client.publish(1, bytes(1000))
        cluster.pass_time(UNFETCHED)
    assert len(client.take()) == 10  # nine events and the lost-event notice
    client.publish(1, bytes(20_000))
    assert len(client.take()) == 1  # an empty queue accepts an event of any size


def test_all_clients_share_one_memory_budget() -> None:
    cluster = Cluster(1, clients_bytes=u32(100_000))
    programs = [listener(cluster, 1, b"%d" % n) for n in range(4)]
    for _ in range(10):
        for client in programs:
            client.publish(1, bytes(5000))
    budget = cluster[1].evt.connections.budget
    assert budget.used < 102_000
    assert sum(len(client.take()) for client in programs) < 25
    for client in programs:
        client.exit()
    assert budget.used == 0


def test_queue_limits_do_not_apply_to_replayed_events() -> None:
    cluster = Cluster(1, queue_events=u32(2))
    publisher = cluster[1].client()
    publisher.open(1)
    for _ in range(10):
        publisher.publish(1, retention=10 * SECOND)
    assert len(listener(cluster, 1).take_all()) == 10


# Limits.


def test_configured_limits_are_enforced_and_logged() -> None:
    cluster = Cluster(1, channels=u32(2), opens=u32(3), retained_events=u32(1), retained_bytes=u32(1000))
    client = cluster[1].client()
    assert [client.open(n, b"%d" % n) for n in (1, 2, 3)] == [CsError.OK, CsError.OK, CsError.NO_RESOURCES]
    assert [client.open(n, b"1") for n in (3, 4)] == [CsError.OK, CsError.NO_RESOURCES]
    assert client.error(publish_request(1, bytes(1000), retention=1)) is CsError.NO_RESOURCES
    client.publish(1, retention=SECOND)
    assert client.error(publish_request(1, retention=1)) is CsError.NO_RESOURCES
    assert any("evt.channels" in line for line in cluster[1].context.lines)
    assert any("evt.retained_events" in line for line in cluster[1].context.lines)


def test_cluster_wide_limits_apply_on_all_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("aisexec.services.data.evt.engine.EVT_RETAINED_EVENTS_MAX", 2)
    monkeypatch.setattr("aisexec.services.data.evt.engine.EVT_CHANNELS_MAX", 1)
    cluster = Cluster(1, 2)
    client = listener(cluster, 1)
    for _ in range(3):
        client.publish(1, retention=10 * SECOND)
    assert len(client.take_all()) == 3
    assert cluster.agreed(lambda evt: (len(evt.retained), evt.retained.digest))[0] == 2
    assert client.open(2, b"second") is CsError.NO_RESOURCES


# Event ids.


def test_restarted_node_does_not_reuse_event_ids() -> None:
    ids = EventIds(5)
    first = [ids.next(10**18) for _ in range(3)]
    assert first == [first[0], first[0] + 1, first[0] + 2]
    assert EventIds(5).next(10**18 + 10**9) > first[-1]
    behind = EventIds(5)
    behind.seen(first[-1])
    assert behind.next(0) == first[-1] + 1
    assert EventIds(6).next(10**18) >> SERIAL_BITS != first[0] >> SERIAL_BITS


def test_ids_are_reserved_for_a_client_that_publishes_repeatedly() -> None:
    cluster = Cluster(1)
    client, other = listener(cluster, 1), listener(cluster, 1, b"other")
    answers = [evt.EVT_PUBLISH_RESPONSE.unpack(client.call(publish_request(1))) for _ in range(3)]
    first = answers[0].event_id
    assert [(answer.event_id - first, answer.reserved) for answer in answers] == [(0, 0), (1, 16), (18, 256)]
    for event_id in (first + 19, first + 21):  # a client may skip an id
        client.send(silent_request(1, event_id))
    cluster.run()
    assert [event[2] - first for event in client.take()] == [0, 1, 18, 19, 21]
    assert not cluster[1].context.closed
    client.exit()
    assert other.publish(1) == first + 22
    for event_id in (first + 19, first + 500, 0):
        other.send(silent_request(1, event_id))
    assert len(cluster[1].context.closed) == 3


def silent_request(channel: int, event_id: int) -> bytes:
    return publish_request(channel, event_id=event_id, call=EvtRequest.PUBLISH_SILENTLY)


# Malformed messages from members.


def test_malformed_messages_are_anomalies() -> None:
    cluster = Cluster(1)
    client = listener(cluster, 1)
    client.send(publish_request(1, b"data", patterns=[b"p"], retention=SECOND))
    (good,) = cluster[1].context.sent[cluster[1].read :]
    broken = bytearray(good)
    broken[evt.EVT_EVENT.offset_of("data_size") + 24] += 1
    with pytest.raises(AnomalyError):
        cluster[1].deliver(1, bytes(broken))
    name = bytearray(pack_channel_message(Release(ChannelKey(b"news", 0))))
    name[-258:-256] = b"\xff\xff"
    for function in (1, 2, 3):
        with pytest.raises(AnomalyError):
            cluster[1].evt.messages()[function].handler(1, bytes(name))
    assert limits.EVT_CHANNELS_MAX > 1
    assert {Function.RETAINED, Function.STATE} <= set(cluster[1].evt.messages())


# Membership changes.

NOTICE = b""
"""The data of the lost-event notice that follows a merge."""


def notices(client: FakeClient) -> int:
    return [event_id for _, _, event_id, _ in client.take_all()].count(evt.EVENT_ID_LOST)


def test_subscribers_of_both_partitions_are_told_once_after_a_merge() -> None:
    cluster = Cluster(1, 2, 3)
    clients = [listener(cluster, nodeid) for nodeid in (1, 2, 3)]
    cluster.rings((1, 2), (3,))
    assert [notices(client) for client in clients] == [0, 0, 0]
    cluster.rings((1, 2, 3))
    assert [notices(client) for client in clients] == [1, 1, 1]
    cluster.rings((1, 2, 3))
    assert [notices(client) for client in clients] == [0, 0, 0]


def test_subscriber_is_told_although_the_publisher_and_its_node_have_gone() -> None:
    cluster = Cluster(1, 2, 3)
    client = listener(cluster, 1)
    cluster.rings((1,), (2, 3))
    publisher = listener(cluster, 2)
    publisher.publish(1, b"missed")
    publisher.unlink()
    publisher.exit()
    cluster.rings((1, 3), (2,))
    assert notices(client) == 1


def test_restarted_node_alarms_no_subscriber() -> None:
    cluster = Cluster(1, 2, 3)
    clients = [listener(cluster, nodeid) for nodeid in (1, 2)]
    cluster.restart(3)
    cluster.rings((1, 2))
    cluster.rings((1, 2, 3))
    assert [notices(client) for client in clients] == [0, 0]


def test_subscriber_is_told_when_a_node_returns_that_was_cut_off_and_has_restarted() -> None:
    cluster = Cluster(1, 2, 3)
    client = listener(cluster, 1)
    cluster[1].evt.on_configuration(Configuration(True, (1, 2), (3,), (), RingId(1, 8), failed=(3,)))
    cluster.rings((1, 2), (3,))
    listener(cluster, 3).publish(1, b"missed")
    cluster.restart(3)
    assert notices(client) == 0
    cluster.rings((1, 2, 3))
    assert notices(client) == 1
    cluster.rings((1, 2, 3))
    assert notices(client) == 0


def test_channel_that_the_other_partition_lacks_gets_no_notice() -> None:
    cluster = Cluster(1, 2)
    cluster.rings((1,), (2,))
    client = listener(cluster, 1)
    cluster.rings((1, 2))
    assert notices(client) == 0


def test_merge_unites_the_retained_events_of_partitions() -> None:
    cluster = Cluster(1, 2, 3)
    left, right = listener(cluster, 1), listener(cluster, 3)
    left.publish(1, b"before", retention=100 * SECOND)
    cluster.rings((1, 2), (3,))
    left.publish(1, b"left", retention=100 * SECOND)
    right.publish(1, b"right", retention=100 * SECOND)
    left.publish(1, b"not retained")
    cluster.rings((1, 2, 3))
    assert cluster.agreed(lambda evt: evt.retained.digest)
    assert left.data() == [NOTICE, b"right", b"before", b"left", b"not retained"]
    assert right.data() == [NOTICE, b"left", b"before", b"right"]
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
    assert two.data() == [NOTICE, b"cleared", b"expired"]


@pytest.mark.parametrize("clearing", [1, 2])
def test_cleared_event_too_old_for_a_tombstone_does_not_return(
    monkeypatch: pytest.MonkeyPatch, clearing: int
) -> None:
    """The tombstones are all used up by younger events."""
    monkeypatch.setattr("aisexec.services.data.evt.engine.EVT_TOMBSTONES_MAX", 4)
    cluster = Cluster(1, 2)
    client = listener(cluster, clearing)
    old = client.publish(1, b"old", retention=100 * SECOND)
    for _ in range(4):
        assert client.clear(1, client.publish(1, retention=100 * SECOND)) is CsError.OK
    client.take_all()
    cluster.rings((1,), (2,))
    assert client.clear(1, old) is CsError.OK
    cluster.rings((1, 2))
    cluster[clearing].context.pass_time(0)
    cluster.run()
    assert client.data() == [NOTICE]
    assert cluster.agreed(lambda evt: (len(evt.retained), evt.retained.digest))[0] == 0


def test_event_cleared_during_a_transfer_is_removed_everywhere() -> None:
    cluster = Cluster(1, 2)
    client = listener(cluster, 1)
    first = [client.publish(1, bytes(1000), retention=100 * SECOND) for _ in range(100)]
    cluster.restart(2)
    cluster[1].context.room = 4  # room for the synchronisation and one part
    cluster.rings((1, 2))
    assert 0 < len(cluster[2].evt.retained) < 100
    cluster[1].context.room = 1
    assert client.clear(1, first[-1]) is CsError.OK
    cluster[1].context.room = 100
    cluster[1].evt.on_token_passed()
    cluster.run()
    assert cluster.agreed(lambda evt: (len(evt.retained), evt.retained.digest))[0] == 99
    assert client.clear(1, first[-1]) is CsError.NOT_EXIST


def test_event_that_expires_during_a_merge_is_removed_everywhere() -> None:
    cluster = Cluster(1, 2, 3)
    cluster.rings((1,), (2, 3))
    listener(cluster, 2).publish(1, b"short", retention=SECOND)
    for nodeid in (2, 3):
        cluster[nodeid].context.now += 2  # the expiry timer has not fired yet
    cluster.rings((1, 2, 3))
    assert cluster.agreed(lambda evt: (len(evt.retained), evt.retained.digest))[0] == 0


def test_transferred_event_keeps_its_remaining_retention_time() -> None:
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


def test_joining_node_receives_all_events_in_parts_without_duplicates() -> None:
    cluster = Cluster(1, 2)
    old = listener(cluster, 1)
    for _ in range(200):
        old.publish(1, bytes(1000), retention=100 * SECOND)
    cluster.restart(2)
    early = listener(cluster, 2)  # its own channel is merged with the one of the same name
    before = cluster.messages
    cluster.rings((1, 2))
    assert 6 < cluster.messages - before < 20
    assert early.data() == [NOTICE] + [bytes(1000)] * 200
    assert len(old.take_all()) == 200
    assert cluster.agreed(lambda evt: (len(evt.channels), evt.retained.digest))[0] == 1
    before = cluster.messages
    cluster.rings((1, 2))
    assert cluster.messages - before == 2  # the digests are equal, so nothing is transferred


def test_channels_of_dead_nodes_and_clients_are_released() -> None:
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


def test_channel_recreated_in_one_partition_keeps_the_name() -> None:
    cluster = Cluster(1, 2)
    one, two = listener(cluster, 1), listener(cluster, 2)
    cluster.rings((1,), (2,))
    two.unlink()
    two.open(2)
    two.subscribe(2)
    cluster.rings((1, 2))
    assert cluster.agreed(lambda evt: evt.channels.linked(b"news")) == ChannelKey(b"news", 1)
    one.publish(1, b"old")
    assert [(channel, data) for channel, _, _, data in two.take()] == [(1, NOTICE), (1, b"old")]


def test_calls_in_flight_complete_in_the_next_ring() -> None:
    cluster = Cluster(1, 2)
    client, other = listener(cluster, 1), listener(cluster, 2)
    client.send(publish_request(1, b"under way"))
    client.send(open_request(2, b"new"))
    cluster[1].context.answers.clear()
    cluster.rings((1, 2))
    assert len(cluster[1].context.answers) == 1
    assert other.data() == [b"under way"]
    assert client.close(2) is CsError.OK


def waits(engine: Evt) -> bool:
    return engine.wants_token


def test_messages_wait_for_room_in_the_send_queue() -> None:
    cluster = Cluster(1, 2)
    client = listener(cluster, 1)
    client.publish(1, retention=SECOND)
    context, engine = cluster[1].context, cluster[1].evt
    context.room = 0
    assert client.error(publish_request(1)) is CsError.TRY_AGAIN
    assert client.open(2) is CsError.TRY_AGAIN
    cluster.pass_time(2)
    client.close(1)
    assert waits(engine)
    assert context.token_wanted
    context.room = 100
    engine.on_token_passed()
    cluster.run()
    engine.on_token_passed()
    cluster.run()
    assert not waits(engine)
    assert cluster.agreed(lambda evt: len(evt.retained)) == 0
    assert cluster.agreed(lambda evt: [channel.users for channel in evt.channels.values()]) == [set()]


def quorate(cluster: Cluster, *nodeids: int) -> None:
    """Give quorum to exactly these nodes."""
    for node in cluster.nodes.values():
        node.context.quorate = node.context.nodeid in nodeids
        node.evt.on_quorum_changed()


def linked(cluster: Cluster) -> list[int]:
    """Return the generations of the linked channels, which must be the same on all nodes."""
    return cluster.agreed(lambda evt: [key.generation for key, one in evt.channels.items() if one.linked])


@pytest.mark.parametrize("in_use", [True, False])
def test_quorate_partition_decides_which_channels_are_linked(in_use: bool) -> None:
    cluster = Cluster(1, 2, 3)
    majority, alone = cluster[1].client(), cluster[3].client()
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


def test_channel_deleted_with_quorum_does_not_return() -> None:
    cluster = Cluster(1, 2, 3)
    majority, alone = cluster[1].client(), cluster[3].client()
    assert majority.open(1) == CsError.OK
    cluster.rings((1, 2), (3,))
    quorate(cluster, 1, 2)
    assert majority.close(1) == majority.unlink() == CsError.OK
    assert alone.open(1) == CsError.OK
    cluster.rings((1, 2, 3))
    assert linked(cluster) == []
    assert majority.open(2) == CsError.OK
    assert linked(cluster) == [1], "a different channel from the one that is open on node 3"
    assert alone.close(1) == CsError.OK
    assert cluster.agreed(lambda evt: len(evt.channels)) == 1


def test_channel_recreated_without_quorum_loses_the_name() -> None:
    cluster = Cluster(1, 2, 3)
    majority, alone = cluster[1].client(), cluster[3].client()
    assert majority.open(1) == alone.open(1) == CsError.OK
    cluster.rings((1, 2), (3,))
    quorate(cluster, 1, 2)
    assert alone.unlink() == alone.open(2) == CsError.OK
    cluster.rings((1, 2, 3))
    assert linked(cluster) == [0]


def test_existing_channel_wins_over_a_tombstone_without_quorum() -> None:
    cluster = Cluster(1, 2, 3)
    one, three = cluster[1].client(), cluster[3].client()
    assert one.open(1) == CsError.OK
    cluster.rings((1, 2), (3,))
    assert one.close(1) == one.unlink() == three.open(1) == CsError.OK
    cluster.rings((1, 2, 3))
    assert linked(cluster) == [0]


def test_unlink_during_a_ring_break_is_repeated_after_the_merge() -> None:
    """Only the client's own node delivers the unlink, so it answers only once the result is certain."""
    cluster = Cluster(1, 2, 3)
    majority, alone = cluster[1].client(), cluster[3].client()
    assert majority.open(1) == CsError.OK
    alone.send(unlink_request())
    cluster.break_off(3)
    assert not cluster[3].context.answers
    quorate(cluster, 1, 2)
    cluster.rings((1, 2, 3))
    assert [RESPONSE_HEADER.unpack(answer).error for _, answer in cluster[3].context.answers] == [CsError.OK]
    assert linked(cluster) == []


def test_unlink_of_a_departed_client_is_not_repeated() -> None:
    cluster = Cluster(1, 2)
    one, two = cluster[1].client(), cluster[2].client()
    assert one.open(1) == CsError.OK
    two.send(unlink_request())
    cluster.break_off(2)
    two.exit()
    cluster.rings((1,), (2,))
    cluster.rings((1, 2))
    assert not cluster[2].context.answers


def test_exit_of_a_subscriber_examines_each_unread_event_once() -> None:
    channels, events = 100, 2000
    cluster = Cluster(1)
    cluster[1].context.room = 2 * (channels + events)
    client = cluster[1].client()
    for number in range(1, channels + 1):
        assert client.open(number, b"%d" % number) is client.subscribe(number) is CsError.OK
    for number in range(events):
        client.publish(1 + number % channels)
    assert cluster[1].evt.counters()["waiting_events"] == events
    with function_calls("aisexec") as calls:
        cluster[1].evt.on_disconnected(client.client)
        while not cluster[1].context.slices.is_idle:
            cluster[1].context.pass_time(0.01)
    assert calls.total() < 5 * events + 30 * channels
    assert cluster[1].evt.counters()["clients_bytes"] == 0
