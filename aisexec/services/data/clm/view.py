"""Computes the next membership view, and the changes between two views.

When partitions merge, the nodes in the partition with the longest-running daemon keep their initial view
numbers. The others appear as newly joined. <!-- promise: merge-clm -->

A view's number is the ring number in the log. A node's name comes from `nodelist`, or else is its host name,
and its address is the numeric `ring0_addr`. The boot time of a corosync node is 0.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping

from aisexec_ipc.layouts.clm import ClmChange, ClmNode, ClmNotification
from aisexec_ipc.structure import NamedTuple


class NodeReport(NamedTuple):
    """A node's description as received during synchronisation; see messages.ClmNodeInfo."""

    age: int
    origin: int
    node: ClmNode


def next_view(
    number: int,
    members: Collection[int],
    reports: Mapping[int, NodeReport],
    default: Callable[[int], ClmNode],
) -> dict[int, ClmNode]:
    """Return the members of view `number`. The result is the same on every node.

    In a merge, the partition with the longest-running daemon counts as the cluster. Its nodes keep their
    initial view numbers, and all others join with this one. `default` describes a node without a report.
    """
    oldest = max(reports.values(), key=lambda info: (info.age, -info.origin), default=None)
    nodes = {}
    for nodeid in members:
        info = reports.get(nodeid)
        node = default(nodeid) if info is None else info.node
        stays = info is not None and oldest is not None and info.origin == oldest.origin
        if not stays or not node.initial_view_number:
            node = node._replace(initial_view_number=number)
        nodes[nodeid] = node
    return nodes


def changes(
    old: Mapping[int, ClmNode], new: Mapping[int, ClmNode], stayed: Collection[int]
) -> Iterator[ClmNotification]:
    """Yield the nodes that left, then all members. A member that is not in `stayed` has left and rejoined."""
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
