"""A planned restart of the daemon counts no delivery, queues no job twice, and ends no `serve`."""

from __future__ import annotations

import asyncio
import itertools
import signal
import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

import libais
from aisexec_tools.testing import Cluster, dev_node
from libais import limits, msg
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import RESTART_TOKEN, python_of
from tests.harness.released import released
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 40.0
EMPTY = msg.JobCounts(waiting=0, delayed=0, unacknowledged=0)


@pytest.fixture(scope="module")
def nodes():
    with Cluster() as cluster:
        yield cluster


def connect(node, **options):
    with node.selected():
        return libais.connect(timeout=TIMEOUT, **options)


def restart(nodes, nodeid):
    nodes[nodeid].restart()
    nodes.settle()


def test_rolling_restart_counts_no_delivery(nodes):
    losses = []
    for node in nodes:
        with connect(node, on_lost=losses.append) as cluster:
            jobs = cluster.queue("long", max_deliveries=2)
            if node.nodeid == 1:
                jobs.put(b"job")
            job = jobs.get(TIMEOUT)
            assert job.deliveries == 1
            restart(nodes, node.nodeid)
            with pytest.raises(libais.JobLostError):
                job.ack()
    assert sum(loss.kind == "jobs" for loss in losses) == 3
    with connect(nodes[1]) as cluster, cluster.queue("long").get(TIMEOUT) as job:
        assert job.deliveries == 1


def test_restart_makes_dead_letters_of_jobs_with_one_delivery(nodes):
    with connect(nodes[1]) as cluster:
        jobs = cluster.queue("payments", max_deliveries=1, prefetch=2)
        jobs.put_many(["running", "prefetched", "waiting"])
        running = jobs.get(TIMEOUT)
        restart(nodes, 1)
        with pytest.raises(libais.JobLostError):
            running.ack()
        with jobs.get(TIMEOUT) as job:
            assert job.data == b"waiting"
        assert jobs.counts() == EMPTY
        dead = cluster.queue("payments.dead", prefetch=2)
        assert [job.data for job in (dead.get(TIMEOUT), dead.get(TIMEOUT))] == [b"running", b"prefetched"]


def test_restart_repeats_only_the_running_job_of_those_prefetched(nodes):
    stop, runs = threading.Event(), Counter()
    with connect(nodes[1]) as cluster, ThreadPoolExecutor(1) as pool:
        jobs = cluster.queue("prefetched", prefetch=1000)
        jobs.put_many(map(str, range(3000)))
        serving = pool.submit(jobs.serve, lambda job: runs.update([job.data]), 1, stop)
        try:
            wait_until(lambda: runs, TIMEOUT, "the jobs run")
            restart(nodes, 1)
            wait_until(lambda: jobs.counts() == EMPTY, TIMEOUT, "all jobs are done")
        finally:
            stop.set()
        serving.result(TIMEOUT)
    assert len(runs) == 3000
    assert runs.total() <= 3001


async def aput_slowly(jobs, numbers):
    putting = asyncio.create_task(jobs.aput(next(numbers)))
    await asyncio.sleep(0)
    time.sleep(0.4)  # the loop is blocked for longer than the daemon waits for its clients
    await putting


PUTS = {
    "put": lambda jobs, numbers: jobs.put(next(numbers)),
    "put_many": lambda jobs, numbers: jobs.put_many(itertools.islice(numbers, 600)),
    "aput": lambda jobs, numbers: asyncio.run(jobs.aput(next(numbers))),
    "blocked loop": lambda jobs, numbers: asyncio.run(aput_slowly(jobs, numbers)),
}


@pytest.mark.parametrize("restarts", [2, pytest.param(6, marks=pytest.mark.tier("all"))])
def test_restarts_queue_no_job_twice(nodes, restarts):
    def send(kind, durable):
        jobs = cluster.queue(f"{kind}-{durable}-{restarts}", durable=durable)
        numbers = map(str, itertools.count())
        while not stop.is_set():
            if not may_pause.is_set() or not stop.wait(0.05):
                PUTS[kind](jobs, numbers)
                rounds[kind, durable] += 1
        with jobs:
            surplus = jobs.counts().waiting - int(next(numbers))
            service.unlink(jobs.name)
        return surplus

    stop, may_pause, rounds = threading.Event(), threading.Event(), Counter()
    cases = list(itertools.product(PUTS, (True, False)))
    may_pause.set()  # between the stops, the senders must not fill their queues
    with nodes[2].selected():
        service = msg.Handle(retry_for=TIMEOUT)
    with service, connect(nodes[1]) as cluster, ThreadPoolExecutor(len(cases)) as pool:
        senders = {case: pool.submit(send, *case) for case in cases}
        try:
            for _ in range(restarts):
                rounds.clear()
                wait_until(lambda: len(rounds) == len(cases), TIMEOUT, "all senders continue")
                may_pause.clear()
                nodes[1].stop()
                may_pause.set()
                nodes[1].start()
        finally:
            stop.set()
        assert {case: sender.result() for case, sender in senders.items()} == dict.fromkeys(cases, 0)


@pytest.mark.parametrize("is_async", [False, True])
def test_serve_survives_a_restart_that_takes_its_lock(nodes, is_async):
    def handle(job):
        with cluster.lock("total") as lock:
            runs.append(job.deliveries)
            if len(runs) == 1:
                lock.wait_lost(TIMEOUT)
            cluster.kv.put("total", job.data)
        stop.set()

    stop, runs = threading.Event(), []
    with connect(nodes[1]) as cluster, ThreadPoolExecutor(1) as pool:
        jobs = cluster.queue("locked", max_deliveries=2)
        jobs.put(b"job")
        if is_async:
            coroutine = jobs.aserve(lambda job: asyncio.to_thread(handle, job), 1, stop)
            serving = pool.submit(asyncio.run, coroutine)
        else:
            serving = pool.submit(jobs.serve, handle, 1, stop)
        try:
            wait_until(lambda: runs, TIMEOUT, "the job runs")
            restart(nodes, 1)
            serving.result(TIMEOUT)
        finally:
            stop.set()
        assert (runs, jobs.counts()) == ([1, 1], EMPTY)


def test_serve_survives_a_cut(nodes, caplog):
    stop = threading.Event()
    with connect(nodes[3]) as cluster, ThreadPoolExecutor(1) as pool:
        jobs = cluster.queue("cut")
        serving = pool.submit(jobs.serve, lambda job: stop.set(), 2, stop)
        try:
            nodes.isolate(3)
            wait_until(lambda: "still trying" in caplog.text, TIMEOUT, "the worker notices the cut")
            nodes.heal()
            jobs.put(b"job")
            serving.result(TIMEOUT)
        finally:
            stop.set()
        assert jobs.counts() == EMPTY


def test_serve_ends_if_its_callers_lock_is_lost():
    with dev_node() as node, connect(node) as cluster:
        jobs = cluster.queue("led", backoff=600)
        jobs.put_many([b"job"] * 2)
        lock = cluster.lock("leader")
        node.restart()
        with pytest.raises(libais.LockLostError):
            jobs.serve(pytest.fail)
        lock.release()
        assert jobs.counts() == msg.JobCounts(waiting=2, delayed=0, unacknowledged=0)


@pytest.mark.parametrize("is_async", [False, True])
def test_only_the_leader_serves_after_a_restart(is_async):
    def handle(leadership, job):
        runs.append((job.data, leadership.number))

    def lead(cluster):
        def serve(leadership):
            terms.append(leadership.number)
            return (jobs.aserve if is_async else jobs.serve)(partial(handle, leadership), 2, stop)

        jobs = cluster.queue("led")
        if is_async:
            asyncio.run(libais.AsyncConnection(cluster).lead("chief", serve, stop=stop))
        else:
            cluster.lead("chief", serve, stop=stop)

    stop, terms, runs = threading.Event(), [], []
    with dev_node() as node, connect(node) as one, connect(node) as two, ThreadPoolExecutor(2) as pool:
        candidates = [pool.submit(lead, cluster) for cluster in (one, two)]
        try:
            wait_until(lambda: terms, TIMEOUT, "one program leads")
            node.restart()
            wait_until(lambda: len(terms) == 2, TIMEOUT, "one program leads again")
            two.queue("led").put_many(map(str, range(50)))
            wait_until(lambda: len(runs) == 50, TIMEOUT, "all jobs have run")
        finally:
            stop.set()
        assert [candidate.result(TIMEOUT) for candidate in candidates] == [None, None]
    assert {term for _, term in runs} == {terms[1]}


HOLDER = """
import contextlib, sys, libais, libais.limits
libais.limits.JOB_RETURN_WAIT = 0.1
with libais.connect(on_lost=lambda loss: print(loss.kind, flush=True)) as cluster:
    jobs, once = cluster.queue("jobs", max_deliveries=2), cluster.queue("once", max_deliveries=1)
    job, pooled = jobs.get(40), once.get(40)
    with contextlib.suppress(TimeoutError):
        print("delivered twice:", once.get(1).data)
    pooled.ack()
    once.put(b"interrupted")
    interrupted = once.get(40)
    print(job.deliveries, flush=True)
    sys.stdin.read()
"""


@pytest.mark.previous_release
@pytest.mark.executed
def test_rules_beside_a_member_and_a_library_of_the_previous_release(new_cluster, monkeypatch):
    monkeypatch.setattr(limits, "JOB_RETURN_WAIT", 0.1)
    totem = {"token": RESTART_TOKEN, "token_coefficient": 0}
    cluster = new_cluster("aa", Settings("udpu", totem, {"two_node": 1}, checkout=released()))
    old, new = cluster[1], cluster[2]
    new.install(None)
    cluster.start()
    with inside(old), libais.connect(timeout=TIMEOUT) as on_old:
        jobs = on_old.queue("jobs", max_deliveries=2)
        jobs.put(b"job")
        once = on_old.queue("once", max_deliveries=1)
        once.put(b"pooled")
        command = [python_of(released()), "-P", "-c", HOLDER]
        with new.popen(command, stdin=subprocess.PIPE) as holder:
            assert holder.stdout.readline() == "1\n"
            new.signal(signal.SIGTERM)
            new.wait()
            assert [holder.stdout.readline() for _ in range(2)] == ["connection\n", "jobs\n"]
        with jobs.get(TIMEOUT) as job:
            assert job.deliveries == 1
        with on_old.queue("once.dead").get(TIMEOUT) as job:
            assert (job.data, once.counts()) == (b"interrupted", EMPTY)

        cluster.start()
        for node in (old, new):
            jobs.put(b"returns")
            with inside(node), libais.connect(timeout=TIMEOUT) as connection:
                skipping = connection.queue("jobs", max_deliveries=2, backoff=0.01)
                held = [skipping.get(TIMEOUT) for _ in range(3)]
                assert [job.deliveries for job in held] == [1, 2, 3]
                wait_until(lambda: jobs.counts().unacknowledged == 1, TIMEOUT, "the old member agrees")
                held[-1].ack()
            wait_until(lambda: jobs.counts() == EMPTY, TIMEOUT, "the old member agrees")
        assert on_old.queue("jobs.dead").counts() == EMPTY
