"""Common ways to use libais.connect() that must not surprise a program."""

from __future__ import annotations

import gc
import multiprocessing
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest

import libais
from aisexec_tools.testing import dev_node
from libais import clm
from tests.harness import process
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0


@pytest.fixture(scope="module")
def node():
    with dev_node() as started:
        yield started


@pytest.fixture
def cluster(node):
    with node.selected(), libais.connect(timeout=TIMEOUT) as connection:
        yield connection


def test_objects_that_a_request_handler_drops_are_closed(cluster):
    def handle_request(number):
        cluster.queue("mail").put(b"%d" % number)
        cluster.settings("volatile", durable=False)[str(number)] = b""
        cluster.events("news").publish(b"%d" % number)
        return len(os.listdir("/proc/self/fd"))

    cluster.group("peers")
    news = cluster.events("news")
    handle_request(0)
    job = cluster.queue("mail").get(TIMEOUT)
    gc.disable()
    try:
        descriptors = [handle_request(number) for number in range(1, 10)]
    finally:
        gc.enable()
    assert descriptors[-1] <= descriptors[0] + 2  # the connection's thread opens two whenever it waits
    job.ack()
    assert len(cluster.settings("volatile", durable=False)) == 10
    assert [int(news.get(TIMEOUT).data) for _ in range(10)] == list(range(10))
    with libais.cpg.Handle(retry_for=TIMEOUT) as groups:
        assert len(groups.membership_get("peers")) == 1


def test_dropped_queue_keeps_its_unacknowledged_job(cluster):
    cluster.queue("shards").put_many([b"first", b"second"])
    claimed = [cluster.queue("shards").get(TIMEOUT) for _ in range(2)]
    assert [job.data for job in claimed] == [b"first", b"second"]
    with pytest.raises(TimeoutError):
        cluster.queue("shards").get(0)


@pytest.mark.parametrize("end", ["ack", "nack", "timeout"])
def test_dropped_queue_is_closed_after_its_job(cluster, end):
    cluster.queue(end).put(b"job")
    job = cluster.queue(end, ack_timeout=0.5 if end == "timeout" else None).get(TIMEOUT)
    link = job._queue._link
    if end != "timeout":
        getattr(job, end)()
    del job
    wait_until(lambda: cluster.queue(end).close() or link.closed, TIMEOUT, "the queue is closed")


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_child_does_not_wait_for_a_thread_that_was_checking_the_lock(cluster):
    with cluster.leader("forking") as lead, ThreadPoolExecutor(1) as pool:
        child = multiprocessing.get_context("fork").Process(target=lead.release)
        mutex = lead._lock.handle._dispatch_lock  # `lead.held` takes it briefly
        pool.submit(mutex.acquire).result()
        try:
            child.start()
        finally:
            pool.submit(mutex.release).result()
        child.join(TIMEOUT)
        child.kill()
        assert child.exitcode == 0
        assert lead.held


def test_release_by_another_thread_is_no_loss(cluster):
    with cluster.leader("scheduler") as lead, ThreadPoolExecutor(1) as pool:
        assert lead.held
        pool.submit(lead.release).result()
        assert (lead.held, lead.lost) == (False, False)


def test_only_a_write_may_take_effect_after_its_timeout(cluster, monkeypatch):
    settings = cluster.settings("shop")
    with clm.Handle(retry_for=TIMEOUT) as handle:
        daemon = handle.executive_pid
    monkeypatch.setattr("libais._common.node_probe.QUORUM_QUERY_TIMEOUT", 0.01)
    os.kill(daemon, signal.SIGSTOP)
    try:
        wait_until(lambda: process.state(daemon) == "T", TIMEOUT, "the daemon is paused")
        with pytest.raises(TimeoutError, match=r"does not answer$"), libais.timeout(0.01):
            settings.get("currency")
        with pytest.raises(TimeoutError, match="may still take effect"), libais.timeout(0.01):
            settings["currency"] = b"EUR"
        cluster._session.timeout = 0.01
        with pytest.raises(TimeoutError, match=r"^reading 'currency'.*does not answer$"):
            settings.get("currency")
    finally:
        os.kill(daemon, signal.SIGCONT)


@pytest.mark.parametrize("argument", ["ttl", "timeout"])
def test_error_names_the_duration_that_is_no_number(cluster, argument):
    with pytest.raises(TypeError, match=f"the {argument} must be a number of seconds, not timedelta"):
        cluster.kv.put("k", "v", **{argument: timedelta(seconds=5)})


def test_import_libais_is_enough():
    program = """
import libais, sys
assert "libais.kv" not in sys.modules
assert issubclass(libais.kv.OutcomeUnknownError, libais.errors.CsException)
assert (libais.Job, libais.Queue) == (libais.connection.Job, libais.connection.Queue)
from libais import *
assert "Queue" not in globals()
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=TIMEOUT)


BLOCKING_CALLS = """
import sys, threading, libais

def fail(job):
    stop.set()
    raise ValueError("the handler fails")

stop = threading.Event()
with libais.connect(lazy=True) as cluster, cluster.lock("imports"), cluster.leader("lead"):
    with cluster.kv.lease(60), cluster.kv.watch("imports") as watch:
        cluster.kv.put("imports", "v")
        next(iter(watch))
    cluster.settings("imports", durable=False)["k"] = b"v"
    cluster.events("imports").publish(b"event")
    cluster.group("imports").send(b"message")
    cluster.queue("imports").put(b"job")
    cluster.queue("imports").serve(fail, threads=2, stop=stop)
    assert cluster.members()
print(*sys.modules)
"""


def test_blocking_calls_do_not_load_asyncio(node):
    command = [sys.executable, "-c", BLOCKING_CALLS]
    ended = subprocess.run(command, env=node.environment, capture_output=True, text=True, timeout=TIMEOUT)
    assert ended.returncode == 0, ended.stderr
    assert "the handler fails" in ended.stderr
    assert "asyncio" not in ended.stdout.split()
