"""What becomes of the locks of a node that is stopped in good order.

Its programs are told that they are lost, and have time to stop, as when the node is cut off.  The node says
goodbye when they have given them back; from then on others get them.  Until then nobody here gets another.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.base import Context
from aisexec.services.lck.requests import Requests
from aisexec.services.lease_length import STOPPING

LOOK: Final = 0.02
"""Seconds between two looks at who still has a lock."""


class Leaving:
    """Of one node."""

    def __init__(self, context: Context, requests: Requests, say_goodbye: Callable[[], None]) -> None:
        self._context = context
        self._requests = requests
        self._say_goodbye = say_goodbye
        self._until = 0.0
        self._begun = False
        self.heard = False
        """Others know that no program here has a lock any more."""

    def begin(self) -> None:
        """Programs are told."""
        self._begun = True
        self._until = self._context.now + STOPPING
        self._requests.leave()
        self._look()

    def _look(self) -> None:
        if self._must_wait:
            self._context.call_later(LOOK, self._look)
        else:
            self._say_goodbye()

    @property
    def _must_wait(self) -> bool:
        """For who does not listen no longer than others wait for lost nodes, unless somebody ends him."""
        has_time = self._context.now < self._until or self._context.others_are_stopping_processes
        return bool(self._requests.holders) and has_time

    def goes_on(self, *, settled: bool) -> bool:
        """A ring that is broken does not keep us when our programs have stopped."""
        return self._begun and not self.heard and (settled or self._must_wait)
