"""Majorities and covers, and the strictest answers of a set of charters."""

from dataclasses import replace
from itertools import combinations, product

import pytest

from aisexec.services.ledger.charter import Charters, Use, Voters, united
from tests.unit.services.ledger.support import FIVE, THREE, TWO_NODE, both, voters

VOTERS = [
    voters(3),
    voters(4),
    voters(4, tie_breaker=4),
    voters(2, device=1),
    voters(3, device=2),
    voters(3, device=1, tie_breaker=1),
    Voters(((1, 3), (2, 1), (3, 1), (4, 1)), tie_breaker=2),
]


def subsets(one):
    nodes = (*one.nodes, 99)
    return [set(part) for size in range(len(nodes) + 1) for part in combinations(nodes, size)]


@pytest.mark.parametrize("one", VOTERS)
def test_two_majorities_share_a_node_unless_both_have_the_device(one):
    for first, second in product(subsets(one), repeat=2):
        if one.is_majority(first, with_device=True) and one.is_majority(second, with_device=False):
            assert first & second & one.nodes


@pytest.mark.parametrize("one", [*VOTERS, TWO_NODE.voters])
def test_every_majority_has_a_disk_of_every_cover(one):
    assert one.covers(one.nodes)
    for cover, majority in product(subsets(one), repeat=2):
        if one.covers(cover) and one.is_majority(majority, with_device=True):
            assert cover & majority & one.nodes


@pytest.mark.parametrize(
    ("one", "nodes", "is_majority", "covers"),
    [
        (voters(3), {2, 3}, True, True),
        (voters(3), {3, 4, 5}, False, False),
        (voters(4), {1, 2}, False, False),
        (voters(4, tie_breaker=1), {1, 2}, True, True),
        (voters(4, tie_breaker=1), {3, 4}, False, False),
        (voters(2, device=1), {2}, True, False),
        (TWO_NODE.voters, {2}, True, False),
        (TWO_NODE.voters, {3}, False, False),
    ],
)
def test_majority_and_cover(one, nodes, is_majority, covers):
    assert (one.is_majority(nodes, with_device=True), one.covers(nodes)) == (is_majority, covers)


def test_set_needs_a_majority_by_every_charter_and_awaits_the_nodes_of_any():
    charters = both(THREE, FIVE)
    rings = {1, 2}, {3, 4, 5}, {1, 2, 4}
    assert [charters.is_majority(one, with_device=False) for one in rings] == [False, False, True]
    assert 4 in charters.nodes
    assert (charters.lists(3), charters.lists(4)) == (True, False)


def test_node_uses_the_shortest_lease_and_others_wait_for_the_longest():
    charters = both(THREE, replace(THREE, lease_ms=9000))
    assert (charters.own_lease, charters.awaited_lease) == (2, 9)


def test_node_is_unleased_by_all_charters_and_needs_proof_by_any():
    maintained = replace(THREE, unleased=(2,))
    assert (both(maintained).unleased_for(2), both(maintained).proof_for(3)) == (Use.SERVICES, Use.NONE)
    changing = both(THREE, maintained)
    assert (changing.unleased_for(2), changing.proof_for(2)) == (Use.NONE, Use.SERVICES)


def test_two_node_takeover_puts_only_its_own_use_under_a_lease():
    charter = replace(TWO_NODE, takeover=Use.LOCKS)
    assert charter.kept_by(1) == charter.proof_for(1) == Use.SERVICES | Use.DURABLE
    assert both(charter, TWO_NODE).proof_for(1) == Use.ALL


def test_union_keeps_every_charter_once_and_any_doubt():
    union = united([both(FIVE), Charters((THREE,), is_doubted=True), both(THREE, FIVE)])
    assert union == (both(THREE, FIVE).each, True)
    assert (union.proof_for(1), union.unleased_for(1)) == (Use.ALL, Use.NONE)
