"""Failure scenarios that every ring must survive, whatever its mix of nodes.

Each scenario starts and ends with all nodes in one ring. Programs on all nodes send throughout, and their
histories must agree at the end (`tests.harness.history`).
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.harness.cluster import FORMATION_TIMEOUT, Cluster
from tests.harness.history import History, disagreements
from tests.harness.log_file import Membership
from tests.harness.node import Node
from tests.harness.programs import HistoryProgram
from tests.harness.wait import wait_until

TRAFFIC_TIMEOUT = 60.0
"""The timeout for all messages of a scenario to arrive everywhere, in seconds."""

MARKER_SIZE = 24
MARKER_ATTEMPTS = 6
MARKER_TIMEOUT = 10.0
"""The time after which a program sends its final marker message again, in seconds."""
LOSS_PERCENT = 5
NODE_DOWN = 3
"""The cpg_address reason for a member whose node has left."""

_groups = itertools.count(1)


class Group:
    """A CPG group with one history program on each of the given nodes (default: all)."""

    def __init__(self, cluster: Cluster, directory: Path, nodeids: Iterable[int] | None = None) -> None:
        self.name = f"group{next(_groups)}"
        self.directory = directory / self.name
        self.cluster = cluster
        chosen = cluster.nodes if nodeids is None else nodeids
        self.programs = {nodeid: self._start(cluster[nodeid]) for nodeid in chosen}
        self.ended: list[HistoryProgram] = []
        """The programs whose daemon was killed."""
        self.wait_members()

    def _start(self, node: Node) -> HistoryProgram:
        return HistoryProgram(node, self.name, self.directory)

    def __getitem__(self, nodeid: int) -> HistoryProgram:
        return self.programs[nodeid]

    def node_killed(self, nodeid: int) -> HistoryProgram:
        """Wait until the killed node's program has noticed the loss, and return it."""
        program = self.programs.pop(nodeid)
        program.wait_output("lost")
        self.ended.append(program)
        return program

    def node_back(self, nodeid: int) -> None:
        """Start a new program on a restarted node."""
        self.programs[nodeid] = self._start(self.cluster[nodeid])
        self.wait_members()

    def wait_members(self) -> None:
        """Wait until every program sees exactly the running programs as members."""
        for program in self.programs.values():
            program.wait_ready()
        members = frozenset(program.member for program in self.programs.values())

        def agreed(program: HistoryProgram) -> bool:
            return program.members() == members

        def explain(program: HistoryProgram) -> str:
            return f"{program.path} has {sorted(program.members())}, not {sorted(members)}"

        for program in self.programs.values():
            wait_until(partial(agreed, program), FORMATION_TIMEOUT, partial(explain, program))

    def send_all(
        self, count: int, smallest: int, largest: int, pause_us: int = 0, together: int = 1
    ) -> None:
        """Make all programs start sending."""
        for nodeid, program in self.programs.items():
            program.send(count, smallest, largest, nodeid, pause_us, together)

    def wait_sent(self) -> None:
        """Wait until all programs have completed their send commands."""
        for program in self.programs.values():
            program.wait_sends_done(TRAFFIC_TIMEOUT)

    def stop_sending(self) -> None:
        """Stop the programs that send without a count, and wait for them."""
        for program in self.programs.values():
            program.stop_sending()
        self.wait_sent()

    def histories(self) -> list[History]:
        """Wait until the live programs have received everything, and return the histories of all."""
        programs = list(self.programs.values())
        for program in programs:
            _send_marker(program)
        for receiver, sender in itertools.product(programs, programs):
            wait_until(
                partial(receiver.has_delivered, sender.member, sender.sent() - 1),
                TRAFFIC_TIMEOUT,
                f"message {sender.sent() - 1} of {sender.member} in {receiver.path}",
                poll=0.1,
            )
        return [program.history(complete=True) for program in programs] + [
            program.history() for program in self.ended
        ]

    def finish(self) -> list[History]:
        """Assert that the histories agree, stop the programs, and return the histories, live ones first."""
        histories = self.histories()
        problems = disagreements(histories)
        assert not problems, "\n".join(problems[:20])
        for program in self.programs.values():
            program.quit()
        return histories


def _send_marker(program: HistoryProgram) -> None:
    """Send a final marker message. Retry, because corosync silently drops it if its queue is full."""
    for _ in range(MARKER_ATTEMPTS):
        program.send(1, MARKER_SIZE, MARKER_SIZE, 0)
        program.wait_sends_done(TRAFFIC_TIMEOUT)
        last = program.sent() - 1
        with suppress(AssertionError):
            wait_until(partial(program.has_delivered, program.member, last), MARKER_TIMEOUT, "", poll=0.1)
            return


def assert_same_sequence(histories: Sequence[History], count: int) -> None:
    """Assert that all histories hold the same `count` messages in the same order."""
    first, *others = (history.sequence() for history in histories)
    assert len(first) == count
    for other in others:
        assert other == first


def total_order(cluster: Cluster, directory: Path) -> None:
    """Send 1 byte to 1 MB from all nodes at once, and check that all receive the same sequence."""
    group = Group(cluster, directory)
    group.send_all(300, 1, 300)
    group.wait_sent()
    group.send_all(60, 1, 1_000_000)
    group.wait_sent()
    group.send_all(1, 1_000_000, 1_000_000)
    group.wait_sent()
    histories = group.finish()
    assert_same_sequence(histories, len(cluster.nodes) * (300 + 60 + 1 + 1))


def kill_and_restart(cluster: Cluster, directory: Path, nodeid: int) -> None:
    """Kill a node and restart it."""
    group = Group(cluster, directory)
    group.send_all(0, 1, 20_000, pause_us=2000)
    wait_traffic(group.programs.values())
    cluster[nodeid].kill()
    dead = group.node_killed(nodeid)
    survivors = set(cluster.nodes) - {nodeid}
    cluster.wait_formed(survivors)
    for program in group.programs.values():
        wait_until(
            partial(left_with_reason, program, dead.member, NODE_DOWN),
            FORMATION_TIMEOUT,
            f"{dead.member} left, reason {NODE_DOWN}, in {program.path}",
        )
    wait_traffic(group.programs.values())
    cluster[nodeid].start()
    cluster.wait_formed()
    group.node_back(nodeid)
    group[nodeid].send(0, 1, 20_000, nodeid, 2000)
    wait_traffic(group.programs.values())
    group.stop_sending()
    group.finish()


def pause_and_resume(cluster: Cluster, directory: Path, nodeid: int) -> None:
    """Pause a node for longer than the token timeout, then resume it."""
    group = Group(cluster, directory)
    group.send_all(0, 1, 20_000, pause_us=2000)
    wait_traffic(group.programs.values())
    survivors = set(cluster.nodes) - {nodeid}
    cluster[nodeid].pause()
    try:
        cluster.wait_formed(survivors)
        wait_traffic(group[survivor] for survivor in survivors)
    finally:
        cluster[nodeid].resume()
    end_merged(cluster, group)


def cut_and_heal(cluster: Cluster, directory: Path, nodeid: int) -> None:
    """Partition a node from the others, then heal the partition."""
    group = Group(cluster, directory)
    group.send_all(0, 1, 20_000, pause_us=2000)
    wait_traffic(group.programs.values())
    rest = set(cluster.nodes) - {nodeid}
    cluster.partition({nodeid}, rest)
    try:
        cluster.wait_formed(rest)
        cluster.wait_formed({nodeid})
        wait_traffic(group[survivor] for survivor in rest)
        wait_traffic([group[nodeid]])
    finally:
        cluster.heal()
    end_merged(cluster, group)


def one_way_cut(cluster: Cluster, directory: Path, nodeid: int) -> None:
    """Drop all packets to a node while the others still receive from it, then heal the fault."""
    group = Group(cluster, directory)
    group.send_all(0, 1, 20_000, pause_us=2000)
    wait_traffic(group.programs.values())
    before = cluster[nodeid].log.mark()
    cluster.faults[nodeid].blocked_sources = set(cluster.nodes) - {nodeid}
    cluster.faults[nodeid].apply()
    try:
        cluster[nodeid].log.wait_for("A new membership", FORMATION_TIMEOUT, before)
    finally:
        cluster.heal()
    end_merged(cluster, group)


def lossy_node(cluster: Cluster, directory: Path, nodeid: int) -> None:
    """Drop 5 % of the frames to a node, and check that no message is lost."""
    group = Group(cluster, directory)
    cluster.faults[nodeid].drop_percent = LOSS_PERCENT
    cluster.faults[nodeid].apply()
    try:
        group.send_all(400, 1, 20_000)
        group.wait_sent()
        histories = group.histories()
        assert cluster.faults[nodeid].dropped() > 0
    finally:
        cluster.heal()
    problems = disagreements(histories)
    assert not problems, "\n".join(problems[:20])
    cluster.wait_formed()
    group.finish()


def orderly_leave(cluster: Cluster, directory: Path, nodeid: int) -> Membership:
    """Stop a node cleanly, check that no token times out, restart it, and return the interim ring."""
    rest = set(cluster.nodes) - {nodeid}
    marks = {other: cluster[other].log.mark() for other in rest}
    assert cluster[nodeid].stop() == 0
    membership = cluster.wait_formed(rest)
    for other, mark in marks.items():
        assert "failed to receive the leave message" not in cluster[other].log.text(mark)
        assert "A processor failed" not in cluster[other].log.text(mark)
    cluster[nodeid].start()
    cluster.wait_formed()
    return membership


def end_merged(cluster: Cluster, group: Group) -> None:
    """Wait for the ring and the group to merge, send more traffic, and compare the histories."""
    cluster.wait_formed()
    group.wait_members()
    wait_traffic(group.programs.values())
    group.stop_sending()
    group.finish()


def wait_traffic(programs: Iterable[HistoryProgram], messages: int = 30) -> None:
    """Wait until each program has received `messages` more messages."""
    watched = [(program, program.delivered()) for program in programs]

    def more(program: HistoryProgram, before: int) -> bool:
        return program.delivered() >= before + messages

    for program, before in watched:
        what = f"{messages} messages more in {program.path}"
        wait_until(partial(more, program, before), TRAFFIC_TIMEOUT, what, 0.1)


def left_with_reason(program: HistoryProgram, member: str, reason: int) -> bool:
    """Return true if the program was notified that `member` left for this reason."""
    changes = (event.text.split(" ") for event in program.history().events if event.kind == "C")
    return any(f"{member}:{reason}" in left.split(",") for _, _, left, _ in changes)


class Scenario(NamedTuple):
    """A scenario and its target: the last node, or the first, which is the ring's representative."""

    name: str
    run: Callable[[Cluster, Path, int], object]
    last: bool


def _without_victim(cluster: Cluster, directory: Path, _: int) -> None:
    total_order(cluster, directory)


SCENARIOS = [
    Scenario("total_order", _without_victim, False),
    *(
        Scenario(f"{run.__name__}-{'last' if last else 'first'}", run, last)
        for run in (kill_and_restart, pause_and_resume, cut_and_heal, one_way_cut, lossy_node, orderly_leave)
        for last in (False, True)
    ),
]

ALL = tuple(scenario.name for scenario in SCENARIOS)
TO_THE_LAST = tuple(name for name in ALL if not name.endswith("first"))
MEMBERSHIP = ("total_order", "kill_and_restart-first", "cut_and_heal-first")
"""These scenarios exercise the membership protocol between different kinds of nodes."""
FRAMES = ("total_order", "lossy_node-last")
"""These scenarios suffice for another transport, which only changes how frames travel."""
FULL_SPEED = ("total_order", "lossy_node")
"""These scenarios send without pauses, which would disturb tests that run in parallel."""


def on(rings: Iterable[tuple[str, str, Collection[str]]], in_test: str) -> list[pytest.ParameterSet]:
    """Return (mix, transport, scenario) parameters.

    The scenarios that are named for a ring have the tier `ci`, and the others `all`. The scenario `in_test`
    of the first ring has the tier `test`.
    """
    return [
        pytest.param(
            mix,
            transport,
            scenario,
            id=f"{mix}-{transport}-{scenario.name}",
            marks=[
                pytest.mark.tier(
                    "test"
                    if (ring, scenario.name) == (0, in_test)
                    else ("ci" if scenario.name in names else "all")
                ),
                *([pytest.mark.alone] if scenario.name.startswith(FULL_SPEED) else []),
            ],
        )
        for ring, (mix, transport, names) in enumerate(rings)
        for scenario in SCENARIOS
    ]


def check(scenario: Scenario, cluster: Cluster, directory: Path) -> None:
    """Run the scenario, which raises AssertionError if the ring fails it."""
    scenario.run(cluster, directory, max(cluster.nodes) if scenario.last else min(cluster.nodes))
