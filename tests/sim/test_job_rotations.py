"""How often the token circles, and how many frames are ordered, for one job of a client in a loop."""

from __future__ import annotations

import pytest

from aisexec.services.data.msg.work.workers import LOOP_MIN
from aisexec.totem._visit import send_early
from aisexec.turn import _turn
from aisexec_ipc import kv
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import msg_work as work
from aisexec_ipc.layouts.msg import SERVICE_NAME
from aisexec_ipc.layouts.msg_work import WorkNotice, WorkOutcome, WorkRequest
from aisexec_ipc.layouts.sa import TIME_END, pack_name
from aisexec_tools.sim.cluster import disk
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.programs.program import Pending
from aisexec_tools.sim.rehearsal import fixture
from tests.harness.shared.sim.kv_servers import Servers, StoreClient
from tests.harness.simulated import Client

JOBS = 40
THINK = 0.00005


class Looper(Client):
    """Puts a job, gets it and acknowledges it, again and again. Each call follows the last one's answer."""

    service = SERVICE_NAME
    done = 0

    def open(self, *, durable):
        layout, names = work.WORK_OPEN_REQUEST, (pack_name(b"jobs%d" % self.node.nodeid), pack_name(b""))
        request = work.WorkOpenRequest(WorkRequest.OPEN, layout.size, 1, 0, TIME_END, 0, 1, durable, *names)
        self._last, self._open = WorkRequest.OPEN, layout.pack(request)
        self.send(self._open)

    def _call(self, request, number=0, body=b""):
        layout, self._last = work.WORK_CALL_REQUEST, request
        packed = layout.struct.pack(request, layout.size + len(body), 1, number) + body
        self.node.later(THINK, lambda: self.want(Pending("", packed, answered=False)))

    def event(self, event):
        kind, _, error, _, number = work.WORK_NOTICE.struct.unpack_from(event)
        if kind == WorkNotice.JOBS:
            tags = [job.tag for job in work.unpack_jobs(event)]
            self._call(WorkRequest.SETTLE, WorkOutcome.DONE, work.pack_tags(tags))
        elif error == CsError.TRY_AGAIN and self._last is WorkRequest.OPEN:  # the holds are not agreed yet
            self.node.later(0.01, lambda: self.send(self._open))
        elif kind == WorkNotice.RESULT and self._last is WorkRequest.PUT:
            assert error == CsError.OK
            self._call(WorkRequest.WANT)
        elif kind == WorkNotice.RESULT:
            assert (error, number) == (CsError.OK, 0)
            self.done += self._last is WorkRequest.SETTLE
            self._call(WorkRequest.PUT, 1, work.pack_batch([bytes(100)]))


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    monkeypatch.setattr(fixture, "LATENCY", 0.00005)
    monkeypatch.setattr(disk, "SYNC_TIME", 0.001)
    return Servers(3, "")


def start_loop(cluster, nodeid, *, durable):
    client = cluster.admit(cluster.nodes[nodeid], 5000, SERVICE_NAME, Looper)
    client.open(durable=durable)
    assert cluster.wait(lambda: client.done > 2 * LOOP_MIN, 5.0)
    return client


def counts(cluster):
    stats = [node.executive.totem.stats for node in cluster.nodes.values()]
    return stats[0].orf_token_rx, sum(one.mcast_tx for one in stats)


@pytest.mark.parametrize("nodeid", [1, 3])
@pytest.mark.parametrize(("durable", "frames"), [(False, 2), (True, 4)], ids=["volatile", "durable"])
def test_job_takes_one_rotation(cluster, nodeid, durable, frames):
    client = start_loop(cluster, nodeid, durable=durable)
    before, end = counts(cluster), client.done + JOBS
    assert cluster.wait(lambda: client.done == end, 5.0)
    rotations, sent = ((now - then) / JOBS for now, then in zip(counts(cluster), before, strict=True))
    assert rotations <= 1.25
    assert sent <= frames + 0.25  # now and then a node sends something else


def test_loop_of_durable_jobs_leaves_a_writer_on_another_node_its_turns(cluster):
    def seconds_for_writes():
        return sum(cluster.write(2, b"key", b"value") for _ in range(JOBS))

    alone = seconds_for_writes()
    client = start_loop(cluster, 1, durable=True)
    done = client.done
    assert seconds_for_writes() <= 2 * alone
    assert client.done >= done + JOBS // 3


FAULTS = [
    "loss 0.05 0.2",
    "jitter 0.001 0.2",
    "duplicate 0.2 0.2",
    "crash 1",
    "unplug 2",
    "partition 1/2,3 3",
]

WORKER = """
nodes 1 2 3
quorum provider=1
network latency=0.00005
timeouts parks_token=1 widest_visit=100
heal 8
0 start 1
0 start 2
0 start 3
2 use 1 11 msg
2 msg.work 1 11 jobs 1 30 0
2.9 msg.loop 1 11 80 0.0005
"""


@pytest.mark.tier("all")
@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("fault", FAULTS)
def test_acks_that_are_sent_early_after_commits_survive_a_fault(fault, seed, monkeypatch):
    """Random plans are mostly too sparse to send a message early after a commit."""
    sent = []

    def noting(core, token, reserve, only_agreed, tolerated):
        was_sent = send_early(core, token, reserve, only_agreed, tolerated)
        sent.append(was_sent and tolerated > 0)
        return was_sent

    monkeypatch.setattr(_turn, "send_early", noting)
    steps = [(3 + 0.006 * number, "msg.put 1 11 1 20") for number in range(80)]
    steps += [(3.2 + 0.0007 * seed, fault), (7, "start 1"), (7, "start 2")]
    lines = "".join(f"{at:.4f} {step}\n" for at, step in sorted(steps))
    result = run(parse(f"seed {seed}{WORKER}{lines}"))
    assert not result.failed, result.what
    assert sum(sent) >= 10
