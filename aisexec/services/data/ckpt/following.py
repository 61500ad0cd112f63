"""The followers of this node, and the CHANGES requests that wait for them.

The node adds a section's id to a follower when it applies an operation, and resets the follower when a merge
replaces its copy. Reports are numbered, so a client that has missed one gets a reset.

A program that has become active needs only one more report. Each change that its predecessor stored was
committed, and so precedes the assignment in the total order. The program's node has either applied that
change, or has learnt of it in a merge, which is a reset. A report waits whenever the node may not have learnt
of it yet: while the services synchronise, the copy is incomplete, or durable state is unavailable.

A follower delays no writer.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass

from aisexec.services.base.serials import next_serial
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.data.ckpt.follower import Follower
from aisexec.services.data.ckpt.limits import CKPT_FOLLOW_INTERVAL, CKPT_FOLLOWERS_MAX
from aisexec.services.data.ckpt.user import Answer, Handle
from aisexec_ipc.layouts.ckpt import CkptChangesRequest, pack_changes
from aisexec_ipc.layouts.sa import TIME_END


@dataclass(slots=True)
class Wait:
    """A CHANGES request that has not been answered yet."""

    ticket: int
    end: float
    """The monotonic time at which its timeout ends."""
    is_idle: bool = False
    """True while it waits for a change. Otherwise a change must not restart it, or it might never finish."""
    alarm: Alarm | None = None

    def wake(self) -> None:
        """Stop waiting for a change or for the alarm."""
        self.is_idle = False
        if self.alarm is not None:
            self.alarm.cancel()
            self.alarm = None


class Following:
    """Decides when a CHANGES request is answered, and with what."""

    def __init__(self, context: Context, retry: Callable[[list[int]], None]) -> None:
        """`retry` serves the deferred requests of the given clients again."""
        self._context = context
        self._retry = retry
        self._last_ticket = 0
        self.handles: dict[int, Handle] = {}
        """The followed handles by ticket."""
        self._waits: dict[int, Wait] = {}
        """The unanswered requests by client."""

    def add(self, handle: Handle) -> Follower | None:
        """Return the handle's follower, which is created on first use. Return None at the limit."""
        if handle.follower is None and len(self.handles) < CKPT_FOLLOWERS_MAX:
            # Tickets follow the clock, so that one from before a restart names no other client's follower.
            self._last_ticket = next_serial(self._last_ticket, self._context.wall_time)
            self.handles[self._last_ticket] = handle
            handle.follower = Follower(self._last_ticket, self._on_news)
            handle.follower.attach(handle.checkpoint)
        return handle.follower

    def remove(self, handle: Handle) -> None:
        """Forget the follower of a handle that is being closed, and fail its requests."""
        follower = handle.follower
        if follower is not None:
            follower.attach(None)
            del self.handles[follower.ticket]
            self._retry([client for client, wait in self._waits.items() if wait.ticket == follower.ticket])

    def begin(self, client: int, request: CkptChangesRequest) -> None:
        """Start serving a request. Its timeout keeps running if it has been served before."""
        if client in self._waits:
            self._waits[client].wake()
        else:
            seconds = math.inf if request.timeout == TIME_END else request.timeout / 1e9
            self._waits[client] = Wait(request.ticket, self._context.now + seconds)

    def end(self, client: int) -> None:
        """Forget the client's request, if it has one."""
        if (wait := self._waits.pop(client, None)) is not None:
            wait.wake()

    def answer(self, client: int, request: CkptChangesRequest) -> Answer | None:
        """Return the answer to a request. Return None if it is too early, and have it retried in time."""
        follower, wait, now = self.handles[request.ticket].follower, self._waits[client], self._context.now
        assert follower is not None
        has_news = follower.has_news or request.sequence != follower.sequence
        due = min(wait.end, follower.reported_at + CKPT_FOLLOW_INTERVAL) if has_news else wait.end
        if now < due:
            wait.is_idle = not has_news
            if due < math.inf:
                self._retry_at(client, wait, due)
            return None
        keys = follower.report(request.sequence, now)
        sequence = follower.sequence
        return Answer(
            pack_changes(sequence, keys),
            undo=lambda: follower.take_back(sequence, keys),
            on_sent=lambda: self.end(client),
        )

    def _on_news(self, follower: Follower) -> None:
        for client, wait in self._waits.items():
            if wait.is_idle and wait.ticket == follower.ticket:
                wait.wake()
                self._retry_at(client, wait, min(wait.end, follower.reported_at + CKPT_FOLLOW_INTERVAL))

    def _retry_at(self, client: int, wait: Wait, due: float) -> None:
        def on_alarm() -> None:
            if due == wait.end:
                wait.end = -math.inf  # rounding must not make the request wait again
            self._retry([client])

        wait.alarm = self._context.call_later(max(0.0, due - self._context.now), on_alarm)
