"""A job whose deliveries fail does not block its queue, and `aisctl queue show` names the holder of a job."""

from __future__ import annotations

import json
import os
import re
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from libais import msg
from tests.conftest import NewCluster
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import RESTART_TOKEN, TIMEOUT, Node
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.shared.cluster.upgrade import upgrade_node
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TOTEM = {"token": RESTART_TOKEN, "token_coefficient": 0}
PATIENT = 2 * TIMEOUT
OTHERS = [b"%d" % number for number in range(20)]

WORKER = """
import os
from libais import msg
queue = msg.Handle(retry_for=60).work_queue("jobs")
for _ in range(20):
    job = queue.get()
    print(job.data.decode(), flush=True)
    if job.data == b"bad":
        os._exit(0)
    job.ack()
"""


def settings(nodes: str, **more: Any) -> Settings:
    quorum = {"provider": "corosync_votequorum", "two_node": int(len(nodes) == 2)}
    return Settings("udpu", TOTEM, quorum, **more)


@contextmanager
def worker(node: Node, **options: Any) -> Iterator[msg.WorkQueue]:
    with inside(node), msg.Handle(retry_for=PATIENT) as service:
        yield service.work_queue("jobs", **options)


def fill(node: Node) -> None:
    with worker(node) as queue:
        queue.put_many([b"bad", *OTHERS])


def drain(queue: msg.WorkQueue, count: int, timeout: float = PATIENT) -> list[tuple[bytes, int]]:
    done = []
    for _ in range(count):
        job = queue.get(timeout)
        job.ack()
        done.append((job.data, job.deliveries))
    return done


def show(node: Node, *options: str) -> str:
    return node.run([sys.executable, "-m", "aisexec_tools.aisctl", "queue", "show", "jobs", *options])


def holders(node: Node) -> list[dict[str, Any] | None]:
    return [message["holder"] for message in json.loads(show(node, "--json"))["messages"]]


def order(node: Node) -> list[bytes]:
    with worker(node) as queue, msg.Handle(retry_for=PATIENT) as service:
        queue.counts()
        return [message.data for message in service.browse("jobs")]


def test_job_that_ends_its_worker_lets_the_others_run(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aa", settings("aa"))
    cluster.start()
    fill(cluster[1])
    runs = []
    for _ in range(3):
        runs.append(cluster[2].run([sys.executable, "-c", WORKER]).encode().split())
    assert runs == [[b"bad"], [b"bad"], OTHERS]
    with worker(cluster[1]) as queue:
        assert drain(queue, 1) == [(b"bad", 3)]


def test_job_that_times_out_twice_waits_for_the_backoff(new_cluster: NewCluster) -> None:
    cluster = new_cluster("a", settings("a"))
    cluster.start()
    fill(cluster[1])
    with worker(cluster[1], ack_timeout=1, backoff=1) as queue:
        first = queue.get(PATIENT)
        began = time.monotonic()
        second = queue.get(PATIENT)
        assert (first.data, second.data) == (b"bad", b"bad")
        assert drain(queue, 21) == [*((data, 1) for data in OTHERS), (b"bad", 3)]
        assert time.monotonic() >= began + 1 + 2


def test_job_of_a_lost_node_waits_for_the_backoff_of_its_worker(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aaa", settings("aaa"))
    cluster.start()
    fill(cluster[1])
    with worker(cluster[2]) as queue:
        job = queue.get(PATIENT)
    with worker(cluster[2], backoff=600) as queue:
        wait_until(lambda: not queue.counts().unacknowledged, PATIENT, "the job is back")
        job = queue.get(PATIENT)
        assert (job.data, job.deliveries) == (b"bad", 2)
        # A node grants a job before the others have its request. They cannot count a delivery without that.
        wait_until(lambda: any(holders(cluster[1])), PATIENT, "another node knows of the delivery")
        cluster[2].kill()
    with worker(cluster[1]) as queue:
        wait_until(lambda: queue.counts().delayed == 1, PATIENT, "the job is delayed")
        assert drain(queue, 20) == [(data, 1) for data in OTHERS]


def test_crashes_of_the_only_daemon_count_as_failures_and_stops_do_not(new_cluster: NewCluster) -> None:
    cluster = new_cluster("a", settings("a"))
    cluster.start()
    fill(cluster[1])
    for number, end in ((1, cluster[1].stop), (1, cluster[1].kill), (2, cluster[1].kill)):
        with worker(cluster[1]) as queue:
            job = queue.get(PATIENT)
            assert (job.data, job.deliveries) == (b"bad", number)
            queue.put(b"commit")  # everything before it is then on the disk
            end()
        cluster.start()
    with worker(cluster[1]) as queue:
        assert drain(queue, 1, timeout=0) == [(OTHERS[0], 1)]
        assert [data for data, _ in drain(queue, 23)] == [*OTHERS[1:], *[b"commit"] * 3, b"bad"]


def test_job_that_was_given_back_is_not_counted_after_a_restart(new_cluster: NewCluster) -> None:
    cluster = new_cluster("a", settings("a"))
    cluster.start()
    fill(cluster[1])
    with worker(cluster[1], prefetch=5) as queue:
        drain(queue, 1)
    cluster[1].stop()
    cluster.start()
    with worker(cluster[1]) as queue:
        assert drain(queue, 20) == [(data, 1) for data in OTHERS]


def test_show_names_the_holder_even_on_a_node_that_has_joined(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aa", settings("aa"))
    cluster.start()
    fill(cluster[1])
    assert "held by" not in show(cluster[2])
    with worker(cluster[1]) as queue:
        asked = time.monotonic()
        job = queue.get(PATIENT)
        got = time.monotonic()
        cluster[2].stop()
        restarted = time.monotonic()
        cluster.start()
        order(cluster[2])
        holder, *others = holders(cluster[2])
        assert holder is not None
        assert (holder["nodeid"], holder["pid"], others) == (1, os.getpid(), [None] * 20)
        assert restarted - got <= holder["seconds"] <= time.monotonic() - asked
        assert re.search(rf"node 1, pid {os.getpid()} +\d+ s +bad", show(cluster[2]))
        job.ack()
        assert holders(cluster[1]) == [None] * 20


@pytest.mark.previous_release
@pytest.mark.executed
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_failed_job_moves_beside_the_previous_release(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aa", settings("aa", checkout=released()))
    cluster.start()
    fill(cluster[1])
    upgrade_node(cluster, 1)
    for number, nodeid in enumerate((2, 1), 1):
        with worker(cluster[nodeid], backoff=None) as queue:
            wait_until(lambda: not queue.counts().unacknowledged, PATIENT, "the job is back")
            job = queue.get(PATIENT)
            assert (job.data, job.deliveries) == (b"bad", number)
            holder = holders(cluster[3 - nodeid])[0]
            assert holder is not None
            assert (holder["nodeid"], holder["pid"]) == (nodeid, os.getpid())
    moved = [*OTHERS, b"bad"]
    wait_until(lambda: order(cluster[1]) == order(cluster[2]) == moved, PATIENT, "the job is at the end")
