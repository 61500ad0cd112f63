"""Ring members whose amf.conf differs from the agreed one.

The other nodes treat such a member as lost. It stops its services and sends `MismatchIdle`, after which they
neither wait for its lease nor fence it. It ignores their messages, so it discards its table as in a restart.
"""

from __future__ import annotations

from aisexec.services.amf.cluster.status import NodeStatus
from aisexec.services.amf.cluster.takeover import Takeover
from aisexec.services.amf.messages import MismatchIdle, Send


class ConfigMismatch:
    """Handles a configuration mismatch, on the mismatched node as well as on the others."""

    def __init__(self, status: NodeStatus, send: Send, takeover: Takeover) -> None:
        self._status = status
        self._send = send
        self._takeover = takeover
        self._has_sent_idle = False
        self._idle: set[int] = set()

    def on_new_ring(self) -> None:
        """Stop regarding idle mismatched nodes as gone: they may participate again, here or elsewhere."""
        self._takeover.lost.gone -= self._idle
        self._has_sent_idle, self._idle = False, set()

    def on_agreement(self) -> None:
        """Discard the table if this node is mismatched. Otherwise give mismatched nodes time to stop."""
        table = self._status.table
        if self._status.participates:
            for nodeid in table.mismatched:
                self._takeover.lost.returns(nodeid)
        else:
            table.reset()
            table.retained, table.admin_time = frozenset(), 0

    def send_idle(self) -> None:
        """Report, once in each ring, that this mismatched node runs nothing."""
        if not self._has_sent_idle:
            self._has_sent_idle = True
            self._send(MismatchIdle(self._status.ring_seq))

    def on_idle(self, nodeid: int, message: MismatchIdle) -> bool:
        """Release the services of a mismatched node. Return False if the message is outdated."""
        if message.ring != self._status.ring_seq or nodeid not in self._status.table.mismatched:
            return False
        self._idle.add(nodeid)
        self._takeover.lost.gone.add(nodeid)
        self._takeover.release_gone()
        self._takeover.update_fencing()
        return True
