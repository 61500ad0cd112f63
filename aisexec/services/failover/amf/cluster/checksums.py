"""Notices when the members' tables have made different assignments, which could run a service twice.

A member sends its table's checksum shortly after that has changed, with its position in the message order.
A receiver compares it unless its own checksum has changed since that position. In that case the receiver is
about to send its own. So the latest change is always compared, and an idle cluster sends nothing.

If the checksums differ, the members log an error and report every service as failed. They stop nothing,
because they cannot know which table is right.
"""

from __future__ import annotations

from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.sync import TableSync
from aisexec.services.failover.amf.messages import Send, TableChecksum
from aisexec.totem.types import LOG_ERR, LOG_NOTICE

CHECKSUM_DELAY: Final = 1.0
"""Seconds from a change until the checksum is sent, so that one message covers a whole handover."""


class Checksums:
    """Sends this node's checksum, and keeps `NodeStatus.disagreeing` up to date."""

    def __init__(self, context: Context, status: NodeStatus, send: Send, sync: TableSync) -> None:
        self._context = context
        self._status = status
        self._send = send
        self._sync = sync
        self._own: TableChecksum | None = None
        """This node's checksum with the position since which it has held, if tables can be compared now."""
        self._timer: Alarm | None = None
        self.differences = 0
        """How often this node has found that a member's table differs."""

    def update(self) -> None:
        """Arrange to send the checksum after an assignment, a reload or a new ring."""
        status = self._status
        own = self._own
        epoch = self._sync.epoch
        if epoch is None:
            self._own = None
        elif own is None or (own.epoch, own.checksum) != (epoch, status.table.checksum):
            self._own = TableChecksum(epoch, self._sync.position, status.table.checksum)
            status.disagreeing &= status.table.present
            if len(status.table.present) > 1 and (status.table.last_serial or status.table.cluster.units):
                self._send_soon()

    def on_checksum(self, sender: int, message: TableChecksum) -> None:
        """Compare a member's checksum with the one that this node had at the same position."""
        self.update()
        own = self._own
        disagreeing = self._status.disagreeing
        if own is None or own.epoch != message.epoch or own.position > message.position:
            return
        differs = own.checksum != message.checksum
        if differs == (sender in disagreeing):
            return
        name = self._context.options.names.get(sender, f"node {sender}")
        if differs:
            disagreeing.add(sender)
            self.differences += 1
            text = f"This node and {name} disagree about where services run, so a service may run twice"
            self._context.log(LOG_ERR, f"{text}; 'aisctl status' shows what to do")
        else:
            disagreeing.remove(sender)
            self._context.log(LOG_NOTICE, f"This node and {name} agree again about where services run")
        # If only the sender's table has changed, the sender needs an answer to learn the result.
        self._send_soon()

    def _send_soon(self) -> None:
        if self._timer is None:
            self._timer = self._context.call_later(CHECKSUM_DELAY, self._on_timer)

    def _on_timer(self) -> None:
        self.update()
        self._timer = None
        if self._own is not None:
            self._send(self._own._replace(position=self._sync.position))
