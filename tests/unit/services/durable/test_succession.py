"""Who may go on with durable state."""

from __future__ import annotations

import pytest

from aisexec.services.durable.succession import Electorate, Number, Standing, View, decide, is_stored
from tests.unit.services.durable.model import Cluster


def electorate(*nodes: int, device: int = 0, two_node: bool = False) -> Electorate:
    expected = len(nodes) + device
    needed = 1 if two_node else expected // 2 + 1
    return Electorate(tuple((nodeid, 1) for nodeid in nodes), expected, needed, device, two_node)


CONFIGURATIONS = {
    "one": electorate(1),
    "three": electorate(1, 2, 3),
    "four": electorate(1, 2, 3, 4),
    "five": electorate(1, 2, 3, 4, 5),
    "two": electorate(1, 2),
    "two_node": electorate(1, 2, two_node=True),
    "device": electorate(1, 2, device=1),
    "four and a device": electorate(1, 2, 3, 4, device=1),
    "last man standing": electorate(1, 2, 3, device=2),
}


@pytest.mark.parametrize("name", CONFIGURATIONS)
def test_nobody_goes_on_without_what_was_acknowledged(name: str) -> None:
    acknowledged = went_on = 0
    for seed in range(40):
        cluster = Cluster(seed, CONFIGURATIONS[name])
        for _ in range(250):
            cluster.step()
        acknowledged += len(cluster.acknowledged)
        went_on += cluster.went_on
    assert acknowledged > 20
    assert went_on > 100


def standing(number: int, *members: int, by: Electorate, **more: object) -> Standing:
    """Of a node that has all of that view on its disk, up to change 5."""
    view = View(Number(number, 0), frozenset(members), frozenset(), (by,))
    return Standing(view, **{"whole": True, "position": 5, **more})  # type: ignore[arg-type]


THREE, TWO, PAIR = CONFIGURATIONS["three"], CONFIGURATIONS["device"], CONFIGURATIONS["two_node"]
ALL = (1, 2, 3)
LOST = Standing()

CASES = {
    "two of three nodes after a power cut": (
        {1: standing(7, *ALL, by=THREE), 2: standing(7, *ALL, by=THREE)}, THREE, {1, 2}, set()),
    "one of them has got further": (
        {1: standing(7, *ALL, by=THREE), 2: standing(7, *ALL, by=THREE, position=6)}, THREE, {2}, set()),
    "one was away for a month": (
        {1: standing(7, *ALL, by=THREE), 3: standing(90, 1, 2, by=THREE)}, THREE, {3}, set()),
    "one has lost its disk, and the third may have more": (
        {1: standing(7, *ALL, by=THREE), 2: LOST}, THREE, {1}, {2, 3}),
    "one has lost its disk, and all others are there": (
        {1: standing(7, *ALL, by=THREE), 2: standing(7, *ALL, by=THREE), 3: LOST}, THREE, {1, 2}, set()),
    "the first start of a cluster, one node is late": ({1: LOST, 2: LOST}, THREE, {1, 2}, {3}),
    "the first start of a cluster": ({1: LOST, 2: LOST, 3: LOST}, THREE, {1, 2, 3}, set()),
    "a node was added": (
        {1: standing(7, *ALL, by=THREE), 2: standing(7, *ALL, by=THREE), 4: LOST},
        CONFIGURATIONS["four"], {1, 2}, set()),
    "two nodes were taken out of the file while all were off": (
        {1: standing(7, *ALL, by=THREE)}, CONFIGURATIONS["one"], {1}, {2, 3}),
    "two nodes and a device: the partner may have gone on alone": (
        {1: standing(7, 1, 2, by=TWO)}, TWO, {1}, {2}),
    "it has": ({1: standing(8, 1, by=TWO)}, TWO, {1}, set()),
    "the first verdict after the cut was for this one": (
        {1: standing(7, 1, 2, by=TWO, unbroken=True)}, TWO, {1}, set()),
    "two nodes that both have quorum, cut": (
        {1: standing(7, 1, 2, by=PAIR, unbroken=True)}, PAIR, {1}, {2}),
    "the partner has said goodbye, or was fenced": (
        {1: standing(7, 1, 2, by=PAIR, unbroken=True, off=frozenset({2}))}, PAIR, {1}, set()),
    "who says goodbye first waits for the other": ({2: standing(7, 1, 2, by=PAIR)}, PAIR, {2}, {1}),
}  # fmt: skip


@pytest.mark.parametrize("case", CASES)
def test_who_goes_on_and_who_waits_for_whom(case: str) -> None:
    told, configured, sources, awaited = CASES[case]
    verdict = decide(told, told.keys(), [configured])
    assert (set(verdict.sources), set(verdict.awaited), verdict.may_go_on) == (sources, awaited, not awaited)


def test_on_how_many_disks_a_change_has_to_be() -> None:
    def enough(by: Electorate, members: set[int], having: set[int]) -> bool:
        return is_stored(View(Number(1, 0), frozenset(members), frozenset(), (by,)), frozenset(having))

    assert enough(THREE, {1, 2, 3}, {1, 3})
    assert not enough(THREE, {1, 2, 3}, {2})
    assert not enough(TWO, {1, 2}, {1})
    assert enough(TWO, {1, 2}, {1, 2})
    assert not enough(electorate(1, 2), {1, 2}, {1}), "node 2 has no quorum alone, but this disk may be lost"
    assert enough(TWO, {1}, {1})
    assert enough(CONFIGURATIONS["one"], {1}, {1})
