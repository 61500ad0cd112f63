"""What a loop of `ask` costs other programs' calls, so that no wait of the token adds to it unnoticed.

The programs use the real Python library. Node 1 asks, node 2 replies, and each works between its calls.
`python -m tests.ordinary.neighbours` measures the same on real nodes.
"""

from __future__ import annotations

import random
from statistics import mean

import pytest

import libais
from aisexec_ipc import kv
from aisexec_ipc.waiting import ThreadWaiter
from aisexec_tools.sim.cluster import disk
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.sim.rehearsal import fixture
from libais import cpg, msg
from tests.harness import simulated_library
from tests.harness.shared.sim.kv_servers import Servers, StoreClient

LATENCY = 0.00005
FSYNC = 0.0003
WORK = 0.0008
PAUSE = 0.015
"""The mean seconds between occasional calls, which is many rotations."""

LOOP = 0.1
OCCASIONAL_CALLS = 60


def sleep(seconds):
    ThreadWaiter().sleep(seconds)


def multicast(cluster):
    group = cluster.group("bystander")

    def call():
        group.send(b"data")
        while not isinstance(group.get(), cpg.Deliver):
            pass

    return call


def put(cluster):
    return lambda: cluster.kv.put("key", "value")


def server():
    with msg.Handle() as handle, handle.open("quotes", create=True) as queue:
        while (message := queue.get()).data:
            sleep(WORK)
            message.reply(message.data)


def mean_beside_asks(programs, node, prepare, pause):
    """Return the mean milliseconds of a bystander's calls."""
    clock, draw = programs.cluster, random.Random(1)
    replies, seconds = [], []

    def is_over():
        return len(seconds) >= OCCASIONAL_CALLS if pause else sum(seconds) >= LOOP

    def asker():
        with msg.Handle() as handle:
            while b"quotes" not in (queue.name for queue in handle.queues()):
                sleep(WORK)
            while not is_over():
                replies.append(handle.ask("quotes", b"data"))
                sleep(WORK)
            handle.send("quotes", b"")

    def bystander():
        with libais.connect() as cluster:
            call = prepare(cluster)
            call()
            while len(replies) < 5:
                sleep(WORK)
            while not is_over():
                if pause:
                    sleep(pause * draw.uniform(0.7, 1.3))
                began = clock.now
                call()
                seconds.append(clock.now - began)

    programs.run((2, server), (1, asker), (node, bystander))
    return 1000 * mean(seconds)


@pytest.mark.parametrize(
    ("node", "prepare", "pause", "milliseconds"),
    [
        (1, multicast, 0, 0.17),
        (2, multicast, 0, 0.22),
        (3, multicast, 0, 0.17),
        (3, multicast, PAUSE, 0.64),
        (3, put, 0, 1.2),
        (3, put, PAUSE, 1.3),
    ],
)
def test_bystander_is_within_a_tenth_of_its_recorded_time(
    node, prepare, pause, milliseconds, monkeypatch, tmp_path
):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    monkeypatch.setattr(fixture, "LATENCY", LATENCY)
    monkeypatch.setattr(disk, "SYNC_TIME", FSYNC)
    with simulated_library.running(Servers(3, "", rest=""), tmp_path) as programs:
        assert mean_beside_asks(programs, node, prepare, pause) <= 1.1 * milliseconds
