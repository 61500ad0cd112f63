"""A program works with the previous release's library and this daemon, and the reverse."""

from __future__ import annotations

import sys

import pytest

from tests.harness.config_file import Settings
from tests.harness.node import TIMEOUT, python_of
from tests.harness.released import released

pytestmark = pytest.mark.tier("ci")

PROGRAM = """
import libais
from aisexec_ipc.kv import ListLeases
from libais import ckpt, msg

with libais.connect() as cluster:
    with cluster.lock("total"):
        cluster.kv.put("total", "0", ttl=60)
        assert cluster.kv.compare_and_swap("total", "0", "1", ttl=60)
        assert not cluster.kv.compare_and_swap("total", "0", "2", ttl=60)
        assert cluster.kv.call(ListLeases()).result.leases == (cluster.kv.get("total").lease,)
        cluster.settings("settings")["colour"] = b"red"
        cluster.settings("cache", durable=False)["colour"] = b"blue"
    print(cluster.kv.get("total").value, cluster.settings("settings")["colour"])
    with cluster.leader("work", "me"):
        print(cluster.who_leads("work").value)
    events = cluster.events("news")
    events.publish(b"event")
    print(events.get(20).data)

    jobs = cluster.queue("jobs", backoff=0.01)
    jobs.put(b"job", delay=0.01)
    for _ in range(2):
        jobs.get(20).nack()
    job = jobs.get(20)
    job.extend(60)
    job.ack()
    print(job.data, job.deliveries, jobs.counts().waiting)

with ckpt.Handle(retry_for=20) as handle, handle.open("state", ckpt.Attributes()) as checkpoint:
    checkpoint.section_overwrite(b"", b"state")
    print(checkpoint.read(b""))
with msg.Handle(retry_for=20) as handle, handle.open("inbox", create=True) as inbox:
    handle.send("inbox", b"message")
    print(inbox.get(20).data)
"""

OUTPUT = ["b'1' b'red'", "b'me'", "b'event'", "b'job' 3 0", "b'state'", "b'message'"]


@pytest.mark.previous_release
@pytest.mark.parametrize("old", ["library", "daemon"])
def test_program_uses_each_service(new_cluster, old):
    checkout = released() if old == "daemon" else None
    cluster = new_cluster("aa", Settings(quorum={"two_node": 1}, checkout=checkout))
    cluster.start()
    python = python_of(released()) if old == "library" else sys.executable
    # -P keeps the working directory's libais out of the path.
    assert cluster[2].run([str(python), "-P", "-c", PROGRAM], TIMEOUT).splitlines() == OUTPUT
