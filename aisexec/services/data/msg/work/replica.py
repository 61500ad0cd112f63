"""The replicated state machine of work queues.

In each ring the members first agree on the holds. A member says hello once it has quorum, and the newest
record among the hellos replaces all others. Until every member has said hello, no node sends another message.
A queue whose contents are being transferred takes new jobs, but its jobs and holds do not change.

Holds change only in the regular configuration. The records of two nodes that part are therefore prefixes of
one history, and the longer one has every grant that any worker has received.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Protocol

from aisexec.services.base.outbox import Outbox
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Context
from aisexec.services.data.msg.items import IDENT, size_of
from aisexec.services.data.msg.messages import SERVICE
from aisexec.services.data.msg.persistence import Answer, Persistence
from aisexec.services.data.msg.queue import WORK_QUEUE, Queue
from aisexec.services.data.msg.table import Moves, Table
from aisexec.services.data.msg.transfer import Transfer
from aisexec.services.data.msg.work import messages as m
from aisexec.services.data.msg.work.confirmations import Confirmations
from aisexec.services.data.msg.work.delays import Delays
from aisexec.services.data.msg.work.holds import Holds, has_room
from aisexec.services.data.msg.work.jobs import PRIORITY, failures_of, stored_jobs, work_queue
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import PRIORITIES, MsgAttributes, MsgCreationFlag
from aisexec_ipc.layouts.msg_work import PREFETCH_MAX
from aisexec_ipc.layouts.sa import TIME_END


class LocalWorkers(Protocol):
    """What the state machine reports to the workers on this node."""

    def on_agreed(self) -> None:
        """Handle the members' agreement on the holds in a new ring."""

    def on_supplied(self, name: bytes) -> None:
        """Handle the end of the transfer of a queue's contents, if it follows the agreement."""

    def on_granted(self, worker: m.Worker, jobs: Sequence[bytes]) -> None:
        """Handle a grant to a local worker."""

    def on_withdrawn(self, worker: m.Worker) -> None:
        """Handle the end of a local worker's wait for jobs."""

    def on_settled(self, number: int, missed: int | None) -> None:
        """Handle a local Settle. `missed` counts the jobs that were not held; None if it was not applied."""


class Replica:
    """Applies the messages about work queues on one node."""

    workers: LocalWorkers
    on_result: Callable[[int, CsError, int], None]
    """Called once a local Declare, Put or Requeue is final, with its serial number, result and moved jobs."""

    def __init__(
        self,
        context: Context,
        table: Table,
        outbox: Outbox,
        transfer: Transfer,
        persistence: Persistence | None,
        waker: Callable[[Queue], int],
    ) -> None:
        """`waker` returns the member that ends the delays of a queue."""
        self._context = context
        self._waker = waker
        self._table = table
        self._outbox = outbox
        self._transfer = transfer
        self._persistence = persistence
        self.holds = Holds(table, self._changed, partial(self._jobs_changed, is_awaited=False))
        self.delays = Delays(context, table, self._may_wake, self.submit)
        self._confirmations = Confirmations(persistence, partial(self.submit, safe=True))
        self.ring_seq = 0
        """The ring whose messages are applied; 0 from a regular configuration until it is synchronised."""
        self.is_agreed = False
        """True from the last member's hello until the next transitional configuration."""
        self._agreed_in = self._changes = 0
        """The version of this node's record of holds."""
        self._is_needed = self._has_said_hello = False
        self._hellos: dict[int, list[m.Hello]] = {}

    @property
    def has_quorum(self) -> bool:
        return self._context.quorate or not self._context.options.votequorum

    @property
    def is_available(self) -> bool:
        """True if this node may send messages for its clients."""
        return self.is_agreed and self.has_quorum and not self._outbox.closed

    def _may_wake(self, name: bytes) -> bool:
        if not self.is_available or self.is_paused(name):
            return False
        queue = self._table.names.get(name)
        return queue is not None and self._context.nodeid == self._waker(queue)

    def is_blocked(self, name: bytes) -> bool:
        """Return whether the queue of this name is durable and may not change now."""
        return self._persistence is not None and self._persistence.blocks(self._table.names.get(name))

    def is_durable(self, name: bytes) -> bool:
        queue = self._table.names.get(name)
        return queue is not None and queue.durable

    def is_incomplete(self, name: bytes) -> bool:
        """Return whether a member may still have placeholders in the queue of this name."""
        return name in self._transfer.donors

    def is_paused(self, name: bytes) -> bool:
        """Return whether the jobs of a queue may be neither granted nor moved now."""
        if name in self._transfer.donors:
            return True
        queue, persistence = self._table.names.get(name), self._persistence
        return queue is not None and queue.durable and persistence is not None and persistence.blocks(queue)

    def on_supplied(self, name: bytes) -> None:
        """Resume a queue whose contents all members now have."""
        if self.is_agreed:
            self.workers.on_supplied(name)
            self.dispatch(name)
            self.delays.watch(name)

    def offers(self, name: bytes, jobs: Sequence[bytes]) -> bool:
        """Return whether a worker may still be given jobs that it holds. A purge may have removed them."""
        if not self.is_available or self.is_paused(name):
            return False
        return all(self.holds.job(name, job[IDENT]) for job in jobs)

    def submit(self, message: m.WorkMessage, *, safe: bool = False) -> None:
        self._outbox.submit([m.pack(self.ring_seq, message)], safe=safe)

    def postpone(self, settle: m.Settle, delay: int) -> int:
        """Submit a Postpone, and return its serial number."""
        serial = self._outbox.next_serial()
        self.submit(m.Postpone(serial, delay, settle))
        return serial

    def fail(self, settle: m.Settle) -> None:
        """Submit a Fail."""
        self.submit(m.Fail(self._outbox.next_serial(), settle))

    def flush_before_exit(self, name: bytes) -> None:
        """Let the daemon's exit wait until the local disk has the changes of a durable queue."""
        if self._persistence is not None and self.is_durable(name):
            self._persistence.flush_before_exit()

    def when_final(self, name: bytes, serial: int, answer: Answer) -> None:
        """Call `answer` when no failure can undo the local operation that has just changed a queue."""
        self._confirmations.wait(self._table.names.get(name), serial, answer)

    # Agreement on the holds.

    def on_configuration(self, *, transitional: bool) -> None:
        self.is_agreed = False
        self.delays.stop()
        if not transitional:
            self.ring_seq = 0

    def on_activated(self, ring_seq: int) -> None:
        """Begin a new ring, whose table has just been installed."""
        self.ring_seq, self._hellos, self._has_said_hello = ring_seq, {}, False
        self._is_needed = any(queue.is_work_queue for queue in self._table)

    def say_hello(self, *, is_needed: bool = False) -> None:
        """Send this node's record of holds, if work queues are in use and the ring is ready for them."""
        self._is_needed |= is_needed
        is_ready = self._table.synchronised and self.has_quorum
        if self._is_needed and is_ready and not self._has_said_hello:
            self._has_said_hello, version = True, m.Version(self._agreed_in, self._changes)
            now = self._context.now
            for worker, idents in self.holds.by_worker().items():
                ages = [max(0, int(1000 * (now - self.holds.since(worker.name, ident)))) for ident in idents]
                for at in range(0, len(idents), PREFETCH_MAX):
                    part = slice(at, at + PREFETCH_MAX)
                    self.submit(m.Hello(version, worker, idents[part], ages[part]))
            self.submit(m.Hello(version, None, (), ()))

    def _on_hello(self, nodeid: int, hello: m.Hello) -> None:
        self._hellos.setdefault(nodeid, []).append(hello)
        self.say_hello(is_needed=True)
        complete = {node: parts for node, parts in self._hellos.items() if parts[-1].worker is None}
        if self._context.members_with(SERVICE) <= complete.keys():
            newest = max(complete, key=lambda node: (complete[node][-1].version, node))
            self.holds.install(self._holds_in(complete[newest]))
            was_left_out = complete[newest][-1].version.ring_seq != self._agreed_in
            self.is_agreed, self._agreed_in, self._changes, self._hellos = True, self.ring_seq, 0, {}
            self._confirmations.on_agreed(was_left_out=was_left_out)
            self.delays.resume()
            self.workers.on_agreed()

    def _holds_in(self, hellos: Iterable[m.Hello]) -> Iterator[tuple[m.Worker, bytes, float]]:
        """Yield the worker, the job and the time of the grant for each hold in a member's record."""
        now = self._context.now
        for _, worker, idents, ages in hellos:
            if worker is None:
                continue
            for ident, age in zip(idents, ages, strict=True):
                yield worker, ident, now - age / 1000

    # Delivered messages.

    def apply(self, nodeid: int, ring_seq: int, message: m.WorkMessage) -> None:
        """Apply a message from `nodeid` that was made for the ring `ring_seq`."""
        is_current = ring_seq == self.ring_seq != 0
        if isinstance(message, (m.Put, m.Declare)):
            # These also count in the transitional configuration, because another node may have applied them
            # in the regular one, and a merge would take a job that is missing here for acknowledged.
            self._add(nodeid, message, is_current=is_current)
        elif not is_current or not self._table.synchronised:
            self._ignore(nodeid, message, is_current=is_current)
        elif isinstance(message, m.Hello):
            if not self.is_agreed:
                self._on_hello(nodeid, message)
        elif not self.is_agreed:
            self._ignore(nodeid, message, is_current=True)
        elif isinstance(message, m.Settle):
            self._settle(nodeid, message)
        elif isinstance(message, m.Want):
            self.holds.want(*message)
            if not message.most and nodeid == self._context.nodeid:
                self.workers.on_withdrawn(message.worker)
            self.dispatch(message.worker.name)
        elif isinstance(message, m.Postpone):
            self._postpone(Key(nodeid, message.serial), message)
        elif isinstance(message, m.Fail):
            self._fail(Key(nodeid, message.serial), message.settle)
        elif isinstance(message, m.Begin):
            if not self.is_paused(message.worker.name):
                self.holds.begin(message)
        elif isinstance(message, m.Wake):
            self._wake(message)
        elif isinstance(message, m.Requeue):
            self._requeue(Key(nodeid, message.serial), message)
        elif nodeid == self._context.nodeid:
            self._confirmations.on_confirmed(message)

    def _ignore(self, nodeid: int, message: m.WorkMessage, *, is_current: bool) -> None:
        """Skip a message that has come too late for its ring."""
        if is_current and isinstance(message, (m.Postpone, m.Fail, m.Requeue)):
            # Its sender may have applied it, and a later Put would make a merge assume the same of this node.
            self._table.refuse(Key(nodeid, message.serial))
        if isinstance(message, m.Requeue) and nodeid == self._context.nodeid:
            self.on_result(message.serial, CsError.TRY_AGAIN, 0)

    def _count_move(self) -> None:
        ring_seq, number = self._table.moves
        self._table.moves = Moves(self.ring_seq, number + 1 if ring_seq == self.ring_seq else 1)

    def _postpone(self, key: Key, postpone: m.Postpone) -> None:
        self._table.record(*key)
        self._count_move()
        self._settle(key.nodeid, postpone.settle, partial(self.delays.add, key, postpone.delay))

    def _fail(self, key: Key, settle: m.Settle) -> None:
        def append(queue: Queue, job: bytes) -> None:
            # `Holds.settle` has set the count from the message, so all members compute the same delay.
            if delay := settle.worker.backoff(failures_of(job)):
                self.delays.add(key, delay, queue, job)
            else:
                self._table.add(queue, key, PRIORITY, job, size_of(job))

        self._table.record(*key)
        self._count_move()
        self._settle(key.nodeid, settle, append)

    def _wake(self, wake: m.Wake) -> None:
        queue, was_applied = work_queue(self._table, wake.name), False
        if queue is not None and not self.is_paused(wake.name) and self.delays.wake(queue, wake):
            was_applied = True
            self._count_move()
            self._changed(queue)
            self.dispatch(wake.name)
        self.delays.on_delivered(wake, was_applied=was_applied)

    def _requeue(self, key: Key, requeue: m.Requeue) -> None:
        self._table.record(*key)
        error, moved = self._move_back(key, requeue)
        if key.nodeid != self._context.nodeid:
            return

        def answer(lost: bool) -> None:
            self.on_result(key.serial, CsError.TRY_AGAIN if lost else error, moved)

        if moved:
            self.when_final(requeue.name, key.serial, answer)
        else:
            answer(False)

    def _move_back(self, key: Key, requeue: m.Requeue) -> tuple[CsError, int]:
        queue, dead = work_queue(self._table, requeue.name), work_queue(self._table, requeue.dead_letter)
        if queue is None or dead is None:
            return CsError.NOT_EXIST, 0
        if queue is dead or queue.durable != dead.durable:
            return CsError.BAD_OPERATION, 0  # a merge must keep or undo both ends of the move
        if self.is_paused(requeue.name) or self.is_paused(requeue.dead_letter):
            return CsError.TRY_AGAIN, 0
        moved = self.holds.requeue(key, dead, queue, requeue.most)
        if moved is None:
            return CsError.QUEUE_FULL, 0
        if moved:
            self._count_move()
            if queue.durable and self._persistence is not None:
                self._persistence.changed(queue, dead)
            self.dispatch(requeue.name)
        return CsError.OK, moved

    def _settle(
        self, nodeid: int, settle: m.Settle, append: Callable[[Queue, bytes], None] | None = None
    ) -> None:
        worker, missed = settle.worker, None
        if not self.is_paused(worker.name):
            missed = self.holds.settle(settle, append)
            self._changes += 1
        if settle.most:
            self.holds.want(worker, settle.most)
        if nodeid == self._context.nodeid:
            self.workers.on_settled(settle.number, missed)
        self.dispatch(worker.name)
        if worker.dead_letter:
            self.dispatch(worker.dead_letter)

    def dispatch(self, name: bytes) -> None:
        """Grant the free jobs of a queue to its waiting workers."""
        line = self.holds.lines.get(name)
        queue = work_queue(self._table, name) if line is not None and line.wants else None
        if queue is None or not queue.areas[PRIORITY].messages:
            return
        if self.is_agreed and not self.is_paused(name):
            for worker, jobs in self.holds.grant(queue, self._context.now):
                self._changes += 1
                if worker.key.nodeid == self._context.nodeid:
                    self.workers.on_granted(worker, jobs)

    def dispatch_all(self) -> None:
        for name in list(self.holds.lines):
            self.dispatch(name)

    def _add(self, nodeid: int, message: m.Put | m.Declare, *, is_current: bool) -> None:
        key = tuple.__new__(Key, (nodeid, message.serial))  # the constructor is a Python call
        error = CsError.TRY_AGAIN
        if is_current:
            error = self._put(key, message) if isinstance(message, m.Put) else self._declare(key, message)
            self.dispatch(message.name)
        if nodeid != self._context.nodeid:
            return
        queue = self._table.names.get(message.name)
        if error is CsError.OK and self._persistence is not None and queue is not None and queue.durable:
            # A change that a merge has discarded can be repeated: at worst a job is queued twice.
            self._persistence.wait(
                key.serial, lambda lost: self.on_result(key.serial, CsError.TRY_AGAIN if lost else error, 0)
            )
        else:
            self.on_result(key.serial, error, 0)

    def _put(self, first: Key, put: m.Put) -> CsError:
        table, sizes = self._table, put.sizes
        last = first
        table.record(*first)
        if len(sizes) > 1:
            last = Key(first.nodeid, first.serial + len(sizes) - 1)
            table.record(*last)
        queue = work_queue(table, put.name)
        if queue is None:
            error = CsError.NOT_EXIST
        elif queue.durable and self.is_blocked(put.name):
            error = CsError.TRY_AGAIN
        elif table.synchronised and not has_room(queue, len(sizes), sum(sizes)):
            error = CsError.QUEUE_FULL
        else:
            jobs = stored_jobs(first, put.time, sizes, put.batch)
            if put.delay:
                for job in jobs:
                    self.delays.add(last, put.delay, queue, job)
                self._changed(queue)
            else:
                for job, size in zip(jobs, sizes, strict=True):
                    table.add(queue, last, PRIORITY, job, size)
                if queue.durable:
                    self._jobs_changed(queue, is_awaited=True)
            return CsError.OK
        for serial in range(first.serial, last.serial + 1):
            table.refuse(Key(first.nodeid, serial))
        return error

    def _declare(self, key: Key, declare: m.Declare) -> CsError:
        table, persistence = self._table, self._persistence
        names = [name for name in (declare.name, declare.dead_letter) if name]
        table.record(*key)
        table.record(key.nodeid, key.serial + 1)
        if any(name in table.names and work_queue(table, name) is None for name in names):
            return CsError.EXIST
        durable = declare.durable or any(name in table.names and table.names[name].durable for name in names)
        if durable and (persistence is None or not persistence.is_writable):
            return CsError.TRY_AGAIN
        sizes = tuple(declare.capacity * (priority == PRIORITY) for priority in range(PRIORITIES))
        attributes = MsgAttributes(sizes, TIME_END, int(MsgCreationFlag.PERSISTENT) | WORK_QUEUE)
        for serial, name in enumerate(names, key.serial):
            queue = table.declare(name, Key(key.nodeid, serial), attributes, declare.time)
            if queue is None:
                return CsError.NO_RESOURCES
            if durable and not queue.durable:
                queue.durable = table.has_durable = True
                self._changed(queue)
        if durable and persistence is not None:
            persistence.hurry()
        return CsError.OK

    def _changed(self, queue: Queue) -> None:
        if queue.durable and self._persistence is not None:
            self._persistence.changed(queue)

    def _jobs_changed(self, queue: Queue, *, is_awaited: bool) -> None:
        if queue.durable and self._persistence is not None:
            self._persistence.area_changed(queue, PRIORITY, is_awaited=is_awaited)
