"""The workers on this node: their requests for jobs, the jobs that they hold, and the timeouts of those.

The library finds a dropped job in a reference cycle only once a `get` has waited for 30 seconds. The count of
unacknowledged jobs includes prefetched and reserved ones.

When a worker takes one short job after another, its node reserves the next job for it, for at most 50 ms.
With `max_deliveries=1`, no job is reserved.

`job.deliveries` can be too low if all nodes stopped just as a delivery began, and on a node that was absent
during one. It is too high if a node reserved the job and then failed.

A `get` that times out or is interrupted during a membership change may still fetch a job. That job waits for
the worker's next `get`, or returns to the queue within 30 seconds, without counting as a delivery.

A daemon that is asked to stop serves its workers until its services have stopped, because these may be the
workers. It then closes: it refuses puts, which the library repeats with the next daemon, and returns all jobs
uncounted. It needs quorum for that. The workers get no LOST notice and no further answers, because they lose
their connections.

With `max_deliveries=1`, a job must not begin twice. A stop therefore fails the deliveries of such a worker
like any other exit, and a job that it seems to have skipped stays with it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import count
from math import inf
from typing import Final

from aisexec.services.base.deadlines import Deadlines
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.data.msg.items import IDENT
from aisexec.services.data.msg.messages import SERVICE
from aisexec.services.data.msg.work.begins import Begins
from aisexec.services.data.msg.work.jobs import FAILURES_TO_MOVE, begun_delivery, data_of, failures_of
from aisexec.services.data.msg.work.messages import Settle, Want, Worker
from aisexec.services.data.msg.work.replica import Replica
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg_work import (
    JOB,
    PREFETCH_MAX,
    UNCOUNTED_MAX,
    WORK_NOTICE,
    WorkNotice,
    WorkOutcome,
    pack_tags,
)
from aisexec_ipc.structure import NamedTuple

LONGEST_WAIT: Final = 3600.0
"""The longest timer interval in seconds. A longer timeout uses several timers in a row."""

EARLY_TIME: Final = 0.05
"""Seconds after its ack within which a worker in a loop asks again. Early requests last no longer."""

LOOP_MIN: Final = 16
"""After this many such turns in a row, a worker's ack carries its next request."""


class Delivery(NamedTuple):
    """A job that a local worker holds."""

    ident: bytes
    deliveries: int
    deadline: float


@dataclass(slots=True)
class Session:
    """A client's connection to one work queue."""

    client: int
    worker: Worker
    prefetch: int
    ack_timeout: float
    jobs: dict[int, Delivery] = field(default_factory=dict)
    """The held jobs by tag."""
    uncounted: set[int] = field(default_factory=set)
    """The tags of the jobs that do not count towards `prefetch`. Some may no longer be held."""
    wants: bool = False
    """True while the client waits for jobs."""
    want_call: int = 0
    """The call number of the client's last WANT."""
    has_asked: bool = False
    """True from sending a Want until its grant or its withdrawal is delivered."""
    cancels: list[int] = field(default_factory=list)
    """The CANCEL calls that wait for a withdrawal. No Want is sent meanwhile."""
    timer_at: float = inf
    """The deadline for which the timer is set. No job has an earlier one."""
    expected_until: float = -inf
    """The time until which a request of the client counts as the next turn of a loop."""
    turns: int = 0
    """The number of such requests in a row."""
    is_early: bool = False
    """True from asking for jobs on the client's behalf until the client asks."""
    reserved: Sequence[bytes] = ()
    """The jobs granted for an early request. The client knows nothing of them, so they can be given back."""
    has_had_jobs: bool = False
    """True once the client has been given a job."""
    is_grant_unused: bool = False
    """True if a grant was kept from the client after it had cancelled. It is then asked for again."""

    @property
    def may_repeat(self) -> bool:
        """False if a job that this worker may have begun must not be delivered again."""
        return self.worker.max_deliveries != 1


@dataclass(slots=True)
class Unsettled:
    """A Settle that has not been applied yet, and the call that waits for it."""

    settle: Settle
    client: int
    call: int
    missed: int
    """The number of tags in the call that named no held job."""
    delay: int
    """The milliseconds for which the rejected jobs are delayed. Unless it is 0, a Postpone is sent."""
    serial: int = 0
    """The serial number of the last Postpone."""
    in_flight: bool = False


def _room(session: Session) -> int:
    """Return the number of further jobs that a worker may hold."""
    if session.uncounted:
        session.uncounted &= session.jobs.keys()
    return session.prefetch - len(session.jobs) + len(session.uncounted)


def notify(
    context: Context,
    client: int,
    notice: WorkNotice,
    *,
    call: int = 0,
    error: CsError = CsError.OK,
    number: int = 0,
    body: bytes = b"",
) -> None:
    """Send a notice to a client."""
    head = WORK_NOTICE.struct.pack(notice, WORK_NOTICE.size + len(body), error, call, number)
    context.event(client, head + body)


class Workers:
    """The sessions of local clients. Their wishes outlast membership changes, and are sent again."""

    def __init__(self, context: Context, replica: Replica) -> None:
        self._context = context
        self._replica = replica
        self.sessions: dict[int, Session] = {}
        """The sessions by client id."""
        self._by_worker: dict[Key, Session] = {}
        self._unsettled: dict[int, Unsettled] = {}
        self._numbers = count(1)
        """Generates tags and the numbers of Settle messages."""
        self._timeouts = Deadlines[int](context, self._on_timer)
        self._early: dict[int, Session] = {}
        """The sessions whose early request has not expired, by client id, oldest first."""
        self._early_alarm: Alarm | None = None
        self._begins = Begins(context, replica, self.sessions)
        self.delivered = 0
        """Counts the jobs that local workers have been given."""
        self._stop_tag = 0
        """The deliveries with lower tags began before the daemon began to stop. It is 0 until then."""
        self.is_closed = False
        """True once the stopping daemon has taken all jobs from its workers. They get no further ones."""

    @property
    def has_unsettled(self) -> bool:
        """True if a local Settle has not been applied yet."""
        return bool(self._unsettled)

    # Requests of clients.

    def add(self, session: Session) -> None:
        self.sessions[session.client] = self._by_worker[session.worker.key] = session

    def remove(self, client: int) -> None:
        """End a departed client's wait, and return its jobs to their queue."""
        session = self.sessions.pop(client, None)
        if session is None:
            return
        del self._by_worker[session.worker.key]
        self._timeouts.cancel(client)
        self._early.pop(client, None)
        if session.has_asked and not session.cancels:
            self._replica.submit(Want(session.worker, 0))
        self._give_back(session)
        self._end_all(session)

    def _end_all(self, session: Session) -> None:
        # A stopping daemon also stops the workers that are its services.
        is_excused = self._stop_tag and session.may_repeat
        outcome = WorkOutcome.UNSEEN if is_excused else WorkOutcome.ABANDONED
        jobs = [job[:2] for job in session.jobs.values()]
        session.jobs.clear()
        self._settle(session.worker, outcome, jobs)

    def want(self, session: Session, call: int) -> None:
        session.want_call = call
        session.turns = session.turns + 1 if self._context.now < session.expected_until else 0
        session.wants, session.is_early, session.expected_until = True, False, -inf
        self._early.pop(session.client, None)
        if session.reserved and session.turns and self._replica.offers(session.worker.name, session.reserved):
            jobs, session.reserved = session.reserved, ()
            self._hand_over(session, jobs)
        elif session.reserved or not session.has_asked:
            self._give_back(session)
            self._ask(session)

    def _ask(self, session: Session) -> None:
        if session.wants and (most := self._begin_asking(session)):
            self._replica.submit(Want(session.worker, most))

    def _begin_asking(self, session: Session) -> int:
        """Return the number of jobs that the caller must ask for, or 0 if it may not ask now."""
        if session.has_asked or self.is_closed or not self._replica.is_available:
            return 0
        room = _room(session)
        session.has_asked = room > 0
        return room

    def uncount(self, session: Session, tags: Sequence[int]) -> None:
        """Let a worker get further jobs while it keeps these."""
        session.uncounted &= session.jobs.keys()
        for tag in tags:
            if tag in session.jobs and len(session.uncounted) < UNCOUNTED_MAX:
                session.uncounted.add(tag)
        self._ask(session)

    def return_skipped(self, session: Session, tags: Sequence[int]) -> None:
        """Fail deliveries that may still be running, and so must not make their jobs dead letters."""
        if not session.may_repeat:
            self.uncount(session, tags)  # the library of 2.1.0 asks for this, and then expects room
            return
        jobs = [job[:2] for tag in tags if (job := session.jobs.pop(tag, None)) is not None]
        self._settle(session.worker._replace(max_deliveries=0, dead_letter=b""), WorkOutcome.ABANDONED, jobs)
        self._ask(session)

    def cancel(self, session: Session, call: int) -> None:
        """End a client's wait. The call is answered after any jobs that were granted meanwhile."""
        session.wants, session.turns = False, 0
        if not session.has_asked:
            self._answer_cancel(session, call)
            return
        if not session.cancels:
            self._replica.submit(Want(session.worker, 0))
        session.cancels.append(call)

    def refuse_want(self, client: int) -> None:
        """Give a client no further jobs, because it has lost its right. It keeps those that it holds."""
        session = self.sessions.get(client)
        if session is None:
            return
        if session.wants:
            notify(self._context, client, WorkNotice.RESULT, call=session.want_call, error=CsError.ACCESS)
        # A grant that is on its way then counts as one for an expired early request, and is given back.
        session.is_early = True
        self._early.pop(client, None)
        self._give_back(session)
        self.cancel(session, 0)

    def _answer_cancel(self, session: Session, call: int) -> None:
        if self.is_closed:
            return  # the answer would mean that the queue is empty, so the client waits for the exit instead
        error = CsError.TRY_AGAIN if self._replica.is_blocked(session.worker.name) else CsError.OK
        notify(self._context, session.client, WorkNotice.RESULT, call=call, error=error)

    def settle(
        self, session: Session, call: int, outcome: WorkOutcome, tags: Sequence[int], delay: int = 0
    ) -> None:
        """End the deliveries with these tags, and answer the call when that has been applied."""
        if self.is_closed:
            return  # an answer would let the worker begin its next prefetched job, which has returned, too
        if self._stop_tag and session.may_repeat and outcome in (WorkOutcome.REJECTED, WorkOutcome.ABANDONED):
            self._excuse(session, tags)
        jobs = [job[:2] for tag in tags if (job := session.jobs.pop(tag, None)) is not None]
        if not jobs:
            notify(self._context, session.client, WorkNotice.RESULT, call=call, number=len(tags))
            return
        most = 0
        if session.wants:
            most = self._begin_asking(session)
        elif outcome is WorkOutcome.DONE and not session.jobs:
            most = self._expect(session)
        self._settle(session.worker, outcome, jobs, session.client, call, len(tags) - len(jobs), most, delay)

    def _settle(
        self,
        worker: Worker,
        outcome: WorkOutcome,
        jobs: Sequence[tuple[bytes, int]],
        client: int = 0,
        call: int = 0,
        missed: int = 0,
        most: int = 0,
        delay: int = 0,
    ) -> None:
        if jobs:
            # `tuple.__new__` saves the constructor's Python call, here and elsewhere on a job's path.
            settle = tuple.__new__(Settle, (next(self._numbers), worker, outcome, jobs, 0))
            unsettled = self._unsettled[settle.number] = Unsettled(settle, client, call, missed, delay)
            self._send(unsettled, most)

    def _send(self, unsettled: Unsettled, most: int = 0) -> None:
        """Send a Settle if that is possible now, and ask for `most` jobs for its worker."""
        replica, settle = self._replica, unsettled.settle
        if replica.is_available and not unsettled.in_flight and not replica.is_paused(settle.worker.name):
            unsettled.in_flight = True
            if most:
                settle, most = tuple.__new__(Settle, (*settle[:-1], most)), 0
            if unsettled.delay:
                unsettled.serial = replica.postpone(settle, unsettled.delay)
            elif settle.outcome is WorkOutcome.ABANDONED and self._has_failed_before(settle):
                replica.fail(settle)
            else:
                replica.submit(settle)
        if most:
            replica.submit(Want(settle.worker, most))

    def _has_failed_before(self, settle: Settle) -> bool:
        return any(job[1] >= FAILURES_TO_MOVE for job in settle.jobs)

    def resume(self) -> None:
        """Send what had to wait for agreement, quorum or durable state."""
        for unsettled in self._unsettled.values():
            self._send(unsettled)
        for session in self.sessions.values():
            self._ask(session)
        self._begins.resume()

    # The daemon's exit.

    def on_leaving(self) -> None:
        self._stop_tag = next(self._numbers)

    def _excuse(self, session: Session, tags: Sequence[int]) -> None:
        """Do not count the failures that the stop may have caused, for example by taking a lock away."""
        for tag in session.jobs.keys() & tags:
            if tag < self._stop_tag:
                job = session.jobs[tag]
                session.jobs[tag] = job._replace(deliveries=job.deliveries - 1)

    def close(self) -> None:
        """Withdraw the workers' requests, and end their deliveries. A second call has no effect."""
        if self.is_closed:
            return
        self.is_closed = True
        for session in self.sessions.values():
            self.cancel(session, 0)
            self._give_back(session)
            self._end_all(session)

    # Early requests, which save a worker in a loop one of its two waits for the ring.

    def _expect(self, session: Session) -> int:
        """Note that a worker has done all its jobs. Return the number of jobs to ask for on its behalf."""
        session.expected_until = self._context.now + EARLY_TIME
        # If this node is lost, the others count a delivery. That must not be a job's only one.
        is_worthwhile = session.turns >= LOOP_MIN and session.may_repeat
        most = self._begin_asking(session) if is_worthwhile else 0
        if most:
            session.is_early, self._early[session.client] = True, session
            if self._early_alarm is None:
                self._early_alarm = self._context.call_later(EARLY_TIME, self._on_early_timer)
        return most

    def _on_early_timer(self) -> None:
        """Undo the early requests of the workers that have left their loops."""
        now, self._early_alarm = self._context.now, None
        for session in list(self._early.values()):
            left = session.expected_until - now
            if left > 1e-6:  # see `_on_timer`
                self._early_alarm = self._context.call_later(left, self._on_early_timer)
                return
            del self._early[session.client]
            self._give_back(session)
            if session.has_asked and not session.cancels:
                self.cancel(session, 0)

    def _give_back(self, session: Session) -> None:
        jobs, session.reserved = session.reserved, ()
        self._settle(session.worker, WorkOutcome.UNSEEN, [(job[IDENT], 0) for job in jobs])

    # Timeouts.

    def extend(self, session: Session, call: int, tag: int, seconds: float, *, may_shorten: bool) -> None:
        """Let a worker hold a job for `seconds` from now. Only this node runs the job's timeout."""
        replica, job, error = self._replica, session.jobs.get(tag), CsError.OK
        if job is not None:
            deadline = max(self._context.now + seconds, -inf if may_shorten else job.deadline)
            session.jobs[tag] = job._replace(deadline=deadline)
            self._start_timer(session, deadline)
            if not replica.is_available or replica.is_incomplete(session.worker.name):
                error = CsError.TRY_AGAIN
            elif not replica.holds.job(session.worker.name, job.ident):
                job = None  # it has been purged
        notify(self._context, session.client, WorkNotice.RESULT, call=call, error=error, number=job is None)

    def _start_timer(self, session: Session, deadline: float) -> None:
        if deadline < session.timer_at:
            session.timer_at = deadline
            self._timeouts.set(min(deadline - self._context.now, LONGEST_WAIT), session.client)

    def _on_timer(self, client: int) -> None:
        session, now = self.sessions[client], self._context.now
        session.timer_at = inf
        # The margin keeps rounding from starting a timer that is due at once, again and again.
        due = [tag for tag, job in session.jobs.items() if job.deadline <= now + 1e-6]
        self._settle(session.worker, WorkOutcome.ABANDONED, [session.jobs[tag][:2] for tag in due])
        self._take_away(session, due)
        self._start_timer(session, min((job.deadline for job in session.jobs.values()), default=inf))
        self._ask(session)

    def _take_away(self, session: Session, tags: Sequence[int]) -> None:
        for tag in tags:
            del session.jobs[tag]
        for at in range(0, len(tags), PREFETCH_MAX):
            notify(
                self._context, session.client, WorkNotice.LOST, body=pack_tags(tags[at : at + PREFETCH_MAX])
            )

    # Reports of the replica.

    def on_granted(self, worker: Worker, jobs: Sequence[bytes]) -> None:
        session = self._by_worker.get(worker.key)
        if session is None or self.is_closed:
            self._settle(worker, WorkOutcome.UNSEEN, [(job[IDENT], 0) for job in jobs])
            return
        session.has_asked = bool(session.cancels)
        if not session.is_early:
            self._hand_over(session, jobs)
            return
        session.reserved = jobs
        if session.client not in self._early:
            self._give_back(session)

    def _hand_over(self, session: Session, jobs: Sequence[bytes]) -> None:
        has_begun = any(map(begun_delivery, jobs))
        if has_begun and self._fail_interrupted(session, jobs):
            return
        session.wants = False
        self.delivered += len(jobs)
        deadline = self._context.now + session.ack_timeout
        parts: list[bytes] = []
        for job in jobs:
            tag, ident, deliveries, data = next(self._numbers), job[IDENT], failures_of(job) + 1, data_of(job)
            if has_begun and begun_delivery(job):
                deliveries += 1
            session.jobs[tag] = tuple.__new__(Delivery, (ident, deliveries, deadline))
            parts += JOB.pack(tag, ident, deliveries, len(data)), data
        if has_begun or not session.has_had_jobs:
            # A job that takes its node down at once is a worker's first one after the restart.
            session.has_had_jobs = True
            self._begins.store(session)
        self._begins.watch()
        call, body = session.want_call, b"".join(parts)
        notify(self._context, session.client, WorkNotice.JOBS, call=call, number=len(jobs), body=body)
        self._start_timer(session, deadline)

    def _fail_interrupted(self, session: Session, jobs: Sequence[bytes]) -> bool:
        """Fail the deliveries that a stop of all nodes has ended, and ask again, if that moves any job."""
        worker = session.worker
        least = min(FAILURES_TO_MOVE, worker.max_deliveries or FAILURES_TO_MOVE)
        failed = {job[IDENT]: number for job in jobs if (number := begun_delivery(job)) >= least}
        if not failed:
            return False
        self._settle(worker, WorkOutcome.ABANDONED, list(failed.items()))
        others = [(job[IDENT], 0) for job in jobs if job[IDENT] not in failed]
        self._settle(worker, WorkOutcome.UNSEEN, others)
        session.is_grant_unused = bool(session.cancels)
        self._ask(session)
        return True

    def on_withdrawn(self, worker: Worker) -> None:
        session = self._by_worker.get(worker.key)
        if session is not None and session.is_grant_unused:
            # The answer to a CANCEL must not say that the queue is empty while it has other jobs.
            session.is_grant_unused = False
            self._replica.submit(Want(session.worker, _room(session)))
            self._replica.submit(Want(session.worker, 0))
        elif session is not None:
            self._end_want(session)
            self._ask(session)

    def _end_want(self, session: Session) -> None:
        for call in session.cancels:
            self._answer_cancel(session, call)
        session.has_asked, session.is_grant_unused, session.cancels = False, False, []

    def on_settled(self, number: int, missed: int | None) -> None:
        unsettled = self._unsettled.get(number)
        if unsettled is None:
            return
        unsettled.in_flight = False
        if missed is None:
            return
        del self._unsettled[number]
        if self._stop_tag and unsettled.settle.worker.max_deliveries == 1:
            self._replica.flush_before_exit(unsettled.settle.worker.name)  # or a dead letter could run again
        if unsettled.delay:
            name, total = unsettled.settle.worker.name, len(unsettled.settle.jobs)
            self._replica.when_final(
                name, unsettled.serial, lambda lost: self._answer_settle(unsettled, total if lost else missed)
            )
        else:
            self._answer_settle(unsettled, missed)

    def _answer_settle(self, unsettled: Unsettled, missed: int) -> None:
        if unsettled.client in self.sessions:
            missed += unsettled.missed
            notify(self._context, unsettled.client, WorkNotice.RESULT, call=unsettled.call, number=missed)

    def on_ring_ended(self) -> None:
        """Forget the messages in flight, which have no effect in the next ring."""
        for session in self.sessions.values():
            self._end_want(session)
            self._give_back(session)
        here = self._context.nodeid  # the node of another worker may come back, and still hold its jobs
        self._unsettled = {
            number: entry
            for number, entry in self._unsettled.items()
            if entry.settle.worker.key.nodeid == here
        }
        for unsettled in self._unsettled.values():
            unsettled.in_flight = False

    def on_agreed(self) -> None:
        """Take away the jobs that local workers have lost, and return those that no worker has any more."""
        holds: dict[Key, set[bytes]] = {}
        for worker, idents in self._replica.holds.by_worker().items():
            holds.setdefault(worker.key, set()).update(idents)
        for session in self.sessions.values():
            held = holds.get(session.worker.key, set())
            self._take_away(session, [tag for tag, job in session.jobs.items() if job.ident not in held])
        for unsettled in list(self._unsettled.values()):
            self._drop_lost_jobs(unsettled, holds.get(unsettled.settle.worker.key, set()))
        self._return_orphans(lambda name: not self._replica.is_incomplete(name))

    def _drop_lost_jobs(self, unsettled: Unsettled, held: set[bytes]) -> None:
        """Limit a waiting Settle to the jobs that its worker still holds.

        A paused queue may grant a lost job to the same worker first. The Settle would then end that new hold.
        """
        settle = unsettled.settle
        jobs = [job for job in settle.jobs if job[0] in held]
        unsettled.missed += len(settle.jobs) - len(jobs)
        unsettled.settle = settle._replace(jobs=jobs)
        if not jobs:
            del self._unsettled[settle.number]
            self._answer_settle(unsettled, 0)

    def on_supplied(self, name: bytes) -> None:
        self._return_orphans(lambda other: other == name)

    def _return_orphans(self, is_meant: Callable[[bytes], bool]) -> None:
        """Return the held jobs of some queues that no worker has, and resume.

        The node with the lowest id does so for the nodes that have left.
        """
        here, present = self._context.nodeid, self._context.members_with(SERVICE)
        known = {
            (pending.settle.worker.key, job[0])
            for pending in self._unsettled.values()
            for job in pending.settle.jobs
        }
        for session in self.sessions.values():
            known.update((session.worker.key, job.ident) for job in session.jobs.values())
        for worker, idents in self._replica.holds.by_worker().items():
            nodeid = worker.key.nodeid
            if is_meant(worker.name) and (nodeid == here or (nodeid not in present and here == min(present))):
                self._abandon(worker, (ident for ident in idents if (worker.key, ident) not in known))
        self.resume()

    def _abandon(self, worker: Worker, idents: Iterable[bytes]) -> None:
        stored = {ident: self._replica.holds.job(worker.name, ident) for ident in idents}  # empty if purged
        jobs = [(ident, failures_of(job) + 1 if job else 0) for ident, job in stored.items()]
        self._settle(worker, WorkOutcome.ABANDONED, jobs)
