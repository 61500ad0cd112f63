"""Requests of 1.5 MiB through the Python library, on real nodes."""

from __future__ import annotations

import asyncio
import random
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import libais
from aisexec_ipc import kv as wire
from aisexec_ipc.client import connect
from aisexec_ipc.kv_codec import Assembler, pack_call
from aisexec_ipc.limits import MESSAGE_SIZE_MIN
from aisexec_tools.testing import dev_node
from libais import kv

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0
FIRST, SECOND = (random.Random(seed).randbytes(wire.REQUEST_BYTES_MAX - 2) for seed in (1, 2))


@pytest.fixture(scope="module")
def node():
    with dev_node() as started:
        yield started


@pytest.fixture
def store(node):
    with node.selected(), libais.connect(timeout=TIMEOUT) as cluster:
        cluster.kv.delete("", prefix=True)
        yield cluster.kv


def test_long_values_are_written_compared_watched_and_survive_a_restart(node, store):
    with store.watch("k", previous=True) as watch:
        store.put("k", FIRST)
        assert store.transaction([kv.Compare("k", kv.Target.VALUE, value=FIRST)]).succeeded
        assert store.compare_and_swap("k", store.get("k"), SECOND)
        first, second = watch.get(TIMEOUT), watch.get(TIMEOUT)
    assert (first.entry.value, second.previous.value, second.entry.value) == (FIRST, FIRST, SECOND)
    node.restart()
    assert store.get("k").value == SECOND


def test_threads_and_tasks_write_long_values_at_once(store):
    async def write():
        await asyncio.gather(*(store.aput(f"a{number}", SECOND) for number in range(4)))

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda number: store.put(f"t{number}", FIRST), range(4)))
    asyncio.run(write())
    assert [entry.value for entry in store.list().entries] == [SECOND] * 4 + [FIRST] * 4


def test_task_that_is_cancelled_halfway_lets_the_next_one_send(store):
    async def write():
        await store.aput("k", "connected")
        tasks = [asyncio.create_task(store.aput("k", FIRST)) for _ in range(45)]
        await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        await store.aput("l", SECOND)

    asyncio.run(write())
    assert store.get("l").value == SECOND


def test_gateway_sends_a_long_request_in_parts(node):
    gevent = pytest.importorskip("gevent")
    from aisexec_tools.gateway.store import Store

    store, answer = Store(), gevent.event.AsyncResult()

    def serve():
        with node.selected():  # a new greenlet does not inherit the selection
            store.run()

    running = gevent.spawn(serve)
    try:
        assert store.serves.wait(TIMEOUT)
        store.call(wire.Put(b"k", FIRST), answer.set)
        assert not isinstance(answer.get(timeout=TIMEOUT).result, wire.Failure)
    finally:
        running.kill()


def test_pipeline_keeps_the_order_of_long_and_short_requests(store):
    with kv.Pipeline() as pipeline:
        pipeline.send(wire.Put(b"k", FIRST))
        read = pipeline.send(wire.Range(b"k"))
        answer = next(one for one in pipeline.events() if one.call == read)
    assert answer.result.entries[0].value == FIRST


def test_answers_fit_the_smallest_ring(store):
    store.put("k", FIRST)
    assembler, answer = Assembler(), None
    with closing(connect(wire.SERVICE_NAME, max_msg_size=MESSAGE_SIZE_MIN)) as connection:
        connection.send(pack_call(1, wire.Range(b"k")))
        while answer is None:
            assert connection.wait_event(TIMEOUT)
            answer = assembler.feed(connection.take_event())
    assert answer.result.entries[0].value == FIRST


def run(node, statement):
    """Run a statement with `store` on a node of a cluster, and return what it has printed."""
    program = f"""
import libais
with libais.connect(timeout={TIMEOUT}) as cluster:
    store, long = cluster.kv, bytes(range(256)) * 6000
    try:
        {statement}
    except ValueError as error:
        print(error)
"""
    return node.run([sys.executable, "-c", program], 2 * TIMEOUT).strip()
