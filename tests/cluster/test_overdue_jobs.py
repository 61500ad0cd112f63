"""A job that its worker has left behind returns to its queue, and one that is running does not."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import threading
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from multiprocessing import get_context

import pytest

import libais
from aisexec_tools.testing import dev_node
from libais import limits, msg
from libais.msg import _held
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 20.0
WAIT = 0.2
"""Stands for the five minutes."""

_names = itertools.count()


@pytest.fixture(scope="module")
def shared_node():
    with dev_node() as node:
        yield node


@pytest.fixture
def open_queue(shared_node, monkeypatch):
    monkeypatch.setattr(limits, "JOB_RETURN_WAIT", WAIT)
    monkeypatch.setattr(limits, "BACKOFF_DEFAULT", 0.01)
    name = f"jobs-{next(_names)}"
    with shared_node.selected(), libais.connect(timeout=TIMEOUT) as cluster:
        yield lambda **options: cluster.queue(name, durable=False, **options)


def assert_none_arrives(queue, seconds):
    with pytest.raises(TimeoutError):
        queue.get(seconds)


def poll(jobs):
    while True:
        with contextlib.suppress(TimeoutError):
            return jobs.get(WAIT / 4)


@pytest.mark.parametrize("get", [lambda jobs: next(iter(jobs)), poll])
def test_job_returns_after_its_worker_has_waited_for_the_next(open_queue, get, caplog):
    jobs = open_queue()
    jobs.put(b"job")
    with libais.timeout(TIMEOUT):
        failed = get(jobs)
        again = get(jobs)
    assert (again.id, again.deliveries) == (failed.id, 2)
    assert "returns to its queue" in caplog.text
    with pytest.raises(libais.JobLostError), failed:
        pytest.fail("the block of a lost job has run")


def test_job_returns_after_its_task_has_waited_for_the_next(open_queue):
    async def main():
        failed = await jobs.aget(TIMEOUT)
        again = await jobs.aget(TIMEOUT)
        assert (again.id, again.deliveries) == (failed.id, 2)

    jobs = open_queue()
    jobs.put(b"job")
    asyncio.run(main())


def test_waits_of_other_tasks_return_no_job(open_queue):
    async def get(seconds):
        return await asyncio.wait_for(jobs.aget(), seconds)

    async def main():
        job = await get(TIMEOUT)
        with pytest.raises(TimeoutError):
            await asyncio.create_task(get(4 * WAIT))
        await job.aack()

    jobs = open_queue()
    jobs.put(b"job")
    asyncio.run(main())


def test_job_of_a_failed_thread_or_process_returns(open_queue):
    def fail(job):
        raise KeyError(job.data)

    jobs = open_queue()
    jobs.put(b"job")
    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(fail, jobs.get(TIMEOUT))
        job = jobs.get(TIMEOUT)
    assert isinstance(future.exception(), KeyError)
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        future = pool.submit(os._exit, 1)
        future.add_done_callback(lambda done: done.exception() or job.ack())
        assert jobs.get(TIMEOUT).deliveries == 3


def test_time_doubles_and_makes_no_dead_letter(open_queue):
    jobs = open_queue(max_deliveries=2)
    jobs.put(b"job")
    held = [jobs.get(TIMEOUT)]
    for factor in (1, 2, 4):
        began = time.monotonic()
        held.append(jobs.get(TIMEOUT))
        assert time.monotonic() - began >= factor * WAIT
    assert [job.deliveries for job in held] == [1, 2, 3, 4]
    held[-1].nack()
    assert jobs.counts() == msg.JobCounts(0, 0, 0), "a real failure still makes a dead letter"


def test_time_runs_only_while_the_fetching_thread_waits(open_queue):
    jobs = open_queue()
    jobs.put(b"job")
    job = jobs.get(TIMEOUT)
    with ThreadPoolExecutor(1) as pool:
        pool.submit(assert_none_arrives, jobs, 3 * WAIT).result()
    assert_none_arrives(open_queue(), 0)
    job.ack()


@pytest.mark.parametrize("sign", ["with", "keep", "extend", "ack_timeout", "prefetch"])
def test_job_that_may_be_running_stays(open_queue, sign):
    options = {"ack_timeout": {"ack_timeout": 10 * TIMEOUT}, "prefetch": {"prefetch": 100}}
    jobs = open_queue(**options.get(sign, {}))
    jobs.put(b"job")
    job = jobs.get(TIMEOUT)
    if sign == "extend":
        job.extend(10 * TIMEOUT)
    with {"with": job, "keep": job.keep()}.get(sign, contextlib.nullcontext()):
        assert_none_arrives(jobs, 3 * WAIT)
        assert_none_arrives(open_queue(), 0)
        job.ack()


def test_job_with_one_delivery_stays_and_may_still_begin(open_queue):
    jobs = open_queue(max_deliveries=1)
    jobs.put(b"job")
    job = jobs.get(TIMEOUT)
    assert_none_arrives(jobs, 3 * WAIT)
    with job:
        assert_none_arrives(open_queue(), 0)
    assert jobs.counts() == msg.JobCounts(0, 0, 0)


def test_job_in_the_backlog_of_a_pool_gets_its_time_again(open_queue, monkeypatch):
    monkeypatch.setattr(_held, "STALL_TIME", 0.01)
    monkeypatch.setattr(limits, "JOB_RETURN_WAIT", 2.5)
    jobs = open_queue()
    jobs.put_many([b"running", b"behind it"])
    running, behind = jobs.get(TIMEOUT), jobs.get(TIMEOUT)
    for job in (running, behind):
        assert_none_arrives(jobs, 1.4)
        job.ack()


def test_block_in_another_thread_keeps_counting_towards_prefetch(open_queue, monkeypatch):
    def handle(job):
        with job:
            has_begun.set()
            may_end.wait(TIMEOUT)

    monkeypatch.setattr(_held, "STALL_TIME", WAIT)
    jobs, has_begun, may_end = open_queue(), threading.Event(), threading.Event()
    jobs.put_many([b"job"] * 3)
    with ThreadPoolExecutor(1) as pool:
        pool.submit(handle, jobs.get(TIMEOUT))
        wait_until(has_begun.is_set, TIMEOUT, "the block runs")
        assert_none_arrives(jobs, 3 * WAIT)
        may_end.set()
    with jobs.get(TIMEOUT), jobs.get(TIMEOUT):  # a caller must not wait for its own block forever
        pass
    assert jobs.counts() == msg.JobCounts(0, 0, 0)
