"""`with job:`, `serve`, the default back-off and jobs of text, on a real node."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import libais
from aisexec_tools.testing import dev_node
from libais import limits, msg
from tests.harness.shared.cluster.lck import take_away
from tests.harness.shared.lazy_functions import AWAITED, LAZY
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 20.0
LONG = 600
"""A back-off that does not end during a test."""

EMPTY = msg.JobCounts(waiting=0, delayed=0, unacknowledged=0)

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


# The block.


def in_block(job, body):
    with job:
        body(job)


def in_async_block(job, body):
    async def main():
        async with job:
            body(job)

    asyncio.run(main())


def fail(job):
    raise KeyError(job.data)


each_block = pytest.mark.parametrize("run", [in_block, in_async_block])


@each_block
def test_block_acknowledges_or_rejects_with_the_backoff(open_queue, run):
    jobs = open_queue(backoff=LONG)
    jobs.put_many([b"good", b"bad"])
    run(jobs.get(TIMEOUT), lambda job: None)
    with pytest.raises(KeyError):
        run(jobs.get(TIMEOUT), fail)
    assert jobs.counts() == msg.JobCounts(waiting=0, delayed=1, unacknowledged=0)


@each_block
def test_block_leaves_a_settled_job_alone(open_queue, run):
    jobs = open_queue(backoff=LONG)
    jobs.put_many(["acknowledged", "rejected", "nested", "in a batch"])
    run(jobs.get(TIMEOUT), lambda job: job.ack())
    run(jobs.get(TIMEOUT), lambda job: job.nack())
    run(jobs.get(TIMEOUT), lambda job: in_block(job, lambda _: None))
    run(jobs.get(TIMEOUT), lambda job: jobs.ack_many([job]))
    assert jobs.counts() == msg.JobCounts(waiting=0, delayed=1, unacknowledged=0)


@each_block
@pytest.mark.parametrize(("end", "error"), [(id, libais.JobLostError), (fail, KeyError)])
def test_block_keeps_the_time_limit(open_queue, run, end, error):
    def outlast_the_limit(job):
        open_queue().get(TIMEOUT).ack()
        end(job)

    jobs = open_queue(ack_timeout=1)
    jobs.put(b"job")
    with pytest.raises(error):
        run(jobs.get(TIMEOUT), outlast_the_limit)


def test_job_of_a_service_handle_has_the_block(shared_node):
    with shared_node.selected(), msg.Handle(retry_for=TIMEOUT) as handle:
        jobs = handle.work_queue("of a handle", durable=False)
        jobs.put("é")
        with jobs.get(TIMEOUT) as job:
            assert job.data == "é".encode()
        assert jobs.counts() == EMPTY


# The loop.


@pytest.mark.parametrize("prefetch", [1, 10])
def test_serve_runs_as_many_jobs_as_it_has_threads(open_queue, prefetch):
    jobs, stop, together, threads = open_queue(prefetch=prefetch), threading.Event(), threading.Barrier(3), []

    def handle(job):
        threads.append(threading.current_thread())
        together.wait(TIMEOUT)
        stop.set()

    jobs.put_many([b"job"] * 5)
    jobs.serve(handle, threads=3, stop=stop)
    assert len(threads) == 3
    assert threading.current_thread() in threads
    assert jobs.counts() == msg.JobCounts(waiting=2, delayed=0, unacknowledged=0)
    assert jobs.get(TIMEOUT).deliveries == 1


@pytest.mark.parametrize("prefetch", [1, 10])
def test_aserve_runs_as_many_jobs_as_it_has_tasks(open_queue, prefetch):
    jobs, stop, together = open_queue(prefetch=prefetch), asyncio.Event(), asyncio.Barrier(3)

    async def handle(job):
        await asyncio.wait_for(together.wait(), TIMEOUT)
        stop.set()

    jobs.put_many([b"job"] * 5)
    asyncio.run(jobs.aserve(handle, threads=3, stop=stop))
    assert jobs.counts() == msg.JobCounts(waiting=2, delayed=0, unacknowledged=0)


@pytest.mark.parametrize("error", [KeyError, TimeoutError, asyncio.CancelledError])
@pytest.mark.parametrize("is_async", [False, True])
def test_failed_job_is_logged_and_repeated(open_queue, caplog, error, is_async):
    jobs, stop = open_queue(backoff=0.01), threading.Event()

    def handle(job):
        if job.deliveries == 1:
            raise error
        stop.set()

    jobs.put(b"job")
    asyncio.run(jobs.aserve(handle, stop=stop)) if is_async else jobs.serve(handle, stop=stop)
    assert "delivery 1 of a job of queue" in caplog.text
    assert jobs.counts() == EMPTY


def test_job_that_arrives_after_the_stop_does_not_begin(open_queue):
    jobs, stop, begun = open_queue(), threading.Event(), []
    jobs.put(b"first")
    with ThreadPoolExecutor(1) as pool:
        serving = pool.submit(jobs.serve, lambda job: begun.append(job.data), stop=stop)
        wait_until(lambda: jobs.counts() == EMPTY, TIMEOUT, "the first job is done")
        stop.set()
        jobs.put(b"late")
        serving.result(TIMEOUT)
    assert (begun, jobs.get(TIMEOUT).deliveries) == ([b"first"], 1)


def test_serve_takes_over_the_prefetched_jobs_and_ends_with_its_queue(open_queue):
    jobs = open_queue(prefetch=2)
    jobs.put_many([b"got", b"prefetched"])
    jobs.get(TIMEOUT).ack()
    with libais.timeout(TIMEOUT):
        jobs.serve(lambda job: jobs.close(), threads=2)
    assert open_queue().counts() == EMPTY


def test_exit_in_a_handler_ends_all_threads(open_queue):
    def handle(job):
        raise SystemExit

    jobs = open_queue(backoff=LONG)
    jobs.put(b"job")
    with pytest.raises(SystemExit):
        jobs.serve(handle, threads=3)
    assert jobs.counts().delayed == 1


@pytest.mark.parametrize("threads", [1, 2])
@pytest.mark.parametrize("clean_up", [id, fail])
def test_cancelled_aserve_rejects_its_running_job(open_queue, threads, clean_up):
    async def main():
        async def handle(job):
            serving.cancel()
            try:
                await asyncio.Event().wait()
            finally:
                clean_up(job)

        serving = asyncio.create_task(jobs.aserve(handle, threads))
        await asyncio.wait([serving], timeout=TIMEOUT)
        assert serving.cancelled()

    jobs = open_queue(backoff=LONG)
    jobs.put(b"job")
    asyncio.run(main())
    assert jobs.counts() == msg.JobCounts(waiting=0, delayed=1, unacknowledged=0)


def test_aserve_survives_a_cancelled_subtask_after_a_failed_task_group(open_queue):
    """In Python 3.11, such a group leaves its parent's `Task.cancelling` above 0."""

    async def afail(job):
        fail(job)

    async def handle(job):
        if job.deliveries == 1:
            async with asyncio.TaskGroup() as group:
                group.create_task(afail(job))
        elif job.deliveries == 2:
            raise asyncio.CancelledError
        stop.set()

    jobs, stop = open_queue(backoff=0.01), asyncio.Event()
    jobs.put(b"job")
    asyncio.run(jobs.aserve(handle, stop=stop))
    assert jobs.counts() == EMPTY


def serve(jobs, handler):
    jobs.serve(handler, threads=2)


def aserve(jobs, handler):
    asyncio.run(jobs.aserve(handler, threads=2))


MAY_HAVE_WORKED = {
    "returns a generator", "callable object", "returns an async generator", "context manager",
    "async context manager", "returns an awaitable",
}  # fmt: skip
"""The kinds that the library can recognise only after a call, and whose result is no coroutine."""


@pytest.mark.parametrize(
    ("run", "kind"),
    [*((serve, kind) for kind in LAZY | AWAITED), *((aserve, kind) for kind in LAZY)],
)
def test_handler_that_would_not_run_is_refused_and_its_job_stays(open_queue, run, kind):
    jobs = open_queue(max_deliveries=2 if kind in MAY_HAVE_WORKED else 1, backoff=0)
    jobs.put(b"job")
    with pytest.raises(TypeError, match="aserve" if kind in AWAITED else "serving"):
        run(jobs, (LAZY | AWAITED)[kind])
    assert jobs.get(TIMEOUT).deliveries == (2 if kind in MAY_HAVE_WORKED else 1)


@pytest.mark.parametrize("run", [serve, aserve])
def test_refused_result_does_not_repeat_finished_work_beyond_the_limit(cluster, open_queue, run):
    jobs = open_queue(max_deliveries=1, dead_letter=f"refused-by-{run.__name__}")
    jobs.put(b"job")
    with pytest.raises(TypeError, match="generator"):
        run(jobs, lambda job: (byte for byte in job.data))
    with cluster.queue(f"refused-by-{run.__name__}") as dead_letters, dead_letters.get(TIMEOUT) as job:
        assert job.data == b"job"
    assert jobs.counts() == msg.JobCounts(waiting=0, delayed=0, unacknowledged=0)


@pytest.mark.parametrize("run", [serve, aserve])
def test_no_job_begins_after_the_callers_lock_is_lost(cluster, open_queue, run, caplog):
    def handle(job):
        with one_at_a_time:
            if not runs:
                take_away("guard")
            runs.append(job.data)

    jobs, runs, one_at_a_time = open_queue(prefetch=10, max_deliveries=1), [], threading.Lock()
    jobs.put_many([b"job"] * 10)
    with pytest.raises(libais.LockLostError, match=r"serving.*'guard'"), cluster.lock("guard"):
        run(jobs, handle)
    assert len(runs) <= 2
    assert jobs.counts() == msg.JobCounts(waiting=10 - len(runs), delayed=0, unacknowledged=0)
    assert "has ended with LockLostError" in caplog.text


def test_aserve_waits_for_a_doubtful_lease_outside_the_event_loop(cluster, open_queue, monkeypatch):
    def settle(_):
        settling_threads.append(threading.current_thread())
        monkeypatch.undo()

    jobs, settling_threads, stop = open_queue(), [], threading.Event()
    stop.set()
    with cluster.lock("guard") as lock:
        lease = type(lock._lock._handle._lease)
        monkeypatch.setattr(lease, "is_in_doubt", True)
        monkeypatch.setattr(lease, "settle", settle)
        asyncio.run(jobs.aserve(print, stop=stop))
    assert settling_threads
    assert threading.current_thread() not in settling_threads


@pytest.mark.parametrize("is_lost", [False, True])
def test_task_that_outlives_its_lock_continues_unless_it_was_lost(cluster, open_queue, is_lost):
    async def main():
        with cluster.lock("start") as lock:
            serving = asyncio.create_task(jobs.aserve(lambda job: stop.set(), stop=stop))
            await asyncio.sleep(0)
            if is_lost:
                take_away("start")
                assert lock.wait_lost(TIMEOUT)
        jobs.put(b"job")
        await serving

    jobs, stop = open_queue(), threading.Event()
    with pytest.raises(libais.LockLostError) if is_lost else contextlib.nullcontext():
        asyncio.run(main())
    assert jobs.counts().waiting == is_lost


def test_serve_needs_a_thread(open_queue):
    jobs = open_queue()
    with pytest.raises(ValueError, match="threads"):
        jobs.serve(print, threads=0)


@pytest.mark.parametrize("call", ["ack_many", "nack_many", "aack_many", "anack_many"])
@pytest.mark.parametrize("is_first_lost", [False, True])
def test_handler_settles_its_job_together_with_one_from_get(open_queue, call, is_first_lost):
    def handle(job):
        stop.set()
        other = jobs.get(TIMEOUT)
        if is_first_lost:
            job.ack()
        try:
            if result := getattr(jobs, call)([job, other]):
                asyncio.run(result)
        except libais.CsException as error:
            errors.append(error)

    jobs, stop, errors = open_queue(backoff=LONG), threading.Event(), []
    jobs.put_many(["served", "fetched"])
    jobs.serve(handle, stop=stop)
    assert [isinstance(error, libais.JobLostError) for error in errors] == [True] * is_first_lost
    delayed = 2 - is_first_lost if "nack" in call else 0
    assert jobs.counts() == msg.JobCounts(waiting=0, delayed=delayed, unacknowledged=0)


# The default back-off.


def test_dropped_jobs_outlast_an_outage_of_three_seconds(open_queue):
    jobs, attempts, done = open_queue(max_deliveries=5), 0, set()
    jobs.put_many(map(str, range(10)))
    recovery = time.monotonic() + 3
    while len(done) < 10:
        job = jobs.get(TIMEOUT)
        attempts += 1
        if time.monotonic() >= recovery:
            job.ack()
            done.add(job.data)
        del job
    assert attempts <= 40


def test_script_that_reads_until_a_timeout_ends(open_queue):
    jobs, read = open_queue(), []

    def read_all():
        while len(read) < 10:
            read.append(jobs.get(1).data)

    jobs.put(b"job")
    with pytest.raises(TimeoutError):
        read_all()


@pytest.mark.parametrize(("options", "delayed"), [({}, 1), ({"backoff": None}, 0), ({"backoff": 0}, 0)])
def test_second_rejection_waits_unless_the_backoff_is_off(open_queue, monkeypatch, options, delayed):
    monkeypatch.setattr(limits, "BACKOFF_DEFAULT", LONG)
    jobs = open_queue(**options)
    jobs.put(b"job")
    jobs.get(TIMEOUT).nack()
    assert jobs.counts().delayed == 0
    jobs.get(TIMEOUT).nack()
    assert jobs.counts().delayed == delayed


@pytest.mark.parametrize("run", [in_block, in_async_block])
def test_first_failure_in_a_block_waits(open_queue, monkeypatch, run):
    monkeypatch.setattr(limits, "BACKOFF_DEFAULT", LONG)
    jobs = open_queue()
    jobs.put(b"job")
    with pytest.raises(KeyError):
        run(jobs.get(TIMEOUT), lambda job: {}[job.data])
    assert jobs.counts().delayed == 1


def test_dead_letters_are_requeued_after_an_inspection(cluster):
    jobs = cluster.queue("inspected", durable=False, max_deliveries=1, dead_letter="failures")
    jobs.put(b"job")
    jobs.get(TIMEOUT).nack()
    cluster.queue("failures", durable=False).get(TIMEOUT).nack()
    assert jobs.requeue() == 1


# Text.


def test_jobs_of_text_are_encoded(open_queue):
    jobs = open_queue(prefetch=4)
    jobs.put("é")
    jobs.put_many(["ü"])
    asyncio.run(jobs.aput("ß"))
    asyncio.run(jobs.aput_many(["ø"]))
    got = [jobs.get(TIMEOUT) for _ in range(4)]
    assert b"".join(job.data for job in got).decode() == "éüßø"
    with pytest.raises(TypeError, match="list of jobs"):
        jobs.put_many("one job")


def test_messages_of_text_are_encoded(shared_node):
    with shared_node.selected(), msg.Handle(retry_for=TIMEOUT) as handle, ThreadPoolExecutor(1) as pool:
        inbox = handle.open("inbox", create=True)
        handle.send("inbox", "é")
        assert inbox.get(TIMEOUT).data.decode() == "é"
        asking = pool.submit(handle.ask, "inbox", "ü", TIMEOUT)
        question = inbox.get(TIMEOUT)
        question.reply(question.data.decode().upper())
        assert asking.result().data.decode() == "Ü"
