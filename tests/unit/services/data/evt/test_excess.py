"""A subscriber's queue buffers a burst, and no publisher waits for it. All times are virtual."""

from __future__ import annotations

import gc
import math
import tracemalloc
from itertools import pairwise

import pytest

from aisexec.services.data.evt.codec import Function
from aisexec.services.data.evt.messages import ChannelKey
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import evt
from aisexec_ipc.layouts.evt import EvtFilterType, EvtRequest
from tests.conftest import variant
from tests.harness.function_calls import function_calls
from tests.unit.services.data.evt.bursts import Publisher, Stage, Subscriber
from tests.unit.services.data.evt.support import message_of_2_1, pack

pytestmark = pytest.mark.tier("ci")

STOPPED = math.inf
QUEUE = 100
MEMORY = 2**20
"""Most tests use this small queue and this small evt.clients_bytes, to save time."""
LONG = 10_000
EVENT_COST = 436
"""The bytes that an event of 100 bytes is charged in one queue."""


@pytest.fixture
def stage():
    return Stage(queue_events=QUEUE, clients_bytes=MEMORY)


def only(pattern):
    return [(EvtFilterType.EXACT, pattern)]


def burst(stage, count, **options):
    publisher = Publisher(stage, 1, count, **options)
    stage.run(lambda: not publisher.is_busy)
    assert publisher.waited == 0


def drained(stage, subscriber):
    """Fetch all events, and return how many events and notices the subscriber has had."""
    subscriber.seconds = 0.0
    subscriber.free_at = stage.cluster.now
    subscriber.step()
    return subscriber.received, subscriber.notices


def fetch_one(subscriber):
    assert len(subscriber.client.take(1)) == 1
    subscriber.context.answers.clear()


def wait(stage, seconds):
    for _ in range(seconds):
        stage.cluster.pass_time(1.0)


@pytest.mark.parametrize(
    ("count", "size"),
    [(2048, 65_536), variant(200_000, 100), variant(2**27 // 4000 + 1, 4000)],
)
def test_burst_loses_nothing_under_the_default_limits(count, size):
    stage = Stage()
    subscribers = [Subscriber(stage, 2, STOPPED) for _ in range(4)]
    began = stage.cluster.now
    burst(stage, count, size=size, patterns=[b"europe/rome", b"temperature"])
    wait(stage, 61 - round(stage.cluster.now - began))
    assert [drained(stage, subscriber) for subscriber in subscribers] == [(count, 0)] * 4


def test_import_for_a_slow_indexer_delays_no_other_publisher():
    stage = Stage()
    indexer = Subscriber(stage, 2, 0.0006, filters=only(b"import"))
    importer = Publisher(stage, 1, 50_000, patterns=[b"import"])
    web = Publisher(stage, 3, 1000, patterns=[b"web"])
    web.per_step = 1
    stage.finish()
    assert (importer.waited, web.waited) == (0, 0)
    assert (indexer.received, indexer.notices) == (50_000, 0)


@pytest.mark.tier("all")
def test_slow_subscriber_behind_a_relay_costs_the_fast_one_nothing():
    stage = Stage()
    fast, slow = (Subscriber(stage, 3, seconds, name=b"second") for seconds in (0.0, 0.001))
    relay = Subscriber(stage, 2, 0.0)
    relay.replies = Publisher(stage, 2, 0, name=b"second")
    Publisher(stage, 1, 48_000).per_step = 8
    stage.run(lambda: fast.received == 48_000, within=12.5)
    assert relay.replies.waited == 0
    assert [drained(stage, subscriber) for subscriber in (relay, fast, slow)] == [(48_000, 0)] * 3


@pytest.mark.tier("all")
def test_subscribers_that_read_in_batches_delay_no_publisher():
    stage = Stage()
    subscribers = {interval: Subscriber(stage, 2, STOPPED) for interval in (7, 10, 13)}
    publisher = Publisher(stage, 1, 0)
    for second in range(1, 28):
        publisher.left = 2000
        stage.cluster.pass_time(1.0 - stage.publish_all())
        for interval, subscriber in subscribers.items():
            if second % interval == 0:
                drained(stage, subscriber)
                subscriber.seconds = STOPPED
    assert publisher.waited == 0
    assert [drained(stage, subscriber) for subscriber in subscribers.values()] == [(54_000, 0)] * 3


def test_subscriber_that_rarely_gets_the_cpu_loses_nothing():
    stage = Stage()
    subscriber = Subscriber(stage, 2, 40 * 0.0001)
    burst(stage, 40_000)
    for _ in range(30):
        wait(stage, 5)
        subscriber.step()
    assert drained(stage, subscriber) == (40_000, 0)


def test_longer_burst_overflows_at_three_quarters_and_is_reported(stage):
    subscriber = Subscriber(stage, 2, STOPPED)
    burst(stage, 4000)
    assert stage.counter("clients_bytes") == pytest.approx(0.75 * MEMORY, abs=1000)
    assert drained(stage, subscriber) == (4000 - stage.counter("lost_events"), 1)
    assert subscriber.received > 10 * QUEUE


@pytest.mark.parametrize("has_read", [False, True])
def test_excess_is_lost_after_a_minute_without_a_fetch(stage, has_read):
    subscriber = Subscriber(stage, 2, STOPPED, has_read=has_read)
    wait(stage, 100)  # no event waits, so this time does not count
    burst(stage, 1000)
    wait(stage, 61)
    assert stage.counter("lost_events") == 0
    wait(stage, 9)
    burst(stage, 500)
    assert stage.counter("lost_events") == 1500 - QUEUE
    fetch_one(subscriber)  # the notice
    burst(stage, 1000)
    assert drained(stage, subscriber) == (QUEUE + 1000, 0)


def test_one_fetch_a_minute_keeps_the_excess(stage):
    subscriber = Subscriber(stage, 2, STOPPED)
    burst(stage, 1000)
    for _ in range(3):
        wait(stage, 60)
        fetch_one(subscriber)
    assert drained(stage, subscriber) == (997, 0)


def test_long_membership_change_does_not_count_against_a_subscriber(stage):
    subscriber = Subscriber(stage, 2, STOPPED)
    burst(stage, 1000)
    wait(stage, 30)
    stage.cluster.break_off(2)
    wait(stage, 100)
    stage.cluster.rings((1, 2, 3))
    wait(stage, 30)
    assert stage.counter("lost_events") == 0
    wait(stage, 10)
    assert drained(stage, subscriber) == (QUEUE, 1)


def test_queue_with_the_most_bytes_of_excess_loses_first(stage):
    large, small = (Subscriber(stage, 2, STOPPED, name=name) for name in (b"large", b"small"))
    burst(stage, 500, size=1000, name=b"large")
    burst(stage, 700, name=b"small")  # more events than the other, but fewer bytes
    assert drained(stage, small) == (700, 0)
    assert drained(stage, large) == (500 - stage.counter("lost_events"), 1)


def test_stopped_subscriber_gives_way_to_one_that_lags_less(stage):
    stopped, lagging = (Subscriber(stage, 2, STOPPED, name=name) for name in (b"first", b"second"))
    burst(stage, 4000, name=b"first")
    burst(stage, 800, name=b"second")
    assert drained(stage, lagging) == (800, 0)
    assert drained(stage, stopped) == (4000 - stage.counter("lost_events"), 1)


def test_excess_causes_no_loss_within_limits_and_no_refusal(stage):
    Subscriber(stage, 2, STOPPED)
    burst(stage, 4000)
    other = Subscriber(stage, 2, STOPPED, name=b"other")
    burst(stage, QUEUE, size=8000, name=b"other")
    assert MEMORY - 10_000 < stage.counter("clients_bytes") <= MEMORY
    Subscriber(stage, 2, STOPPED, filters=only(bytes(60_000)))
    assert drained(stage, other) == (QUEUE, 0)


def test_lower_limit_is_reached_in_slices_at_the_cost_of_the_excess():
    stage = Stage(queue_events=QUEUE)
    Subscriber(stage, 2, STOPPED)
    burst(stage, LONG)
    connections = stage.cluster[2].evt.connections
    connections.set_limits(connections.limits._replace(clients_bytes=MEMORY))
    other = Subscriber(stage, 2, STOPPED, name=b"other")
    burst(stage, 10, name=b"other")
    assert drained(stage, other) == (10, 0)
    assert stage.counter("lost_events") < 100
    assert largest_step(stage, lambda: stage.counter("clients_bytes") <= 0.75 * MEMORY) < LONG / 4


def largest_step(stage, until):
    """Run the timers of node 2 until a condition holds. Return the most events that one turn has freed."""
    context = stage.cluster[2].context
    end = context.now + 80.0
    charged = [stage.counter("clients_bytes")]
    while not until():
        context.now = context.alarms.next()
        assert context.now < end
        context.alarms.run(context.now)
        charged.append(stage.counter("clients_bytes"))
    return max(before - after for before, after in pairwise(charged)) / EVENT_COST


@pytest.mark.parametrize("ending", ["exit", "close", "unsubscribe", "close and exit", "minute"])
def test_long_queue_is_freed_in_slices(ending):
    stage = Stage(queue_events=QUEUE)
    subscriber = Subscriber(stage, 2, STOPPED)
    burst(stage, LONG)
    with function_calls("aisexec") as calls:
        if "close" in ending:
            request = pack(evt.EVT_CHANNEL_REQUEST, EvtRequest.CHANNEL_CLOSE, 1)
            subscriber.send(EvtRequest.CHANNEL_CLOSE, request)
        if "exit" in ending:
            stage.kill(subscriber)
        if ending == "unsubscribe":
            unsubscribe(subscriber, 1)
    assert calls.total() < 500
    left = (QUEUE + 2) * EVENT_COST if ending == "minute" else 0
    assert largest_step(stage, lambda: stage.counter("clients_bytes") <= left) < LONG / 4
    assert (subscriber.response() is not None) == (ending in ("close", "unsubscribe"))
    assert stage.counter("lost_events") == (LONG - QUEUE if ending == "minute" else 0)


def test_event_for_many_full_queues_costs_a_few_calls_for_each():
    stage = Stage(queue_events=2, clients_bytes=MEMORY)
    subscribers = [Subscriber(stage, 2, STOPPED) for _ in range(60)]
    burst(stage, 60, size=20_000)
    assert stage.counter("lost_events") > 0
    with function_calls("aisexec.services.data.evt") as calls:
        burst(stage, 40, size=20_000)
    assert calls.total() < 40 * len(subscribers) * 60


def test_retained_event_leaves_later_events_on_the_compiled_path():
    stage = Stage()
    subscriber = Subscriber(stage, 2, STOPPED)
    (channel,) = subscriber.client.node.evt.connections.by_client[subscriber.client.client.id].opens.values()
    channel.seen.add(2**63)
    with function_calls("aisexec.services.data.evt.connections") as calls:
        burst(stage, 1000)
    assert calls.total() < 100
    assert drained(stage, subscriber) == (1000, 0)


def unsubscribe(subscriber, subscription):
    request = pack(evt.EVT_UNSUBSCRIBE_REQUEST, EvtRequest.UNSUBSCRIBE, 1, subscription)
    subscriber.send(EvtRequest.UNSUBSCRIBE, request)


@pytest.mark.parametrize("then", ["waits", "fetches", "exits"])
def test_other_subscription_keeps_its_events_in_order_during_a_sweep(then):
    stage = Stage(queue_events=QUEUE)
    subscriber = Subscriber(stage, 2, STOPPED)
    assert subscriber.client.subscribe(1, 2, only(b"kept")) is CsError.OK
    subscriber.context.answers.clear()
    publishers = [Publisher(stage, 1, LONG // 2, patterns=[pattern]) for pattern in (b"kept", b"dropped")]
    stage.publish_all()
    unsubscribe(subscriber, 1)
    subscriber.context.alarms.run(subscriber.context.now)  # one slice
    for _ in range(200):
        publishers[0].client.publish(1, patterns=[b"kept"])
    assert subscriber.response() is None
    if then == "exits":
        stage.kill(subscriber)
        stage.run(lambda: stage.counter("clients_bytes") == 0, within=1.0)
        return
    if then == "fetches":
        subscriber.send(EvtRequest.EVENTS_TAKE, pack(evt.EVT_TAKE_REQUEST, EvtRequest.EVENTS_TAKE, 0, 0))
    stage.run(subscriber.response, within=1.0)
    events = subscriber.client.take_all()
    assert len(events) == LONG // 2 + 200
    assert events == sorted(events)
    assert {subscription for _, subscription, _, _ in events} == {2}


@pytest.mark.parametrize(("subscribers", "size", "patterns"), [(1, 100, 0), (4, 100, 5), (4, 4000, 1)])
def test_charge_covers_the_memory_of_queued_events(subscribers, size, patterns):
    stage = Stage(queue_events=QUEUE)
    for _ in range(subscribers):
        Subscriber(stage, 2, STOPPED)
    tracemalloc.start()
    try:
        burst(stage, 3000, size=size, patterns=[b"a pattern"] * patterns)
        stage.cluster[1].context.sent.clear()
        gc.collect()
        allocated, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert allocated < stage.counter("clients_bytes") < 1.25 * allocated  # the allocator rounds sizes up


def test_slow_and_resume_of_the_previous_release_are_ignored(stage):
    Subscriber(stage, 2, 0.0)
    node = stage.cluster[1]
    for function in (Function.SLOW, Function.RESUME):
        node.deliver(2, message_of_2_1(function, ChannelKey(b"news", 0)))
        burst(stage, 4000)
    assert not node.context.lines
