"""Delayed jobs, and the timers that end their delays.

A delayed job waits in an area of its own, which grants never look at. Every node notes on its monotonic clock
when the job is due, but only a delivered Wake moves it. One member sends that message (see
`DelayTransfer.waker`).

A delay ends as soon as it is over and the queue is available, with these exceptions:
<!-- promise: jobs-delay-ends -->

* Each node that joins can lengthen it by the time for which the nodes synchronise.
* After a stop of all nodes, a durable job is late by the outage, and after a power failure by at most a
  minute more.
* The delay starts again if the cluster continues without any node that knows the remaining time. A returning
  node fetches those times in the background, and the last node that has them delays its shutdown for that.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from aisexec.services.base.deadlines import Deadlines
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Context
from aisexec.services.data.msg.expiry import LONGEST_WAIT
from aisexec.services.data.msg.ident_map import IdentMap
from aisexec.services.data.msg.items import IDENT, size_of
from aisexec.services.data.msg.limits import MSG_HEADS_MAX, MSG_MOVES_MAX
from aisexec.services.data.msg.queue import DELAYED, Queue
from aisexec.services.data.msg.table import Table
from aisexec.services.data.msg.work.jobs import PRIORITY, delay_of, delayed, undelayed, work_queue
from aisexec.services.data.msg.work.messages import Wake

PAUSE: Final = 0.001
"""The shortest timer interval in seconds. It lets the daemon do other work between two steps of a scan."""


@dataclass(slots=True)
class Schedule:
    """The delayed jobs of one queue in the order in which they are due. It lasts for one ring."""

    queue: Queue
    unscanned: Iterator[tuple[int, bytes]]
    """The positions and jobs that are older than the schedule and not in it yet. They are added first."""
    heap: list[tuple[float, int, bytes]] = field(default_factory=list)
    """When each job is due, its first position, which orders the jobs of a batch, and its identity."""
    positions: IdentMap[int] = field(default_factory=IdentMap)
    in_flight: Wake | None = None
    """A Wake changes positions, so the next one waits for its delivery."""

    def add(self, position: int, ident: bytes, due: float) -> None:
        self.positions[ident] = position
        heapq.heappush(self.heap, (due, position, ident))

    def take_due(self, now: float) -> list[tuple[bytes, int]]:
        """Remove the first jobs that are due, and return their identities and positions."""
        jobs: list[tuple[bytes, int]] = []
        while self.heap and self.heap[0][0] <= now and len(jobs) < MSG_MOVES_MAX:
            ident = heapq.heappop(self.heap)[2]
            if (position := self.positions.take(ident)) is not None:
                jobs.append((ident, position))
        return jobs


class Delays:
    """Moves jobs into and out of the delayed area of their queue, and runs the timers."""

    def __init__(
        self,
        context: Context,
        table: Table,
        may_wake: Callable[[bytes], bool],
        submit: Callable[[Wake], None],
    ) -> None:
        """`may_wake` returns whether this node may `submit` a Wake for the queue of a given name now."""
        self._context = context
        self._table = table
        self._may_wake = may_wake
        self._submit = submit
        self.on_delayed: Callable[[bytes], None] = lambda ident: None
        """Called with a job's identity when its delay begins in a queue that still lacks times."""
        self._schedules: dict[bytes, Schedule] = {}
        self._timers = Deadlines[bytes](context, self._on_timer)

    # Delivered operations.

    def add(self, key: Key, delay: int, queue: Queue, job: bytes) -> None:
        """Add a job that is due in `delay` milliseconds, for the operation `key`."""
        position, ident = queue.areas[DELAYED].end, job[IDENT]
        self._table.add(queue, key, DELAYED, delayed(job, delay), size_of(job))
        due = queue.due[ident] = self._context.now + delay / 1000
        if not queue.has_times:
            self.on_delayed(ident)
        schedule = self._schedules.get(queue.name)
        if schedule is not None:
            schedule.add(position, ident, due)
        if schedule is None or schedule.heap[0][2] == ident:
            self.watch(queue.name)

    def wake(self, queue: Queue, wake: Wake) -> bool:
        """Move the jobs of a Wake to the end of their queue. Return False if none of them is there."""
        table, area, schedule = self._table, queue.areas[DELAYED], self._schedules.get(queue.name)
        found = {
            position: job
            for ident, position in wake.jobs
            if area.first <= position < area.end
            and (job := area.messages[position - area.first])[IDENT] == ident
        }
        for position in sorted(found):
            # An area shrinks only at its front, so the first job takes the place of the woken one.
            if position != area.first:
                first, area.messages[0] = area.messages[0], found[position]
                queue.replace(DELAYED, position, first)
                if schedule is not None and schedule.positions.get(first[IDENT]) is not None:
                    schedule.positions[first[IDENT]] = position
            table.take_first(queue, DELAYED)
        for job in found.values():
            queue.due.take(job[IDENT])
            table.add(queue, queue.changed, PRIORITY, undelayed(job), size_of(job))
        return bool(found)

    def on_delivered(self, wake: Wake, *, was_applied: bool) -> None:
        """Continue after a Wake. If it had no effect, the schedule is made again."""
        schedule = self._schedules.get(wake.name)
        if schedule is not None and schedule.in_flight == wake:
            schedule.in_flight = None
            if not was_applied or not schedule.heap:
                self.forget(wake.name)
            self.watch(wake.name)

    # Timers.

    def watch(self, name: bytes) -> None:
        """Make sure that the delays of a queue's jobs end, if that is up to this node now."""
        queue = work_queue(self._table, name)
        if queue is not None and (area := queue.areas[DELAYED]).messages and self._may_wake(name):
            if name not in self._schedules:
                self._schedules[name] = Schedule(queue, enumerate(list(area.messages), area.first))
            self._timers.set(0.0, name)

    def resume(self) -> None:
        """Watch all queues, after a wait for agreement, quorum or durable state."""
        for name in self._table.names:
            self.watch(name)

    def forget(self, name: bytes) -> None:
        """Drop the schedule of a queue whose jobs are gone."""
        if (schedule := self._schedules.pop(name, None)) is not None:
            self._context.slices.free(schedule.heap)
            self._context.slices.free(schedule.positions)
        self._timers.cancel(name)

    def stop(self) -> None:
        """Drop all schedules at the end of a ring. The next one may have other positions."""
        for name in list(self._schedules):
            self.forget(name)

    def _on_timer(self, name: bytes) -> None:
        schedule, now = self._schedules[name], self._context.now
        if schedule.in_flight is not None or not self._may_wake(name):
            return
        scanned = list(islice(schedule.unscanned, MSG_HEADS_MAX))
        for position, job in scanned:
            ident = job[IDENT]
            schedule.add(position, ident, schedule.queue.due.setdefault(ident, now + delay_of(job) / 1000))
        if len(scanned) == MSG_HEADS_MAX:
            self._timers.set(PAUSE, name)
        elif jobs := schedule.take_due(now):
            schedule.in_flight = Wake(name, jobs)
            self._submit(schedule.in_flight)
        elif schedule.heap:
            self._timers.set(min(max(schedule.heap[0][0] - now, PAUSE), LONGEST_WAIT), name)
        else:
            self.forget(name)
            self.watch(name)  # two jobs with one identity share an entry, so one of them may be left
