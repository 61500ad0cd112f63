"""With the timeouts of `aisctl init`, real nodes avoid a lossy link and keep their ring on a narrow line."""

from __future__ import annotations

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

import libais
from aisexec_tools.aisctl.init import TIMING
from tests.harness.config_file import Settings, encryption
from tests.harness.inside import inside
from tests.harness.lines import Lines
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.alone, pytest.mark.tier("all"), pytest.mark.timeout(300)]

TIMEOUT = 90.0
PUTS = 100
LOAD_SECONDS = 8.0
AISCTL = Path(sys.executable).with_name("aisctl")


def settings(directory, timing=TIMING, links=1):
    totem = {**timing, **encryption(directory)}
    return Settings("knet", totem, quorum={"provider": "corosync_votequorum"}, links=links)


@contextmanager
def store_of(node):
    with inside(node), libais.connect(timeout=TIMEOUT) as connection:
        connection.kv.get("connected")
        yield connection.kv


def time_of_puts(store):
    began = time.monotonic()
    for _ in range(PUTS):
        store.put("key", b"small")
    return time.monotonic() - began


@pytest.mark.parametrize(("mix", "timing"), [("aa", {"token": 3000}), ("aaa", TIMING)], ids=["two", "three"])
def test_second_link_takes_over_from_a_lossy_one(mix, timing, new_cluster, tmp_path):
    def set_loss(loss):
        for nodeid in cluster.nodes:
            lines.set(nodeid, link=0, direction="out", delay=0.001, loss=loss)
            lines.set(nodeid, link=1, direction="out", delay=0.001)

    def logged(text):
        return sum(node.output().count(text) for node in cluster.nodes.values())

    cluster = new_cluster(mix, settings(tmp_path, timing, links=2))
    pairs = len(mix) * (len(mix) - 1)
    with Lines(cluster.network) as lines:
        ring = cluster.start()
        with store_of(cluster[1]) as store:
            time_of_puts(store)
            assert not logged("keeps losing")
            set_loss(0.1)
            began = time.monotonic()
            wait_until(lambda: logged("link: 0 keeps losing") == pairs, TIMEOUT, cluster[1].output, poll=0.5)
            detection = time.monotonic() - began
            # The measurements alternate, so that other load on the machine slows both alike.
            seconds = {0.0: 0.0, 0.1: 0.0}
            for loss in [*seconds] * 4:
                set_loss(loss)
                seconds[loss] += time_of_puts(store)
        print(f"avoided after {detection:.1f} s; seconds by loss: {seconds}")
        assert seconds[0.0] / seconds[0.1] >= 0.7
        assert logged("keeps losing") == pairs
        assert cluster.wait_formed() == ring


def status_of(node):
    return node.run(["sh", "-c", f"{AISCTL} status || true"])


def test_retransmissions_leave_a_slow_spare_link_up(new_cluster, tmp_path):
    value = os.urandom(900_000)
    cluster = new_cluster("aaa", settings(tmp_path, links=2))
    with Lines(cluster.network) as lines:
        for nodeid in cluster.nodes:
            lines.set(nodeid, link=1, mbit=10)
        cluster.start()
        with store_of(cluster[1]) as store:
            lines.set(1, link=0, direction="out", loss=0.03)
            puts, end = 0, time.monotonic() + LOAD_SECONDS
            while time.monotonic() < end:
                store.put("key", value)
                logs = "".join(node.output() for node in cluster.nodes.values())
                if "keeps losing" in logs:
                    break  # new messages now load the spare link, too
                assert "link: 1 is down" not in logs
                puts += 1
        print(f"{puts} puts, {lines.counters()}")
        assert puts
        assert lines.counters().lost


def test_status_warns_while_traffic_is_on_the_slow_spare_link(new_cluster, tmp_path):
    warning = "Warning: node1 avoids a link that has been losing packets: link 0 to node2. Next step: Check"
    cluster = new_cluster("aa", settings(tmp_path, {"token": 2000}, links=2))
    node = cluster[1]
    with Lines(cluster.network) as lines:
        lines.set(2, link=1, mbit=10)
        cluster.start()
        with store_of(node) as store:
            for _ in range(20):
                store.put("key", bytes(900_000))
        assert "avoids" not in status_of(node)
        lines.set(2, link=0, loss=0.08)
        wait_until(lambda: warning in status_of(node), TIMEOUT, lambda: status_of(node), poll=2.0)


@pytest.mark.parametrize("narrow", [(3,), (1, 2, 3)], ids=["one", "all"])
def test_large_values_on_a_narrow_line_change_no_membership(narrow, new_cluster, tmp_path):
    value = os.urandom(900_000)
    cluster = new_cluster("aaa", settings(tmp_path))
    with Lines(cluster.network) as lines, ExitStack() as stack, ThreadPoolExecutor() as threads:
        for nodeid in narrow:
            lines.set(nodeid, mbit=10)
        ring = cluster.start()
        stores = [stack.enter_context(store_of(node)) for node in cluster.nodes.values()]
        began = time.monotonic()
        for store in stores:
            store.put("key", value)
        list(threads.map(lambda store: store.put("key", value), stores))
        print(f"six puts took {time.monotonic() - began:.1f} s")
        assert stores[0].get("key").value == value
        assert cluster.wait_formed() == ring


def test_small_window_outlasts_a_sudden_slowdown(new_cluster, tmp_path):
    """This follows the advice on narrow lines in docs/reference/quorum-cases.md."""
    value = os.urandom(900_000)
    cluster = new_cluster("aaa", settings(tmp_path, {**TIMING, "max_messages": 2, "window_size": 6}))
    with Lines(cluster.network) as lines:
        ring = cluster.start()
        with store_of(cluster[1]) as store:
            for mbit in (1000, 1000, 10, 10):
                lines.set(1, mbit=mbit)
                store.put("key", value)
        assert cluster.wait_formed() == ring
