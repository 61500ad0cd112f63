"""The rules that decide which nodes may resume durable state."""

from __future__ import annotations

import pytest

from aisexec.services.durable.view_change import (
    ReplicaStatus,
    View,
    ViewNumber,
    VoterSet,
    decide,
    is_change_committed,
)
from tests.unit.services.durable.model import Cluster


def voters(*nodes: int, device: int = 0, two_node: bool = False) -> VoterSet:
    expected = len(nodes) + device
    needed = 1 if two_node else expected // 2 + 1
    return VoterSet(tuple((nodeid, 1) for nodeid in nodes), expected, needed, device, two_node)


CONFIGURATIONS = {
    "one": voters(1),
    "three": voters(1, 2, 3),
    "four": voters(1, 2, 3, 4),
    "five": voters(1, 2, 3, 4, 5),
    "two": voters(1, 2),
    "two_node": voters(1, 2, two_node=True),
    "device": voters(1, 2, device=1),
    "four and a device": voters(1, 2, 3, 4, device=1),
    "last man standing": voters(1, 2, 3, device=2),
}


@pytest.mark.tier("ci")
@pytest.mark.parametrize("name", CONFIGURATIONS)
def test_no_ring_resumes_without_an_acknowledged_change(name: str) -> None:
    acknowledged = resumed = 0
    for seed in range(40):
        cluster = Cluster(seed, CONFIGURATIONS[name])
        for _ in range(250):
            cluster.step()
        acknowledged += len(cluster.acknowledged)
        resumed += cluster.resumed
    assert acknowledged > 20
    assert resumed > 100


def replica(number: int, *members: int, by: VoterSet, **more: object) -> ReplicaStatus:
    """Return the status of a node that has the view's complete state on disk, up to position 5."""
    view = View(ViewNumber(number, 0), frozenset(members), frozenset(), (by,))
    return ReplicaStatus(view, **{"complete": True, "position": 5, **more})  # type: ignore[arg-type]


THREE, TWO, PAIR = CONFIGURATIONS["three"], CONFIGURATIONS["device"], CONFIGURATIONS["two_node"]
ALL = (1, 2, 3)
LOST = ReplicaStatus()

CASES = {
    "two of three nodes after a power cut": (
        {1: replica(7, *ALL, by=THREE), 2: replica(7, *ALL, by=THREE)}, THREE, {1, 2}, set()),
    "one of them has more changes": (
        {1: replica(7, *ALL, by=THREE), 2: replica(7, *ALL, by=THREE, position=6)}, THREE, {2}, set()),
    "one was away for a month": (
        {1: replica(7, *ALL, by=THREE), 3: replica(90, 1, 2, by=THREE)}, THREE, {3}, set()),
    "one has lost its disk, and the third may have more": (
        {1: replica(7, *ALL, by=THREE), 2: LOST}, THREE, {1}, {2, 3}),
    "one has lost its disk, and all others are there": (
        {1: replica(7, *ALL, by=THREE), 2: replica(7, *ALL, by=THREE), 3: LOST}, THREE, {1, 2}, set()),
    "the first start of a cluster, one node is late": ({1: LOST, 2: LOST}, THREE, {1, 2}, {3}),
    "the first start of a cluster": ({1: LOST, 2: LOST, 3: LOST}, THREE, {1, 2, 3}, set()),
    "a node was added": (
        {1: replica(7, *ALL, by=THREE), 2: replica(7, *ALL, by=THREE), 4: LOST},
        CONFIGURATIONS["four"], {1, 2}, set()),
    "two nodes were taken out of the file while all were off": (
        {1: replica(7, *ALL, by=THREE)}, CONFIGURATIONS["one"], {1}, {2, 3}),
    "two nodes and a device: the peer may have continued alone": (
        {1: replica(7, 1, 2, by=TWO)}, TWO, {1}, {2}),
    "this node continued alone": ({1: replica(8, 1, by=TWO)}, TWO, {1}, set()),
    "this node kept the device's vote through the partition": (
        {1: replica(7, 1, 2, by=TWO, kept_quorum=True)}, TWO, {1}, set()),
    "two_node: both have quorum in a partition": (
        {1: replica(7, 1, 2, by=PAIR, kept_quorum=True)}, PAIR, {1}, {2}),
    "the peer has left cleanly or was fenced": (
        {1: replica(7, 1, 2, by=PAIR, kept_quorum=True, off=frozenset({2}))}, PAIR, {1}, set()),
    "the node that left first waits for the other": ({2: replica(7, 1, 2, by=PAIR)}, PAIR, {2}, {1}),
}  # fmt: skip


@pytest.mark.parametrize("case", CASES)
def test_sources_and_awaited_nodes(case: str) -> None:
    replicas, configured, sources, awaited = CASES[case]
    decision = decide(replicas, replicas.keys(), [configured])
    assert tuple(decision) == (sources, awaited, not awaited)


def test_number_of_disks_needed_to_commit_a_change() -> None:
    def enough(by: VoterSet, members: set[int], having: set[int]) -> bool:
        view = View(ViewNumber(1, 0), frozenset(members), frozenset(), (by,))
        return is_change_committed(view, frozenset(having))

    assert enough(THREE, {1, 2, 3}, {1, 3})
    assert not enough(THREE, {1, 2, 3}, {2})
    assert not enough(TWO, {1, 2}, {1})
    assert enough(TWO, {1, 2}, {1, 2})
    assert not enough(voters(1, 2), {1, 2}, {1}), "node 2 has no quorum alone, but this disk may be lost"
    assert enough(TWO, {1}, {1})
    assert enough(CONFIGURATIONS["one"], {1}, {1})
