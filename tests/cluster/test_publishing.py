"""Events that Python publishes without a response: their order, their limits, and reports of their loss."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import multiprocessing
import os
import queue
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import libais
from aisexec_ipc.connection import Connection
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.evt import EvtRequest
from aisexec_tools.testing import dev_node
from libais import errors, evt, lck
from libais._common import publishers
from libais.evt import _sender
from tests.harness.inside import inside
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0
NAMES = (f"publishing {number}" for number in itertools.count())
WARM_UP = 300
"""After this many events, a connection has a reserve of several thousand ids."""


@pytest.fixture(scope="module")
def node():
    with dev_node() as started, started.selected():
        yield started


@pytest.fixture
def cluster(node):
    with node.selected(), libais.connect(timeout=TIMEOUT) as connection:
        yield connection


def warmed_up(channel):
    """Return a channel that has ids for a burst, and no unconfirmed event."""
    for _ in range(WARM_UP):
        channel.publish(b"", "warm-up")
    publishers.confirm(connection_of(channel))
    return channel


def connection_of(channel) -> Connection:
    return (
        channel._handle._connection
        if isinstance(channel, evt.Channel)
        else channel._link._ready[0]._connection
    )


@contextlib.contextmanager
def paused(channel):
    """Stop the channel's daemon."""
    pid = connection_of(channel).server_pid
    os.kill(pid, signal.SIGSTOP)
    try:
        os.waitid(os.P_PID, pid, os.WSTOPPED | os.WNOWAIT)
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def received(subscriber, count):
    return [subscriber.get(TIMEOUT) for _ in range(count)]


@pytest.fixture(params=["connection", "handle"])
def ends(request, cluster):
    """Return a publisher of either kind, and a subscriber."""
    name = next(NAMES)
    with evt.Handle(retry_for=TIMEOUT) as handle:
        publisher = handle.open(name) if request.param == "handle" else cluster.events(name, subscribe=False)
        yield warmed_up(publisher), cluster.events(name, "wanted")


def test_events_with_any_attributes_need_no_response(ends):
    publisher, subscriber = ends
    with paused(publisher):
        ids = [
            publisher.publish(b"bytes", "wanted"),
            publisher.publish(bytearray(b"buffer"), iter(["wanted", "more"]), publisher="me"),
            asyncio.run(publisher.apublish(b"task", "wanted")),
            publisher.publish(b"urgent", "wanted", priority=0),
        ]
    events = {event.event_id: event for event in received(subscriber, 4)}
    assert [(events[one].data, events[one].priority) for one in ids] == [
        (b"bytes", 3), (b"buffer", 3), (b"task", 3), (b"urgent", 0),
    ]  # fmt: skip
    assert (events[ids[1]].patterns, events[ids[1]].publisher) == ((b"wanted", b"more"), b"me")


def test_invalid_events_raise_their_errors_in_a_burst(ends):
    publisher, subscriber = ends
    for error, arguments in [
        (errors.TooBigError, {"data": bytes(65537)}),
        (errors.TooBigError, {"patterns": [""] * 1025}),
        (errors.TooBigError, {"patterns": bytes(65537)}),
        (errors.TooBigError, {"publisher": "p" * 300}),
        (errors.InvalidParamError, {"priority": 4}),
        (errors.InvalidParamError, {"retention_time": -1}),
        (TypeError, {"data": 1.5}),
    ]:
        warmed_up(publisher)
        with pytest.raises(error):
            publisher.publish(**arguments)
        with pytest.raises(error):
            asyncio.run(publisher.apublish(**arguments))
    assert publisher.publish(b"", "wanted") == subscriber.get(TIMEOUT).event_id
    publisher.close()
    with pytest.raises(errors.BadHandleError):
        publisher.publish()


def test_reserve_of_a_handle_gives_no_right_on_another_channel(node):
    with evt.Handle(retry_for=TIMEOUT) as handle:
        warmed_up(handle.open("open for both"))
        with pytest.raises(errors.AccessError):
            handle.open("open for both", evt.OpenFlag.SUBSCRIBER).publish()


@pytest.mark.parametrize("size", [10, 10_000])
def test_threads_and_tasks_keep_their_orders(ends, size):
    publisher, subscriber = ends
    callers, count = 8, 150

    def arguments(caller, number):
        data = bytes([caller, number]).ljust(size)
        return {"data": data, "patterns": "wanted", "retention_time": 0.001 if number % 50 == caller else 0}

    async def task(caller):
        return [await publisher.apublish(**arguments(caller, number)) for number in range(count)]

    async def tasks():
        return await asyncio.gather(*map(task, range(callers // 2, callers)))

    def thread(caller):
        return [publisher.publish(**arguments(caller, number)) for number in range(count)]

    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        with ThreadPoolExecutor(callers) as pool:
            of_threads = pool.map(thread, range(callers // 2))
            of_tasks = asyncio.run(tasks())
            ids = [*of_threads, *of_tasks]
    finally:
        sys.setswitchinterval(interval)
    events = received(subscriber, callers * count)
    for caller in range(callers):
        own = [(event.data[1], event.event_id) for event in events if event.data[0] == caller]
        assert own == list(enumerate(ids[caller]))
    assert len({event.event_id for event in events}) == len(events)


def test_gathered_events_keep_the_order_of_their_calls(ends):
    publisher, subscriber = ends
    sent = [bytes([number]) * 10_000 for number in range(200)]

    async def main():
        return await asyncio.gather(*(publisher.apublish(data, "wanted") for data in sent))

    ids = asyncio.run(main())
    assert [(event.event_id, event.data) for event in received(subscriber, 200)] == list(
        zip(ids, sent, strict=True)
    )


@pytest.mark.parametrize("size", [10, 10_000], ids=["full socket", "limit in bytes"])
@pytest.mark.parametrize("is_async", [False, True], ids=["thread", "task"])
def test_publisher_times_out_behind_a_hung_daemon_and_loses_nothing(cluster, size, is_async, monkeypatch):
    monkeypatch.setattr("libais._common.node_probe.QUORUM_QUERY_TIMEOUT", 0.05)
    name = next(NAMES)
    publisher, subscriber = warmed_up(cluster.events(name, subscribe=False)), cluster.events(name, "wanted")
    ids = []

    def publish_forever():
        while True:
            arguments = {"data": bytes(size), "patterns": "wanted", "timeout": 0.2}
            ids.append(
                asyncio.run(publisher.apublish(**arguments)) if is_async else publisher.publish(**arguments)
            )

    with paused(publisher), pytest.raises(TimeoutError, match="may still take effect"):
        publish_forever()
    assert 0 < len(ids) * size <= _sender.UNCONFIRMED_EVENT_BYTES_MAX
    last = publisher.publish(b"", "wanted")
    got = list(iter(lambda: subscriber.get(TIMEOUT).event_id, last))
    assert ids in (got, got[:-1])


@pytest.mark.tier("test")
def test_event_whose_publish_has_returned_arrives_without_a_further_call(cluster, monkeypatch):
    """The socket fills up before the limit in bytes, and the daemon reads only announced events."""
    monkeypatch.setattr("libais._common.node_probe.QUORUM_QUERY_TIMEOUT", 0.05)
    name = next(NAMES)
    publisher, subscriber = warmed_up(cluster.events(name, subscribe=False)), cluster.events(name, "wanted")
    ids = []
    with paused(publisher), contextlib.suppress(TimeoutError):
        while not connection_of(publisher).needs_flush:
            ids.append(publisher.publish(b"", "wanted", timeout=0.2))
    assert ids
    assert [event.event_id for event in received(subscriber, len(ids))] == ids


def test_timeout_of_a_task_admits_that_its_event_may_arrive(cluster, monkeypatch):
    """The socket is full, so the tasks wait in the queue although their events are in the ring."""
    monkeypatch.setattr("libais._common.node_probe.QUORUM_QUERY_TIMEOUT", 0.05)
    name = next(NAMES)
    publisher, subscriber = warmed_up(cluster.events(name, subscribe=False)), cluster.events(name, "wanted")

    async def main():
        while not connection_of(publisher).needs_flush:
            with contextlib.suppress(TimeoutError):
                publisher.publish(b"", "filler", timeout=0.05)
        calls = [publisher.apublish(bytes([number]), "wanted", timeout=0.3) for number in range(3)]
        # This one cannot go without a response, so it takes the thread while the others yield.
        ahead = publisher.apublish(b"", "filler", timeout=0.6, retention_time=0.001)
        return await asyncio.gather(*calls, ahead, return_exceptions=True)

    with paused(publisher):
        results = asyncio.run(main())
    publisher.publish(b"last", "wanted")
    arrived = list(iter(lambda: subscriber.get(TIMEOUT).data, b"last"))
    assert arrived
    assert all("may still take effect" in str(results[data[0]]) for data in arrived)


def test_event_of_a_task_is_announced_when_its_call_returns_or_is_cancelled(ends):
    publisher, subscriber = ends

    async def main():
        for event_id in await asyncio.gather(*(publisher.apublish(b"", "wanted") for _ in range(3))):
            assert subscriber.get(TIMEOUT).event_id == event_id  # this blocks the loop
        call = asyncio.ensure_future(publisher.apublish(b"cancelled", "wanted"))
        await asyncio.sleep(0)
        call.cancel()
        await asyncio.wait([call])
        assert subscriber.get(TIMEOUT).data == b"cancelled"

    asyncio.run(main())


def test_expired_block_publishes_nothing(cluster):
    publisher = warmed_up(cluster.events(next(NAMES), subscribe=False))
    with pytest.raises(TimeoutError), libais.timeout(0):
        publisher.publish()
    assert connection_of(publisher).unconfirmed == 0


def test_retry_uses_no_id_twice(cluster, monkeypatch):
    """A daemon that answers TRY_AGAIN has used up the id, and disconnects a client that repeats it."""
    name = next(NAMES)
    publisher, subscriber = warmed_up(cluster.events(name, subscribe=False)), cluster.events(name, "wanted")
    connection = connection_of(publisher)

    def refuse_once(parts, **options):
        monkeypatch.undo()
        connection.call(parts, **options)
        return pack_response(EvtRequest.PUBLISH, CsError.TRY_AGAIN)

    monkeypatch.setattr(connection, "call", refuse_once)
    ids = [publisher.publish(b"", "wanted", retention_time=0.001), publisher.publish(b"", "wanted")]
    assert [event.event_id for event in received(subscriber, 3)][1:] == ids


def test_burst_stops_at_a_lost_lock(cluster):
    publisher = warmed_up(cluster.events(next(NAMES), subscribe=False))
    with cluster.lock("lost") as lock, lck.Handle() as operator:
        with paused(publisher):
            publisher.publish()
        operator.free("lost", cluster.nodeid(), os.getpid())
        assert lock.wait_lost(TIMEOUT)
        with pytest.raises(libais.LockLostError):
            publisher.publish()
        with pytest.raises(libais.LockLostError):
            asyncio.run(publisher.apublish())


def test_forked_child_uses_neither_the_ids_nor_the_turn_of_its_parent(cluster):
    name = next(NAMES)
    subscriber, publisher = cluster.events(name, "wanted"), warmed_up(cluster.events(name, subscribe=False))

    def child():
        with pytest.raises(errors.BadHandleError, match="after fork"):
            channel.publish(b"", "wanted")
        with cluster.lock(name):
            for _ in range(5):
                publisher.publish(b"child", "wanted")

    with evt.Handle(retry_for=TIMEOUT) as handle:
        channel = warmed_up(handle.open(name))
        channel.publish()
        with handle._sender._turn:
            process = multiprocessing.get_context("fork").Process(target=child, daemon=True)
            process.start()
    process.join(TIMEOUT)
    assert process.exitcode == 0
    publisher.publish(b"parent", "wanted")
    events = received(subscriber, 6)
    assert [event.data for event in events] == [*[b"child"] * 5, b"parent"]
    assert len({event.event_id for event in events}) == 6


def interrupted_release(lock):
    lock._lock._abandon()


RELEASES = {
    "release": (lambda cluster, _, name: cluster.lock(name), lambda lock: lock.release()),
    "arelease": (lambda cluster, _, name: cluster.lock(name), lambda lock: asyncio.run(lock.arelease())),
    "interrupted": (lambda cluster, _, name: cluster.lock(name), interrupted_release),
    "step down": (lambda cluster, _, name: cluster.leader(name), lambda lock: lock.release()),
    "connection": (lambda cluster, _, name: cluster.lock(name), lambda lock: lock._session.close()),
    "handle": (lambda _, locks, name: locks.exclusive(name), lambda lock: lock.release()),
    "close": (lambda _, locks, name: locks.exclusive(name), lambda lock: lock.handle.close()),
    "aclose": (lambda _, locks, name: locks.exclusive(name), lambda lock: asyncio.run(lock.handle.aclose())),
}


@pytest.mark.parametrize(("acquire", "release"), RELEASES.values(), ids=list(RELEASES))
def test_events_precede_the_release_of_a_lock(ring, acquire, release):
    """The next holder has received all events of a burst that the daemon reads in several turns."""
    name, count = next(NAMES), 250
    with contextlib.ExitStack() as stack:
        with inside(ring[2]):
            successor = stack.enter_context(libais.connect(timeout=TIMEOUT))
            subscriber = successor.events(name, "wanted")
        stack.enter_context(inside(ring[1]))
        cluster = stack.enter_context(libais.connect(timeout=TIMEOUT))
        publisher = warmed_up(cluster.events(name, subscribe=False))
        lock = acquire(cluster, stack.enter_context(lck.Handle()), name)
        daemon = connection_of(publisher)
        for _ in range(count):
            publisher.publish(bytes(900), "wanted")
        release(lock)
        with successor.lock(name, TIMEOUT):
            assert daemon.closed or daemon.unconfirmed == 0
            last = subscriber.publish(b"", "wanted")
            assert [event.event_id for event in received(subscriber, count + 1)][-1] == last


def test_events_of_a_killed_holder_precede_those_of_the_next(cluster):
    """The daemon finds the burst and the end of the program at the same time."""
    name, count = next(NAMES), 900
    context = multiprocessing.get_context("fork")
    is_ready, may_publish = context.Event(), context.Event()

    async def burst(publisher):
        await asyncio.gather(*(publisher.apublish(b"", "wanted") for _ in range(count)))

    def holder():
        with libais.connect(timeout=TIMEOUT) as own, own.lock(name):
            publisher = warmed_up(own.events(name, subscribe=False))
            is_ready.set()
            may_publish.wait(TIMEOUT)
            asyncio.run(burst(publisher))
            os.kill(os.getpid(), signal.SIGKILL)

    process = context.Process(target=holder, daemon=True)
    process.start()
    assert is_ready.wait(TIMEOUT)
    subscriber = cluster.events(name, "wanted")

    def successor():
        with locks.exclusive(name, TIMEOUT):
            return subscriber.publish(b"", "wanted")

    with lck.Handle() as locks, ThreadPoolExecutor(1) as pool:
        last = pool.submit(successor)
        wait_until(lambda: any(one.waits for one in locks.taken()), TIMEOUT, "the successor waits")
        with paused(subscriber):
            may_publish.set()
            process.join(TIMEOUT)
        assert process.exitcode == -signal.SIGKILL
        last.result()
    assert [event.event_id for event in received(subscriber, count + 1)].index(last.result()) == count


def test_release_does_not_wait_for_another_daemon(cluster):
    with dev_node() as other, other.selected(), evt.Handle(retry_for=TIMEOUT) as handle:
        channel = warmed_up(handle.open("elsewhere"))
        with paused(channel):
            channel.publish()
            cluster.lock("here").release()
            cluster.lock("here", 0).release()
            assert handle._connection.unconfirmed > 0


def test_dropped_channel_stays_open_until_the_daemon_has_read_its_events(cluster):
    publisher = warmed_up(cluster.events(next(NAMES), subscribe=False))
    link = publisher._link
    with paused(publisher):
        publisher.publish()
        del publisher
        assert not link.is_unused
    wait_until(lambda: link.is_unused, TIMEOUT, "the daemon has read the event")


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_only_unconfirmed_events_are_reported_when_the_daemon_exits(ending, monkeypatch):
    monkeypatch.setattr(_sender, "HANDLING_TIME", 0.0)
    losses = queue.SimpleQueue()
    with dev_node() as node, node.selected(), libais.connect(timeout=TIMEOUT, on_lost=losses.put) as cluster:
        names = "confirmed", "read", "recent", "unread"
        confirmed, read, recent, unread = (warmed_up(cluster.events(one, subscribe=False)) for one in names)
        both = warmed_up(cluster.events("subscribed"))
        for channel in read, recent, both:
            channel.publish()
            wait_until(lambda one=channel: not connection_of(one).has_unread_requests, TIMEOUT, "the event")
        for channel in recent, both:
            channel._link._ready[0]._sender._sent_at += 10 * TIMEOUT
        if ending == "kill":
            with paused(confirmed):
                unread.publish()
                node.kill()
        else:
            node.stop()
        lost = {"", "recent", "subscribed", *(["unread"] if ending == "kill" else [])}
        reported = [losses.get(timeout=TIMEOUT) for _ in lost]
        wait_until(
            lambda: all(link._ready is None for link in cluster._session.links), TIMEOUT, "the reports"
        )
    assert {loss.name for loss in reported} == lost
    assert all("published events" in loss.reason for loss in reported if loss.kind == "events")
    assert losses.empty()
