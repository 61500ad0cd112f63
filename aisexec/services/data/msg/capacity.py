"""Capacity notifications: report queues and groups that become nearly full or have room again.

Only the coordinator (the lowest node id) reports them, in its log and on the event channel `msg`.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Final

from aisexec.limits import LOG_INTERVAL
from aisexec.services.base.service import Context
from aisexec.services.data.evt.engine import Evt
from aisexec.services.data.msg.groups import Group
from aisexec.services.data.msg.messages import SERVICE
from aisexec.services.data.msg.queue import Queue
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING
from aisexec_ipc.layouts.msg import MsgCapacity
from aisexec_ipc.ratelimit import RateLimit

CHANNEL: Final = b"msg"

_STATUS = struct.Struct("<I")


class Capacity:
    """Logs and publishes an event when a queue or group becomes nearly full or has room again."""

    def __init__(self, context: Context, publisher: Evt | None) -> None:
        """Create the reporter. `publisher` is None on a node without the event service."""
        self._context = context
        self._publisher = publisher
        self._lines = RateLimit(LOG_INTERVAL)

    def report(self, crossed: Iterable[Queue | Group]) -> None:
        """Report queues and groups that have crossed a capacity threshold, if this is the coordinator."""
        context = self._context
        if context.nodeid != min(context.members_with(SERVICE), default=context.nodeid):
            return
        for one in crossed:
            is_group = isinstance(one, Group)
            if self._publisher is not None:
                status = _status(one.reached, is_group=is_group)
                self._publisher.announce(CHANNEL, [one.name], _STATUS.pack(status))
            name = one.name.decode("utf-8", "backslashreplace")
            if self._lines.allow(name, context.now) is None:
                continue
            what = "All queues of group" if is_group else "Queue"
            if one.reached:
                context.log(LOG_WARNING, f"{what} {name!r} {'are' if is_group else 'is'} nearly full")
            else:
                context.log(LOG_NOTICE, f"{what} {name!r} {'have' if is_group else 'has'} room again")


def _status(reached: bool, *, is_group: bool) -> MsgCapacity:
    if is_group:
        return MsgCapacity.GROUP_REACHED if reached else MsgCapacity.GROUP_AVAILABLE
    return MsgCapacity.QUEUE_REACHED if reached else MsgCapacity.QUEUE_AVAILABLE
