"""Hands over a node's locks when it shuts down cleanly.

Local holders are told that their locks are lost, and get time to stop, as they would in a partition. Once the
holders have released their locks, the node multicasts Leave, and other nodes can be granted the locks.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum

from aisexec.config.types.lease_length import STOPPING
from aisexec.exit_limits import HOLDERS_POLL
from aisexec.services.base.service import Context
from aisexec.services.data.lck.requests import Requests


class Phase(Enum):
    """The progress of the lock handover at shutdown."""

    IDLE = "there is nothing to hand over"
    DRAINING = "waiting for holders to stop, and then for the delivery of Leave"
    LEFT = "Leave has been delivered"


class Leaving:
    """The lock handover of a node that is shutting down."""

    def __init__(self, context: Context, requests: Requests, send_leave: Callable[[], None]) -> None:
        self._context = context
        self._requests = requests
        self._send_leave = send_leave
        self._deadline = 0.0
        self.phase = Phase.IDLE

    def begin(self) -> None:
        """Tell local lock holders to stop, and send the Leave message once they have stopped."""
        assert self.phase is Phase.IDLE
        self.phase = Phase.DRAINING
        self._deadline = self._context.now + STOPPING
        self._requests.leave()
        self._poll()

    def _poll(self) -> None:
        if self._must_wait:
            self._context.call_later(HOLDERS_POLL, self._poll)
        else:
            self._send_leave()

    @property
    def _must_wait(self) -> bool:
        """True while local clients still hold locks and their time to stop has not run out.

        The time is extended for as long as another service is stopping processes.
        """
        has_time = self._context.now < self._deadline or self._context.others_are_stopping_processes
        return bool(self._requests.holders) and has_time

    def delays_shutdown(self, *, synchronised: bool) -> bool:
        """Return True while the lock handover needs the daemon to keep running.

        If the ring is not synchronised, the daemon waits only for local holders, and not for Leave to be
        delivered.
        """
        return self.phase is Phase.DRAINING and (synchronised or self._must_wait)
