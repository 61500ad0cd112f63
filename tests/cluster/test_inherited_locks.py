"""The tasks and `to_thread` calls that start in a lock's block change nothing after its loss."""

import asyncio
import contextlib
import os
import threading
import time
import timeit
from concurrent.futures import ThreadPoolExecutor

import pytest

import libais
from aisexec_tools.testing import dev_node
from libais import lck
from tests.conftest import variant
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.released import released
from tests.harness.shared.cluster.lck import PROVIDER, take_away

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0

BLOCKS = {
    "lock": lambda cluster, _: cluster.lock("guard"),
    "leader": lambda cluster, _: cluster.leader("guard"),
    "exclusive": lambda _, locks: locks.aexclusive("guard"),
    "shared": lambda _, locks: locks.ashared("guard"),
    "handle's leader": lambda _, locks: locks.aleader("guard"),
}


async def in_group(coroutine):
    try:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(coroutine)
    except ExceptionGroup as group:
        raise group.exceptions[0] from None


WAYS = {
    "wait_for": lambda coroutine: asyncio.wait_for(coroutine, TIMEOUT),
    "gather": asyncio.gather,
    "TaskGroup": in_group,
    "to_thread": lambda coroutine: asyncio.to_thread(asyncio.run, coroutine),
}


@pytest.fixture(scope="module")
def started_node():
    with dev_node() as node:
        yield node


@pytest.fixture
def node(started_node):
    with started_node.selected():
        yield started_node


def stopped():
    return pytest.raises(libais.LockLostError, match="lock 'guard' is lost")


def with_cluster(program):
    async def main():
        async with libais.aconnect(timeout=TIMEOUT) as cluster:
            await program(cluster)

    asyncio.run(main())


async def write(cluster):
    await cluster.kv.aput("key", "value")


@pytest.mark.parametrize("daemon", ["current", variant("previous")])
def test_tasks_keep_the_next_holders_total_after_a_restart(new_cluster, daemon):
    async def add_one(cluster, way):
        total = int((await cluster.kv.aget(way)).value)
        has_read.release()
        await asyncio.to_thread(has_added.wait, TIMEOUT)
        await cluster.kv.aput(way, str(total + 1))

    async def count(cluster, way):
        await cluster.kv.aput(way, "0")
        with pytest.raises(libais.LockLostError, match="the change was stopped"):
            async with cluster.lock(way):
                await WAYS[way](add_one(cluster, way))
        assert (await cluster.kv.aget(way)).value == b"100"

    def restart_and_add():
        assert all(has_read.acquire(timeout=TIMEOUT) for _ in WAYS)
        nodes[1].stop()
        with inside(nodes[2]), libais.connect(timeout=TIMEOUT) as other:
            for way in WAYS:
                with other.lock(way, TIMEOUT):
                    other.kv.put(way, str(int(other.kv.get(way).value) + 100))
        nodes[1].start()
        has_added.set()

    async def program(cluster):
        await asyncio.gather(*(count(cluster, way) for way in WAYS))

    has_read, has_added = threading.Semaphore(0), threading.Event()
    checkout = released() if daemon == "previous" else None
    nodes = new_cluster("aaa", Settings(quorum=PROVIDER, checkout=checkout))
    nodes.start()
    with inside(nodes[1]), ThreadPoolExecutor(1) as pool:
        counting = pool.submit(with_cluster, program)  # a new thread has its creator's namespace
        restart_and_add()
        counting.result()


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("block", BLOCKS)
def test_every_block_passes_its_lock_on(node, block, way):
    async def program(cluster):
        async with lck.Handle() as locks, BLOCKS[block](cluster, locks) as lock:
            await WAYS[way](write(cluster))
            take_away("guard")
            with stopped():
                await WAYS[way](write(cluster))
            with stopped():
                await asyncio.to_thread(cluster.kv.put, "key", "value")
            assert lock.lost

    with_cluster(program)


def test_plain_block_passes_its_lock_to_an_event_loop(node):
    with libais.connect() as cluster, lck.Handle() as locks:
        for acquire in cluster.lock, cluster.leader, locks.exclusive, locks.leader:
            with stopped(), acquire("guard"):
                take_away("guard")
                asyncio.run(write(cluster))


def test_task_that_outlives_the_block_writes_again(node):
    async def program(cluster):
        async def background():
            with stopped():
                await write(cluster)
            has_failed.set()
            await has_ended.wait()
            async with cluster.lock("another"):
                await write(cluster)

        has_failed, has_ended = asyncio.Event(), asyncio.Event()
        # The owner has not seen the task's error, so its block still reports the loss.
        with pytest.raises(libais.LockLostError, match="was lost during"):  # noqa: PT012
            async with cluster.lock("guard"):
                take_away("guard")
                task = asyncio.create_task(background())
                await has_failed.wait()
        has_ended.set()
        await task

    with_cluster(program)


def test_task_does_not_inherit_a_lock_that_its_creator_takes_later(node):
    async def program(cluster):
        async with cluster.lock("outer"):
            is_lost = asyncio.Event()
            task = asyncio.create_task(write_after(cluster, is_lost))
            async with cluster.lock("guard") as lock:
                take_away("guard")
                assert await lock.await_lost(TIMEOUT)
                is_lost.set()
                await task

    async def write_after(cluster, event):
        await event.wait()
        await write(cluster)

    with_cluster(program)


def test_task_that_acquires_the_lock_again_frees_only_itself(node):
    async def program(cluster):
        async def take_over():
            async with cluster.lock("guard"):
                await asyncio.create_task(write(cluster))
            lock = await cluster.lock("guard")
            await write(cluster)
            await (await cluster.settings("app")).aset("key", b"value")
            await lock.arelease()

        async with cluster.lock("guard") as lock:
            take_away("guard")
            assert lock.lost
            await asyncio.create_task(take_over())
            with stopped():
                await asyncio.create_task(write(cluster))

    with_cluster(program)


def test_calls_that_change_no_data_work_under_an_inherited_loss(node):
    async def program(cluster):
        async def work():
            await (await queue.aget(TIMEOUT)).aack()
            await lease.arevoke()
            async with cluster.settings("new"), cluster.queue("new"), cluster.events("new"):
                assert await cluster.kv.aget("missing") is None
            async with cluster.group("new"), cluster.leader("new", "value"):
                assert (await cluster.who_leads("new")).value == b"value"

        queue, lease = await cluster.queue("jobs"), await cluster.kv.alease(600)
        await queue.aput(b"job")
        async with cluster.lock("guard") as lock:
            take_away("guard")
            assert lock.lost
            await asyncio.create_task(work())

    with_cluster(program)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_child_inherits_no_lock(node):
    with libais.connect(timeout=TIMEOUT) as cluster, cluster.lock("guard"):
        if (child := os.fork()) == 0:
            try:
                with cluster.lock("child"):
                    cluster.kv.put("key", "child")
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0


def test_error_tells_the_acquirer_of_a_forgotten_leadership_what_to_do(node):
    with libais.connect(timeout=TIMEOUT) as cluster:
        leadership = cluster.leader("guard")
        watcher = threading.Thread(target=leadership.wait_lost)
        watcher.start()
        take_away("guard")
        watcher.join()
        with pytest.raises(libais.LockLostError, match=r"lock 'guard' is lost.*`release`"):
            cluster.kv.put("key", "value")
        leadership.release()
        cluster.kv.put("key", "value")


def test_change_costs_its_owner_no_more_in_many_blocks(node):
    def cost():
        return min(timeit.repeat(lambda: channel.publish(b"event"), timer=time.thread_time, number=100))

    with libais.connect(timeout=TIMEOUT) as cluster, contextlib.ExitStack() as stack:
        channel = cluster.events("costs")
        guard = stack.enter_context(cluster.lock("guard"))
        in_one = cost()
        for number in range(1000):
            stack.enter_context(cluster.lock(f"order {number}"))
        assert cost() < 3 * in_one
        take_away("guard")
        assert guard.lost
        with stopped():
            asyncio.run(write(cluster))
