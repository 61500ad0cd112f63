"""Generates link failures, and waits until the cluster is ready for the next one."""

from __future__ import annotations

import random
import re
import time
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from tests.harness.bad_switch import Faults
from tests.harness.cluster import Cluster
from tests.harness.wait import wait_until

PING_BACKOFF: Final = 11.0
"""This many seconds after a link has come up, corosync applies the normal ping timeout to it."""

CHANGE: Final = re.compile(r"host: (\d+ link: \d+) is (\w+)")

USUAL: Final = Faults(lost=0.002, repeated=0.02, late=0.05)
SECONDS: Final = (0.2, 15.0)
UP_TIMEOUT: Final = 60.0


class Failure(NamedTuple):
    """A temporary failure of one link."""

    kind: str
    link: int
    node: int
    seconds: float
    faults: Faults

    def __str__(self) -> str:
        return f"link {self.link}: {self.kind}, node {self.node}, {self.seconds:.1f} s"


def failures(draw: random.Random, nodeids: Sequence[int]) -> Iterator[Failure]:
    """Yield random failures for ever."""
    while True:
        node, link = draw.choice(nodeids), draw.choice((0, 1))
        kinds = {
            "out": Faults(cut=[(node, 0)]),
            "in": Faults(cut=[(0, node)]),
            "out and in": Faults(cut=[(node, 0), (0, node)]),
            "all": Faults(cut=[(0, 0)]),
            "lossy": Faults(lost=0.05, repeated=0.2, late=0.3),
        }
        kind = draw.choice(list(kinds))
        yield Failure(kind, link, node, draw.uniform(*SECONDS), kinds[kind])


def wait_all_up(cluster: Cluster) -> None:
    """Wait until every node has logged all its links as up."""
    wait_until(lambda: not down(cluster), UP_TIMEOUT, lambda: f"links are up: {down(cluster)}", poll=0.5)


def wait_backoff_over(cluster: Cluster) -> None:
    """Wait until all links have been up for so long that corosync applies the normal ping timeout."""
    while True:
        wait_all_up(cluster)
        before = changes(cluster)
        time.sleep(PING_BACKOFF)
        if changes(cluster) == before:
            return


def changes(cluster: Cluster) -> int:
    """Return the number of link state changes that the nodes have logged."""
    return sum(len(CHANGE.findall(node.log.text(node.started_at))) for node in cluster.nodes.values())


def down(cluster: Cluster) -> list[str]:
    """Return the links whose last logged state is not "up"."""
    found = []
    for nodeid, node in cluster.nodes.items():
        states = dict(CHANGE.findall(node.log.text(node.started_at)))
        links = {f"{other} link: {link}" for other in cluster.nodes if other != nodeid for link in (0, 1)}
        found += [f"node {nodeid}: host {link}" for link in sorted(links) if states.get(link) != "up"]
    return found
