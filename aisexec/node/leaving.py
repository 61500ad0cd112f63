"""What comes before a node's goodbye: services send what the others need, and programs end."""

from __future__ import annotations

from aisexec.node.executive import Executive

PROGRAMS_END_TIMEOUT = 60.0
"""Seconds that programs of amf.conf have to end when the executive does; then the guard kills them."""

LEAVE_FLUSH_TIMEOUT = 1.0
"""Seconds that the token gets to fetch what services have to send before the node leaves."""

LEAVE_POLL = 0.01
"""Seconds between two looks at whether all that is done."""


class Leaving:
    """Begun when the node is told to stop; executive.leave() may follow when it is `over`."""

    def __init__(
        self, executive: Executive, now: float, programs_end_timeout: float = PROGRAMS_END_TIMEOUT
    ) -> None:
        self._executive = executive
        self._sends = executive.prepare_leave(now)
        self._programs_until = now + programs_end_timeout
        self._flush_until = now + LEAVE_FLUSH_TIMEOUT

    def over(self, now: float) -> bool:
        """Asked every LEAVE_POLL seconds; a ring that has no token just now does not keep us."""
        executive = self._executive
        if not self._sends:
            return True
        if executive.is_stopping_processes and now < self._programs_until:
            self._flush_until = now + LEAVE_FLUSH_TIMEOUT
            return False
        return not executive.has_unsent or now >= self._flush_until
