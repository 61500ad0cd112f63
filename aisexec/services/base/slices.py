"""Spreads long local work over turns of the event loop, with one budget for all services.

A call takes effect at one point of the total order. What follows from it on one node, such as freeing
memory, deleting journal records or sending answers, is a `Work`. The nodes do that at different speeds, so
no replicated decision may depend on its progress. See docs/internals/architecture.md.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Iterator
from typing import Any, Final, Protocol, TypeAlias

from aisexec.services.base.timers import Alarm
from aisexec_ipc.structure import NamedTuple

Work = Iterator[int]
"""Does a short piece of work at each `next`, and yields its cost: roughly the microseconds of CPU time.

Anything can happen between two pieces, including a membership change.
"""


class Pace(NamedTuple):
    """How much work a slice does, and how soon the next one follows."""

    budget: int = 5000
    """The cost after which a slice ends."""
    pause: float = 0.0
    """The seconds between two slices. Even with 0, the event loop serves the ring and the clients first."""
    background_pause: float = 0.01
    """The same if nobody waits for the work. The daemon has real-time priority, and would starve others."""


class Poppable(Protocol):
    """A list, a set or the like."""

    def __len__(self) -> int: ...

    def pop(self) -> object: ...


Garbage: TypeAlias = Poppable | dict[Any, Any]


TURNS_PER_SLICE: Final = 4
"""One owner's turn ends after this fraction of a slice."""

FREED_PER_PIECE: Final = 4096
"""The items of a container that are freed together, at a quarter of a microsecond each."""

BACKGROUND_JOBS_MAX: Final = 64
"""Beyond this many jobs, background work takes no longer pauses than other work, so that it keeps up."""

_BACKGROUND: Final = object()


class Job:
    """A `Work` that has been started."""

    __slots__ = ("_work",)

    def __init__(self, work: Work) -> None:
        self._work: Work | None = work

    @property
    def pending(self) -> bool:
        """True until the work has ended or been cancelled."""
        return self._work is not None

    def cancel(self) -> None:
        """Do no further piece of the work."""
        self._work = None

    def advance(self, budget: int) -> int:
        """Do pieces until they have cost `budget` or none is left, and return their cost."""
        spent = 0
        while self._work is not None and spent < budget:
            cost = next(self._work, None)
            if cost is None:
                self._work = None
            spent += max(cost or 0, 1)
        return spent


class Slices:
    """Runs the jobs of all services. Owners take turns, and each owner's jobs run in order.

    An owner is whatever must not delay the others, such as a client or a service's journal deletions. The
    caller limits how many jobs it starts, by slowing the client that causes them.
    """

    def __init__(
        self, now: Callable[[], float], call_later: Callable[[float, Callable[[], None]], Alarm]
    ) -> None:
        self._now = now
        self._call_later = call_later
        self.pace = Pace()
        self._queues: dict[Hashable, deque[Job]] = {}
        """The unfinished jobs of each owner that has any, in the order of the owners' next turns."""
        self._alarm: Alarm | None = None
        self._spent = 0
        self._spent_at = -1.0
        """The time of the input that has cost `_spent` so far. Each input has a budget of its own."""
        self.total_cost = 0
        """The cost of all work so far, by which tests measure a step."""

    @property
    def is_idle(self) -> bool:
        """True if no job is waiting."""
        return not any(job.pending for queue in self._queues.values() for job in queue)

    @property
    def budget_left(self) -> int:
        """The cost that the current input may still cause."""
        return self.pace.budget - (self._spent if self._spent_at == self._now() else 0)

    def take(self, cost: int) -> bool:
        """Return True if the current input may still do work of this cost at once, and count it."""
        now = self._now()
        spent = cost + (self._spent if self._spent_at == now else 0)
        if spent > self.pace.budget:
            return False
        self._spent, self._spent_at = spent, now
        self.total_cost += cost
        return True

    def _charge(self, cost: int) -> None:
        now = self._now()
        self._spent = cost + (self._spent if self._spent_at == now else 0)
        self._spent_at = now
        self.total_cost += cost

    def start(self, owner: Hashable, work: Work) -> Job:
        """Queue work behind the owner's other jobs. None of it runs before this call returns."""
        job = Job(work)
        self._queues.setdefault(owner, deque()).append(job)
        self._schedule()
        return job

    def run(self, owner: Hashable, work: Work) -> Job:
        """Like `start`, but begin at once if the owner has no other job, so that short work never waits."""
        if owner in self._queues or self.budget_left <= 0:
            return self.start(owner, work)
        job = Job(work)
        self._queues[owner] = queue = deque([job])
        try:
            self._charge(job.advance(self.budget_left))
        finally:
            self._requeue(owner, queue)
            self._schedule()
        return job

    def start_in_background(self, work: Work) -> Job:
        """Queue work that no client waits for. Such jobs run in order."""
        return self.start(_BACKGROUND, work)

    def free(self, garbage: Garbage) -> None:
        """Empty a long container in the background. The caller must hold its only reference, and drop it."""
        if len(garbage) > FREED_PER_PIECE:
            self.start_in_background(_emptying(garbage))

    def _schedule(self) -> None:
        if not self._queues:
            return
        is_background = len(self._queues) == 1 and _BACKGROUND in self._queues
        can_wait = is_background and len(self._queues[_BACKGROUND]) <= BACKGROUND_JOBS_MAX
        pause = self.pace.background_pause if can_wait else self.pace.pause
        if self._alarm is not None and self._alarm.pending:
            if self._alarm.due <= self._now() + pause:
                return
            self._alarm.cancel()
        self._alarm = self._call_later(pause, self._run_slice)

    def _run_slice(self) -> None:
        self._spent = 0
        try:
            while self._queues and self.budget_left > 0:
                owner, queue = next(iter(self._queues.items()))
                share = max(self.pace.budget // TURNS_PER_SLICE, 1)
                try:
                    self._charge(max(queue[0].advance(min(share, self.budget_left)), 1))
                finally:
                    self._requeue(owner, queue)
        finally:
            self._schedule()

    def _requeue(self, owner: Hashable, queue: deque[Job]) -> None:
        """Move an owner to the end of the line, or forget it if it has no job left."""
        del self._queues[owner]
        if not queue[0].pending:
            queue.popleft()
        if queue:
            self._queues[owner] = queue


def _emptying(garbage: Garbage) -> Work:
    pop = garbage.popitem if isinstance(garbage, dict) else garbage.pop
    while count := min(len(garbage), FREED_PER_PIECE):
        for _ in range(count):
            pop()
        yield count // 4
