"""Requests of 1.5 MiB through the Python library, on real nodes."""

from __future__ import annotations

import asyncio
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

import libais
from aisexec_ipc import kv as wire
from aisexec_tools.testing import dev_node
from libais import kv

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0
FIRST, SECOND = (random.Random(seed).randbytes(wire.REQUEST_BYTES_MAX - 2) for seed in (1, 2))


@pytest.fixture(scope="module")
def node():
    with dev_node() as started, started.selected():
        yield started


@pytest.fixture
def store(node):
    with libais.connect(timeout=TIMEOUT) as cluster:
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


def test_pipeline_keeps_the_order_of_long_and_short_requests(store):
    with kv.Pipeline() as pipeline:
        pipeline.send(wire.Put(b"k", FIRST))
        read = pipeline.send(wire.Range(b"k"))
        answer = next(one for one in pipeline.events() if one.call == read)
    assert answer.result.entries[0].value == FIRST
