"""The steps before a node leaves the ring: the services send final messages and stop their processes."""

from __future__ import annotations

from aisexec.node.executive import Executive

PROGRAMS_END_TIMEOUT = 60.0
"""The seconds that local processes get to stop at shutdown. The services of amf.conf that are still stopping
then also get their stop timeouts. After that, the guard kills them.
"""

LEAVE_FLUSH_TIMEOUT = 1.0
"""The seconds to wait for the token to take the services' final messages."""

LEAVE_POLL = 0.01
"""The seconds between two calls of `Leaving.over`."""


class Leaving:
    """A shutdown in progress. The driver calls `Executive.leave` once it is over."""

    def __init__(self, executive: Executive, now: float, programs_end_timeout: float | None = None) -> None:
        """A simulation can set `programs_end_timeout`, which no stop timeout then extends."""
        self._executive = executive
        self._sends = executive.prepare_leave(now)
        self._programs_until = now + (programs_end_timeout or PROGRAMS_END_TIMEOUT)
        self._may_extend = programs_end_timeout is None
        self._flush_until = now + LEAVE_FLUSH_TIMEOUT

    def over(self, now: float) -> bool:
        """Return True if the node may leave. A missing token delays this by LEAVE_FLUSH_TIMEOUT at most."""
        executive = self._executive
        if not self._sends:
            return True
        if self._may_extend and now >= self._programs_until:
            self._may_extend = False
            self._programs_until += max(service.stop_timeout for service in executive.services.values())
        if executive.is_stopping_processes and now < self._programs_until:
            self._flush_until = now + LEAVE_FLUSH_TIMEOUT
            return False
        return not executive.has_unsent or now >= self._flush_until
