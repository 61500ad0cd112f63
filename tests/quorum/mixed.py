"""Runs a scenario on a corosync ring and on a mixed ring, and compares each node's view after each step."""

from __future__ import annotations

import re
import signal
import subprocess
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import Any

from aisexec_ipc.layouts.votequorum import InfoFlag
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.programs import compiled
from tests.harness.wait import wait_until

PROGRAM = "votequorum_conformance"
SETTLE_TIMEOUT = 20.0
"""The timeout for all nodes of a partition to agree, in seconds."""
TOKEN = {"token": 500}
LAST_MAN_WINDOW = 1000
"""Milliseconds."""

View = tuple[str, ...]
"""The lines that libvotequorum reports for nodes 1 to n."""
Views = dict[int, View]
"""The view of each node, by node id."""
Transcript = list[tuple[str, Views]]
"""The name of each step and the views after it."""
SHARED_FIELDS = re.compile(r" (?:highest|total|quorum)=\d+")


class Runner:
    """Performs the steps of a scenario on a cluster and records the views."""

    def __init__(self, cluster: Cluster, calm: float, script: Transcript | None) -> None:
        """A view is final after `calm` seconds without change, or when it equals the expected `script`."""
        self.cluster = cluster
        self.nodes = sorted(cluster.nodes)
        self.transcript: Transcript = []
        self._calm = calm
        self._script = script
        self._devices: dict[int, subprocess.Popen[str]] = {}

    # Observation.

    def view(self, nodeid: int) -> View:
        """Return a node's view.

        The expected votes of other nodes are left out. They depend on the order in which the nodes joined,
        and only their maximum matters.
        """
        text = self.cluster[nodeid].run([compiled(PROGRAM), "state", str(self.nodes[-1])], SETTLE_TIMEOUT)
        lines = [line.strip() for line in text.splitlines()]
        lines = [line for line in lines if line.startswith("info of ") and " of 0:" not in line]
        own = f" node={nodeid} "
        return tuple(line if own in line else re.sub(r" expected=\d+", "", line) for line in lines)

    def observe(self, what: str, *sides: Collection[int], must_agree: bool = True) -> None:
        """Wait until the views are final and each partition agrees, and record them."""
        nodes = [nodeid for side in sides for nodeid in side]
        last: Views = {}
        since = time.monotonic()

        def calm() -> bool:
            nonlocal last, since
            views = {nodeid: self.view(nodeid) for nodeid in nodes}
            if views != last:
                last, since = views, time.monotonic()
            agreed = all(len({_shared_part(views[nodeid]) for nodeid in side}) == 1 for side in sides)
            return (agreed or not must_agree) and time.monotonic() - since > self._calm

        def is_as_expected() -> bool:
            nonlocal last
            last = {nodeid: self.view(nodeid) for nodeid in nodes}
            return last == expected

        if self._script is None:
            wait_until(calm, SETTLE_TIMEOUT, lambda: f"{what}: the same on all nodes: {_lines(last)}")
        else:
            step, expected = self._script[len(self.transcript)]
            assert step == what
            wait_until(
                is_as_expected,
                SETTLE_TIMEOUT,
                lambda: f"{what}: as among stock nodes: {_lines(expected)}\nbut it is {_lines(last)}",
            )
        self.transcript.append((what, last))

    # Steps.

    def start(self) -> None:
        """Start all nodes."""
        self.cluster.start()
        self.observe("start", self.nodes)

    def without(self, what: str, nodeid: int) -> None:
        """Record the views of the remaining nodes after one has gone."""
        rest = [n for n in self.nodes if n != nodeid]
        self.cluster.wait_formed(rest)
        self.observe(f"{what} {nodeid}", rest)

    def kill(self, nodeid: int) -> None:
        """Kill a node."""
        self.cluster[nodeid].kill()
        self.without("kill", nodeid)

    def leave(self, nodeid: int) -> None:
        """Stop a node cleanly."""
        self.cluster[nodeid].stop()
        self.without("leave", nodeid)

    def rejoin(self, nodeid: int, *, must_agree: bool = True) -> None:
        """Restart a node."""
        self.cluster[nodeid].start()
        self.cluster.wait_formed()
        self.observe(f"rejoin {nodeid}", self.nodes, must_agree=must_agree)

    def partition(self, *sides: Collection[int]) -> None:
        """Partition the network into these sides."""
        self.cluster.partition(*sides)
        for side in sides:
            self.cluster.wait_formed(side)
        self.observe(f"partition {sides}", *sides)

    def merge(self) -> None:
        """Heal the partition."""
        self.cluster.heal()
        self.cluster.wait_formed()
        self.observe("merge", self.nodes)

    def tool(self, nodeid: int, *command: str) -> None:
        """Run one of corosync's tools on a node."""
        self.cluster[nodeid].run(command)
        self.observe(f"{nodeid}: {' '.join(command)}", self.nodes)

    def reload(self, nodeid: int, old: str, new: str) -> None:
        """Change the configuration of all nodes and reload it."""
        for node in self.cluster.nodes.values():
            node.configuration.write_text(node.configuration.read_text().replace(old, new))
        self.tool(nodeid, "corosync-cfgtool", "-R")

    def device(self, nodeid: int) -> None:
        """Start a quorum device that votes on this node."""
        self._devices[nodeid] = self.cluster[nodeid].popen([compiled(PROGRAM), "poll", "judge"])
        self.observe(f"device of {nodeid}", self.nodes)

    def no_device(self, nodeid: int) -> None:
        """Unregister the node's quorum device."""
        device = self._devices.pop(nodeid)
        device.send_signal(signal.SIGTERM)
        device.wait(SETTLE_TIMEOUT)
        self.observe(f"no device of {nodeid}", self.nodes)


def _shared_part(view: View) -> str:
    """Return the part of a view on which the nodes of one ring must agree."""
    quorate = {bool(int(flags) & InfoFlag.QUORATE) for flags in re.findall(r" flags=(\d+)", "".join(view))}
    return f"{SHARED_FIELDS.findall(view[0])} {quorate}"


def _lines(views: Views) -> str:
    return "".join(f"\n node {nodeid}:\n  " + "\n  ".join(view) for nodeid, view in views.items())


def usual_failures(runner: Runner) -> None:
    """Kill a node, stop a node and split the ring, and recover after each."""
    last, half = runner.nodes[-1], len(runner.nodes) // 2
    runner.start()
    runner.kill(last)
    runner.rejoin(last)
    runner.leave(runner.nodes[0])
    runner.rejoin(runner.nodes[0])
    runner.partition(runner.nodes[:half], runner.nodes[half:])
    runner.merge()


def halves(runner: Runner) -> None:
    """Partition the first node, then the last, and then run all the usual failures."""
    first, *middle, last = runner.nodes
    runner.start()
    runner.partition([first], [*middle, last])
    runner.merge()
    runner.partition([first, *middle], [last])
    runner.merge()
    usual_failures(runner)


def orders(runner: Runner) -> None:
    """Change votes with corosync-quorumtool."""
    runner.start()
    runner.tool(1, "corosync-quorumtool", "-e", str(2 * len(runner.nodes) - 1))
    runner.tool(2, "corosync-quorumtool", "-e", str(len(runner.nodes)))
    runner.tool(1, "corosync-quorumtool", "-n", "2", "-v", "3")
    runner.tool(2, "corosync-quorumtool", "-n", "1", "-v", "2")
    runner.kill(2)
    # The restarted node has lost the changes, and does not adopt the votes of an inquorate ring.
    runner.rejoin(2, must_agree=False)


def reloads(runner: Runner) -> None:
    """Change the quorum configuration by reloads."""
    provider = "provider: corosync_votequorum\n"
    runner.start()
    runner.reload(1, provider, provider + "expected_votes: 5\n")
    runner.reload(2, "expected_votes: 5\n", "")
    runner.reload(1, "nodeid: 1\n", "nodeid: 1\nquorum_votes: 3\n")
    runner.reload(2, provider, provider + "two_node: 1\n")
    runner.reload(1, "two_node: 1\n", "")
    runner.kill(2)


def late(runner: Runner) -> None:
    """Start without the first node, and cancel wait_for_all."""
    first, *others = runner.nodes
    for nodeid in others:
        runner.cluster[nodeid].start()
    runner.cluster.wait_formed(others)
    runner.observe("without the first", others)
    runner.cluster[others[0]].run(["corosync-cmapctl", "-s", "quorum.cancel_wait_for_all", "u8", "1"])
    runner.observe("not waiting", others)
    runner.rejoin(first)
    runner.kill(others[-1])
    runner.rejoin(others[-1])


def one_after_another(runner: Runner) -> None:
    """Kill nodes one at a time, wait for the votes to be recalculated after each, and restart them."""
    runner.start()
    present = list(runner.nodes)
    while len(present) > 2:
        runner.cluster[present.pop()].kill()
        runner.cluster.wait_formed(present)
        runner.observe(f"down to {len(present)}", present)
    for nodeid in runner.nodes[2:]:
        present.append(nodeid)
        runner.cluster[nodeid].start()
        runner.cluster.wait_formed(present)
        runner.observe(f"up to {len(present)}", present)


def leaving(runner: Runner) -> None:
    """Stop the nodes cleanly, one at a time."""
    runner.start()
    present = list(runner.nodes)
    while len(present) > 1:
        runner.cluster[present.pop()].stop()
        runner.cluster.wait_formed(present)
        runner.observe(f"down to {len(present)}", present)


def devices(runner: Runner) -> None:
    """Partition the ring and kill a node while all nodes have quorum devices."""
    last, half = runner.nodes[-1], len(runner.nodes) // 2
    runner.start()
    for nodeid in runner.nodes:
        runner.device(nodeid)
    runner.partition(runner.nodes[:half], runner.nodes[half:])
    runner.merge()
    runner.no_device(1)
    runner.kill(last)


@dataclass(frozen=True)
class Feature:
    """A quorum configuration and the scenario that tests it."""

    scenario: Callable[[Runner], None]
    sizes: tuple[int, ...]
    quorum: dict[str, Any] = field(default_factory=dict)
    device: dict[str, Any] = field(default_factory=dict)
    votes: dict[int, int] = field(default_factory=dict)
    calm: float = 0.5

    def settings(self) -> Settings:
        """Return the cluster's settings."""
        return Settings(totem=dict(TOKEN), quorum=self.quorum, device=self.device, votes=self.votes)


LMS = {"last_man_standing": 1, "last_man_standing_window": LAST_MAN_WINDOW}
DEVICE = {"model": "net", "votes": 1, "timeout": 2000, "sync_timeout": 3000}

FEATURES = {
    "plain": Feature(usual_failures, (2, 3, 4)),
    "votes": Feature(usual_failures, (3, 4), votes={1: 3, 2: 2}),
    "expected_votes": Feature(usual_failures, (3,), {"expected_votes": 5}),
    "orders": Feature(orders, (2, 3)),
    "reload": Feature(reloads, (2, 3)),
    "two_node": Feature(usual_failures, (2,), {"two_node": 1}),
    "two_node, not waiting": Feature(usual_failures, (2,), {"two_node": 1, "wait_for_all": 0}),
    "wait_for_all": Feature(usual_failures, (2, 3, 4), {"wait_for_all": 1}),
    "wait_for_all, cancelled": Feature(late, (3, 4), {"wait_for_all": 1}),
    "tie breaker lowest": Feature(halves, (2, 4), {"auto_tie_breaker": 1}),
    "tie breaker highest": Feature(
        halves, (4,), {"auto_tie_breaker": 1, "auto_tie_breaker_node": "highest"}
    ),
    "tie breaker list": Feature(halves, (4,), {"auto_tie_breaker": 1, "auto_tie_breaker_node": "3 1"}),
    "tie breaker, odd": Feature(halves, (3,), {"auto_tie_breaker": 1, "wait_for_all": 1}),
    "last man standing": Feature(one_after_another, (3, 4), {**LMS, "wait_for_all": 1}, calm=2.0),
    "last man, tie breaker": Feature(one_after_another, (4,), {**LMS, "auto_tie_breaker": 1}, calm=2.0),
    "downscale": Feature(leaving, (3, 4), {"allow_downscale": 1}),
    "tracking": Feature(usual_failures, (3,), {"expected_votes_tracking": 1}),
    "device": Feature(devices, (2, 4), device=DEVICE),
}


def mixes(size: int) -> list[str]:
    """Return all mixes of this size that have at least one aisexec node."""
    kinds = [format(number, f"0{size}b").replace("0", "s").replace("1", "a") for number in range(1, 2**size)]
    return sorted(kinds)


def run_scenario(feature: Feature, cluster: Cluster, script: Transcript | None = None) -> Transcript:
    """Run the feature's scenario and return its transcript, which must equal `script` if that is given."""
    runner = Runner(cluster, feature.calm, script)
    feature.scenario(runner)
    return runner.transcript
