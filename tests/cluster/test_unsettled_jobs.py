"""Jobs that a worker drops, skips, takes long over or never claims, on a real node."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import gc
import itertools
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

import libais
from aisexec_ipc.layouts.msg_work import WorkRequest
from aisexec_tools.testing import dev_node
from libais import msg
from libais._common.finalizers import postponed
from libais.errors import NoResourcesError, VersionError
from libais.msg import _held, _reclaimer
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.released import REFUSED, released
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 20.0
STALL = 0.2
"""Stands for the 30 seconds.  A stall of the machine only makes a wait longer."""

_names = itertools.count()


@pytest.fixture(scope="module")
def shared_node():
    with dev_node() as node:
        yield node


@pytest.fixture
def cluster(shared_node):
    with shared_node.selected(), libais.connect(timeout=TIMEOUT) as connection:
        yield connection


@pytest.fixture
def open_queue(cluster):
    name = f"jobs-{next(_names)}"
    return lambda **options: cluster.queue(name, durable=False, **options)


@pytest.fixture
def short_stall(monkeypatch):
    monkeypatch.setattr(_held, "STALL_TIME", STALL)


@pytest.fixture
def quick_checks(monkeypatch):
    assert 2 * _reclaimer.CHECK_INTERVAL + _reclaimer.UNCLAIMED_TIME < 30
    monkeypatch.setattr(_reclaimer, "CHECK_INTERVAL", 0.05)
    monkeypatch.setattr(_reclaimer, "UNCLAIMED_TIME", 0.1)


def assert_none_arrives(queue, seconds=0.0):
    with pytest.raises(TimeoutError):
        queue.get(seconds)


def check_now():
    _reclaimer.reclaimer._check()


# Slow jobs.


@pytest.mark.tier("all")
def test_job_of_35_seconds_runs_once_with_the_defaults(open_queue):
    jobs, other = open_queue(), open_queue()
    jobs.put(b"slow")
    job = jobs.get(TIMEOUT)
    assert_none_arrives(other, 35)
    job.ack()
    assert other.counts() == msg.JobCounts(0, 0, 0)


def test_job_has_no_time_limit_by_default(open_queue):
    assert not open_queue()._link.current()._has_ack_timeout
    assert open_queue(ack_timeout=30)._link.current()._has_ack_timeout


def test_extend_sets_a_limit_on_a_job_without_one(open_queue):
    jobs, other = open_queue(), open_queue()
    jobs.put(b"hangs")
    job = jobs.get(TIMEOUT)
    job.extend(0.1)
    assert other.get(TIMEOUT).deliveries == 2
    with pytest.raises(libais.JobLostError):
        job.ack()


def test_extend_shortens_no_limit_and_sets_none_inside_keep(open_queue):
    jobs = open_queue(prefetch=2)
    jobs.put_many([b"extended", b"kept"])
    extended, kept = jobs.get(TIMEOUT), jobs.get(TIMEOUT)
    extended.extend(10 * TIMEOUT)
    extended.extend(0.01)
    with kept.keep():
        kept.extend(0.01)
        assert_none_arrives(open_queue(), 0.3)
    jobs.ack_many([extended, kept])


# Jobs that the program no longer references.


def test_dropped_job_fails_its_delivery_without_a_further_call(open_queue, caplog):
    jobs, other = open_queue(), open_queue()
    jobs.put(b"dropped")
    data = jobs.get(TIMEOUT).data
    again = other.get(TIMEOUT)
    assert (again.data, again.deliveries) == (data, 2)
    wait_until(lambda: "dropped a job without ack" in caplog.text, TIMEOUT, "the drop is logged")


def test_iterators_keep_no_job(open_queue):
    jobs, other = open_queue(), open_queue()
    jobs.put(b"job")
    iterator = iter(jobs)
    next(iterator)
    other.get(TIMEOUT).ack()

    async def main():
        await jobs.aput(b"job")
        async for job in jobs:
            del job
            await (await other.aget(TIMEOUT)).aack()
            break

    asyncio.run(main())
    assert jobs.counts() == msg.JobCounts(0, 0, 0)


@pytest.mark.parametrize("keep", [copy.copy, lambda job: job.ack], ids=["copy", "method"])
def test_any_reference_keeps_a_job(shared_node, keep):
    with shared_node.selected(), msg.Handle(retry_for=TIMEOUT) as handle:
        jobs = handle.work_queue(f"jobs-{next(_names)}", durable=False)
        jobs.put(b"job")
        kept = keep(jobs.get(TIMEOUT))
        gc.collect()
        check_now()
        getattr(kept, "ack", kept)()
        assert jobs.counts() == msg.JobCounts(0, 0, 0)


class Cycle:
    """Passes its job to a function when the garbage collector finalizes it."""

    def __init__(self, job, finish):
        self.job, self.finish, self.cycle = job, finish, self

    def __del__(self):
        self.finish(self.job)


@pytest.fixture
def idle_collector():
    """No allocation starts a collection, as in a program that only waits."""
    thresholds = gc.get_threshold()
    gc.set_threshold(0)
    yield
    gc.set_threshold(*thresholds)


@pytest.mark.parametrize("prefetch", [1, 2])
def test_job_in_an_unreachable_cycle_fails_its_delivery(open_queue, short_stall, idle_collector, prefetch):
    jobs = open_queue(prefetch=prefetch)
    jobs.put(b"job")
    Cycle(jobs.get(TIMEOUT), lambda job: None)
    assert jobs.get(TIMEOUT).deliveries == 2


def test_finalizer_acknowledges_in_the_collection_of_a_waiting_get(open_queue, short_stall, idle_collector):
    jobs = open_queue()
    jobs.put_many([b"first", b"second"])
    Cycle(jobs.get(TIMEOUT), lambda job: job.ack())
    job = jobs.get(TIMEOUT)
    assert job.data == b"second"
    job.ack()
    wait_until(lambda: jobs.counts() == msg.JobCounts(0, 0, 0), TIMEOUT, "both jobs are acknowledged")


def test_long_job_causes_few_collections(monkeypatch):
    collections, times = _held.Collections(0), []
    monkeypatch.setattr(_held, "gc", Mock(collect=lambda: times.append(now)))
    for now in range(1000):
        collections.run_if_due(now)
    assert times == [30, 60, 120, 240, 480, 960]


def test_job_that_a_finalizer_passes_on_is_kept(open_queue):
    jobs, saved = open_queue(), []
    jobs.put(b"job")
    Cycle(jobs.get(TIMEOUT), saved.append)
    gc.collect()
    check_now()
    assert_none_arrives(open_queue())
    saved[0].ack()


def test_job_with_a_postponed_ack_is_kept(open_queue, monkeypatch):
    jobs, may_run = open_queue(), threading.Event()
    jobs.put(b"job")
    inner = jobs._link.current()
    ack, send = inner._ack, inner._send

    def collect_and_send(*arguments):
        gc.collect()
        return send(*arguments)

    monkeypatch.setattr(inner, "_ack", lambda *arguments: may_run.wait(TIMEOUT) and ack(*arguments))
    gc.disable()
    try:
        Cycle(jobs.get(TIMEOUT), lambda job: job.ack())
        with monkeypatch.context() as patch:
            patch.setattr(inner, "_send", collect_and_send)
            jobs.counts()
        assert postponed.calls
        check_now()
        assert jobs.counts() == msg.JobCounts(0, 0, 1)
    finally:
        gc.enable()
        may_run.set()
    wait_until(lambda: jobs.counts() == msg.JobCounts(0, 0, 0), TIMEOUT, "the job is acknowledged")


def test_job_whose_ack_was_never_sent_returns_when_it_is_dropped(open_queue, monkeypatch):
    jobs = open_queue()
    jobs.put(b"job")
    job = jobs.get(TIMEOUT)
    with monkeypatch.context() as patch:
        patch.setattr(jobs._link.current(), "_send", lambda *_: False)
        with pytest.raises(TimeoutError):
            job.ack(timeout=0)
    del job
    gc.collect()
    assert jobs.get(TIMEOUT).deliveries == 2


DROPPING_PROGRAM = """
import os, sys
if sys.argv[1] == "gevent":
    from gevent import monkey
    monkey.patch_all()
import libais

with libais.connect(timeout=20) as cluster:
    jobs, other = (cluster.queue(sys.argv[1], durable=False) for _ in range(2))
    jobs.put_many([b"parent's", b"child's"])
    job = jobs.get(20)
    if os.fork() == 0:
        del job
        jobs.get(20)
        again = other.get(20)
        again.ack()
        os._exit(again.data != b"child's" or again.deliveries != 2)
    assert os.wait()[1] == 0
    assert jobs.counts().unacknowledged == 1
    del job
    assert other.get(20).deliveries == 2
"""


@pytest.mark.parametrize("style", ["threads", "gevent"])
def test_forked_child_returns_only_the_jobs_that_it_has_got_itself(shared_node, style):
    program = shared_node.popen(
        [sys.executable, "-c", DROPPING_PROGRAM, style], stderr=subprocess.PIPE, text=True
    )
    errors = program.communicate(timeout=3 * TIMEOUT)[1]
    assert program.returncode == 0, errors
    assert "Traceback" not in errors


# Workers that wait for their own jobs.


def run_all_but_the_first(jobs):
    jobs.put_many(b"%d" % number for number in range(21))
    done = []
    for job in jobs:
        if job.data != b"0":
            job.ack()
            done.append(int(job.data))
        if len(done) == 20:
            break
    assert sorted(done) == list(range(1, 21))


def test_other_jobs_run_if_a_worker_never_acknowledges_one(open_queue, short_stall, caplog):
    with libais.timeout(TIMEOUT):
        run_all_but_the_first(open_queue())
    assert "the oldest no longer counts" in caplog.text


def test_job_that_no_longer_counts_is_still_held(open_queue, short_stall):
    jobs = open_queue()
    jobs.put_many([b"slow", b"next"])
    slow = jobs.get(TIMEOUT)
    began = time.monotonic()
    following = jobs.get(TIMEOUT)
    assert time.monotonic() - began >= STALL
    assert_none_arrives(open_queue())
    jobs.ack_many([slow, following])


def test_worker_that_polls_does_not_wait_forever(open_queue, short_stall):
    jobs = open_queue()
    jobs.put_many([b"skipped", b"next"])
    held = [jobs.get(TIMEOUT)]

    def poll():
        try:
            held.append(jobs.get(0))
        except TimeoutError:
            return False
        return True

    wait_until(poll, TIMEOUT, "the next job arrives")
    jobs.ack_many(held)


@pytest.mark.parametrize("wrap", [lambda call: call, asyncio.ensure_future], ids=["own task", "new task"])
def test_task_does_not_wait_forever(open_queue, short_stall, wrap):
    async def main():
        await jobs.aput_many([b"skipped", b"next"])
        await jobs.aack_many([await wrap(jobs.aget(TIMEOUT)), await wrap(jobs.aget(TIMEOUT))])

    jobs = open_queue()
    asyncio.run(main())
    assert jobs.counts() == msg.JobCounts(0, 0, 0)


def test_running_job_of_another_thread_or_task_keeps_counting(open_queue, short_stall):
    async def main():
        job = await jobs.aget(TIMEOUT)
        with pytest.raises(TimeoutError):
            await asyncio.ensure_future(jobs.aget(3 * STALL))
        await job.aack()

    jobs = open_queue()
    jobs.put_many([b"a", b"b", b"c"])
    asyncio.run(main())
    job = jobs.get(TIMEOUT)
    with ThreadPoolExecutor(1) as pool:
        pool.submit(assert_none_arrives, jobs, 3 * STALL).result()
    job.ack()


@pytest.mark.parametrize("sign", ["ack_timeout", "extend", "keep"])
def test_prefetch_bounds_the_long_jobs_that_a_worker_passes_on(open_queue, short_stall, sign):
    jobs = open_queue(ack_timeout=10 * TIMEOUT if sign == "ack_timeout" else None)
    jobs.put_many([b"running", b"next"])
    job = jobs.get(TIMEOUT)
    if sign == "extend":
        job.extend(10 * TIMEOUT)
    with job.keep() if sign == "keep" else contextlib.nullcontext():
        assert_none_arrives(jobs, 3 * STALL)
    job.ack()
    jobs.get(TIMEOUT).ack()


def test_skipped_job_stops_counting_beside_an_older_one_that_is_kept(open_queue, short_stall):
    jobs = open_queue(prefetch=2)
    jobs.put_many([b"kept", b"skipped", b"next"])
    kept, skipped = jobs.get(TIMEOUT), jobs.get(TIMEOUT)
    with kept.keep():
        following = jobs.get(TIMEOUT)
        assert jobs._link.current()._unsettled.counted() == [kept._job._tag, following._job._tag]
    jobs.ack_many([kept, skipped, following])


def test_threads_that_have_each_skipped_an_ack_do_not_wait_forever(open_queue, short_stall):
    jobs, both_have_one = open_queue(prefetch=2), threading.Barrier(2)
    jobs.put_many([b"job"] * 4)

    def work():
        skipped = jobs.get(TIMEOUT)
        both_have_one.wait(TIMEOUT)
        jobs.ack_many([skipped, jobs.get(TIMEOUT)])

    with ThreadPoolExecutor(2) as pool:
        for worker in [pool.submit(work), pool.submit(work)]:
            worker.result()
    assert jobs.counts() == msg.JobCounts(0, 0, 0)


def test_worker_that_hoards_jobs_gets_an_error(open_queue, short_stall, monkeypatch):
    monkeypatch.setattr("libais.msg._work.UNCOUNTED_MAX", 1)
    jobs = open_queue()
    jobs.put_many([b"job"] * 3)
    held = [jobs.get(TIMEOUT), jobs.get(TIMEOUT)]
    with pytest.raises(NoResourcesError, match="holds 2 unacknowledged jobs"):
        jobs.get(TIMEOUT)
    jobs.ack_many(held)


@pytest.mark.previous_release
def test_worker_does_not_wait_forever_with_the_previous_daemon(new_cluster, short_stall, caplog):
    nodes = new_cluster("a", Settings(checkout=released()))
    nodes.start()
    with inside(nodes[1]), libais.connect(timeout=TIMEOUT) as cluster, libais.timeout(3 * TIMEOUT):
        run_all_but_the_first(cluster.queue("skipped", durable=False))
        assert "the oldest no longer counts" in caplog.text
        jobs, other = (cluster.queue("dropped", durable=False) for _ in range(2))
        jobs.put(b"job")
        jobs.get(TIMEOUT)
        job = other.get(TIMEOUT)
        with job.keep():
            assert_none_arrives(other, 3 * STALL)
        job.extend(0.1)
        assert jobs.get(TIMEOUT).deliveries == 3


@pytest.mark.tier("all")
def test_work_queue_refuses_a_daemon_that_is_too_old(new_cluster):
    nodes = new_cluster("a", Settings(checkout=released(REFUSED)))
    nodes.start()
    with inside(nodes[1]), libais.connect(timeout=TIMEOUT) as cluster:
        with pytest.raises(VersionError, match=r"older than aisexec 2\.1\.0"):
            cluster.queue("jobs", durable=False)
        assert not cluster.closed


# Jobs that were fetched for an abandoned `get`.


def test_job_of_a_get_that_could_not_be_withdrawn_returns_uncounted(open_queue, quick_checks, monkeypatch):
    jobs, other = open_queue(), open_queue()
    inner = jobs._link.current()
    send = inner._send
    monkeypatch.setattr(inner, "_send", lambda kind, *rest: kind != WorkRequest.CANCEL and send(kind, *rest))
    assert_none_arrives(jobs)
    other.put(b"job")
    wait_until(lambda: inner._unclaimed_since < time.monotonic(), TIMEOUT, "the job has been fetched")
    assert other.get(TIMEOUT).deliveries == 1


def test_job_of_a_task_whose_loop_has_stopped_returns_uncounted(open_queue, quick_checks):
    jobs, other = open_queue(), open_queue()
    with asyncio.Runner() as runner:
        waiting = runner.get_loop().create_task(jobs.aget())
        runner.run(asyncio.sleep(0))
        other.put(b"first")
        wait_until(lambda: jobs._link.current()._unclaimed_since < time.monotonic(), TIMEOUT, "it is fetched")
        job = other.get(TIMEOUT)
        assert job.deliveries == 1
        job.ack()
        other.put(b"second")
        assert runner.run(asyncio.wait_for(waiting, TIMEOUT)).data == b"second"


def test_prefetched_jobs_of_a_busy_worker_stay(open_queue):
    jobs = open_queue(prefetch=2)
    jobs.put_many([b"running", b"prefetched"])
    job, inner = jobs.get(TIMEOUT), jobs._link.current()
    inner._run(inner._reclaim(0.0))
    assert jobs.prefetched == 1
    job.ack()
