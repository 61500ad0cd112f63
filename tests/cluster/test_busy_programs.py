"""Programs with many threads, greenlets, tasks or processes: their leadership, timeouts and errors."""

import asyncio
import copy
import pickle
import sys

import pytest

import libais
from aisexec_tools.testing import Cluster, dev_node
from libais import lck

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0

PRELUDES = {"threads": "", "greenlets": "from gevent import monkey; monkey.patch_all()\n", "tasks": ""}

TIMING_OUT = """
import asyncio, collections, threading, libais
from concurrent.futures import ThreadPoolExecutor
from aisexec_ipc import connection
from libais._common import node_probe
from libais.connection import session
from libais.lck import _obstacles

# A busy machine must not pass for a daemon that hangs.
node_probe.QUORUM_QUERY_TIMEOUT = _obstacles.QUORUM_QUERY_TIMEOUT = session.ANSWER_MARGIN = 60
libais.connection.locks.ANSWER_MARGIN = node_probe.OBSTACLES_AGE_MAX = 60
cluster, holder = libais.connect(timeout=60), libais.connect(timeout=60)
holder.lock("taken")
opened, create = collections.Counter(), connection.Connection.__init__
def count(self, service, *rest):
    opened[service] += 1
    create(self, service, *rest)
connection.Connection.__init__ = count

def request(_):
    try:
        cluster.lock("taken", 0.5)
    except TimeoutError as error:
        return str(error)

async def arequest():
    try:
        await libais.AsyncConnection(cluster).lock("taken", 0.5)
    except TimeoutError as error:
        return str(error), threading.active_count()

async def gather():
    return await asyncio.gather(*(arequest() for _ in range(100)))

if KIND == "tasks":
    messages, threads = zip(*asyncio.run(gather()))
    assert max(threads) < 15, max(threads)
else:
    with ThreadPoolExecutor(100) as pool:
        messages = list(pool.map(request, range(100)))
assert set(messages) == {"lock 'taken': `aisctl lock list` shows the holder"}, set(messages)
for _ in range(20):
    try:
        with libais.timeout(0.06):
            cluster.lock("taken")
    except TimeoutError as error:
        assert "does not answer" not in str(error)
del opened[libais.lck.SERVICE_NAME]  # a thread waits on a connection of its own, also for a grant
assert sorted(opened.values()) == [1, 1], opened
"""

# The handle's connection is held for as long as a long line of requests would hold it.
LEADING = """
import asyncio, libais
from libais import lck


lck.seconds_left = lambda response: 2.0  # one node needs no lease
cluster = libais.connect(timeout=60)
lead = cluster.leader("scheduler")
handle = lead._lock.handle

def outlasts_the_lease(wait_lost):
    with handle._connection._call_lock:
        end = handle._lease._clock.until + 0.5
        while handle._lease._clock.until < end + 2.0:
            assert not wait_lost(0.05)

if KIND == "tasks":
    outlasts_the_lease(lambda seconds: asyncio.run(lead.await_lost(seconds)))
else:
    outlasts_the_lease(lead.wait_lost)
own = handle._lease_connection._own
cluster.close()
assert own.closed
"""

BUSY_LEADER = """
import asyncio, threading, time, libais
cluster = libais.connect(timeout=60)
lead, end = cluster.leader("scheduler"), time.monotonic() + 8

def work(name):
    while time.monotonic() < end:
        with cluster.lock(name) as lock:
            lock.check()

async def awork(name):
    while time.monotonic() < end:
        async with libais.AsyncConnection(cluster).lock(name) as lock:
            lock.check()

async def gather():
    await asyncio.gather(*map(awork, names))

names = [f"{KIND} {number}" for number in range(300)]
if KIND == "tasks":
    asyncio.run(gather())
else:
    from concurrent.futures import ThreadPoolExecutor
    with ThreadPoolExecutor(len(names)) as pool:
        list(pool.map(work, names))
assert lead.held
"""


@pytest.fixture(scope="module")
def node():
    with dev_node() as running, running.selected():
        yield running


def succeeds(node, kind, program):
    with node.popen([sys.executable, "-c", f"{PRELUDES[kind]}KIND = {kind!r}\n{program}"]) as process:
        try:
            return process.wait(100) == 0
        finally:
            process.kill()


@pytest.mark.parametrize("kind", PRELUDES)
def test_requests_that_time_out_together_share_one_diagnosis(node, kind):
    assert succeeds(node, kind, TIMING_OUT)


@pytest.mark.parametrize("kind", PRELUDES)
def test_leader_stays_leader_while_requests_occupy_its_connection(node, kind):
    assert succeeds(node, kind, LEADING)


@pytest.mark.tier("all")
@pytest.mark.alone
def test_leader_with_300_workers_stays_leader_on_three_nodes():
    with Cluster(loopback=True) as cluster:
        assert [kind for kind in PRELUDES if not succeeds(cluster[1], kind, BUSY_LEADER)] == []


def test_timeout_around_a_task_group_raises_the_public_error(node):
    async def wait_in_group():
        async with libais.aconnect(timeout=TIMEOUT) as cluster:
            jobs = await cluster.queue("empty")
            with libais.timeout(0.05):
                async with asyncio.TaskGroup() as group:
                    group.create_task(jobs.aget())
                    group.create_task(jobs.aget())

    with pytest.raises(TimeoutError, match=r"timed out after 0\.05 s") as caught:
        asyncio.run(wait_in_group())
    assert isinstance(caught.value, libais.CsException)


def test_timeout_around_nested_task_groups_keeps_other_errors(node):
    async def fail_when_cancelled():
        try:
            await asyncio.Event().wait()
        finally:
            raise KeyError("clean-up")

    async def wait_in_group(jobs):
        with libais.timeout(TIMEOUT):
            async with asyncio.TaskGroup() as group:
                group.create_task(jobs.aget())

    async def wait_in_groups():
        async with libais.aconnect(timeout=TIMEOUT) as cluster:
            jobs = await cluster.queue("empty")
            with libais.timeout(0.05):
                async with asyncio.TaskGroup() as group:
                    group.create_task(fail_when_cancelled())
                    group.create_task(wait_in_group(jobs))

    with pytest.raises(ExceptionGroup) as caught:
        asyncio.run(wait_in_groups())
    other, timeout = caught.value.exceptions
    assert isinstance(other, KeyError)
    assert isinstance(timeout, TimeoutError)


def test_pickling_says_to_connect_in_the_other_process(node):
    with libais.connect(timeout=TIMEOUT) as cluster, lck.Handle(retry_for=TIMEOUT) as handle:
        jobs = cluster.queue("pickled")
        jobs.put(b"data")
        job = jobs.get(TIMEOUT)
        streams = cluster.events("news"), cluster.group("team"), cluster.kv.watch("key")
        others = cluster.kv, cluster.settings("shop"), cluster.lock("report"), cluster.kv.lease(60)
        low_level = handle, job._job, job._job._queue
        for one in cluster, libais.AsyncConnection(cluster), jobs, job, *streams, *others, *low_level:
            with pytest.raises(TypeError, match=r"call libais\.connect\(\) in the other process"):
                pickle.dumps(one)
        copy.copy(job).ack()
