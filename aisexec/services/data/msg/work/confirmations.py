"""Answers to Postpone and Requeue, which wait until no failure can undo the operation.

For a durable queue, that is when the change is committed. For another queue, safe delivery of the operation
is not enough, because a member ignores it in a transitional configuration. The sender therefore follows it
with a Confirm. When that is delivered safely, every member has applied what the sender had applied before.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from aisexec.services.data.msg.persistence import Answer, Persistence
from aisexec.services.data.msg.queue import Queue
from aisexec.services.data.msg.work.messages import Confirm


class Confirmations:
    """The applied operations of this node whose answers still wait."""

    def __init__(self, persistence: Persistence | None, submit_safely: Callable[[Confirm], None]) -> None:
        self._persistence = persistence
        self._submit_safely = submit_safely
        self._waiting: deque[tuple[int, Answer]] = deque()

    def wait(self, queue: Queue | None, serial: int, answer: Answer) -> None:
        """Call `answer` when the operation that has just been applied to `queue` is final, or may be lost."""
        if queue is not None and queue.durable and self._persistence is not None:
            self._persistence.wait(serial, answer)
        else:
            self._waiting.append((serial, answer))
            self._submit_safely(Confirm(serial))

    def on_confirmed(self, confirm: Confirm) -> None:
        """Handle this node's Confirm in a regular configuration."""
        while self._waiting and self._waiting[0][0] <= confirm.serial:
            self._waiting.popleft()[1](False)

    def on_agreed(self, *, was_left_out: bool) -> None:
        """Answer in a new ring. `was_left_out` is True if the others have continued without this node."""
        while self._waiting:
            self._waiting.popleft()[1](was_left_out)
