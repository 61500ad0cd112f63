"""Bursts that exceed the daemon's backlog for one client. The client reads late, and stays connected."""

from concurrent.futures import ThreadPoolExecutor
from itertools import islice

import pytest

from aisexec_ipc.layouts.msg import DATA_MAX, MSG_NOTIFICATION
from aisexec_ipc.limits import EVENT_QUEUE_BYTES_MAX, QUEUE_OVERHEAD
from libais import ckpt, evt, msg
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT

pytestmark = pytest.mark.tier("all")

PATIENT = 2 * TIMEOUT
LARGE = bytes(DATA_MAX)
COUNT = EVENT_QUEUE_BYTES_MAX // DATA_MAX + 10
THREADS = 16


@pytest.fixture
def node(new_cluster):
    cluster = new_cluster("a", Settings())
    cluster.start()
    with inside(cluster[1]):
        yield cluster[1]
    assert "does not read" not in cluster[1].log.text()


def in_threads(node, call, count):
    def run(number):
        with inside(node):
            return call(number)

    with ThreadPoolExecutor(THREADS) as pool:
        return list(pool.map(run, range(count)))


def test_worker_prefetches_large_jobs(node):
    with msg.Handle(retry_for=PATIENT) as handle:
        queue = handle.work_queue("jobs", prefetch=1024, ack_timeout=None)
        for _ in range(2):
            queue.put_many([LARGE] * (COUNT // 2))
            jobs = in_threads(node, lambda _: queue.get(PATIENT), COUNT // 2)
            assert all(job.data == LARGE for job in jobs)
            queue.ack_many(jobs)


def test_large_requests_and_replies_share_a_handle(node):
    with msg.Handle(retry_for=PATIENT) as handle:
        queue = handle.open("calls", create=True, sizes=[THREADS * DATA_MAX] * 4)

        def call(number):
            if number % 2:
                return handle.ask("calls", LARGE, PATIENT).data
            message = queue.get(PATIENT)
            message.reply(LARGE)
            return message.data

        assert in_threads(node, call, 2 * COUNT) == [LARGE] * 2 * COUNT


def test_reader_is_notified_of_each_message_of_a_long_queue(node):
    count = 60_000
    with msg.Handle(retry_for=PATIENT) as handle:
        handle.open("long", create=True, persistent=True).close()
        for _ in range(count):
            handle.send("long")
        for _ in range(EVENT_QUEUE_BYTES_MAX // (count * QUEUE_OVERHEAD)):
            handle.open("long", notify=True).close()
        queue = handle.open("long", notify=True)
        assert [event.queue for event in islice(handle.events(PATIENT), count)] == [queue] * count


def test_tracker_of_a_large_group_learns_its_last_state(node):
    names = [b"q%d" % number for number in range(256)]
    with msg.Handle(retry_for=PATIENT) as tracker, msg.Handle(retry_for=PATIENT) as handle:
        handle.group_create("group")
        for name in names:
            handle.open(name, create=True, persistent=True).close()
            handle.group_insert("group", name)
        tracker.group_track("group", msg.Track.CHANGES)
        for _ in range(EVENT_QUEUE_BYTES_MAX // (len(names) * MSG_NOTIFICATION.size)):
            handle.open(names[1]).close()
        handle.group_remove("group", names[0])
        assert any(view.member_count == len(names) - 1 for view in tracker.events(PATIENT))


def test_late_subscribers_get_the_retained_events_or_a_notice_of_loss(node):
    data, count = bytes(65536), 900
    with evt.Handle(retry_for=PATIENT) as publisher, evt.Handle(retry_for=PATIENT) as handle:
        channel = publisher.open("news")
        for _ in range(count):
            channel.publish(data, retention_time=None)
        for _ in range(3):
            handle.open("news").subscribe()
        assert [event.data for event in islice(handle.events(PATIENT), 3 * count)] == [data] * 3 * count
        for _ in range(4 * count):  # more than the node buffers
            channel.publish(data)
        assert any(event.lost for event in handle.events(PATIENT))


def test_threads_read_large_sections_through_one_handle(node):
    with ckpt.Handle(retry_for=PATIENT) as handle:
        checkpoint = handle.open("large", ckpt.Attributes())
        checkpoint.write(b"", LARGE)
        assert all(in_threads(node, lambda _: checkpoint.read() == LARGE, 2 * COUNT))
