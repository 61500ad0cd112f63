"""Tests when a starting node begins to serve clients."""

from __future__ import annotations

from collections.abc import Set

import pytest

from aisexec.config.types.options import ExecutiveOptions
from aisexec.node.arrival import ALONE_TIMEOUT_MAX, Arrival

ALONE = ExecutiveOptions(addresses={1: "192.0.2.1"})
THREE = ExecutiveOptions(addresses={nodeid: f"192.0.2.{nodeid}" for nodeid in (1, 2, 3)})
UNKNOWN = ExecutiveOptions(unlisted=True)


def is_over(
    options: ExecutiveOptions,
    *members: int,
    after: float,
    serving: Set[int] = frozenset(),
    heard: float = -1.0,
) -> bool:
    """`heard` is the time of the last frame from another node."""
    arrival = Arrival(1, options, 1.0)
    arrival.begin(10.0)
    return arrival.is_over(members, serving, lambda since: {3} if 10 + heard > since else set(), 10 + after)


@pytest.mark.parametrize("options", [ALONE, ExecutiveOptions()])
def test_single_node_cluster_serves_at_once(options: ExecutiveOptions) -> None:
    assert is_over(options, 1, after=0.001)


def test_node_serves_at_once_after_joining_a_serving_node() -> None:
    assert is_over(THREE, 1, 2, after=0.001, serving={2})
    assert is_over(UNKNOWN, 1, 2, after=0.001, serving={2})


def test_nodes_that_start_together_wait_for_the_last() -> None:
    assert not is_over(THREE, 1, 2, after=0.001)
    assert is_over(THREE, 1, 2, 3, after=0.001)
    assert not is_over(UNKNOWN, 1, 2, 3, after=0.001)


@pytest.mark.parametrize("options", [THREE, UNKNOWN])
def test_node_serves_after_a_token_timeout_without_peers(options: ExecutiveOptions) -> None:
    assert not is_over(options, 1, after=0.99)
    assert is_over(options, 1, after=1.01)


def test_wait_for_a_node_that_is_heard_is_bounded() -> None:
    assert not is_over(THREE, 1, after=1.01, heard=0.5)
    assert is_over(THREE, 1, after=1.51, heard=0.5)
    assert not is_over(THREE, 1, after=4.9, heard=4.8)
    assert is_over(THREE, 1, after=5.0, heard=4.9)


def test_long_token_timeout_does_not_delay_startup() -> None:
    arrival = Arrival(1, THREE, 30.0)
    arrival.begin(0.0)
    assert arrival.next_check(0.0) == ALONE_TIMEOUT_MAX
    assert arrival.is_over([1], set(), lambda since: set(), ALONE_TIMEOUT_MAX)
