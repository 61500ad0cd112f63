"""Debian's keepalived judges the import: after each failure, both have the addresses on the same node.

keepalived and aisexec each get three machines. The aisexec nodes run the import of the first node's file,
unedited; their order in corosync.conf is that of the priorities.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.drop_in.cluster import ClusterNode, DropInCluster
from tests.drop_in.start_checks import assert_stays_healthy
from tests.harness import needs
from tests.harness.config_file import Settings

FIRST, SECOND = "10.77.0.100", "10.77.1.100"
SETTLED = 4.0
"""The seconds for which a placement must last. That is longer than keepalived needs to preempt."""
TIMEOUT = 90.0

BROKEN = "/var/lib/corosync/broken"
"""The checked program's stand-in fails while this file exists."""
DRAIN = "/var/lib/corosync/drain"
NOTIFIED = "/var/lib/corosync/notified"


def instance(name: str, link: int, more: str = "", state: str = "$STATE") -> str:
    return f"""\
vrrp_instance {name} {{
    state {state}
    interface eth{link}
    virtual_router_id 5{link}
    priority $PRIORITY
    advert_int 0.5
    version 3
    virtual_ipaddress {{
        {(FIRST, SECOND)[link]}/24
    }}
    {more}
}}
"""


def script(options: str) -> str:
    return f'vrrp_script alive {{\n    script "/usr/bin/test ! -f {BROKEN}"\n    {options}\n}}\n'


class Side:
    """Three machines whose addresses one of the two programs manages."""

    def __init__(self, cluster: DropInCluster, manager: str, addresses: tuple[str, ...]) -> None:
        self.cluster = cluster
        self.manager = manager
        self.addresses = addresses

    def start(self, node: ClusterNode) -> None:
        if self.manager == "aisexec":
            node.start()
            return
        node.machine.boot()
        options = ["--dont-fork", "--log-console", "--no-syslog", "--use-file=/etc/corosync/keepalived.conf"]
        node.machine.daemon(["keepalived", *options], "executive")

    def notified(self) -> list[int]:
        """Return the nodes on which notify_master has run."""
        return [nodeid for nodeid, node in self.cluster.nodes.items() if node.machine.path(NOTIFIED).exists()]

    def holders(self) -> set[tuple[int, str]]:
        """Return each node id and virtual IP that it has. A machine without power has none."""
        running = [node for node in self.cluster.nodes.values() if node.machine.up]
        listed = {node.nodeid: node.machine.host.ip("-o", "address") for node in running}
        return {(nodeid, one) for nodeid in listed for one in self.addresses if f" {one}/" in listed[nodeid]}


Action = Callable[[Side, ClusterNode], object]


def power_off(side: Side, node: ClusterNode) -> None:
    side.cluster.network.unplug(node.nodeid)
    node.machine.cut_power()


def power_on(side: Side, node: ClusterNode) -> None:
    # The namespace outlives the machine, but a real one would have lost its virtual IP.
    node.machine.host.ip("address", "flush", "to", FIRST)
    side.cluster.network.plug_in(node.nodeid)
    side.start(node)
    if side.manager == "aisexec":
        side.cluster.wait_together(side.cluster.nodes)


def write(path: str, text: str = "") -> Action:
    return lambda _, node: node.machine.path(path).write_text(text)


def remove(path: str) -> Action:
    return lambda _, node: node.machine.path(path).unlink()


def second_link(state: str) -> Action:
    return lambda side, node: side.cluster.network.switch.ip("link", "set", f"port{node.nodeid}.1", state)


class Step(NamedTuple):
    what: str
    action: Action
    nodes: tuple[int, ...]
    holder: int | None
    """The node that has all addresses afterwards."""
    our_holder: int | None = None
    """The node that aisexec chooses instead, where the import's report states a difference."""


BREAK, REPAIR = write(BROKEN), remove(BROKEN)
TRACK = "track_script { alive }"

SCENARIOS = {
    "haproxy": (
        script("interval 1\n    weight 4") + instance("VI_1", 0, TRACK),
        [
            Step("the proxy dies", BREAK, (1,), 2),
            Step("the proxy returns", REPAIR, (1,), 1),
            Step("power loss", power_off, (1,), 2),
            Step("the node returns", power_on, (1,), 1),
        ],
    ),
    "kubeadm": (
        script("interval 1\n    weight -3\n    fall 3\n    rise 2") + instance("VI_1", 0, TRACK),
        [
            Step("all API servers fail", BREAK, (1, 2, 3), 1),
            Step("the last one recovers", REPAIR, (3,), 3),
            Step("the second recovers", REPAIR, (2,), 2),
            Step("the first recovers", REPAIR, (1,), 1),
        ],
    ),
    "sync group": (
        script("interval 1")
        + f'vrrp_sync_group both {{\n    group {{ outside inside }}\n    {TRACK}\n'
        + f'    notify_master "/usr/bin/touch {NOTIFIED}"\n}}\n'
        + instance("outside", 0)
        + instance("inside", 1),
        [
            Step("the inner link fails", second_link("down"), (1,), 2),
            Step("the group's check fails", BREAK, (2,), 3),
            Step("no node is left", BREAK, (3,), None),
            Step("the link returns", second_link("up"), (1,), 1),
        ],
    ),
    "nopreempt": (
        script("interval 1") + instance("VI_1", 0, f"nopreempt\n    {TRACK}", "BACKUP"),
        [
            Step("power loss", power_off, (1,), 2),
            Step("the node returns", power_on, (1,), 2),
            Step("the check fails, and the last node is the standby", BREAK, (2,), 1, our_holder=3),
            Step("the check fails there too", BREAK, (3,), 1),
            Step("the checks recover", REPAIR, (2, 3), 1),
        ],
    ),
    "drain file": (
        f"track_file drain {{\n    file {DRAIN}\n    weight 0\n}}\n"
        + instance("VI_1", 0, "track_file { drain }"),
        [
            Step("the node is drained", write(DRAIN, "1\n"), (1,), 2),
            Step("all are drained", write(DRAIN, "1\n"), (2, 3), None),
            Step("a file is removed", remove(DRAIN), (3,), 3),
            Step("a file holds 0", write(DRAIN, "0\n"), (1,), 1),
        ],
    ),
}


@contextmanager
def running(manager: str, text: str, directory: Path) -> Iterator[Side]:
    settings = Settings(transport="knet", links=2, totem={"token": 3000})
    with DropInCluster("aaa", directory / manager, settings) as cluster:
        # A backup waits 2 ms longer for each point of priority that it lacks, so close backups race to become
        # master. The priorities are close only where the weight of a script has to reorder them.
        gap = 1 if "track_script" in text and "weight" in text else 60
        for nodeid, node in cluster.nodes.items():
            own = f"$STATE={'MASTER' if nodeid == 1 else 'BACKUP'}\n$PRIORITY={250 - gap * nodeid}\n"
            node.machine.path("etc/corosync/keepalived.conf").write_text(own + text)
        side = Side(cluster, manager, tuple(one for one in (FIRST, SECOND) if one in text))
        if manager == "aisexec":
            source = cluster[1].machine.path("etc/corosync/keepalived.conf")
            aisctl = Path(sys.executable).with_name("aisctl")
            amf = subprocess.check_output([aisctl, "config", "import", source], text=True)
            for node in cluster.nodes.values():
                node.machine.path("etc/corosync/amf.conf").write_text(amf)
            cluster.start()
        else:
            # With nopreempt, the node that starts first keeps the address.
            side.start(cluster[1])
            cluster.wait_for(side.holders, TIMEOUT, "keepalived adds the address")
            side.start(cluster[2])
            side.start(cluster[3])
        yield side


def wait_settled(sides: list[Side], step: Step) -> None:
    """Wait until both sides have had their addresses only on the step's node for `SETTLED` seconds."""
    what, holders = step.what, {"keepalived": step.holder, "aisexec": step.our_holder or step.holder}
    expected = {name: {(node, one) for one in sides[0].addresses if node} for name, node in holders.items()}
    deadline, since = time.monotonic() + TIMEOUT, time.monotonic()

    def is_settled() -> bool:
        nonlocal since
        found = {side.manager: side.holders() for side in sides}
        if found != expected:
            since = time.monotonic()
            logs = "\n".join(node.log_end() for side in sides for node in side.cluster.nodes.values())
            assert since < deadline, f"{what}: expected {expected}, found {found}\n{logs}"
        return time.monotonic() - since >= SETTLED

    sides[0].cluster.wait_for(is_settled, TIMEOUT + 2 * SETTLED, what)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", SCENARIOS)
def test_import_places_the_address_as_keepalived_does(name: str, tmp_path: Path) -> None:
    if reason := needs.missing("as") or ("" if shutil.which("keepalived") else "needs packages: keepalived"):
        pytest.skip(reason)
    text, steps = SCENARIOS[name]
    with running("keepalived", text, tmp_path) as theirs, running("aisexec", text, tmp_path) as ours:
        sides = [theirs, ours]
        wait_settled(sides, Step("the start", power_on, (), 1))
        for step in steps:
            for side in sides:
                for nodeid in step.nodes:
                    step.action(side, side.cluster[nodeid])
            wait_settled(sides, step)
            assert theirs.notified() == ours.notified(), step.what
        assert [error for node in ours.cluster.nodes.values() for error in node.logged_errors()] == []


@pytest.mark.timeout(600)
def test_start_checks_raise_no_false_alarm_for_an_import(tmp_path: Path) -> None:
    if reason := needs.missing("a"):
        pytest.skip(reason)
    text, _ = SCENARIOS["haproxy"]
    with running("aisexec", text, tmp_path) as ours:
        first, *_ = nodes = list(ours.cluster.nodes.values())
        assert_stays_healthy(*nodes)
        first.stop()
        ours.cluster.wait_for(lambda: ours.holders() == {(2, FIRST)}, TIMEOUT, "the address moves")
        power_off(ours, first)
        power_on(ours, first)
        ours.cluster.wait_for(lambda: ours.holders() == {(1, FIRST)}, TIMEOUT, "the address moves back")
        assert_stays_healthy(*nodes)
