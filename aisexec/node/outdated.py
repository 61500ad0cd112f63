"""Refuses aisexec nodes that are too old to share a ring with this release.

A rolling upgrade is supported from the previous release only. It would not be safe to ignore an older node:
it would count our votes as its quorum, and grant locks by rules of its own. So synchronisation never
completes in such a ring, and one side has to leave. The side that stays is the one that was already serving
clients, so that starting a single node of the wrong version does not stop a running cluster.
"""

from __future__ import annotations

from typing import Final

from aisexec.services.base.messages import CFG_KILL_NODE, CfgKillNode, ExecHeader, Name, exec_id
from aisexec.services.corosync.cfg.engine import KILL_NODE, Cfg
from aisexec.version import OLDEST_PEER, VERSION

ADVICE: Final = f"upgrade through {OLDEST_PEER}, or with all nodes stopped"


def stays(*, peer_serves: bool, we_serve: bool, came_along: int, members: int) -> bool:
    """Return True if this node stays and expels the outdated peer, and False if this node must exit.

    `came_along` counts the `members` of the new ring that were in this node's previous ring.
    """
    if not peer_serves:
        return True
    return we_serve and 2 * came_along > members


def explanation(nodeid: int, *, expelled: bool) -> str:
    """Return the log line for a refused node."""
    problem = f"Node {nodeid} runs an aisexec older than {OLDEST_PEER} and cannot share a ring with {VERSION}"
    return f"{problem}: {ADVICE}. {'Telling that node to exit' if expelled else 'Exiting'}."


def kill_message(nodeid: int) -> bytes:
    """Return the message of `corosync-cfgtool -k`. Every release obeys it and logs the reason."""
    reason = f"this node is too old to join aisexec {VERSION}: {ADVICE}".encode()
    header = ExecHeader(exec_id(Cfg.id, KILL_NODE), CFG_KILL_NODE.size)
    return CFG_KILL_NODE.pack(CfgKillNode(header, nodeid, Name(len(reason), reason)))
