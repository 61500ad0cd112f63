"""The replicated record of which worker holds which job, and of the workers that wait for jobs.

A held job stays in its queue. Queues shrink only at the front, so a job is removed by moving the first job to
its position. The jobs before a held one have all been granted before, so jobs are first granted in order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from aisexec.services.base.serials import Key
from aisexec.services.data.msg.items import IDENT, content_of, size_of
from aisexec.services.data.msg.limits import MSG_HELD_MAX, MSG_JOBS_MAX
from aisexec.services.data.msg.queue import DELAYED, Area, Queue
from aisexec.services.data.msg.table import Table
from aisexec.services.data.msg.work.jobs import (
    FAILURES_TO_MOVE,
    PRIORITY,
    begun_delivery,
    with_begun_delivery,
    with_failures,
    work_queue,
)
from aisexec.services.data.msg.work.messages import Begin, Settle, Worker
from aisexec_ipc.layouts.msg_work import BATCH_BYTES_MAX, WorkOutcome


@dataclass(slots=True)
class Hold:
    """A job that a worker has been granted."""

    worker: Worker
    position: int
    """The job's position in its queue. It is out of date if the queue has been purged or replaced."""
    since: float
    """The time of the grant on this node's clock. It is only shown to operators."""


@dataclass(slots=True)
class Line:
    """The holds and waiting workers of the work queue with one name."""

    queue: Queue | None = None
    cursor: int = 0
    """Every job of `queue` before this position is held."""
    held: dict[bytes, Hold] = field(default_factory=dict)
    """The holds, by the identity of their job."""
    wants: dict[Worker, int] = field(default_factory=dict)
    """The number of jobs that each waiting worker takes, in the order of their requests."""


def has_room(queue: Queue, jobs: int, size: int) -> bool:
    """Return whether a work queue can take `jobs` more jobs with `size` bytes in all."""
    area, delayed = queue.areas[PRIORITY], queue.areas[DELAYED]
    if delayed.messages:
        jobs, size = jobs + len(delayed.messages), size + delayed.used
    return area.used + size <= area.size and len(area.messages) + jobs <= MSG_JOBS_MAX


class Holds:
    """The holds of all work queues. It changes only by delivered messages, and only in a synchronised ring.

    Invariant: a job has at most one hold.
    """

    def __init__(
        self, table: Table, changed: Callable[[Queue], None], acknowledged: Callable[[Queue], None]
    ) -> None:
        """`changed` is called with each queue whose jobs have changed.

        `acknowledged` is called instead after an `ack`, a Begin or its undoing. These can wait for the next
        commit, and a stopping daemon waits for that.
        """
        self._table = table
        self._changed = changed
        self._acknowledged = acknowledged
        self.lines: dict[bytes, Line] = {}

    def by_worker(self) -> dict[Worker, list[bytes]]:
        """Return the identities of the jobs that each worker holds."""
        found: dict[Worker, list[bytes]] = {}
        for line in self.lines.values():
            for ident, hold in line.held.items():
                found.setdefault(hold.worker, []).append(ident)
        return found

    def job(self, name: bytes, ident: bytes) -> bytes:
        """Return a held job in its stored form, or b"" if it is no longer in its queue."""
        return _job_at(work_queue(self._table, name), self.lines[name].held[ident].position, ident)

    def of_queue(self, queue: Queue) -> dict[bytes, Hold]:
        """Return the holds of a queue's jobs by their identity. The holds of purged jobs do not count."""
        held = line.held if (line := self.lines.get(queue.name)) else {}
        return {ident: hold for ident, hold in held.items() if _job_at(queue, hold.position, ident)}

    def count(self, queue: Queue) -> int:
        """Return the number of a queue's jobs that workers hold."""
        return len(self.of_queue(queue))

    def since(self, name: bytes, ident: bytes) -> float:
        """Return the time at which a held job was granted."""
        return self.lines[name].held[ident].since

    def install(self, holds: Iterable[tuple[Worker, bytes, float]]) -> None:
        """Replace the record after a membership change. Holds of jobs that no longer exist are dropped.

        Each hold is given as its worker, the identity of its job, and the time of its grant.
        """
        sought: dict[bytes, dict[bytes, tuple[Worker, float]]] = {}
        for worker, ident, since in holds:
            sought.setdefault(worker.name, {})[ident] = worker, since
        self.lines = {}
        for name, workers in sought.items():
            if queue := work_queue(self._table, name):
                line = self.lines[name] = Line(queue)
                area = queue.areas[PRIORITY]
                for ident, index in area.messages.find(workers, 0, len(area.messages)).items():
                    worker, since = workers[ident]
                    line.held[ident] = Hold(worker, area.first + index, since)

    def want(self, worker: Worker, most: int) -> None:
        """Record that a worker waits for up to `most` jobs, or with 0 that it no longer waits."""
        line = self.lines.get(worker.name) or self.lines.setdefault(worker.name, Line())
        if most:
            line.wants[worker] = most
        else:
            line.wants.pop(worker, None)
            self._prune(worker.name)

    def _prune(self, name: bytes) -> None:
        if not self.lines[name].held and not self.lines[name].wants:
            del self.lines[name]

    def grant(self, queue: Queue, now: float = 0.0) -> Iterator[tuple[Worker, list[bytes]]]:
        """Give a queue's free jobs to its waiting workers, and yield each worker with its new jobs."""
        line = self.lines.get(queue.name)
        if line is None:
            return
        if line.queue is not queue:
            line.queue, line.cursor = queue, 0
        area = queue.areas[PRIORITY]
        while line.wants and line.cursor < area.first + len(area.messages):
            worker, most = next(iter(line.wants.items()))
            jobs = _take(line, area, worker, min(most, MSG_HELD_MAX - len(line.held)), now)
            if not jobs:
                return
            del line.wants[worker]
            yield worker, jobs

    def begin(self, begin: Begin) -> None:
        """Store the number of the current delivery in those of the jobs that the worker still holds."""
        line, queue = self.lines.get(begin.worker.name), work_queue(self._table, begin.worker.name)
        if line is None or queue is None:
            return
        is_changed = False
        for ident, delivery in begin.jobs:
            hold = line.held.get(ident)
            if hold and hold.worker.key == begin.worker.key and (job := _job_at(queue, hold.position, ident)):
                queue.replace(PRIORITY, hold.position, with_begun_delivery(job, delivery))
                is_changed = True
        if is_changed:
            self._acknowledged(queue)

    def settle(self, settle: Settle, append: Callable[[Queue, bytes], None] | None = None) -> int:
        """End a worker's holds, and return the number of the named jobs that it did not hold.

        If `append` is given, it takes over each job that goes to the end of its queue. That then includes the
        abandoned jobs that have failed before.
        """
        _, worker, outcome, jobs, _ = settle
        line = self.lines.get(worker.name)
        if line is None:
            return len(jobs)
        queue = work_queue(self._table, worker.name)
        dead = work_queue(self._table, worker.dead_letter) if worker.dead_letter else None
        ended = buried = 0
        is_changed = outcome is not WorkOutcome.UNSEEN
        for ident, deliveries in jobs:
            hold = line.held.get(ident)
            if hold is None or hold.worker.key != worker.key:
                continue
            job = _job_at(queue, hold.position, ident)
            del line.held[ident]
            if queue is None or not job:
                line.cursor = 0
                continue
            ended += 1
            if outcome is WorkOutcome.DONE:
                self._remove(line, queue, hold.position)
            elif outcome is WorkOutcome.UNSEEN:
                line.cursor = min(line.cursor, hold.position)
                if deliveries:  # the client had the job, so a Begin may have to be undone
                    is_changed = True
                    if begun_delivery(job):
                        queue.replace(PRIORITY, hold.position, with_failures(job, deliveries - 1))
            elif dead and deliveries >= worker.max_deliveries and self._may_move(job, queue, dead):
                self._remove(line, queue, hold.position)
                self._table.add(dead, dead.changed, PRIORITY, with_failures(job, 0), size_of(job))
                buried += 1
            elif outcome is WorkOutcome.REJECTED or (append and deliveries >= FAILURES_TO_MOVE):
                self._remove(line, queue, hold.position)
                job = with_failures(job, deliveries)
                if append is None:
                    self._table.add(queue, queue.changed, PRIORITY, job, size_of(job))
                else:
                    append(queue, job)
            else:
                queue.replace(PRIORITY, hold.position, with_failures(job, deliveries))
                line.cursor = min(line.cursor, hold.position)
        if dead is not None and buried:
            self._changed(dead)  # first, so that a power cut between the two writes loses no job
        if queue is not None and ended and is_changed:
            can_wait = outcome is WorkOutcome.DONE or outcome is WorkOutcome.UNSEEN
            (self._acknowledged if can_wait else self._changed)(queue)
        self._prune(worker.name)
        return len(jobs) - ended

    def requeue(self, key: Key, dead: Queue, queue: Queue, most: int) -> int | None:
        """Move the first free jobs of `dead` to `queue`. Return their number, or None if no job has room."""
        line, area = self.lines.get(dead.name) or Line(), dead.areas[PRIORITY]
        moved = size = 0
        for position in range(area.first, area.end):
            job = area.messages[position - area.first]
            if job[IDENT] in line.held:
                continue
            if moved >= most or size >= BATCH_BYTES_MAX or not content_of(job):
                break
            if not has_room(queue, 1, size_of(job)):
                return moved or None
            self._remove(line, dead, position)
            self._table.add(queue, key, PRIORITY, with_failures(job, 0), size_of(job))
            moved, size = moved + 1, size + len(job)
        return moved

    def _may_move(self, job: bytes, queue: Queue, dead: Queue) -> bool:
        """Return whether a job can become a dead letter. A merge must keep or undo both ends of the move."""
        return dead.durable == queue.durable and has_room(dead, 1, size_of(job))

    def _remove(self, line: Line, queue: Queue, position: int) -> None:
        area = queue.areas[PRIORITY]
        first = area.messages[0]
        if position != area.first:
            area.messages[0] = area.messages[position - area.first]
            queue.replace(PRIORITY, position, first)
            if (hold := line.held.get(first[IDENT])) is not None:
                hold.position = position
        self._table.take_first(queue, PRIORITY)


def _job_at(queue: Queue | None, position: int, ident: bytes) -> bytes:
    if queue is None:
        return b""
    area = queue.areas[PRIORITY]
    index = position - area.first
    job = area.messages[index] if 0 <= index < len(area.messages) else b""
    return job if job[IDENT] == ident else b""


def _take(line: Line, area: Area, worker: Worker, most: int, now: float) -> list[bytes]:
    """Let a worker hold up to `most` of the first free jobs, and return them."""
    held, size = line.held, 0
    jobs: list[bytes] = []
    for position in range(max(line.cursor, area.first), area.first + len(area.messages)):
        if len(jobs) >= most:
            break
        job = area.messages[position - area.first]
        ident = job[IDENT]
        if ident not in held:
            if not content_of(job) or (size and size + len(job) > BATCH_BYTES_MAX):
                break
            size += len(job)
            held[ident] = Hold(worker, position, now)
            jobs.append(job)
        line.cursor = position + 1
    return jobs
