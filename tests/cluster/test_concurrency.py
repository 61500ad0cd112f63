"""The Python library in programs with greenlets and cancelled tasks."""

import asyncio
import os
import select
import sys
import threading
from pathlib import Path

import pytest

import libais
from aisexec.services.data.lck.limits import LCK_LISTED_MAX
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_tools.testing import dev_node
from libais import lck, msg
from libais.errors import TryAgainError
from tests.harness.shared.cluster.lock_crowds import Tap
from tests.harness.wait import wait_until

TIMEOUT = 60.0

GREENLETS = """
import gevent
def request():
    with acquire("a", timeout=60):
        gevent.sleep(0.01)
        try:
            acquire("a", timeout=60)
        except lck.DeadlockError:
            return "only its own lock is a deadlock"
assert all(one.value for one in gevent.joinall([gevent.spawn(request) for _ in range(3)], raise_error=True))
"""
PATCHED_AFTER_THE_IMPORT = """
from libais import connect, lck
from gevent import monkey; monkey.patch_all()
acquire = connect(timeout=60).lock
"""
NOT_PATCHED = """
from libais import lck, waiting
acquire = lck.Handle(retry_for=60, waiter=waiting.GeventWaiter()).exclusive
"""
INTERRUPTED_GET = """
import gevent
from libais import msg, waiting
handle = msg.Handle(retry_for=60, waiter=waiting.GeventWaiter())
mine, other = (handle.work_queue("greenlets", ack_timeout=None) for _ in range(2))
for _ in range(10):
    other.put(b"job")
    getter = gevent.spawn(mine.get)
    gevent.sleep(0)
    getter.kill()
    job = getter.value if isinstance(getter.value, msg.Job) else other.get(60)
    assert job.deliveries == 1
    job.ack()
"""


@pytest.fixture(scope="module")
def node():
    with dev_node() as running:
        yield running


@pytest.mark.tier("ci")
@pytest.mark.parametrize("start", [PATCHED_AFTER_THE_IMPORT, NOT_PATCHED], ids=["late", "never"])
def test_each_greenlet_is_an_owner_of_locks(node, start):
    assert node.popen([sys.executable, "-c", start + GREENLETS]).wait(2 * TIMEOUT) == 0


@pytest.mark.tier("ci")
def test_job_of_a_killed_greenlet_returns_uncounted(node):
    assert node.popen([sys.executable, "-c", INTERRUPTED_GET]).wait(2 * TIMEOUT) == 0


@pytest.mark.tier("ci")
def test_job_of_a_cancelled_task_returns_uncounted(node):
    async def main():
        async with libais.aconnect(timeout=TIMEOUT) as cluster:
            name, options = "tasks", {"ack_timeout": None, "max_deliveries": 1}
            mine, other = await cluster.queue(name, **options), await cluster.queue(name, **options)
            for _ in range(10):
                await other.aput(b"job")
                getter = asyncio.create_task(mine.aget())
                await asyncio.sleep(0)
                getter.cancel()
                await asyncio.wait([getter])
                job = await other.aget(TIMEOUT) if getter.cancelled() else getter.result()
                assert job.deliveries == 1
                await job.aack()

    with node.selected():
        asyncio.run(main())


@pytest.mark.tier("ci")
def test_late_job_leaves_no_request_behind(node, monkeypatch):
    """A second `get` asks while the job for a cancelled one is on its way.  Its request must end with it."""

    async def main(mine, other):
        unread = []
        monkeypatch.setattr(mine._channel, "_on_notice", unread.append)
        other.put(b"first")
        first = asyncio.create_task(mine.aget(TIMEOUT))
        async with asyncio.timeout(TIMEOUT):
            while not unread:
                await asyncio.sleep(0)
        first.cancel()
        second = asyncio.create_task(mine.aget(TIMEOUT))
        await asyncio.sleep(0)
        monkeypatch.undo()
        for notice in unread:
            mine._on_notice(notice)
        mine._channel._wake_all()
        await (await second).aack()
        await asyncio.wait([first])

    with node.selected(), msg.Handle(retry_for=TIMEOUT) as handle:
        mine, other = (handle.work_queue("late", ack_timeout=None) for _ in range(2))
        asyncio.run(main(mine, other))
        mine.put(b"next")
        assert other.get(0).data == b"next"


@pytest.mark.tier("ci")
def test_job_that_cannot_be_returned_goes_to_the_next_get(node, monkeypatch):
    """The daemon takes no request while its send queue is full."""

    def interrupt(notice):
        receive(notice)
        if queue.prefetched:
            monkeypatch.setattr(queue, "_send", lambda *request: False)
            raise KeyboardInterrupt

    with node.selected(), msg.Handle(retry_for=TIMEOUT) as handle, handle.work_queue("full") as queue:
        queue.put(b"job")
        receive = queue._channel._on_notice
        monkeypatch.setattr(queue._channel, "_on_notice", interrupt)
        with pytest.raises(KeyboardInterrupt):
            queue.get(TIMEOUT)
        monkeypatch.undo()
        assert queue.get(0).deliveries == 1


@pytest.mark.tier("ci")
@pytest.mark.timeout(300)
def test_threads_greenlets_and_tasks_under_interruptions(node, tmp_path):
    program = Path(__file__).with_name("stress_client.py")
    styles = "threads", "greenlets", "tasks"
    clients = [node.popen([sys.executable, program, style, "4", tmp_path]) for style in styles]
    try:
        assert [client.wait() for client in clients] == [0, 0, 0]
    finally:
        for client in clients:
            client.kill()


async def until_waiting(handle, name, count):
    async with asyncio.timeout(TIMEOUT):
        while sum(one.waits and one.name == name for one in handle.taken()) != count:
            await asyncio.sleep(0.01)


def shared_memory(cluster):
    """Return the size of the rings that a connection's daemon has made for this process."""
    daemon = cluster._session.locks.current().executive_pid
    return sum(file.stat().st_size for file in Path("/dev/shm").glob(f"qb-{daemon}-{os.getpid()}-*/*"))


@pytest.mark.tier("ci")
@pytest.mark.parametrize("call", ["lock", "leader", "aexclusive", "ashared", "aleader"])
def test_waiting_task_needs_no_thread_and_leaves_nothing_when_cancelled(node, call):
    async def main(handle):
        async def take():
            async with getattr(cluster if call in ("lock", "leader") else handle, call)(call):
                pass

        async with libais.aconnect(timeout=TIMEOUT) as cluster:
            with handle.exclusive(call):
                threads = threading.active_count()
                tasks = [asyncio.create_task(take()) for _ in range(40)]
                await until_waiting(handle, call.encode(), 40)
                assert threading.active_count() <= threads + 2
                for task in tasks[20:]:
                    task.cancel()
                await until_waiting(handle, call.encode(), 20)
            tasks[0].cancel()  # its grant is on the way
            await asyncio.gather(*tasks[1:20])
            handle.exclusive(call, TIMEOUT).release()

    with node.selected(), lck.Handle(retry_for=TIMEOUT) as handle:
        asyncio.run(main(handle))


@pytest.mark.tier("ci")
def test_errors_of_a_waiting_task(node):
    async def main(handle):
        async with libais.aconnect(timeout=TIMEOUT) as cluster:
            async with cluster.lock("errors"):
                with pytest.raises(lck.DeadlockError):
                    await cluster.lock("errors")
                for seconds in 0, 0.05:
                    with pytest.raises(lck.LockedError):
                        await handle.aexclusive("errors", seconds)
                with pytest.raises(TimeoutError), libais.timeout(0.05):
                    await handle.aexclusive("errors")
            async with handle.aexclusive("errors", TIMEOUT) as held:
                with pytest.raises(TimeoutError):
                    await cluster.lock("errors", 0.05)
                waiter = asyncio.ensure_future(cluster.lock("errors"))
                await until_waiting(handle, b"errors", 1)
                node.restart()
                await (await asyncio.wait_for(waiter, TIMEOUT)).arelease()
                assert held.lost

    with node.selected(), lck.Handle(retry_for=TIMEOUT) as handle:
        asyncio.run(main(handle))


@pytest.mark.tier("ci")
def test_timeout_of_a_task_covers_the_time_in_which_the_daemon_takes_no_request(node):
    async def main(handle):
        async with asyncio.timeout(TIMEOUT):
            is_busy = True
            Tap(handle._connection, lambda _: pack_response(0, CsError.TRY_AGAIN) if is_busy else None)
            calls = [handle.aexclusive(f"late{number}", 0.1) for number in range(5)]
            errors = await asyncio.gather(*calls, return_exceptions=True)
            assert [type(error) for error in errors] == [lck.LockedError] * 5
            is_busy = False
            await (await handle.aexclusive("late0", TIMEOUT)).arelease()

    with node.selected(), lck.Handle(retry_for=2 * TIMEOUT) as handle:
        asyncio.run(main(handle))


@pytest.mark.tier("ci")
def test_waiting_task_hides_no_loss_from_the_descriptor_of_its_handle(node):
    async def main(handle):
        with handle.exclusive("busy"):
            revoked = handle.exclusive("revoked")
            waiter = asyncio.create_task(asyncio.wait_for(take(), TIMEOUT))
            await until_waiting(handle, b"busy", 1)
            handle.free("revoked", 1, os.getpid())
            wait_until(lambda: handle._seen, TIMEOUT, "the notice")
            assert select.select([handle], [], [], TIMEOUT)[0]
            with pytest.raises(libais.LockLostError), revoked:
                pass
        await waiter
        assert select.select([handle], [], [], TIMEOUT)[0]
        assert list(handle.events(0)) == [lck.Lost(revoked)]

    async def take():
        async with handle.aexclusive("busy"):
            pass

    with node.selected(), lck.Handle(retry_for=TIMEOUT) as handle:
        asyncio.run(main(handle))


@pytest.mark.tier("ci")
def test_client_with_store_watch_and_queue_takes_4_mb_and_carries_the_largest_messages(node):
    data = os.urandom(1_000_000)
    with node.selected(), libais.connect(timeout=TIMEOUT) as cluster:
        watch, queue = cluster.kv.watch("large"), cluster.queue("large")
        cluster.kv.put("large", data)
        asyncio.run(cluster.kv.aput("large", data))
        queue.put(data)
        assert cluster.kv.get("large").value == watch.get(TIMEOUT).entry.value == data
        assert queue.get(TIMEOUT).data == data
        assert 2_000_000 < shared_memory(cluster) <= 4_000_000


@pytest.mark.tier("ci")
def test_full_page_of_the_lock_table_fits_the_ring(node):
    with node.selected(), lck.Handle(retry_for=TIMEOUT) as handle:
        names = {handle.exclusive(f"{number:0255}").name for number in range(LCK_LISTED_MAX + 1)}
        assert {one.name for one in handle.taken()} >= names


@pytest.mark.tier("ci")
def test_release_that_the_daemon_does_not_take_follows_later(node, monkeypatch):
    def refuse(*request):
        raise TryAgainError("the send queue is full")

    with node.selected(), lck.Handle(retry_for=0) as handle, lck.Handle() as other:
        lock = handle.exclusive("refused")
        monkeypatch.setattr(handle, "_request", refuse)
        with pytest.raises(TryAgainError):
            lock.release()
        monkeypatch.undo()
        other.exclusive("refused", TIMEOUT).release()


@pytest.mark.tier("ci")
def test_next_request_does_not_overtake_an_interrupted_release(node, monkeypatch):
    def interrupt(*request):
        raise KeyboardInterrupt

    with node.selected(), lck.Handle(retry_for=TIMEOUT) as handle:
        lock = handle.exclusive("overtaken")
        with monkeypatch.context() as patch:
            patch.setattr(lck, "in_thread", lambda call: None)  # the thread has not run yet
            patch.setattr(handle, "_request", interrupt)
            with pytest.raises(KeyboardInterrupt):
                lock.release()
        assert handle.exclusive("overtaken", TIMEOUT).number > lock.number


@pytest.mark.tier("ci")
def test_lease_of_an_interrupted_call_is_not_renewed(node, monkeypatch):
    def interrupt(thread):
        start(thread)
        raise KeyboardInterrupt

    start = threading.Thread.start
    with node.selected(), libais.connect(timeout=TIMEOUT) as cluster:
        monkeypatch.setattr(threading.Thread, "start", interrupt)
        with pytest.raises(KeyboardInterrupt):
            cluster.kv.lease(60)
        monkeypatch.undo()
        assert not cluster.kv._background._members
