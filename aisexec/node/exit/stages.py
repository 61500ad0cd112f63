"""The steps before a node leaves the ring: transfers end, and the services stop and send final messages."""

from __future__ import annotations

from math import inf
from typing import cast

from aisexec.exit_limits import (
    CATCH_UP_TIMEOUT,
    LEAVE_FLUSH_TIMEOUT,
    PROGRAMS_END_TIMEOUT,
    WRITE_TIMEOUT,
)
from aisexec.node.executive import Executive
from aisexec.node.exit.transfers import Transfers
from aisexec.services.durable.engine import Durable


class Leaving:
    """A shutdown in progress. The driver calls `Executive.leave` once it is over."""

    def __init__(self, executive: Executive, now: float, *, awaits_transfers: bool = True) -> None:
        self._executive = executive
        self._transfers = Transfers(executive, now) if awaits_transfers else None
        self._may_extend = True
        self._is_announced = self._sends = self._waits = False
        self._programs_until = self._flush_until = self._catch_up_until = inf
        self._write_until = inf

    def advance(self, now: float) -> None:
        """Announce the shutdown, unless a transfer, move or action needs this node, which works as usual.

        A transfer can also come to need the node afterwards, as when the other holder stops at the same time.
        """
        self._waits = self._must_wait(now)
        if self._waits:
            self._flush_until, self._catch_up_until = now + LEAVE_FLUSH_TIMEOUT, inf
            self._write_until = inf
        elif not self._is_announced:
            self._is_announced, self._sends = True, self._executive.prepare_leave(now)
            self._programs_until = now + PROGRAMS_END_TIMEOUT * self._executive.stop_scale
            self._flush_until = now + LEAVE_FLUSH_TIMEOUT

    def _must_wait(self, now: float) -> bool:
        if self._transfers is None:
            return False
        if self._transfers.must_wait(now):  # this comes first, because a standby needs the data to take over
            return True
        executive = self._executive
        if self._is_announced:
            return False
        if executive.machine.is_restarting and executive.prepare_restart(now):
            return True
        return any(service.must_delay_exit() for service in executive.services.values())

    def over(self, now: float) -> bool:
        """Return True if the node may leave. The effects of `advance` must have been carried out."""
        if self._waits or not self._has_sent_all(now):
            return False
        self._write_until = min(self._write_until, now + WRITE_TIMEOUT)
        durable = cast("Durable | None", self._executive.services.get(Durable.id))
        if durable is not None and durable.is_writing_unawaited and now < self._write_until:
            return False
        self._catch_up_until = min(self._catch_up_until, now + CATCH_UP_TIMEOUT)
        is_behind = self._executive.machine.is_restarting and not self._executive.totem.is_up_to_date
        return not is_behind or now >= self._catch_up_until

    def _has_sent_all(self, now: float) -> bool:
        """Return True once the final messages are out. A missing token adds LEAVE_FLUSH_TIMEOUT at most."""
        executive = self._executive
        if not self._sends:
            return True
        if executive.is_stopping_processes and now < self._programs_deadline(now):
            self._flush_until = now + LEAVE_FLUSH_TIMEOUT
            return False
        return not executive.has_unsent or now >= self._flush_until

    def _programs_deadline(self, now: float) -> float:
        """Return the time at which the daemon exits although processes are still stopping."""
        scale = self._executive.stop_scale
        services = self._executive.services.values()
        if self._may_extend and now >= self._programs_until:
            self._may_extend = False
            self._programs_until += max(service.stop_timeout for service in services) * scale
        progressed_at = max(service.last_stop_progress() for service in services)
        return max(self._programs_until, progressed_at + PROGRAMS_END_TIMEOUT * scale)
