"""Slow and failed stops of an OCF agent on real nodes, with a fake fence device and a fake watchdog."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.conftest import need, variant
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.forking import AISCTL
from tests.harness.ocf import installed_agent
from tests.harness.power import lose_power
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 40.0

AGENT = """#!/bin/sh
here=$OCF_RESKEY_place/$OCF_RESKEY_CRM_meta_on_node
case $1 in
meta-data) echo '<resource-agent><actions><action name="stop" timeout="13s"/></actions></resource-agent>' ;;
start) touch $here.running; echo start $OCF_RESKEY_CRM_meta_on_node >>$OCF_RESKEY_place/events ;;
monitor) [ -e $here.running ] || exit 7; [ ! -e $here.stuck ] ;;
stop) [ -e $here.stuck ] && sleep 1000; [ -e $here.slow ] && sleep 11
    rm -f $here.running; echo stop $OCF_RESKEY_CRM_meta_on_node >>$OCF_RESKEY_place/events ;;
esac
"""

FAKE_WATCHDOG = '''
"""Makes a regular file answer the watchdog ioctls. Each keepalive appends a byte to it."""
import fcntl, os
real = fcntl.ioctl
def ioctl(fd, request, *arguments):
    if request == 0x80045705:
        return os.write(fd, b".")
    if request == 0x80045707:
        arguments[0][0] = 3
        return 0
    return real(fd, request, *arguments)
fcntl.ioctl = ioctl
real_open = os.open
os.open = lambda path, flags, *a, **k: real_open(path, flags | os.O_CREAT * (path == "dog"), *a, **k)
'''


@contextmanager
def running(directory: Path, extra: str, options: str, others: str = "") -> Iterator[Cluster]:
    """Provide three nodes whose service `db` is active on node 1."""
    need("aaa")
    settings = Settings(totem={"token": 1000, "token_coefficient": 0}, extra=extra)
    with installed_agent("Stuck", AGENT) as agent, Cluster("aaa", directory, settings) as cluster:
        for node in cluster.nodes.values():
            step = f"agent = {agent} place={directory}"
            (node.directory / "amf.conf").write_text(f"service db {{\n {step}\n {options}\n}}\n{others}")
        cluster.start()
        cluster[1].log.wait_for("db on node1: active", TIMEOUT)
        yield cluster


def test_node_whose_stop_hangs_is_fenced_while_it_is_a_member(tmp_path: Path) -> None:
    fence = Fence(tmp_path)
    with running(tmp_path, fence.section, "stop = 2s\n every = 200ms") as cluster:
        (tmp_path / "node1.stuck").touch()
        wait_until(lambda: fence.off == ["node1"], TIMEOUT, lambda: cluster[2].log.text(0))
        assert not (tmp_path / "node2.running").exists()
        lose_power(cluster, cluster[1])
        cluster[2].log.wait_for("db on node2: active", TIMEOUT)


@pytest.mark.parametrize("fault", ["cut", variant("crash")])
def test_node_that_returns_with_a_failed_stop_blocks_no_other_failover(tmp_path: Path, fault: str) -> None:
    # `failback` brings web to node3 even if that node starts late.
    web = "service web {\n nodes = node3 node2\n failback = 1s\n run = /bin/sleep 1000\n}\n"
    with running(tmp_path, "", "stop = 2s\n every = 10min\n nodes = node1 node2", web) as cluster:
        cluster[2].log.wait_for("web on node3: active", TIMEOUT)
        (tmp_path / "node1.stuck").touch()
        if fault == "cut":
            cluster.network.unplug(1)
        else:
            cluster[1].kill()
        cluster[2].log.wait_for("db on node2: active", TIMEOUT)
        if fault == "cut":
            cluster.network.plug_in(1)
        else:
            cluster[1].start()
        why = [AISCTL, "service", "why", "node1"]
        wait_until(lambda: "gets no services" in cluster[2].run(why), TIMEOUT, lambda: cluster[1].log.text(0))
        lose_power(cluster, cluster[3])
        cluster[2].log.wait_for("web on node2: active", TIMEOUT)
        (tmp_path / "node1.stuck").unlink()
        wait_until(lambda: not (tmp_path / "node1.running").exists(), TIMEOUT, "the stop on node1")


@pytest.mark.tier("all")
def test_takeover_waits_for_the_stop_timeout_in_the_metadata(tmp_path: Path) -> None:
    with running(tmp_path, "", "") as cluster:
        assert "Unprotected: db (on node1, node2, node3)" in cluster[1].run([*cluster[1].command(), "-t"])
        (tmp_path / "node1.slow").touch()
        cluster.network.unplug(1)
        cluster[2].log.wait_for("db on node2: active", TIMEOUT)
        assert (tmp_path / "events").read_text().splitlines() == ["start node1", "stop node1", "start node2"]


@pytest.mark.tier("all")
def test_isolated_node_that_cannot_stop_starves_its_watchdog(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "sitecustomize.py").write_text(FAKE_WATCHDOG)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    # The daemon runs in its state directory, so each node has a device of its own.
    resources = "resources {\n    watchdog_device: dog\n    watchdog_timeout: 3\n}\n"
    with running(tmp_path, resources + "amf {\n    self_fence: yes\n}\n", "stop = 5min") as cluster:
        device = Path(f"/proc/{cluster[1].pid}/cwd/dog")
        wait_until(lambda: device.exists() and device.stat().st_size > 1, TIMEOUT, "keepalives")
        cluster.network.unplug(1)
        (tmp_path / "node1.stuck").touch()
        cluster[1].log.wait_for("Self-fencing: the lease has expired", TIMEOUT)
        fed = device.read_bytes()
        why = cluster[2].run([AISCTL, "service", "why", "db"])
        assert "Waiting for the watchdog to reset node1" in why
        cluster[2].log.wait_for("db on node2: active", TIMEOUT)
        assert device.read_bytes() == fed
        lose_power(cluster, cluster[1])
