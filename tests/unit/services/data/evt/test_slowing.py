"""Publishers are slowed for a subscriber that keeps reading, and for no other. All times are virtual."""

from __future__ import annotations

import math

import pytest

from aisexec.services.base.exit import Stage as ExitStage
from aisexec_ipc.layouts import evt
from aisexec_ipc.layouts.evt import EvtRequest
from tests.conftest import variant
from tests.unit.services.data.evt.bursts import STEP, Publisher, Stage, Subscriber
from tests.unit.services.data.evt.support import publish_request

pytestmark = pytest.mark.tier("ci")

PROMISED = 0.0003
STOPPED = math.inf
LONGEST_WAIT = 0.1 + 2 * STEP
QUEUE = 1024
"""Most tests use this small queue to save time."""


@pytest.fixture
def stage():
    return Stage(queue_events=QUEUE)


def slowed(stage, nodeid=1, count=6000):
    """Return a publisher that has just begun to wait."""
    publisher = Publisher(stage, nodeid, count)
    stage.run(lambda: publisher.waited > 0 and not publisher.may_continue())
    return publisher


def is_at_full_speed(stage, nodeid=1, **options):
    """Publish more than a library sends without a response, and return whether no response was delayed."""
    publisher = Publisher(stage, nodeid, 2000, **options)
    stage.run(lambda: not publisher.is_busy)
    return publisher.waited == 0


BURSTS = [
    (1000, 65_536),
    (40_000, 100),
    variant((40_000, 0)),
    variant((20_000, 4000)),
    variant((400_000, 100)),
]


@pytest.mark.parametrize("nodeid", [1, 2], ids=["same node", "other node"])
@pytest.mark.parametrize("burst", BURSTS, ids=str)
def test_burst_loses_nothing_under_the_default_limits(burst, nodeid):
    count, size = burst
    stage = Stage()
    subscriber = Subscriber(stage, nodeid, PROMISED)
    publisher = Publisher(stage, 1, count, size=size)
    assert stage.publish_all() < 1.1 * count * PROMISED  # the subscriber is never idle
    stage.finish()
    assert (subscriber.received, subscriber.notices) == (count, 0)
    assert 0 < publisher.longest_wait < LONGEST_WAIT


@pytest.mark.parametrize("burst", [(12_000, 100), (3000, 16_000)], ids=str)
def test_publisher_that_confirms_with_another_request_is_slowed(burst):
    count, size = burst
    stage = Stage(queue_events=QUEUE, queue_bytes=2**20)
    subscriber = Subscriber(stage, 2, PROMISED)
    Publisher(stage, 1, count, size=size, confirms=True)
    stage.finish()
    assert (subscriber.received, subscriber.notices) == (count, 0)


@pytest.mark.parametrize("burst", [variant((3000, 100)), (60, 65_536)], ids=str)
def test_many_publishers_and_subscribers_lose_nothing(burst):
    count, size = burst
    stage = Stage()
    subscribers = [Subscriber(stage, nodeid, seconds) for nodeid in (1, 3) for seconds in (0.0, PROMISED)]
    publishers = [Publisher(stage, nodeid, count, size=size) for nodeid in (1, 2, 3) for _ in range(10)]
    stage.finish()
    assert {(one.received, one.notices) for one in subscribers} == {(30 * count, 0)}
    assert max(one.longest_wait for one in publishers) < LONGEST_WAIT


def test_burst_that_fits_into_half_of_the_queue_is_not_slowed():
    stage = Stage(queue_events=4002)
    Subscriber(stage, 2, STOPPED)
    assert is_at_full_speed(stage)


@pytest.mark.parametrize("seconds", [STOPPED, 0.01, 0.001])
def test_slow_subscriber_overflows_within_seconds_and_then_slows_nobody(stage, seconds):
    subscriber = Subscriber(stage, 2, seconds)
    publisher = Publisher(stage, 1, 10**6)
    stage.run(lambda: stage.counter("lost_events"), within=10.0)
    assert publisher.longest_wait < LONGEST_WAIT
    stage.kill(publisher)
    assert is_at_full_speed(stage)
    subscriber.seconds = PROMISED
    stage.run(lambda: stage.counter("waiting_events") < QUEUE // 4)
    assert subscriber.notices
    assert is_at_full_speed(stage)


def test_subscriber_slows_again_once_it_has_emptied_its_queue(stage):
    subscriber = Subscriber(stage, 2, STOPPED)
    Publisher(stage, 1, 4000)
    stage.publish_all()
    subscriber.seconds = PROMISED
    stage.finish()
    before = subscriber.received
    Publisher(stage, 1, 4000)
    stage.finish()
    assert (subscriber.received - before, subscriber.notices) == (4000, 1)


def test_subscriber_may_pause_for_a_second(stage):
    subscriber = Subscriber(stage, 2, STOPPED)
    Publisher(stage, 1, 4000)
    end = stage.cluster.now + 1.0
    stage.run(lambda: stage.cluster.now > end)
    subscriber.seconds = PROMISED
    stage.finish()
    assert (subscriber.received, subscriber.notices) == (4000, 0)


def test_stopped_subscriber_costs_the_others_no_event(stage):
    Subscriber(stage, 2, STOPPED)
    healthy = Subscriber(stage, 2, PROMISED)
    Publisher(stage, 1, 6000)
    stage.run(lambda: healthy.received == 6000, within=5.0)


@pytest.mark.parametrize("nodeid", [1, 2])
def test_subscriber_that_has_never_read_slows_nobody(stage, nodeid):
    Subscriber(stage, nodeid, STOPPED, has_read=False)
    assert is_at_full_speed(stage)
    assert is_at_full_speed(stage)
    assert stage.counter("lost_events") == 4000 - QUEUE


def test_subscriber_does_not_slow_its_own_process(stage):
    Subscriber(stage, 1, PROMISED, pid=77)
    assert is_at_full_speed(stage, pid=77)
    assert not is_at_full_speed(stage, nodeid=2, pid=77)


def test_processes_of_another_pid_namespace_are_not_one_process(stage):
    Subscriber(stage, 1, PROMISED, pid=0)
    assert not is_at_full_speed(stage, pid=0)


def test_other_channels_keep_their_speed(stage):
    Subscriber(stage, 2, STOPPED)
    publisher = slowed(stage)
    assert is_at_full_speed(stage, name=b"other")
    assert publisher.is_busy


def test_relay_that_is_slowed_loses_nothing(stage):
    last = Subscriber(stage, 3, PROMISED, name=b"second")
    relay = Subscriber(stage, 2, 0.0, pid=77)
    relay.replies = Publisher(stage, 2, 0, name=b"second", pid=77)
    Publisher(stage, 1, 6000)
    stage.run(lambda: last.received == 6000, within=3.0)


def test_programs_that_publish_to_each_other_from_their_loops_lose_nothing():
    stage = Stage(queue_events=2000)
    loops = []
    for nodeid, reads, writes in ((1, b"ping", b"pong"), (2, b"pong", b"ping")):
        loops.append(Subscriber(stage, nodeid, 0.0, name=reads, pid=77))
        loops[-1].replies = Publisher(stage, nodeid, 1200, name=writes, pid=77)
    stage.run(lambda: min(loop.received for loop in loops) > 10_000, within=6.0)
    assert stage.counter("lost_events") == 0


@pytest.mark.parametrize("ending", ["exit", "close", "unsubscribe", "node leaves"])
def test_slowing_ends_with_its_subscriber(stage, ending):
    subscriber = Subscriber(stage, 2, STOPPED)
    publisher = slowed(stage)
    match ending:
        case "exit":
            stage.kill(subscriber)
        case "close":
            subscriber.client.close(1)
        case "unsubscribe":
            subscriber.client.unsubscribe(1)
        case _:
            stage.cluster.rings((1, 3), (2,))
    assert publisher.may_continue()
    assert is_at_full_speed(stage)


def test_slowing_outlasts_a_membership_change_and_reaches_a_new_member(stage):
    subscriber = Subscriber(stage, 2, PROMISED)
    slowed(stage)
    stage.cluster.restart(3)
    stage.cluster.rings((1, 2, 3))
    assert not is_at_full_speed(stage, nodeid=3)
    stage.finish()
    assert (subscriber.received, subscriber.notices) == (8000, 0)


def test_long_synchronisation_does_not_count_against_a_subscriber(stage):
    subscriber = Subscriber(stage, 2, PROMISED)
    slowed(stage)
    stage.cluster.break_off(2)
    stage.cluster.pass_time(10.0)
    stage.cluster.rings((1, 2, 3))
    stage.finish()
    assert (subscriber.received, subscriber.notices) == (6000, 0)


def test_demands_wait_for_room_in_the_send_queue(stage):
    subscriber = Subscriber(stage, 2, STOPPED)
    publisher = slowed(stage)
    node = stage.cluster[2]
    node.context.room = 0
    subscriber.client.unsubscribe(1)
    assert not publisher.may_continue()
    assert node.evt.wants_token
    node.context.room = 1
    node.evt.on_token_passed()
    stage.cluster.run()
    assert publisher.may_continue()


def test_killed_publisher_loses_no_event_and_gets_no_response(stage):
    subscriber = Subscriber(stage, 2, PROMISED)
    publisher = slowed(stage)
    stage.kill(publisher)
    stage.finish()
    assert subscriber.received == 6000 - publisher.left
    assert publisher.response() is None


def test_exit_of_the_daemon_answers_the_slowed_publishers(stage):
    Subscriber(stage, 2, STOPPED)
    publisher = slowed(stage)
    stage.cluster[1].evt.advance_exit(ExitStage.STOPPING)
    assert not publisher.may_continue()
    stage.cluster[1].evt.advance_exit(ExitStage.WRITING)
    assert publisher.may_continue()
    assert is_at_full_speed(stage)


def test_slowed_response_replaces_the_reserve_of_a_client_that_has_retried(stage):
    """The Python library retries with id 0, and would keep its old ids if the response reserved none."""
    Subscriber(stage, 2, STOPPED)
    publisher = slowed(stage)
    stage.programs.remove(publisher)
    stage.run(publisher.may_continue)
    publisher.send(EvtRequest.PUBLISH, publish_request(1))
    stage.cluster.pass_time(LONGEST_WAIT)
    assert evt.EVT_PUBLISH_RESPONSE.unpack(publisher.response()).reserved == 1


def test_stopped_subscriber_keeps_no_more_than_its_limit(stage):
    subscriber = Subscriber(stage, 1, STOPPED, pid=77)
    Publisher(stage, 1, 4000, pid=77)
    stage.publish_all()
    assert stage.counter("waiting_events") == 4000
    stage.run(lambda: stage.counter("lost_events"), within=3.0)
    subscriber.seconds = 0.0
    stage.finish()
    assert (subscriber.received, subscriber.notices) == (QUEUE, 1)


def test_stretched_queues_leave_memory_for_other_programs():
    stage = Stage(queue_bytes=2**20, clients_bytes=2**24)
    for name in (b"first", b"second", b"third"):
        Subscriber(stage, 1, STOPPED, name=name, pid=77)
        Publisher(stage, 1, 120, size=65_536, name=name, pid=77)
    stage.publish_all()
    other = Subscriber(stage, 1, PROMISED)
    Publisher(stage, 2, 100, size=65_536).per_step = 4
    stage.run(lambda: other.received == 100, within=1.0)


def test_lone_publisher_waits_only_briefly():
    stage = Stage()
    Subscriber(stage, 2, PROMISED)
    publisher = Publisher(stage, 1, 20_000)
    stage.publish_all()
    assert 0 < publisher.longest_wait < 0.025


def test_occasional_publisher_never_waits(stage):
    Subscriber(stage, 2, PROMISED)
    floods = [slowed(stage), *(Publisher(stage, 1, 6000) for _ in range(3))]
    heartbeat = Publisher(stage, 1, 0)
    for _ in range(6):
        heartbeat.left = 1
        due = heartbeat.context.now + LONGEST_WAIT
        stage.run(lambda due=due: heartbeat.context.now >= due)
    assert all(flood.is_busy for flood in floods)
    assert heartbeat.waited == 0


@pytest.mark.tier("all")
def test_many_occasional_publishers_are_slowed(stage):
    Subscriber(stage, 2, PROMISED)
    slowed(stage)
    crowd = [Publisher(stage, 1, 0) for _ in range(40)]
    for _ in range(3):
        for publisher in crowd:
            publisher.left = 1
        due = stage.cluster.now + 2 * LONGEST_WAIT
        stage.run(lambda due=due: stage.cluster.now >= due)
    assert sum(publisher.waited > 0 for publisher in crowd) >= 20
