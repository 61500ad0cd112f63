"""A holder on real nodes learns in time that its lock is lost, and only if it is."""

from __future__ import annotations

import asyncio
import contextlib
import queue
import re
import select
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import libais
from aisexec.config.types.lease_length import STOPPING
from aisexec_ipc.waiting import GeventWaiter
from libais import lck
from tests.conftest import variant
from tests.harness import process
from tests.harness.config_file import TOTEM, Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.released import released
from tests.harness.shared.cluster.lck import LEASE, PROVIDER, connect, wait_for, waits
from tests.harness.wait import POLL

pytestmark = pytest.mark.tier("ci")

MANUAL = Path(__file__).parents[2] / "docs/reference/python-cases.md"


def started(new_cluster, kinds="aaa", totem=TOTEM, checkout=None, **quorum):
    cluster = new_cluster(kinds, Settings(totem=dict(totem), quorum=PROVIDER | quorum, checkout=checkout))
    cluster.start()
    return cluster


@contextlib.contextmanager
def hung(node):
    node.pause()
    try:
        yield
    finally:
        node.resume()


@pytest.mark.parametrize("daemon", ["current", variant("previous")])
def test_leader_knows_of_its_loss_before_another_node_leads(new_cluster, daemon):
    """Each way of looking has a connection of its own, so that none is helped by another."""
    cluster = started(new_cluster, checkout=released() if daemon == "previous" else None)
    losses = queue.SimpleQueue()

    def loop(lead):
        while not lead.lost:
            time.sleep(POLL)
        return True

    with contextlib.ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor(5))
        with inside(cluster[1]):
            ones = [stack.enter_context(libais.connect(on_lost=losses.put)) for _ in range(4)]
            leads = [one.leader(f"role{index}", timeout=TIMEOUT) for index, one in enumerate(ones)]
        handle = stack.enter_context(connect(cluster[1]))
        plain = handle.exclusive("plain", TIMEOUT)
        observers = [
            pool.submit(loop, leads[0]),
            pool.submit(leads[1].wait_lost, TIMEOUT),
            pool.submit(asyncio.run, leads[2].await_lost(TIMEOUT)),
            pool.submit(lambda: bool(select.select([plain], [], [], TIMEOUT)[0])),
        ]
        with hung(cluster[1]), inside(cluster[2]), libais.connect() as two:
            two.leader("role0", timeout=TIMEOUT)
            assert [one.done() and one.result() for one in observers] == [True] * 4
            assert sorted(losses.get_nowait().name for _ in leads) == [lead.name for lead in leads]
            with pytest.raises(libais.LockLostError):
                leads[3].check()
        cluster.wait_formed((1, 2, 3))
        assert not handle.exclusive("new", TIMEOUT).lost
        assert all(lock.lost for lock in (*leads, plain))
        assert list(handle.events(0)) == [lck.Lost(plain)]


HOLDER = """
import sys, libais
with libais.connect() as cluster:
    lock = cluster.lock("disk")
    print(lock.lost, flush=True)
    for line in sys.stdin:
        print(lock.lost, flush=True)
"""


def test_paused_program_loses_its_lock_only_if_the_daemon_hangs(new_cluster):
    cluster = started(new_cluster)
    with inside(cluster[1]):
        holder = subprocess.Popen(
            [sys.executable, "-c", HOLDER], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def pause():
        holder.send_signal(signal.SIGSTOP)
        wait_for(lambda: process.state(holder.pid) == "T")

    def first_check():
        print(file=holder.stdin, flush=True)
        holder.send_signal(signal.SIGCONT)
        return holder.stdout.readline()

    with holder, connect(cluster[2]) as two:
        try:
            assert holder.stdout.readline() == "False\n"
            pause()
            with pytest.raises(lck.LockedError):
                two.exclusive("disk", LEASE + 2 * STOPPING)
            assert first_check() == "False\n"
            pause()
            with hung(cluster[1]):
                two.exclusive("disk", TIMEOUT)
                assert first_check() == "True\n"
        finally:
            holder.kill()


def test_lock_outlasts_a_membership_change(new_cluster):
    cluster = started(new_cluster, totem=TOTEM | {"lease": 4500})
    with inside(cluster[1]), libais.connect() as one, one.lock("disk", TIMEOUT) as lock:
        cluster[3].kill()
        assert not lock.wait_lost(4.5 + STOPPING)
        cluster.wait_formed((1, 2))
        assert not lock.lost


@pytest.mark.tier("all")
@pytest.mark.parametrize("daemon", ["current", variant("previous")])
def test_timeout_of_a_greenlet_leaves_its_handle_usable_while_the_token_is_lost(new_cluster, daemon):
    checkout = released() if daemon == "previous" else None
    cluster = started(new_cluster, "aa", TOTEM | {"token": 20_000}, checkout, two_node=1)
    with inside(cluster[1]), lck.Handle(retry_for=TIMEOUT, waiter=GeventWaiter()) as handle:
        handle.exclusive("wanted", TIMEOUT).release()
        held = handle.exclusive("held", TIMEOUT)
        with hung(cluster[2]), libais.timeout(10):
            for _ in range(2):
                with pytest.raises(lck.LockedError):
                    handle.exclusive("wanted", 0.1)
            held.release()


@pytest.mark.parametrize(("kinds", "quorum"), [("a", {}), ("aa", {"two_node": 1})], ids=["one", "two_node"])
def test_lock_without_a_lease_outlasts_a_hung_daemon(new_cluster, kinds, quorum):
    node = started(new_cluster, kinds, **quorum)[1]
    with inside(node), libais.connect() as one, one.lock("disk", TIMEOUT) as lock:
        with hung(node):
            assert not lock.wait_lost(LEASE + 2 * STOPPING)
        lock.check()


def test_hundred_tasks_await_a_loss_without_threads(ring):
    async def main():
        async with libais.aconnect() as cluster:
            locks = [await cluster.lock(f"shard{index}", TIMEOUT) for index in range(100)]
            threads = set(threading.enumerate())
            assert len(threads - before) < 10
            tasks = [asyncio.create_task(lock.await_lost()) for lock in locks]
            assert not await locks[0].await_lost(0.01)
            assert set(threading.enumerate()) <= threads
            with lck.Handle() as operator:
                taken = next(one for one in operator.taken() if one.name == b"shard7")
                operator.free(taken.name, taken.node, taken.pid)
            assert await tasks[7]
            assert sum(task.done() for task in tasks) == 1
        assert all(await asyncio.gather(*tasks))

    before = set(threading.enumerate())
    with inside(ring[1]):
        asyncio.run(asyncio.wait_for(main(), 3 * TIMEOUT))


def test_pool_waits_for_a_lock_that_it_has_handed_over_as_the_manual_says(ring):
    manual = {}
    exec(re.search(r"### Hand a lock.*?```python\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1], manual)
    with inside(ring[1]), libais.connect() as cluster, connect(ring[1]) as one, ThreadPoolExecutor(1) as pool:
        with pool.submit(cluster.lock, "batch", TIMEOUT).result():
            refusal = pool.submit(cluster.lock, "batch", TIMEOUT).exception()
            assert isinstance(refusal, lck.DeadlockError)
            assert "a thread of its own" in str(refusal)
        with pool.submit(manual["lock_for_handover"], cluster, "batch", TIMEOUT).result() as first:
            again = pool.submit(cluster.lock, "batch", TIMEOUT)
            wait_for(lambda: waits(one))
        assert again.result().number > first.number
