"""Keeps the key-value requests of an event loop's tasks in the order of their calls."""

from __future__ import annotations

import contextlib
import time
from collections import OrderedDict
from itertools import islice
from typing import Final, TypeAlias

from libais._common.lazy_asyncio import asyncio
from libais._common.waking import until_ready

WOKEN_AT_ONCE: Final = 32
"""The calls that may send in one turn of the loop.  With one for each turn, a busy queue would never end."""

Queues: TypeAlias = "dict[asyncio.AbstractEventLoop, OrderedDict[Place, asyncio.Future[None] | None]]"
"""The calls that could not send at once, oldest first, each with the future that it waits for.

Each loop has its own queue, so that a loop that is blocked or stopped delays no other.  No queue is empty.
"""


class Place:
    """One call's place in the queue of the running loop.  While there is a queue, only its first may send."""

    __slots__ = ("_loop", "_queues")

    def __init__(self, queues: Queues) -> None:
        self._queues = queues
        self._loop: asyncio.AbstractEventLoop | None = None

    def join(self) -> OrderedDict[Place, asyncio.Future[None] | None]:
        """Go to the end of the queue, unless this call is in it.  Return the queue."""
        self._loop = asyncio.get_running_loop()
        queue = self._queues.setdefault(self._loop, OrderedDict())
        queue.setdefault(self, None)
        return queue

    @property
    def is_first(self) -> bool:
        """True if no earlier call has yet to send."""
        return next(iter(self.join())) is self

    async def until_first(self, end: float) -> bool:
        """Wait for the earlier calls, and return False if the monotonic time `end` comes first."""
        while not self.is_first:
            turn = self.join()[self] = asyncio.get_running_loop().create_future()
            if not await until_ready(turn, end - time.monotonic()):
                return False
        return True

    def leave(self) -> None:
        """Leave the queue if this call is in it, and wake the next calls unless the first is awake."""
        if self._loop is None or (queue := self._queues.get(self._loop)) is None:
            return
        queue.pop(self, None)
        if not queue:
            del self._queues[self._loop]
        elif (first := next(iter(queue.values()))) is not None and not first.done():
            with contextlib.suppress(RuntimeError):  # the loop is closed
                for turn in islice(queue.values(), WOKEN_AT_ONCE):
                    if turn is not None and not turn.done():
                        turn.set_result(None)
        self._loop = None
