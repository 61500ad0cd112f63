"""Two servers keep their service while the active one is busy, or while its name service does not answer."""

from __future__ import annotations

import os
import re
import signal
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from aisexec_tools.aisctl.init import timing
from tests.conftest import NewCluster
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.name_service import NameService
from tests.harness.node import ROOT, AisexecNode, Node
from tests.harness.released import released
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.executed]

AISCTL = Path(sys.executable).with_name("aisctl")
TIMEOUT = 30.0
HIGHEST = -20
BUSY_LOOP = ("bash", "-c", "echo; while ((SECONDS < 30)); do :; done")
BUSY_UNITS = 16
PINNED = ("taskset", "--cpu-list", str(max(os.sched_getaffinity(0))))
AUTOGROUP = Path("/proc/sys/kernel/sched_autogroup_enabled")

RECORD = """#!/bin/sh
echo "$1 $(cut -d' ' -f19,41 /proc/$$/stat)" >>/run/calls
case $1 in
run) echo $$ >/run/pid; exec sleep 1000 ;;
stop) [ ! -s /run/pid ] || kill $(cat /run/pid); : >/run/pid ;;
esac
"""
"""Appends its argument, its nice value and its scheduling policy to a file of its node."""

SERVICE = """
service db {
    nodes = node1 node2
    run = /run/record run
    user = nobody
    check = /run/record check
    every = 300ms
    check_timeout = 3s
    stop = /run/record stop
    on_active = /run/record active
    on_stopped = /run/record stopped
    hook_user = nobody
}
"""


def new_pair(new_cluster: NewCluster, fence: Fence, **system: object) -> Cluster:
    """Return two nodes with the timeouts of `aisctl init`."""
    totem = dict(timing(2, has_device=False))
    settings = Settings("knet", totem=totem, quorum={"two_node": 1}, system=system, extra=fence.section)
    cluster = new_cluster("aa", settings)
    for node in cluster.nodes.values():
        (node.directory / "amf.conf").write_text(SERVICE)
        for name, text, mode in (("record", RECORD, 0o755), ("calls", "", 0o666), ("pid", "", 0o666)):
            (node.run_dir / name).write_text(text)
            (node.run_dir / name).chmod(mode)
    return cluster


def calls(node: Node) -> list[str]:
    return [line.split()[0] for line in (node.run_dir / "calls").read_text().splitlines()]


def wait_for_calls(node: Node, name: str, count: int) -> None:
    wanted = calls(node).count(name) + count
    wait_until(lambda: calls(node).count(name) >= wanted, TIMEOUT, lambda: node.log.text(0))


def assert_normal_priority(node: Node) -> None:
    recorded = (node.run_dir / "calls").read_text().splitlines()
    assert {line.partition(" ")[2] for line in recorded} == {f"0 {os.SCHED_OTHER}"}


def start(cluster: Cluster) -> None:
    cluster.start()
    wait_until(lambda: "active" in calls(cluster[1]), TIMEOUT, lambda: cluster[1].log.text(0))


def nice_of_unit() -> int:
    found = re.search(r"^Nice=(.*)", (ROOT / "etc/corosync.service").read_text(), re.M)
    return int(found[1]) if found else 0


@pytest.fixture
def with_nice() -> Iterator[Callable[[int], list[str]]]:
    """Raise the test's own priority, and return a function for the prefix that gives a command another.

    The harness and the other node stand for other machines, so the busy loops must not delay them.
    """
    before = os.getpriority(os.PRIO_PROCESS, 0)
    os.setpriority(os.PRIO_PROCESS, 0, HIGHEST)
    yield lambda nice: ["nice", f"--adjustment={nice - HIGHEST}"]
    os.setpriority(os.PRIO_PROCESS, 0, before)


@pytest.mark.alone
@pytest.mark.needs("priority", "other users")
@pytest.mark.parametrize(
    ("has_unit", "sched_rr", "loop_count"),
    # Without the unit, the interpreter itself starts with the normal priority.
    [(True, True, 32), (True, False, 32), (False, True, 12)],
)
def test_daemon_restarts_within_its_lease_on_a_busy_node(
    new_cluster: NewCluster,
    tmp_path: Path,
    with_nice: Callable[[int], list[str]],
    has_unit: bool,
    sched_rr: bool,
    loop_count: int,
) -> None:
    fence = Fence(tmp_path)
    cluster = new_pair(new_cluster, fence, sched_rr=sched_rr)
    node = cluster[1]
    node.wrap = lambda command: [*PINNED, *with_nice(nice_of_unit() if has_unit else 0), *command]
    start(cluster)
    restart_beside(cluster, fence, [[*PINNED, *with_nice(0)]] * loop_count)
    stop_and_check_priority(node)


def restart_beside(cluster: Cluster, fence: Fence, prefixes: list[list[str]]) -> None:
    """Restart the active node's daemon beside one busy loop for each prefix, and expect no interruption."""
    node = cluster[1]
    loops = [node.popen([*prefix, *BUSY_LOOP]) for prefix in prefixes]
    assert all(loop.stdout is not None and loop.stdout.readline() for loop in loops)
    began, mark = time.monotonic(), node.log.mark()
    node.signal(signal.SIGRTMIN)
    node.wait()
    node.launch()
    wait_until(lambda: "Members[2]" in node.log.text(node.started_at) or fence.off, TIMEOUT, node.output)
    print(f"The restart took {time.monotonic() - began:.1f} s")
    node.end_programs()
    assert not fence.off, node.log.text(mark)
    wait_for_calls(node, "check", 5)
    assert not fence.off
    assert [calls(one).count("run") for one in cluster.nodes.values()] == [1, 0], node.log.text(mark)


def stop_and_check_priority(node: Node) -> None:
    assert node.stop() == 0
    assert {"stop", "stopped"} <= {*calls(node)}
    assert_normal_priority(node)


def autogroup(pid: int | str) -> list[str]:
    """Return the name and the nice value of a process's autogroup."""
    return Path(f"/proc/{pid}/autogroup").read_text().split()[::2]


@pytest.mark.alone
@pytest.mark.needs("priority", "other users")
@pytest.mark.skipif(not AUTOGROUP.exists() or AUTOGROUP.read_text() != "1\n", reason="needs autogroup")
def test_daemon_restarts_within_its_lease_beside_busy_sessions(
    new_cluster: NewCluster, tmp_path: Path, with_nice: Callable[[int], list[str]]
) -> None:
    """systemd starts each unit in a session of its own."""
    fence = Fence(tmp_path)
    cluster = new_pair(new_cluster, fence)
    node = cluster[1]
    node.wrap = lambda command: [*PINNED, "setsid", *with_nice(nice_of_unit()), *command]
    start(cluster)
    restart_beside(cluster, fence, [[*PINNED, "setsid", *with_nice(0)]] * BUSY_UNITS)
    service = (node.run_dir / "pid").read_text().strip()
    assert [autogroup(pid)[1] for pid in (node.pid, service)] == ["0", "0"]
    assert autogroup(node.pid)[0] != autogroup(service)[0]
    stop_and_check_priority(node)


@pytest.fixture
def cpu_cgroup() -> Iterator[Path]:
    """Return a new cgroup whose children have the cpu controller."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    own = {name: cgroup for _, names, cgroup in lines for name in names.split(",")}
    parent = Path(f"/sys/fs/cgroup/cpu{own['cpu']}" if "cpu" in own else f"/sys/fs/cgroup{own['']}")
    if not os.access(parent, os.W_OK):
        pytest.skip("needs writable cgroups")
    if "cpu" not in own and "cpu" not in (parent / "cgroup.subtree_control").read_text().split():
        pytest.skip("needs the cpu controller")
    group = parent / f"busy-{uuid.uuid4()}"
    group.mkdir()
    if "cpu" not in own:
        (group / "cgroup.subtree_control").write_text("+cpu")
    yield group
    for directory, _, _ in os.walk(group, topdown=False):
        members = Path(directory, "cgroup.procs")
        wait_until(lambda members=members: not members.read_text(), TIMEOUT, f"{directory} is empty")
        os.rmdir(directory)


@pytest.mark.alone
@pytest.mark.needs("priority", "other users")
def test_daemon_restarts_within_its_lease_beside_busy_cgroups(
    cpu_cgroup: Path, new_cluster: NewCluster, tmp_path: Path, with_nice: Callable[[int], list[str]]
) -> None:
    def in_unit(unit: str) -> list[str]:
        (cpu_cgroup / unit).mkdir(exist_ok=True)
        enter = 'echo 0 >"$0/cgroup.procs" && exec "$@"'
        return [*PINNED, "sh", "-c", enter, str(cpu_cgroup / unit), "env", f"AISEXEC_UNIT={unit}"]

    def weights() -> set[str]:
        files = *cpu_cgroup.glob("*/cpu.weight"), *cpu_cgroup.glob("*/cpu.shares")
        return {file.read_text() for file in files}

    fence = Fence(tmp_path)
    cluster = new_pair(new_cluster, fence)
    node = cluster[1]
    node.wrap = lambda command: [*in_unit("daemon.service"), *with_nice(nice_of_unit()), *command]
    start(cluster)
    restart_beside(cluster, fence, [[*in_unit(f"{n}.service"), *with_nice(0)] for n in range(BUSY_UNITS)])
    assert weights() in ({"100\n"}, {"1024\n"})
    stop_and_check_priority(node)


@pytest.mark.needs("priority")
@pytest.mark.parametrize(("priority", "expected"), [(None, 3), (7, 7)])
def test_raised_priority_ends_with_the_start(
    new_cluster: NewCluster, priority: int | None, expected: int
) -> None:
    cluster = new_cluster("a", Settings(system={"sched_rr": False, "priority": priority}))
    node = cluster[1]
    node.wrap = lambda command: ["nice", f"--adjustment={3 - os.nice(0)}", *command]
    cluster.start()
    threads = os.listdir(f"/proc/{node.pid}/task")
    assert {os.getpriority(os.PRIO_PROCESS, int(thread)) for thread in threads} == {expected}


@pytest.mark.needs("mounts", "other users")
def test_service_keeps_running_and_stops_while_ldap_hangs(new_cluster: NewCluster, tmp_path: Path) -> None:
    fence, ldap = Fence(tmp_path), NameService(tmp_path / "ldap")
    cluster = new_pair(new_cluster, fence)
    node = cluster[1]
    node.wrap = lambda command: [*ldap.enter, *command]
    start(cluster)
    ldap.hang()
    stops = calls(node).count("stop")
    wait_for_calls(node, "check", 5)
    node.signal(signal.SIGRTMIN)
    node.wait()
    node.start()
    wait_for_calls(node, "check", 5)
    assert (calls(node).count("run"), calls(node).count("stop")) == (1, stops)
    node.run([AISCTL, "node", "standby", "node1"], TIMEOUT)
    wait_until(lambda: "stopped" in calls(node), TIMEOUT, lambda: node.log.text(0))
    assert calls(node).count("stop") > stops
    assert "timed out" not in node.run([AISCTL, "service", "history"])
    assert not fence.off


@pytest.mark.needs("mounts", "priority", "other users")
def test_guard_of_the_previous_release_passes_on_no_priority_and_learns_the_accounts(
    new_cluster: NewCluster, tmp_path: Path
) -> None:
    ldap = NameService(tmp_path / "ldap")
    cluster = new_pair(new_cluster, Fence(tmp_path), sched_rr=False)
    node = cluster[1]
    assert isinstance(node, AisexecNode)
    node.install(released())
    node.wrap = lambda command: [*ldap.enter, "nice", "--adjustment=-40", *command]
    start(cluster)
    node.signal(signal.SIGRTMIN)
    node.wait()
    node.install(None)
    node.start()
    node.log.wait_for("guard has upgraded itself", TIMEOUT)
    wait_for_calls(node, "check", 2)
    ldap.hang()
    wait_for_calls(node, "check", 3)
    assert calls(node).count("run") == 1
    assert_normal_priority(node)
