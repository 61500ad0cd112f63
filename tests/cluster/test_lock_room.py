"""At a limit of open names, a request waits for room unless its caller holds a lock."""

import asyncio
import contextlib
import re
import time
from concurrent.futures import ThreadPoolExecutor

import gevent
import pytest

import libais
from libais import lck
from libais.errors import BadHandleError, NoResourcesError, TimedOutError
from libais.waiting import GeventWaiter
from tests.conftest import variant
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.released import released
from tests.harness.shared.cluster.lck import connect, wait_for

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0
ROOM = 4


@pytest.mark.parametrize("daemon", ["current", variant("previous")])
def test_thousands_of_tasks_all_get_their_locks(new_cluster, daemon):
    async def hold(cluster, name):
        async with cluster.lock(name) as lock:
            await asyncio.sleep(0.02)
        return lock.number

    async def main():
        async with libais.aconnect() as cluster:
            return await asyncio.gather(*(hold(cluster, f"order {number}") for number in range(3000)))

    nodes = new_cluster("a", Settings(checkout=released() if daemon == "previous" else None))
    nodes.start()
    with inside(nodes[1]):
        assert len(set(asyncio.run(asyncio.wait_for(main(), TIMEOUT)))) == 3000


@pytest.fixture(params=["opens", "resources"])
def node(new_cluster, request):
    nodes = new_cluster("a", Settings(extra=f"lck {{\n {request.param}: {ROOM}\n}}\n"))
    nodes.start()
    with inside(nodes[1]):
        yield nodes[1]


@contextlib.contextmanager
def full(acquire):
    """Fill the room with the locks of another thread."""
    with ThreadPoolExecutor(1) as pool:
        locks = [pool.submit(acquire, f"filler {number}").result() for number in range(ROOM)]
    yield locks
    for lock in locks:
        lock.release()


def test_idle_names_of_other_connections_leave_room(new_cluster):
    nodes = new_cluster("aa", Settings(extra=f"lck {{\n resources: {ROOM}\n}}\n"))
    nodes.start()
    with connect(nodes[1]) as quiet, connect(nodes[2]) as late:
        for number in range(10 * ROOM):
            quiet.exclusive(f"name {number}", TIMEOUT).release()
        with late.exclusive("late", 5) as lock:
            assert lock.number


def test_threads_tasks_and_greenlets_wait_for_room(node):
    def hold(handle, name, sleep):
        with handle.exclusive(name, TIMEOUT) as lock:
            sleep(0.01)
        return lock.number

    async def ahold(handle, name):
        async with handle.aexclusive(name) as lock:
            await asyncio.sleep(0.01)
        return lock.number

    async def gathered(handle):
        return await asyncio.gather(*(ahold(handle, name) for name in names))

    names = [f"name {number}" for number in range(20)] + ["same"] * 10
    with connect(node) as handle, ThreadPoolExecutor(len(names)) as pool:
        assert len(set(pool.map(lambda name: hold(handle, name, time.sleep), names))) == len(names)
        assert len(set(asyncio.run(gathered(handle)))) == len(names)
    with lck.Handle(waiter=GeventWaiter()) as handle:
        greenlets = [gevent.spawn(hold, handle, name, gevent.sleep) for name in names]
        assert len({one.get(timeout=TIMEOUT) for one in greenlets}) == len(names)


def test_wait_ends_with_its_timeout_or_its_task(node):
    async def in_task(timeout):
        await libais.AsyncConnection(cluster).lock("late", timeout)

    with libais.connect() as cluster, connect(node) as observer:
        with full(cluster.lock):
            for request in (lambda: cluster.lock("late", 0.3)), (lambda: asyncio.run(in_task(0.3))):
                began = time.monotonic()
                with pytest.raises(TimeoutError, match=r"lck\.opens") as caught:
                    request()
                assert time.monotonic() - began >= 0.3
                assert isinstance(caught.value, NoResourcesError)
                assert not isinstance(caught.value, lck.LockedError)
            for request in (lambda: cluster.lock("late")), (lambda: asyncio.run(in_task(None))):
                with pytest.raises(TimeoutError), libais.timeout(0.1):
                    request()
            with pytest.raises(TimeoutError):
                asyncio.run(asyncio.wait_for(in_task(None), 0.1))
            with pytest.raises(NoResourcesError):
                cluster.lock("late", 0)
        wait_for(lambda: not list(observer.taken()))
        with full(lambda name: cluster.lock(name, TIMEOUT)) as locks:
            assert len(locks) == ROOM


@pytest.mark.parametrize("form", ["thread", "task"])
def test_lasting_wait_is_explained_once(node, caplog, form):
    async def in_task():
        return await handle.aexclusive("late", TIMEOUT)

    def request():
        return asyncio.run(in_task()) if form == "task" else handle.exclusive("late", TIMEOUT)

    with connect(node) as handle, ThreadPoolExecutor(1) as pool:
        with full(handle.exclusive):
            late = pool.submit(request)
            wait_for(lambda: caplog.messages)
        late.result().release()
    (message,) = caplog.messages
    assert re.search(rf"'late'.*lck\.opens.*holds {ROOM} locks", message)


class SlowWaking(asyncio.SelectorEventLoop):
    """Lets a woken task run before the waking thread continues, as a busy machine may."""

    def call_soon_threadsafe(self, *arguments, **options):
        handle = super().call_soon_threadsafe(*arguments, **options)
        time.sleep(0.02)
        return handle


def test_task_that_repeats_its_request_at_once_gets_the_answer(node):
    async def main():
        with full(handle.exclusive):
            late = asyncio.ensure_future(handle.aexclusive("late"))
            assert not (await asyncio.wait([late], timeout=0.2))[0]
        return await asyncio.wait_for(late, 10)

    with connect(node) as handle, asyncio.Runner(loop_factory=SlowWaking) as runner:
        assert runner.run(main()).number


def test_timeout_of_a_repeated_request_is_no_locked_error(node, caplog):
    async def main():
        late = asyncio.ensure_future(handle.aexclusive("late", 3))
        await asyncio.to_thread(wait_for, lambda: caplog.messages)
        node.pause()
        try:
            await late
        finally:
            node.resume()

    with connect(node) as handle, full(handle.exclusive), pytest.raises(NoResourcesError):
        asyncio.run(main())


def test_holders_do_not_wait(node):
    def refused():
        return pytest.raises(NoResourcesError, match="a caller that holds a lock cannot wait")

    async def another():
        await handle.aexclusive("another")

    async def one_owner():
        requests = [handle.aexclusive(f"name {number}") for number in range(ROOM + 2)]
        return await asyncio.gather(*requests, return_exceptions=True)

    with connect(node) as handle:
        with contextlib.ExitStack() as stack:
            for number in range(ROOM):
                stack.enter_context(handle.exclusive(f"name {number}"))
            with refused():
                handle.exclusive("another")
            with refused():
                asyncio.run(another())
        errors = [one for one in asyncio.run(one_owner()) if not isinstance(one, lck.Lock)]
        assert [isinstance(one, NoResourcesError) for one in errors] == [True, True]
        assert not any(isinstance(one, TimedOutError) for one in errors)


def test_closing_the_handle_ends_the_wait(node):
    async def main():
        tasks = [asyncio.ensure_future(handle.aexclusive(f"late {number}")) for number in range(3)]
        tasks.append(asyncio.ensure_future(asyncio.to_thread(handle.exclusive, "late")))
        assert not (await asyncio.wait(tasks, timeout=0.2))[0]
        handle.close()
        return await asyncio.wait_for(asyncio.gather(*tasks, return_exceptions=True), TIMEOUT)

    with connect(node) as handle, full(handle.exclusive):
        assert [type(one) for one in asyncio.run(main())] == [BadHandleError] * 4
