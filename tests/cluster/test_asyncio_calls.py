"""Dictionaries, groups and channels under asyncio: threads, order, errors, timeouts and cancellation."""

from __future__ import annotations

import asyncio
import os
import signal
import threading
from contextlib import contextmanager
from unittest import mock

import pytest

import libais
from aisexec_tools.testing import dev_node
from libais import ckpt, cpg
from libais.errors import InvalidParamError, TryAgainError

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0
CALLS = 1000


@pytest.fixture(scope="module")
def node():
    with dev_node() as node, node.selected():
        yield node


def run(main, **options):
    async def connected():
        async with asyncio.timeout(TIMEOUT), libais.aconnect(**options) as cluster:
            await main(cluster)

    asyncio.run(connected())


@contextmanager
def paused(cluster):
    daemon = cluster.blocking._session.locks.current().executive_pid
    os.kill(daemon, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(daemon, signal.SIGCONT)


async def started(calls):
    tasks = [asyncio.ensure_future(call) for call in calls]
    await asyncio.sleep(0)
    return tasks


def test_calls_in_flight_share_a_few_threads(node):
    async def main(cluster):
        settings = await cluster.settings("threads")
        group = await cluster.group("threads")
        events = await cluster.events("threads")
        assert isinstance(await group.aget(), cpg.ConfigChange)
        before = threading.active_count()
        numbers = [b"%d" % number for number in range(CALLS)]
        with paused(cluster):
            received = await started(source.aget() for source in (group, events) for _ in numbers)
            calls = [lambda one: settings.aset("key", one), lambda _: settings.aget("key"), group.asend]
            calls += [events.apublish, lambda one: cluster.kv.aput("key", one), lambda _: cluster.members()]
            sent = await started(call(number) for call in calls for number in numbers)
            assert threading.active_count() - before <= 8
        await asyncio.gather(*sent)
        items = await asyncio.gather(*received)
        assert sorted(item.message for item in items[:CALLS]) == sorted(numbers)
        assert sorted(item.data for item in items[CALLS:]) == sorted(numbers)
        assert await settings.aget("key") == numbers[-1]

    run(main, timeout=TIMEOUT)


@pytest.mark.parametrize("kind", ["settings", "mapping"])
def test_concurrent_assignments_share_requests_and_fail_alone(node, kind):
    async def main(cluster):
        with ckpt.Handle(retry_for=TIMEOUT) as handle:
            shared = await (cluster.settings(kind) if kind == "settings" else handle.amapping(kind))
            keys = [f"key{number % 50}" for number in range(200)]
            keys[100] = too_long = "x" * 300
            request = ckpt.Checkpoint._request
            with mock.patch.object(ckpt.Checkpoint, "_request", autospec=True, side_effect=request) as sent:
                await shared.aupdate(dict.fromkeys(set(keys) - {too_long}, b""))
                with paused(cluster):
                    tasks = await started(shared.aset(key, b"%d" % n) for n, key in enumerate(keys))
                results = await asyncio.gather(*tasks, return_exceptions=True)
            assert isinstance(results.pop(100), InvalidParamError)
            assert set(results) == {None}
            assert sent.call_count < 10
            assert dict(await shared.aitems()) == {key: b"%d" % (150 + n) for n, key in enumerate(keys[:50])}

    run(main)


def test_calls_keep_their_order_also_for_new_keys(node):
    async def main(cluster):
        settings = await cluster.settings("order")
        with paused(cluster):
            calls = [settings.aget("a"), *(settings.aset("a", b"%d" % number) for number in range(5))]
            calls += [settings.aget("a"), settings.adelete("a"), settings.aset("b", b""), settings.akeys()]
            tasks = await started(calls)
        assert await asyncio.gather(*tasks) == [*[None] * 6, b"4", None, None, ["b"]]

    run(main)


async def assign_together(shared, pairs, after_request):
    """Queue all assignments before the first one runs, and call `after_request` after each success."""
    request, queued = shared.checkpoint._request, threading.Event()

    def observed(*arguments, **options):
        response = request(*arguments, **options)
        after_request()
        return response

    with mock.patch.object(shared.checkpoint, "_request", observed):
        shared.call_thread.submit(lambda: queued.wait(TIMEOUT))
        tasks = await started(shared.aset(*pair) for pair in pairs)
        queued.set()
        return await asyncio.gather(*tasks, return_exceptions=True)


def test_assignment_behind_a_refused_one_is_applied_once(node):
    with ckpt.Handle(retry_for=TIMEOUT) as handle, ckpt.Handle(retry_for=TIMEOUT) as second:
        shared = handle.mapping("once", ckpt.Attributes(max_sections=4, max_section_size=8))
        other = second.mapping("once")
        other["key"] = b"old"
        seen = []

        def overwrite():
            seen.append(other["key"])
            other["key"] = b"other"

        pairs = [("key", b"far too long"), ("key", b"mine")]
        refused, stored = asyncio.run(assign_together(shared, pairs, overwrite))
        assert isinstance(refused, InvalidParamError)
        assert (stored, seen.count(b"mine")) == (None, 1)


def test_assignment_does_not_overtake_those_of_a_new_key(node):
    with ckpt.Handle(retry_for=TIMEOUT) as handle, ckpt.Handle(retry_for=TIMEOUT) as second:
        shared, other = handle.mapping("overtake"), second.mapping("overtake")
        seen = []
        pairs = [("key", b"1"), ("key", b"2"), ("key", b"3"), ("done", b"")]
        asyncio.run(assign_together(shared, pairs, lambda: seen.append(dict(other))))
        assert {state["key"] for state in seen if "done" in state} == {b"3"}


def test_messages_keep_their_order_when_the_daemon_refuses_one(node):
    async def main(cluster):
        group = await cluster.group("order")
        await group.aget()
        handle = group._link.current()
        with mock.patch.object(handle, "_mcast_at_once", side_effect=TryAgainError("")), paused(cluster):
            tasks = await started([group.amembers(), group.asend(b"0")])
        tasks += await started(group.asend(b"%d" % number) for number in range(1, 100))
        await asyncio.gather(*tasks)
        assert [int((await group.aget()).message) for _ in range(100)] == list(range(100))

    run(main)


def test_cancelled_or_overdue_call_is_withdrawn_and_fails_no_other(node):
    async def with_short_timeout(settings):
        with libais.timeout(0.1):
            await settings.aset("overdue", b"")

    async def main(cluster):
        settings = await cluster.settings("withdrawn")
        with paused(cluster):
            calls = [settings.akeys(), settings.aset("cancelled", b""), with_short_timeout(settings)]
            first, cancelled, overdue, last = await started([*calls, settings.aset("kept", b"")])
            cancelled.cancel()
            with pytest.raises(TimeoutError):
                await overdue
        await asyncio.gather(first, last)
        assert await settings.akeys() == ["kept"]

    run(main)


def test_queued_calls_time_out_together_while_the_daemon_hangs(node):
    async def main(cluster):
        settings = await cluster.settings("hung")
        cluster.blocking._session.timeout = 0.2
        with paused(cluster):
            calls = [settings.aget("key"), *(settings.aset(str(number), b"") for number in range(CALLS))]
            errors = await asyncio.gather(*calls, return_exceptions=True)
        assert all(isinstance(error, TimeoutError) for error in errors)
        assert "the daemon does not answer" in str(errors[-1])
        cluster.blocking._session.timeout = TIMEOUT
        await settings.aset("key", b"works")
        assert await settings.aget("key") == b"works"

    run(main)


def test_receivers_lose_nothing_when_others_are_cancelled_or_the_daemon_restarts(node):
    async def main(cluster):
        group = await cluster.group("receivers")
        await group.aget()
        with pytest.raises(TimeoutError):
            await group.aget(0.01)
        tasks = await started(group.aget() for _ in range(20))
        for task in tasks[:10]:
            task.cancel()
        for number in range(10):
            await group.asend(b"%d" % number)
        assert sorted(int(item.message) for item in await asyncio.gather(*tasks[10:])) == list(range(10))

        tasks = await started(group.aget() for _ in range(2))
        node.restart()
        await group.asend(b"again")
        kinds = {type(item) for item in await asyncio.gather(*tasks)}
        assert kinds == {cpg.ConfigChange, cpg.Deliver}

    run(main, on_lost=lambda loss: None)


def test_change_just_after_a_cancelled_wait_is_reported(node):
    async def main(cluster):
        settings = await cluster.settings("followed")
        assert (await settings.achanges()).reset
        (waiter,) = await started([settings.achanges(None)])
        await settings.akeys()
        waiter.cancel()
        await asyncio.wait([waiter])
        await settings.aset("key", b"")
        assert (await settings.achanges()).reset

    run(main)


@pytest.mark.parametrize("size", [1, 2_000_000], ids=["refused at first", "fragmented"])
def test_later_task_does_not_overtake_a_multicast_that_waits(node, size):
    async def main():
        received = []
        with cpg.Handle(lambda _, event: received.append(event.message[:1]), retry_for=TIMEOUT) as handle:
            handle.join("order")
            refusals = [TryAgainError("cpg_mcast_joined")] * 2 if size == 1 else []
            with mock.patch.object(handle, "_send", wraps=handle._send) as send:
                send.side_effect = [*refusals, *[mock.DEFAULT] * 1000]
                await asyncio.gather(*map(handle.amcast_joined, [b"a" * size, b"b", b"c"]))
            assert not handle._turns
            while len(received) < 3:
                handle.dispatch(cpg.Dispatch.ONE)
        assert received == [b"a", b"b", b"c"]

    asyncio.run(main())
