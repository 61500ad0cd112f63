"""Learns the addresses of the other nodes from their JOINs, in a cluster without a nodelist.

Only a JOIN is evidence: no node forwards one, so its source address is that of the node which it names. Every
member sends JOINs before a ring forms. With encryption, only authenticated frames get here.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from aisexec.totem.limits import LEARNED_NODES_MAX
from aisexec.totem.types import LOG_NOTICE, Configuration, Log
from aisexec.totem.wire import FrameError

FULL: Final = (
    f"this node has learned the addresses of {LEARNED_NODES_MAX} nodes, which is the limit; check what else"
    " uses this multicast group and port, then restart the daemon"
)


def with_sender(learned: Mapping[int, str], here: int, nodeid: int, address: str) -> dict[int, str]:
    """Return the addresses with that of a JOIN's sender. Raise FrameError to drop the JOIN.

    An address has one node: a machine that restarts with another node id replaces its old entry.
    """
    if address == learned[here]:
        raise FrameError("nodeid", f"join of node {nodeid} from this node's own address")
    kept = {one: known for one, known in learned.items() if one != nodeid and known != address}
    if len(kept) >= LEARNED_NODES_MAX:
        raise FrameError("limit", FULL)
    return kept | {nodeid: address}


def membership_lines(change: Configuration, learned: Mapping[int, str]) -> Iterator[Log]:
    """Yield the log lines that name the addresses of the nodes that have left or joined, if any are learned.
    """
    for nodes, what in ((change.left, "left"), (change.joined, "joined")) if learned else ():
        for nodeid in nodes:
            address = learned.get(nodeid, "an unknown address")
            yield Log("TOTEM", LOG_NOTICE, f"Node {nodeid} at {address} {what} the ring.")
