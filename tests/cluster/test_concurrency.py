"""The Python library in programs with greenlets and cancelled tasks."""

import asyncio
import sys

import pytest

import libais
from aisexec_tools.testing import dev_node
from libais import msg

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
