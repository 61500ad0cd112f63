"""Delays, long jobs and requeueing on real nodes, as the manual describes them."""

from __future__ import annotations

import asyncio
import json
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path
from unittest import mock

import pytest

import libais
from aisexec_tools.aisctl.main import main as aisctl
from aisexec_tools.testing import dev_node
from libais import msg
from libais.errors import (
    BadOperationError,
    InvalidParamError,
    NotExistError,
    QueueFullError,
)
from tests.harness.shared.cluster.manual_examples import without_stand_ins
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0
PAGE = Path(__file__).parents[2] / "docs/programming/work-queues.md"


@pytest.fixture(scope="module")
def shared_node():
    with dev_node() as node:
        yield node


@pytest.fixture
def cluster(shared_node):
    with shared_node.selected(), libais.connect(timeout=TIMEOUT) as connection:
        yield connection


@pytest.fixture
def handle(shared_node):
    with shared_node.selected(), msg.Handle(retry_for=TIMEOUT) as messages:
        yield messages


def test_worker_of_the_manual_survives_a_database_that_is_away_for_three_seconds(cluster, handle):
    examples = re.findall(r"```python\n(.*?)```", without_stand_ins(PAGE.read_text()), re.S)
    (program,) = (one for one in examples if "serve(" in one and "thumbnails" in one)
    sent, done, back_at = [b"%02d" % number for number in range(50)], [], []

    def work(data):
        back_at[:] = back_at or [time.monotonic() + 3]
        if time.monotonic() < back_at[0]:
            raise ConnectionRefusedError
        done.append(data)

    cluster.queue("thumbnails").put_many(sent)
    connection = libais.connect(timeout=TIMEOUT)
    with mock.patch("libais.connect", return_value=connection), ThreadPoolExecutor(1) as pool, connection:
        worker = pool.submit(exec, program, {"work": work})
        wait_until(lambda: not handle.status("thumbnails").messages, TIMEOUT, "the queue is empty")
    worker.exception()  # closing its connection has ended the worker, possibly during its last ack
    assert (sorted(done), handle.status("thumbnails.dead").messages) == (sent, 0)


def test_example_of_the_manual_makes_a_job_unique_and_cancels_it(cluster):
    examples = re.findall(r"```python\n(.*?)```", without_stand_ins(PAGE.read_text()), re.S)
    (program,) = (one for one in examples if "def cancel" in one)
    jobs, done = cluster.queue("unique"), []
    names = {"work": done.append}
    exec(program, names)
    schedule, cancel, process = names["schedule"], names["cancel"], names["process"]

    assert [schedule(cluster, jobs, name, 0.1) for name in ("a b", "a b", "c", "d")] == [1, 0, 1, 1]
    cancel(cluster, "c")
    cancel(cluster, "d")
    assert schedule(cluster, jobs, "d", 3600)  # the cancelled job must not run in its place
    for _ in range(3):
        process(cluster, jobs.get(TIMEOUT))
    assert (done, jobs.counts()) == (["a b"], msg.JobCounts(waiting=0, delayed=1, unacknowledged=0))
    assert schedule(cluster, jobs, "a b", 0)


def test_counts_follow_the_jobs_of_all_workers(cluster, handle):
    jobs, worker = cluster.queue("counted"), cluster.queue("counted", prefetch=3)
    assert jobs.counts() == msg.JobCounts(0, 0, 0)
    jobs.put_many([b"job"] * 7)
    jobs.put(b"later", delay=3600)
    job = worker.get(TIMEOUT)
    assert jobs.counts() == asyncio.run(worker.acounts()) == msg.JobCounts(4, 1, 3)
    job.nack(delay=3600)
    worker.get(TIMEOUT).ack()
    assert jobs.counts(timeout=0) == msg.JobCounts(4, 2, 1)
    handle.purge("counted")
    jobs.put(b"new")
    assert jobs.counts() == msg.JobCounts(1, 0, 0)
    handle.unlink("counted")
    with pytest.raises(NotExistError):
        jobs.counts()


def test_job_that_takes_longer_than_its_timeout_runs_once(cluster):
    jobs, other = cluster.queue("long", ack_timeout=2), cluster.queue("long", ack_timeout=2)
    jobs.put_many([b"kept", b"extended"])
    kept, extended, threads = jobs.get(TIMEOUT), other.get(TIMEOUT), threading.active_count()
    extended.extend(10 * TIMEOUT)
    with kept.keep():
        with kept.keep():
            assert threading.active_count() == threads
        with pytest.raises(TimeoutError):
            cluster.queue("long").get(2.5)
    kept.ack()
    extended.ack()
    with pytest.raises(libais.JobLostError):
        kept.extend()
    with pytest.raises(libais.JobLostError), kept.keep():
        pytest.fail("the block of a lost job has run")


def test_job_times_out_after_a_block_that_has_failed(cluster):
    jobs = cluster.queue("failing", ack_timeout=2)
    jobs.put(b"a")
    job = jobs.get(TIMEOUT)
    with pytest.raises(KeyError), job.keep():
        raise KeyError
    assert cluster.queue("failing").get(TIMEOUT).deliveries == 2


def test_asyncio_forms(cluster):
    async def main():
        jobs = cluster.queue("tasks", prefetch=2, max_deliveries=2, backoff=3600)
        began = time.monotonic()
        await jobs.aput(b"tomorrow", delay=86400)
        await jobs.aput_many([b"a", b"b"], delay=0.2)
        first, second = await jobs.aget(TIMEOUT), await jobs.aget(TIMEOUT)
        assert time.monotonic() - began >= 0.2
        async with first.akeep():
            await second.aextend()
        await jobs.anack_many([second])
        await first.anack(delay=0.2)
        again = await jobs.aget(TIMEOUT)
        assert (again.id, again.deliveries, time.monotonic() - began >= 0.4) == (first.id, 2, True)
        await again.anack()
        assert await jobs.arequeue() == 1
        again = await jobs.aget(TIMEOUT)
        assert (again.id, again.deliveries) == (first.id, 1)

    asyncio.run(main())


def test_command_requeues_dead_letters_and_lists_delayed_jobs(handle, capsys):
    jobs = handle.work_queue("mail", size=600, prefetch=600, max_deliveries=1)
    jobs.put_many([b"x"] * 600)
    jobs.nack_many([jobs.get(TIMEOUT) for _ in range(600)])
    jobs.put(b"y" * 100, delay=3600)
    with pytest.raises(QueueFullError, match="so far: 500"):
        jobs.requeue(timeout=0)
    assert [handle.status(name).messages for name in ("mail", "mail.dead")] == [501, 100]
    assert aisctl(["queue", "list"]) == 0
    assert re.search(r"^mail +- +- +- +- +500 +1 ", capsys.readouterr().out, re.M)
    assert [(one.priority, one.data) for one in handle.browse("mail", 3)][-1] == (3, b"yyy")
    handle.purge("mail")
    assert aisctl(["queue", "requeue", "mail", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["moved"] == 100
    assert aisctl(["queue", "requeue", "mial", "--from", "mail.dead"]) == 1
    assert "there is no queue 'mial'" in capsys.readouterr().err


def test_delay_may_be_over_or_a_timedelta(handle):
    jobs = handle.work_queue("due")
    jobs.put(b"later", delay=timedelta(hours=1))
    for delay in (-0.1, timedelta(seconds=-1), timedelta(milliseconds=1)):
        jobs.put(b"due", delay=delay)
        jobs.get(TIMEOUT).nack(delay=delay)
        job = jobs.get(TIMEOUT)
        assert (job.data, job.deliveries) == (b"due", 2)
        job.ack()
    with pytest.raises(TypeError, match="'due': delay must be seconds or a timedelta, not str"):
        jobs.put(b"", delay="1")


def test_refusals(handle):
    jobs = handle.work_queue("refusing")
    for delay in (timedelta(days=400), float("nan"), float("inf")):
        with pytest.raises(InvalidParamError, match="delay must be"):
            jobs.put(b"a", delay=delay)
    with pytest.raises(InvalidParamError, match="max_backoff"):
        handle.work_queue("refusing", backoff=-1)
    with pytest.raises(NotExistError, match=r"refusing\.dead"):
        jobs.requeue()
    handle.work_queue("volatile", durable=False).put(b"a")
    with pytest.raises(BadOperationError, match="only one of the two queues is durable"):
        jobs.requeue("volatile")
