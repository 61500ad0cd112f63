"""The event service on a real ring, through the Python library."""

from __future__ import annotations

import asyncio
import itertools
import select
import threading
from collections.abc import Iterator

import pytest

from libais import errors, evt
from libais.evt import FilterType, OpenFlag
from tests.conftest import NewCluster
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, Node
from tests.harness.programs import compiled

SHARED = 500


def connect(node: Node) -> evt.Handle:
    with inside(node):
        return evt.Handle(retry_for=TIMEOUT)


@pytest.fixture
def handles(ring: Cluster) -> Iterator[list[evt.Handle]]:
    """Connect to each node."""
    connected = [connect(ring[nodeid]) for nodeid in (1, 2, 3)]
    yield connected
    for handle in connected:
        handle.close()


def datas(handle: evt.Handle, count: int) -> list[bytes]:
    """Wait for the next `count` events, and return their data."""
    found = []
    for event in handle.events(TIMEOUT):
        assert isinstance(event, evt.Event)
        found.append(event.data)
        if len(found) == count:
            break
    return found


def test_module_level_publish_and_subscribe(ring: Cluster) -> None:
    with inside(ring[1]):
        events = evt.subscribe("weather", "europe/*", timeout=TIMEOUT)
    with inside(ring[2]):
        evt.publish("weather", b"no", "asia/tokyo")
        event_id = evt.publish("weather", b"12 degrees", ["europe/rome", "more"], publisher="me")
    event = next(events)
    assert (event.event_id, event.data, event.publisher_node) == (event_id, b"12 degrees", 2)
    assert (event.patterns, event.publisher) == ((b"europe/rome", b"more"), b"me")
    events.close()  # type: ignore[attr-defined]


def test_events_of_many_sizes_reach_all_nodes_in_order(handles: list[evt.Handle]) -> None:
    receivers = [handle.open("many") for handle in handles]
    for receiver in receivers:
        receiver.subscribe()
    sent = [bytes([number]) * (1 + number * 1024) for number in range(64)]
    for data in sent:
        receivers[0].publish(data)
    for handle in handles:
        assert datas(handle, len(sent)) == sent


def readable(handle: evt.Handle) -> bool:
    return bool(select.select([handle], [], [], 0)[0])


def test_client_can_leave_events_queued(handles: list[evt.Handle]) -> None:
    """The descriptor is readable while events are queued, and unsubscribing drops them."""
    handle = handles[0]
    channel = handle.open("later")
    subscription = channel.subscribe()
    for number in range(10):
        channel.publish(b"%d" % number)
    handle.open("ordered behind the events")  # publish returns before its event is delivered
    assert datas(handle, 3) == [b"0", b"1", b"2"]
    assert readable(handle)
    assert datas(handle, 2) == [b"3", b"4"]
    channel.unsubscribe(subscription)
    assert list(handle.events(0)) == []
    assert not readable(handle)


def test_open_notification_does_not_hide_queued_events(handles: list[evt.Handle]) -> None:
    """The events arrive before the notification, but are fetched after it."""
    handle = handles[0]
    sent = publish_some(handle, "before")
    handle.open_async(1, "behind")
    handle.open("ordered behind both")
    assert handle.dispatch(evt.Dispatch.ONE) == 1
    assert readable(handle)
    assert datas(handle, len(sent)) == sent
    assert list(handle.events(0)) == []
    assert not readable(handle)


@pytest.mark.tier("ci")
def test_several_threads_share_the_events(handles: list[evt.Handle]) -> None:
    """Some threads take only a few events at a time."""
    handle = handles[0]
    channel = handle.open("shared")
    channel.subscribe()
    taken: list[bytes] = []

    def take(at_once: int) -> None:
        while len(taken) < SHARED:
            for event in itertools.islice(handle.events(0.1), at_once):
                assert isinstance(event, evt.Event)
                taken.append(event.data)

    threads = [threading.Thread(target=take, args=[at_once]) for at_once in (1, 3, SHARED)]
    for thread in threads:
        thread.start()
    sent = [b"%d" % number for number in range(SHARED)]
    for data in sent:
        channel.publish(data)
    for thread in threads:
        thread.join(TIMEOUT)
    assert sorted(taken) == sorted(sent)


def test_interrupted_client_misses_no_event(
    handles: list[evt.Handle], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The interruption comes while the response is in flight, as from a signal handler or gevent.Timeout."""
    handle = handles[0]
    sent = publish_some(handle, "interrupted")

    def interrupted(*_: object) -> bytes:
        monkeypatch.undo()
        raise KeyboardInterrupt

    monkeypatch.setattr(handle._waiter, "response", interrupted)
    with pytest.raises(KeyboardInterrupt):
        next(handle.events(TIMEOUT))
    assert readable(handle)
    assert datas(handle, len(sent)) == sent


def test_cancelled_task_misses_no_event(handles: list[evt.Handle], monkeypatch: pytest.MonkeyPatch) -> None:
    """The task is cancelled while events are being fetched for it."""
    handle = handles[0]
    sent = publish_some(handle, "cancelled")
    fetch, began, goes_on = handle._fetch, threading.Event(), threading.Event()

    def slow(at_most: int) -> list[evt.Event]:
        events = fetch(at_most)
        began.set()
        goes_on.wait(TIMEOUT)
        return events

    async def take(count: int) -> list[bytes]:
        found: list[bytes] = []
        async for event in handle.aevents(TIMEOUT):
            assert isinstance(event, evt.Event)
            found.append(event.data)
            if len(found) == count:
                break
        return found

    async def talk() -> list[bytes]:
        task = asyncio.create_task(take(1))
        await asyncio.to_thread(began.wait, TIMEOUT)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        asyncio.get_running_loop().call_later(0.05, goes_on.set)
        return await take(len(sent))

    monkeypatch.setattr(handle, "_fetch", slow)
    assert asyncio.run(talk()) == sent


def publish_some(handle: evt.Handle, name: str) -> list[bytes]:
    """Subscribe to a channel, publish ten events on it, and return their data."""
    channel = handle.open(name)
    channel.subscribe()
    sent = [b"%d" % number for number in range(10)]
    for data in sent:
        channel.publish(data)
    return sent


def test_unsubscribe_or_close_in_a_callback_applies_to_the_following_events(ring: Cluster) -> None:
    assert ring[1].run([compiled("evt_dispatch")]).splitlines() == [
        "all: 0 1 2 3 4 5 6 7 8 9",
        "unsubscribed: 0 1 2 3",
        "unsubscribed from the first: 0 1 2 3 4/2 5/2 6/2 7/2 8/2 9/2",
        "closed: 0 1 2 3",
        "finalized: 0 1 2 3",
        "one by one: 0 1 2",
    ]


def test_errors_are_exceptions(handles: list[evt.Handle]) -> None:
    handle = handles[0]
    with pytest.raises(errors.NotExistError):
        handle.open("missing", OpenFlag.SUBSCRIBER)
    with pytest.raises(errors.InvalidParamError):
        handle.open("x" * 257)
    with handle.open("errors", OpenFlag.PUBLISHER | OpenFlag.CREATE) as channel:
        with pytest.raises(errors.AccessError):
            channel.subscribe()
        with pytest.raises(errors.TooBigError):
            channel.publish(bytes(65537))
        with pytest.raises(errors.InvalidParamError):
            channel.publish(priority=4)
        with pytest.raises(errors.NotExistError):
            channel.retention_time_clear(2**40)
    with pytest.raises(errors.BadHandleError):
        channel.publish()
    handle.unlink("errors")
    with pytest.raises(errors.NotExistError):
        handle.unlink("errors")


def test_callbacks_and_asynchronous_open(ring: Cluster) -> None:
    opened: list[evt.Opened] = []
    delivered: list[evt.Event] = []
    with inside(ring[1]):
        handle = evt.Handle(
            deliver=lambda _, event: delivered.append(event),
            opened=lambda _, event: opened.append(event),
            retry_for=TIMEOUT,
        )
    with handle:
        handle.open_async(7, "callbacks")
        handle.dispatch(evt.Dispatch.ONE)
        assert [event.invocation for event in opened] == [7]
        channel = opened[0].channel
        assert channel is not None
        channel.subscribe(evt.Filter(FilterType.SUFFIX, b"\0end"), subscription=9)
        channel.publish(b"1", b"the\0end")
        channel.publish(b"2", b"the end")
        channel.publish(b"3", b"\0end", priority=0)
        handle.dispatch(evt.Dispatch.ONE)
        handle.dispatch(evt.Dispatch.ONE)
        assert handle.dispatch() == 0
        assert {event.subscription for event in delivered} == {9}
        assert sorted(event.data for event in delivered) == [b"1", b"3"]


def test_too_many_filters_are_refused_and_the_handle_stays_usable(ring: Cluster) -> None:
    with connect(ring[1]) as handle:
        channel = handle.open("filters")
        for patterns in (["*"] * 1025, ["x" * 65537], ["x" * 2_000_000]):
            with pytest.raises(errors.NoResourcesError, match="at most 1024 filters of 65536 bytes"):
                channel.subscribe(*patterns)
        channel.subscribe(*["*"] * 1024)
        channel.publish(b"data")
        assert datas(handle, 1) == [b"data"]


def test_asyncio_client_publishes_and_receives(ring: Cluster) -> None:
    with inside(ring[1]):
        handle = evt.Handle(retry_for=TIMEOUT)

    async def talk() -> list[bytes]:
        channel = await handle.aopen("asyncio")
        await channel.asubscribe()
        for number in range(3):
            await channel.apublish(b"%d" % number)
        found = []
        async for event in handle.aevents(TIMEOUT):
            assert isinstance(event, evt.Event)
            found.append(event.data)
            if len(found) == 3:
                break
        return found

    with handle:
        assert asyncio.run(talk()) == [b"0", b"1", b"2"]


@pytest.mark.tier("ci")
def test_retained_events_survive_their_node_and_merge(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aaa", Settings(totem={"token": 1000, "token_coefficient": 0}))
    cluster.start()
    handles = {nodeid: connect(cluster[nodeid]) for nodeid in (1, 2, 3)}
    channels = {nodeid: handle.open("news") for nodeid, handle in handles.items()}
    channels[3].publish(b"all", retention_time=None)
    channels[1].subscribe()
    assert datas(handles[1], 1) == [b"all"]
    cluster.partition({1, 2}, {3})
    cluster.wait_formed({1, 2})
    cluster.wait_formed({3})
    channels[2].publish(b"left", retention_time=1000)
    channels[3].publish(b"right", retention_time=1000)
    cluster.heal()
    cluster.wait_formed()
    events = list(itertools.islice(handles[1].events(TIMEOUT), 3))
    assert sorted((event.lost, event.data) for event in events) == [
        (False, b"left"),
        (False, b"right"),
        (True, b""),
    ]
    cluster[3].kill()
    cluster.wait_formed({1, 2})
    cluster[3].start()
    cluster.wait_formed()
    with inside(cluster[3]):
        events = evt.subscribe("news", timeout=TIMEOUT, retry_for=TIMEOUT)
    assert sorted(next(events).data for _ in range(3)) == [b"all", b"left", b"right"]
    events.close()  # type: ignore[attr-defined]
    for handle in handles.values():
        handle.close()


def test_closing_the_handle_wakes_a_blocked_thread(handles: list[evt.Handle]) -> None:
    handles[0].open("threads").subscribe()
    thread = threading.Thread(target=handles[0].dispatch, args=(evt.Dispatch.BLOCKING,))
    thread.start()
    handles[0].close()
    thread.join(TIMEOUT)
    assert not thread.is_alive()
