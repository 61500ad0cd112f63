"""Work queues on real nodes, through the Python API."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import product

import pytest

import libais
from libais import msg
from libais.errors import (
    BadOperationError,
    ExistError,
    InvalidParamError,
    LibraryError,
    NoQuorumError,
    QueueFullError,
    TimedOutError,
    TooBigError,
)
from tests.conftest import NewCluster
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, Node
from tests.harness.wait import wait_until

SETTINGS = Settings(totem={"token": 1000, "token_coefficient": 0})
PATIENT = 2 * TIMEOUT

HANGING_WORKER = """
import sys
from libais import msg
handle = msg.Handle(retry_for=60)
job = handle.work_queue("jobs").get()
print(job.data.decode(), flush=True)
sys.stdin.read()
"""


def take(queue: msg.WorkQueue) -> tuple[bytes, int]:
    job = queue.get(PATIENT)
    job.ack()
    return job.data, job.deliveries


def test_jobs_are_delivered_until_they_are_acknowledged(new_cluster: NewCluster) -> None:
    cluster = new_cluster("a", SETTINGS)
    cluster.start()
    with inside(cluster[1]), msg.Handle(retry_for=PATIENT) as handle:
        jobs = handle.work_queue("jobs", ack_timeout=None)
        jobs.put(b"first")  # no worker has opened the queue
        command = cluster[1].host.enter([sys.executable, "-c", HANGING_WORKER])
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker:
            assert worker.stdout.readline() == b"first\n"
            with pytest.raises(msg.EmptyError):
                jobs.get(0)
            worker.kill()
        assert take(jobs) == (b"first", 2)

        handle.send("jobs", b"slow")
        late = handle.work_queue("jobs", ack_timeout=0.05).get(PATIENT)
        assert take(jobs) == (b"slow", late.deliveries + 1)
        with pytest.raises(msg.JobLostError):
            late.ack()

        jobs.put_many([b"poison", b""])
        with handle.work_queue("jobs", max_deliveries=2, ack_timeout=None) as careful:
            careful.get(PATIENT).nack()
            assert take(careful) == (b"", 1)
            careful.get(PATIENT).nack()
        assert take(handle.work_queue("jobs.dead", ack_timeout=None)) == (b"poison", 1)

        jobs.put_many([b"a", b"b", b"c"])
        with handle.work_queue("jobs", prefetch=2, ack_timeout=None) as eager:
            held = eager.get(PATIENT)
            assert (held.data, eager.prefetched) == (b"a", 1)
            assert take(jobs) == (b"c", 1)
        assert sorted([take(jobs), take(jobs)]) == [(b"a", 2), (b"b", 1)]
        jobs.put(bytes(msg.DATA_MAX))
        assert take(jobs) == (bytes(msg.DATA_MAX), 1)

        _check_refusals(handle)
        cluster[1].signal(signal.SIGSTOP)
        with pytest.raises(TimedOutError):
            handle.work_queue("jobs", timeout=0)
        cluster[1].signal(signal.SIGCONT)
        _check_threads(handle)
        asyncio.run(_check_asyncio(handle, cluster[1]))


def _check_refusals(handle: msg.Handle) -> None:
    small = handle.work_queue("small", size=10, durable=False)
    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(small.put_many, [b"1234"] * 3)  # more than fits at once
        assert take(small) == (b"1234", 1)
        sending.result()

    def is_refused() -> bool:
        with pytest.raises((QueueFullError, TimedOutError)) as raised:  # a busy daemon may answer too late
            small.put(b"1234", timeout=0)
        return raised.type is QueueFullError

    wait_until(is_refused, PATIENT, "a full queue refuses a job")
    assert handle.status("small").messages == 2
    with pytest.raises(TooBigError):
        small.put(bytes(11))
    with pytest.raises(TypeError, match="must be bytes"):
        small.put(17)
    with pytest.raises(InvalidParamError, match="prefetch"):
        handle.work_queue("small", prefetch=0)
    with pytest.raises(BadOperationError, match="work_queue"):
        handle.open("small")
    with handle.open("plain", create=True), pytest.raises(ExistError, match="ordinary queue"):
        handle.work_queue("plain")


def _check_threads(handle: msg.Handle) -> None:
    shared = handle.work_queue("shared", durable=False, prefetch=4, ack_timeout=None)
    sent = [b"%03d" % number for number in range(100)]
    with ThreadPoolExecutor(4) as pool:
        taken = [pool.submit(take, shared) for _ in sent]
        shared.put_many(sent)
        assert sorted(one.result()[0] for one in taken) == sent


async def _check_asyncio(handle: msg.Handle, node: Node) -> None:
    async with await handle.awork_queue("tasks", prefetch=3, ack_timeout=None) as queue:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(queue.aget(), 0.01)
        waiting = asyncio.gather(*(queue.aget(PATIENT) for _ in range(3)))
        await queue.aput_many([b"1", b"2"])
        await queue.aput(b"3")
        first, *others = await waiting
        await queue.aack_many(others)
        await first.anack()
        async for job in queue:
            assert (job.id, job.deliveries) == (first.id, 2)
            await job.aack()
            break
        orphan = asyncio.ensure_future(queue.aget())
        await asyncio.sleep(0)
        node.signal(signal.SIGKILL)
        with pytest.raises(LibraryError):
            await orphan
    node.wait()


@pytest.mark.tier("ci")
def test_jobs_survive_a_partition_and_the_death_of_all_nodes(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aaa", SETTINGS)
    cluster.start()

    def connect(nodeid: int) -> tuple[msg.Handle, msg.WorkQueue]:
        with inside(cluster[nodeid]):
            handle = msg.Handle(retry_for=PATIENT)
            return handle, handle.work_queue("jobs", prefetch=2, ack_timeout=None)

    (first, one), (third, three) = connect(1), connect(3)
    with first, third:
        one.put(b"kept")
        kept = one.get(PATIENT)
        one.put(b"cut off")
        cut_off = three.get(PATIENT)
        cluster.partition([1, 2], [3])
        assert take(one) == (b"cut off", 2)
        wait_until(lambda: _lacks_quorum(three), PATIENT, "the worker learns that its node has no quorum")
        with pytest.raises(NoQuorumError, match="no quorum"):
            three.put(b"never", timeout=0)
        with pytest.raises(NoQuorumError, match="no quorum"):
            three.counts(timeout=0)
        cluster.heal()
        with pytest.raises(msg.JobLostError):
            cut_off.ack()
        kept.nack(delay=0)
        one.put(b"last")
        for node in cluster.nodes.values():
            node.signal(signal.SIGKILL)
        for node in cluster.nodes.values():
            node.wait()
    cluster.start()
    second, two = connect(2)
    with second:
        assert [take(two), take(two)] == [(b"kept", 2), (b"last", 1)]
        assert second.status("jobs").messages == 0


@pytest.mark.tier("all")
def test_queue_does_not_seem_empty_while_durable_state_waits(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aa", Settings(totem=dict(SETTINGS.totem), quorum={"two_node": 1}))
    cluster.start()
    with inside(cluster[1]), msg.Handle(retry_for=PATIENT) as handle, libais.connect() as connection:
        jobs, plain = handle.work_queue("jobs"), handle.open("plain", create=True, durable=True)
        connected = connection.queue("jobs")
        jobs.put_many([b"a", b"b", b"c"])
        handle.send("plain", b"a")
        cluster[2].kill()
        text = "Durable state is waiting for node 2"
        wait_until(lambda: text in cluster[1].log.text(cluster[1].started_at), PATIENT, text)
        calls = [jobs.get, plain.get, connected.get, lambda timeout: plain.get_many(2, timeout)]
        calls += (lambda timeout, one=one: asyncio.run(one.aget(timeout)) for one in (jobs, plain))
        for call, timeout in product(calls, (0, 0.1)):
            with pytest.raises(TimedOutError, match="durable state is unavailable") as raised:
                call(timeout)
            assert not isinstance(raised.value, msg.EmptyError)
        with pytest.raises(TimeoutError, match="counting the jobs"):
            connected.counts(timeout=0.1)
        cluster[2].start()
        assert connected.counts(timeout=PATIENT) == msg.JobCounts(3, 0, 0)
        assert (jobs.get(PATIENT).data, plain.get(PATIENT).data) == (b"a", b"a")
        with pytest.raises(msg.EmptyError):
            plain.get(0)


def _lacks_quorum(queue: msg.WorkQueue) -> bool:
    with pytest.raises((msg.EmptyError, NoQuorumError)) as raised:
        queue.get(0)
    return raised.type is NoQuorumError
