"""Long frames reach a node behind a narrow or lossy line, and the other nodes keep serving."""

from __future__ import annotations

import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from functools import partial

import pytest

import libais
from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings, encryption
from tests.harness.inside import inside
from tests.harness.lines import Lines
from tests.harness.released import optimised
from tests.harness.scenarios import Group
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.alone, pytest.mark.tier("all")]

VALUE = os.urandom(100_000)
TIMEOUT = 20.0
COPY_TIMEOUT = 60.0
CALL_INTERVAL = 0.1
CALL_MAX = 1.0
JOIN_PAUSE_MAX = 3.0
"""A call also waits for the membership change, in which each lost token doubles a timeout of 50 ms."""
SIZES = (1000, 10_000, 600_000)
DELIVERY_TIMEOUT = 4.0
BAD_LINES = {"narrow": {"mbit": 100, "queue": 48_000}, "lossy": {"loss": 0.15}}


def settings(directory, transport="knet", **totem):
    return Settings(transport, encryption(directory) | totem, quorum={"provider": "corosync_votequorum"})


@contextmanager
def store_of(node, timeout=TIMEOUT):
    with inside(node), libais.connect(timeout=timeout) as connection:
        connection.kv.get("connected")
        yield connection.kv


def duration(call, *arguments):
    began = time.monotonic()
    call(*arguments)
    return time.monotonic() - began


@pytest.mark.parametrize("transport", ["knet", "udpu", "udp"])
@pytest.mark.parametrize("line", BAD_LINES)
def test_one_bad_line_does_not_stall_the_store(line, transport, new_cluster, tmp_path):
    cluster = new_cluster("aaa", settings(tmp_path, transport))
    with Lines(cluster.network) as lines:
        ring = cluster.start()
        with store_of(cluster[1]) as first, store_of(cluster[2]) as second, store_of(cluster[3]) as third:
            lines.set(3, **BAD_LINES[line])
            times = []
            for number, store in enumerate([first, second, third] * 8):
                times.append(duration(store.put, f"k{number}", VALUE))
                times.append(duration(first.get, f"k{number}"))
            assert third.get("k0").value == VALUE
        print(f"longest call {max(times):.3f} s, all {sum(times):.3f} s, {lines.counters()}")
        assert max(times) < bound(CALL_MAX)
        assert cluster.wait_formed() == ring


@pytest.mark.parametrize("line", BAD_LINES)
def test_node_copies_the_store_over_a_bad_line(line, new_cluster, tmp_path):
    def join():
        cluster.start()
        with store_of(cluster[3], COPY_TIMEOUT) as third:
            return [third.get(key).value for key in (keys[0], keys[-1])]

    keys = [f"k{number}" for number in range(200)]
    cluster = new_cluster("aaa", settings(tmp_path))
    with Lines(cluster.network) as lines, ThreadPoolExecutor(1) as thread:
        cluster.start()
        with store_of(cluster[1]) as first:
            cluster[3].stop()
            cluster.wait_formed([1, 2])
            for key in keys:
                first.put(key, VALUE)
            lines.set(3, **BAD_LINES[line])
            joined, times = thread.submit(join), []
            while not wait([joined], CALL_INTERVAL).done:
                times.append(duration(first.put, "during", VALUE))
        print(f"longest of {len(times)} calls {max(times):.3f} s, {lines.counters()}")
        assert joined.result() == [VALUE, VALUE]
        assert max(times) < bound(JOIN_PAUSE_MAX)
        assert statistics.quantiles(times, n=10)[-1] < bound(CALL_MAX)


def count_delivered(cluster, directory, line):
    """Send a message of each of the SIZES from node 1, and return how many reach node 3 over its line."""
    with cluster, Lines(cluster.network) as lines:
        cluster.start()
        group = Group(cluster, directory, [1, 3])
        lines.set(3, **BAD_LINES[line])
        delivered = 0
        with suppress(AssertionError):
            for number, size in enumerate(SIZES):
                group[1].send(1, size, size, 1)
                wait_until(partial(group[3].has_delivered, group[1].member, number), DELIVERY_TIMEOUT, "")
                delivered += 1
        return delivered


@pytest.mark.parametrize("line", BAD_LINES)
@pytest.mark.parametrize(("mix", "least"), [("aas", 2), ("asa", 3), ("aap", 3)])
def test_mixed_ring_is_no_worse_than_with_the_previous_release(mix, least, line, tmp_path):
    """The letter p is a node of the previous release."""
    kinds = mix.replace("p", "a")
    need(kinds)
    previous, delivered = optimised(), []
    for letters in (mix.replace("a", "p"), mix):
        directory = tmp_path / letters
        # Beside corosync, the waits for lost tokens would otherwise hide what happens to the frames.
        cluster = Cluster(kinds, directory, settings(directory, token_retransmit=50, hold=30))
        for nodeid, letter in enumerate(letters, start=1):
            if letter == "p":
                cluster[nodeid].install(previous)
        delivered.append(count_delivered(cluster, directory, line))
    before, now = delivered
    assert now >= max(before, least)
