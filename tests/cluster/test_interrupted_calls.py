"""An exception at any point of a call, or a cancellation at any of its waits, leaves the client intact."""

import asyncio
import gc
import itertools
import math
import subprocess
import sys
import types
from pathlib import Path

import pytest

import libais
from aisexec_tools.testing import dev_node
from tests.cluster.interrupted_client import CASES, EXCEPTIONS, TIMEOUT, Client, before_marker, finish_job
from tests.harness.tracing import Interrupter

SAMPLE_STRIDES = {"threads": 29, "alarm": 53, "gevent": 59}


@pytest.fixture(scope="module")
def node():
    with dev_node() as running, running.selected():
        yield running


@pytest.fixture
def client(node, request):
    client = Client(request.node.name)
    yield client
    client.close()


def interrupt(node, mode, stride, names):
    command = [sys.executable, "-m", "tests.cluster.interrupted_client", mode, str(stride), *names]
    with node.popen(command, stdout=subprocess.PIPE, text=True, cwd=Path(__file__).parents[2]) as program:
        try:
            output, _ = program.communicate(timeout=500)
        finally:
            program.kill()
    assert program.returncode == 0
    assert [name for name, count in map(str.split, output.splitlines()) if int(count)] == names


@pytest.mark.tier("ci")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("mode", EXCEPTIONS)
def test_exception_at_a_sample_of_points(node, mode):
    interrupt(node, mode, SAMPLE_STRIDES[mode], list(CASES))


@pytest.mark.tier("all")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", CASES)
@pytest.mark.parametrize("mode", EXCEPTIONS)
def test_exception_at_every_point(node, mode, name):
    interrupt(node, mode, 1, [name])


@pytest.mark.timeout(600)
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize(
    "stride", [pytest.param(59, marks=pytest.mark.tier("ci")), pytest.param(1, marks=pytest.mark.tier("all"))]
)
def test_exit_at_any_point_of_a_task_ends_the_loop_and_frees_the_lock(client, stride):
    async def work(cluster):
        async with libais.AsyncConnection(cluster).lock(client.name):
            await cluster.kv.aget(client.name)

    interrupter, is_interrupted = Interrupter(SystemExit, stride), True
    asyncio.run(work(client.cluster))
    while is_interrupted:
        with libais.connect(timeout=TIMEOUT) as cluster:
            is_interrupted = interrupter.run(lambda: asyncio.run(work(cluster)))
        client.assert_free(client.name)
    assert interrupter.where
    gc.collect()  # abandoned coroutines must not warn during a later test


@types.coroutine
def cancelled_at(awaitable, point, has_result):
    """Await something, and cancel the task at the start or at the end of the wait with the number `point`."""
    task, steps, error = asyncio.current_task(), awaitable.__await__(), None
    for number in itertools.count():
        try:
            future = steps.send(None) if error is None else steps.throw(error)
        except StopIteration as end:
            return end.value
        if number == point and has_result and future is not None:
            future.add_done_callback(lambda _: task.cancel())
        elif number == point:
            task.cancel()
        try:
            error = yield future
        except asyncio.CancelledError as cancelled:
            error = cancelled


async def enter(opening):
    async with opening:
        pass


def lock(client, run):
    run(enter(libais.AsyncConnection(client.cluster).lock(client.name)))
    client.other.lock(client.name, TIMEOUT).release()


def lock_in_a_batch(client, run):
    client.locks._batcher._crowded_until = math.inf
    lock(client, run)


def leader(client, run):
    run(enter(libais.AsyncConnection(client.cluster).leader(client.name)))
    client.other.lock(client.name, TIMEOUT).release()


def queue_put(client, run):
    run(client.queue.aput(b"job"))
    assert before_marker(client.queue.put, lambda: finish_job(client.queue)) in ([], [b"job"])


def queue_get(client, run):
    client.queue.put(b"job")
    if job := run(client.queue.aget()):
        job.ack()
    else:
        assert finish_job(client.other_queue) == b"job"


def settings(client, run):
    run(client.settings.aitems())
    assert client.settings["fixed"] == b"value"


def events(client, run):
    client.events.publish(b"event")
    assert (run(client.events.aget()) or client.events.get(TIMEOUT)).data == b"event"


def group(client, run):
    client.group.send(b"message")
    assert (run(client.group.aget()) or client.group.get(TIMEOUT)).message == b"message"


def kv_put(client, run):
    run(client.store.aput(client.unique(), b"new"))
    assert asyncio.run(client.store.aget(client.name)).value == b"value"


def kv_ttl(client, run):
    run(client.store.aput(client.unique(), b"new", ttl=600))
    assert asyncio.run(client.store.aget(client.name)).value == b"value"


@pytest.mark.tier("ci")
@pytest.mark.parametrize("has_result", [False, True], ids=["waiting", "woken"])
@pytest.mark.parametrize(
    "case", [lock, lock_in_a_batch, leader, queue_put, queue_get, settings, events, group, kv_put, kv_ttl]
)
def test_cancellation_at_every_wait(client, case, has_result, monkeypatch):
    # A busy daemon must not count as a hung one.
    monkeypatch.setattr("libais.msg._work_calls.ROUND_TRIP", TIMEOUT)
    cancellations = 0

    async def attempt(awaitable):
        nonlocal cancellations
        try:
            return await cancelled_at(awaitable, cancellations, has_result)
        except asyncio.CancelledError:
            cancellations += 1

    for point in itertools.count():
        case(client, lambda awaitable: asyncio.run(attempt(awaitable)))
        if cancellations == point:
            break
