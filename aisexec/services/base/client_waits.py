"""Remembers when a call of a local client last waited for other nodes. See `Service.waited_until`."""

from __future__ import annotations

from typing import Final

from aisexec.services.base.service import Context

RETRY_TIME: Final = 1.0
"""Seconds for which a refused call counts as waiting. A client that still wants it has repeated it by then.
"""


class ClientWaits:
    """The end of the latest wait in one service.

    A health check can expire just after a wait has ended, before the program has had time to answer.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._until = 0.0

    def note_wait(self) -> None:
        """Note that a call has waited until now."""
        self._until = max(self._until, self._context.now)

    def note_refusal(self) -> None:
        """Note that a call was refused for now, so that it waits in its client's retry loop."""
        self._until = self._context.now + RETRY_TIME

    def until(self, *, is_waiting: bool) -> float:
        """Return `Service.waited_until`. `is_waiting` is True if the service holds a call now."""
        now = self._context.now
        return now if is_waiting else min(now, self._until)
