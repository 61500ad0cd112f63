"""Ring members whose amf.conf differs from the agreed one.

The other nodes treat such a mismatched member as lost. The member stops its services and sends
`MismatchIdle`, and the other nodes then take those services over. The member ignores the other nodes'
messages and so cannot keep its table up to date. It discards the table, as if it had restarted.

The agreed amf.conf is the most recent one, whether a node returns, partitions merge or the whole cluster
starts. A new cluster uses the file that most nodes have, and the lowest node id decides a tie. Nodes send
definitions to each other only if their traffic has been authenticated since the daemon started.
"""

from __future__ import annotations

from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.messages import MismatchIdle
from aisexec.services.failover.amf.reports import Reports


class ConfigMismatch:
    """Handles a configuration mismatch, on the mismatched node as well as on the others."""

    def __init__(self, status: NodeStatus, reports: Reports, takeover: Takeover) -> None:
        self._status = status
        self._reports = reports
        self._takeover = takeover

    def send_idle(self) -> None:
        """Report that this mismatched node runs nothing."""
        self._reports.send(MismatchIdle, MismatchIdle(self._status.ring_seq))

    def on_idle(self, nodeid: int, message: MismatchIdle) -> bool:
        """Release the services of a mismatched node. Return False if the message is stale."""
        if message.ring != self._status.ring_seq or nodeid not in self._status.table.mismatched:
            return False
        self._takeover.idle.add(nodeid)
        return True
