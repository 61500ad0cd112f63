"""Background transfer of the remaining delays of durable jobs, which a synchronisation leaves out.

In each ring that begins with such jobs, every member reports whether it has their times. The best-informed
member becomes the source: it sends the times if any member lacks them, and it wakes these jobs until the ring
ends. If no member has all times, the source has those of its journal, and starts the other delays again.

A receiver counts each time from its delivery, so a transfer can lengthen a delay, but cannot shorten it.

1. A node keeps its own times through a merge only if its durable state is up to date, and no other such
   partition has a higher `MovesEntry`. After the synchronisation, each member sends `DelayStatus`.
2. The source is the lowest member that has all times. It sends `Delays` messages after its contents, and then
   an end mark. A receiver that has a time from its journal takes the earlier one. It keeps the time of a job
   that was delayed in this ring, because the message may predate that delay.
3. If no member has all times, the source is a member with all contents and the most times. It starts the
   other delays once durable state is writable, and wakes none of those jobs before its end mark.
4. A ring change ends the transfer, and the next ring begins again. A member that has all times delays its
   shutdown until a staying member has them.

If no member has a complete durable state, the snapshots have all times, and neither message is sent. A member
that has reported all times sends the snapshot of its origin, even if another has a lower id. Any other
sender gives the stored delay for a job whose time it lacks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from enum import Enum, auto
from math import ceil

from aisexec.services.base.part_sender import PartSender
from aisexec.services.base.replicas import Replicas
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Context
from aisexec.services.data.msg import codec
from aisexec.services.data.msg import messages as m
from aisexec.services.data.msg._message_list import MessageList
from aisexec.services.data.msg.items import content_of
from aisexec.services.data.msg.merge_delays import ident_runs
from aisexec.services.data.msg.persistence import Persistence
from aisexec.services.data.msg.queue import DELAYED, Queue
from aisexec.services.data.msg.table import Table
from aisexec.services.data.msg.work.jobs import delay_of
from aisexec_ipc.layouts.msg_work import DELAY_MAX


class Phase(Enum):
    """The progress of the transfer in one ring."""

    REPORTING = auto()
    """At least one member's status is missing, so the source is unknown."""
    WAITING = auto()
    """This node must start the delays again. Until it may change durable state, a better source may join."""
    SENDING = auto()
    FINISHED = auto()


class DelayTransfer:
    """Gives every member the times at which the delayed jobs of durable queues are due."""

    on_may_wake: Callable[[], None]
    """Called when the result of `waker` may have changed."""

    def __init__(
        self, context: Context, table: Table, sender: PartSender, persistence: Persistence | None
    ) -> None:
        self._context = context
        self._table = table
        self._sender = sender
        self._persistence = persistence
        self._ring_seq = 0
        self._phase = Phase.FINISHED
        self._queues: dict[Key, Queue] = {}
        """The durable queues that had delayed jobs when the ring began. All members have the same keys."""
        self._statuses: dict[int, m.DelayStatus] = {}
        self._source = 0
        self._renewed: set[bytes] = set()
        """The jobs that were delayed in this ring while this node lacked times, by identity."""

    def on_activated(self, ring_seq: int) -> None:
        """Begin a new ring, whose table has just been installed."""
        self._ring_seq = ring_seq
        self._queues = {}
        self._statuses = {}
        self._source = 0
        self._renewed = set()
        for key, queue in self._table.queues.items():
            if not (queue.durable and queue.is_work_queue and queue.areas[DELAYED].messages):
                queue.has_times = True
            else:
                self._queues[key] = queue
        self._phase = Phase.REPORTING if self._queues else Phase.FINISHED

    def on_ring_ended(self) -> None:
        """Ignore the rest of the transfer. The next ring chooses a source again."""
        self._ring_seq = 0

    def report(self) -> None:
        """Send this node's status, if the ring needs it."""
        if self._phase is Phase.REPORTING:
            is_complete = self._persistence is None or self._persistence.is_complete
            known = sum(len(queue.due) for queue in self._queues.values())
            status = m.DelayStatus(self._ring_seq, self._has_times, is_complete, known)
            self._sender.enqueue(iter([[codec.pack_delay_status(status)]]))

    @property
    def _has_times(self) -> bool:
        return all(queue.has_times for queue in self._queues.values())

    @property
    def informed(self) -> frozenset[int]:
        """The members that have reported that they have all times. Nodes that stay together agree on them."""
        return frozenset(nodeid for nodeid, status in self._statuses.items() if status.has_times)

    def waker(self, queue: Queue) -> int:
        """Return the member that ends the delays of a queue, or 0 if none may do so yet.

        The result never changes from one member to another within a ring. A late Wake from the first member
        could otherwise end a delay that has begun since.
        """
        if queue.key not in self._queues:
            return min(self._context.members_with(m.SERVICE))
        if self._phase is Phase.REPORTING:
            return 0
        return self._source if self._phase is Phase.FINISHED or self._statuses[self._source].has_times else 0

    def replicas(self) -> Iterator[Replicas]:
        """Tell a shutdown which members have the times, and which may still lack them."""
        if self._phase is not Phase.FINISHED and self._has_times:
            holders = self.informed | {self._context.nodeid}
            yield Replicas("queues", holders, self._context.members_with(m.SERVICE) - holders)

    # Delivered messages.

    def on_status(self, nodeid: int, message: bytes) -> None:
        """Note a member's status. The last one decides the source."""
        status = codec.unpack_delay_status(message)
        if status.ring_seq != self._ring_seq or self._phase is not Phase.REPORTING:
            return
        members = self._context.members_with(m.SERVICE)
        if nodeid in members:
            self._statuses[nodeid] = status
        if members <= self._statuses.keys():
            self._choose_source()
        if nodeid == self._context.nodeid:
            self._sender.on_delivered()

    def _choose_source(self) -> None:
        statuses, informed = self._statuses, self.informed
        if informed:
            self._source = min(informed)
        else:  # only the contents have the stored delays
            self._source = max(sorted(statuses), key=lambda n: (statuses[n].is_complete, statuses[n].known))
        if len(informed) == len(statuses):
            self._phase = Phase.FINISHED
        else:
            self._phase = Phase.WAITING if self._source == self._context.nodeid else Phase.SENDING
            self.resume()
        self.on_may_wake()

    def on_delays(self, nodeid: int, message: bytes) -> None:
        """Note the times in a part of the transfer."""
        ring_seq, entries = codec.unpack_delays(message)
        if ring_seq != self._ring_seq or self._phase is not Phase.SENDING or nodeid != self._source:
            return
        for entry in entries:
            if isinstance(entry, m.DelaysEntry):
                self._note(entry)
            elif isinstance(entry, m.EndEntry):
                self._finish()
        if nodeid == self._context.nodeid:
            self._sender.on_delivered()

    def on_delayed(self, ident: bytes) -> None:
        """Note a delay that begins while this node lacks times. A part that is on its way may predate it."""
        if self._phase is not Phase.FINISHED:
            self._renewed.add(ident)

    def _note(self, entry: m.DelaysEntry) -> None:
        queue, now = self._queues.get(entry.queue), self._context.now
        if queue is not None and not queue.has_times and queue.areas[DELAYED].messages:
            due, renewed = queue.due, self._renewed
            for ident, left in m.DELAY.iter_unpack(entry.delays):
                time = now + (left if left < DELAY_MAX else DELAY_MAX) / 1000
                # Neither time is early, but one from the journal is late by this node's absence.
                if due.setdefault(ident, time) > time and ident not in renewed:
                    due[ident] = time

    def _finish(self) -> None:
        self._phase = Phase.FINISHED
        self._renewed = set()
        for queue in self._queues.values():
            if not queue.has_times and self._persistence is not None:
                self._persistence.on_times_received(queue)
            queue.has_times = True
        self.on_may_wake()

    # The source.

    def resume(self) -> None:
        """Begin to send if this node is the source, and has the times or may start the delays again."""
        is_writable = self._persistence is None or self._persistence.is_writable
        if self._phase is Phase.WAITING and self._ring_seq and (self._has_times or is_writable):
            self._phase = Phase.SENDING
            self._sender.enqueue(self._parts(self._ring_seq))

    def _parts(self, ring_seq: int) -> Iterator[Sequence[bytes]]:
        for queue in self._queues.values():
            for entry in self._entries(queue):
                yield [codec.pack_delays(ring_seq, entry)]
        yield [codec.pack_delays(ring_seq, m.EndEntry())]

    def _entries(self, queue: Queue) -> Iterator[m.DelaysEntry]:
        """Yield the times of a queue's jobs. The queue may change between two entries."""
        # A Wake moves other jobs to new positions, so only a copy of the list shows each job once.
        jobs, due = MessageList(queue.areas[DELAYED].messages), queue.due
        for start, idents in ident_runs(jobs):
            if queue.due is not due:
                break  # the queue was purged or deleted
            now = self._context.now
            if not queue.has_times:  # this node wakes no job yet, so all of these are still delayed
                for ident, job in zip(idents, jobs.between(start, start + len(idents)), strict=True):
                    if content_of(job):
                        due.setdefault(ident, now + delay_of(job) / 1000)
            packed = [
                m.DELAY.pack(ident, ceil(1000 * (time - now)) if time > now else 0)
                for ident, time in zip(idents, due.get_many(idents), strict=True)
                if time is not None
            ]
            yield m.DelaysEntry(queue.key, b"".join(packed))
        self._context.slices.free(jobs)
