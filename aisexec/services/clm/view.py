"""From one view of the membership to the next: what nodes have told each other, and what has changed."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import NamedTuple

from aisexec_ipc.layouts.clm import ClmChange, ClmNode, ClmNotification


class Told(NamedTuple):
    """What came in a node's facts; see clm_messages.ClmFacts."""

    age: int
    origin: int
    node: ClmNode


def next_view(
    number: int,
    members: Collection[int],
    told: Mapping[int, Told],
    unheard: Callable[[int], ClmNode],
) -> dict[int, ClmNode]:
    """The nodes of view `number`, the same on all of them.

    When parts merge, the one with the executive that has run longest is the cluster, and the others join
    it: its nodes keep the numbers of the views in which they came, the others get this one.
    unheard: a node of which nobody has told anything.
    """
    oldest = max(told.values(), key=lambda facts: (facts.age, -facts.origin), default=None)
    nodes = {}
    for nodeid in members:
        facts = told.get(nodeid)
        node = unheard(nodeid) if facts is None else facts.node
        stays = facts is not None and oldest is not None and facts.origin == oldest.origin
        if not stays or not node.initial_view_number:
            node = node._replace(initial_view_number=number)
        nodes[nodeid] = node
    return nodes


def changes(
    old: Mapping[int, ClmNode], new: Mapping[int, ClmNode], stayed: Collection[int]
) -> Iterator[ClmNotification]:
    """Those that left, then all members.  One that did not stay, but is there again, has left and joined."""
    for nodeid, node in old.items():
        if nodeid not in stayed:
            yield ClmNotification(node._replace(member=False), ClmChange.LEFT)
    for nodeid, node in new.items():
        before = old.get(nodeid) if nodeid in stayed else None
        if before is None:
            yield ClmNotification(node, ClmChange.JOINED)
        elif (before.name, before.address) != (node.name, node.address):
            yield ClmNotification(node, ClmChange.RECONFIGURED)
        else:
            yield ClmNotification(node, ClmChange.NO_CHANGE)
