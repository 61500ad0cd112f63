"""The message service (SA Forum B.03.01): replicated queues that keep messages until a client reads them.

Every node has all queues and messages, and changes them by operations in the total order.
The package's docstring describes the protocol. The modules are:

    requests, queries, tracking, connection         requests of local clients
    held_requests, recall, results                  their wait for quorum, and their answers
    reading, reader, request_reply, capacity        delivery of messages, replies and notifications
    messages, codec                                 what nodes multicast, and its encoding
    operations, table, queue, groups, items         the replicated state machine
    sync, snapshot, partitions, incarnations        the state exchange after a membership change
    refusals                                        the refused messages, which a merge must know
    blocks                                          the search for messages that all members have
    merge, merge_messages, merge_delays, transfer   the merge rules, and the transfer of missing contents
    delay_transfer                                  the transfer of the remaining delays of durable jobs
    written_times, time_keeper                      the times of delayed jobs in the journal
    expiry                                          retention times of closed queues
    persistence, records, written, rollback         durable queues
    work                                            work queues, whose messages are acknowledged

corosync nodes in the cluster ignore the queues. <!-- promise: msg-corosync-unaffected --> A joining node
learns all queues before it serves clients, and fetches the messages that it lacks in the background.
<!-- promise: msg-join --> If a sender's node crashes, its message is either in all replicas of the queue or
in none. <!-- promise: msg-atomic-send -->
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence, Set
from enum import Enum, auto
from functools import partial
from typing import ClassVar, cast

from aisexec.config.types.options import ExecutiveOptions
from aisexec.services.base.exchange import STATE_HEAD, Origin
from aisexec.services.base.exit import ExitWait, Reason, Stage
from aisexec.services.base.lease import configured_lease
from aisexec.services.base.outbox import Outbox
from aisexec.services.base.quorum_wait import QuorumWait
from aisexec.services.base.replicas import Replicas
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Client, Context, Message, Pipeline, Request, Service
from aisexec.services.data.evt.engine import Evt
from aisexec.services.data.msg import codec
from aisexec.services.data.msg.capacity import Capacity
from aisexec.services.data.msg.codec import Function
from aisexec.services.data.msg.delay_transfer import DelayTransfer
from aisexec.services.data.msg.expiry import Expiry
from aisexec.services.data.msg.limits import MSG_UNSENT_BYTES_MAX, MSG_UNSENT_MAX, read_limits
from aisexec.services.data.msg.messages import SERVICE, CancelReply, Close, Complete, Epoch, Expire
from aisexec.services.data.msg.operations import Operations
from aisexec.services.data.msg.persistence import Persistence
from aisexec.services.data.msg.queries import oldest
from aisexec.services.data.msg.queue import Queue
from aisexec.services.data.msg.recall import Recall
from aisexec.services.data.msg.requests import Requests
from aisexec.services.data.msg.rollback import roll_back
from aisexec.services.data.msg.sync import Sync
from aisexec.services.data.msg.table import Table
from aisexec.services.data.msg.transfer import Missing, Transfer
from aisexec.services.data.msg.withdrawal import end_waits
from aisexec.services.data.msg.work import messages as work_messages
from aisexec.services.data.msg.work.replica import Replica
from aisexec.services.data.msg.work.requests import WorkRequests
from aisexec.services.durable.engine import Durable
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.layouts.msg import SERVICE_NAME


class Mode(Enum):
    """The operating mode of the message service. Clients' sends and reads proceed only in SERVING."""

    SYNCHRONISING = auto()
    ACTIVATED = auto()
    """The table is synchronised, but reading has not resumed. The node may be waiting for quorum."""
    SERVING = auto()
    SUSPENDED = auto()
    """Quorum was lost without a membership change, and `partition: wait` is set."""


class Msg(Service):
    """The message service on one node."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec message service B.03.01"
    subsystem: ClassVar[str] = "MSG"
    socket: ClassVar[str | None] = SERVICE_NAME
    syncs: ClassVar[bool] = True

    def __init__(
        self,
        context: Context,
        publisher: Evt | None = None,
        durable: Durable | None = None,
        ledger: Ledger | None = None,
    ) -> None:
        super().__init__(context)
        self.table = table = Table(context.slices.free)
        table.synchronised = False
        self._outbox = Outbox(context, MSG_UNSENT_MAX, MSG_UNSENT_BYTES_MAX)
        self.calls = calls = Requests(context, table, self._outbox, read_limits(context.map))
        self._persistence: Persistence | None = None
        if durable is not None:
            self._persistence = Persistence(context, table, durable, self._on_writable)
            self._persistence.install_queues = self._install_queues
            self._persistence.time_out = calls.results.time_out
        calls.persistence = calls.reading.persistence = self._persistence
        self._expiry = Expiry(context, table, self._submit_expiry)
        self._transfer = Transfer(context, table)
        capacity = Capacity(context, publisher)
        self._times = times = DelayTransfer(context, table, self._transfer, self._persistence)
        work = Replica(context, table, self._outbox, self._transfer, self._persistence, times.waker)
        self.work = work
        times.on_may_wake = work.delays.resume
        work.delays.on_delayed = times.on_delayed
        self._work_calls = WorkRequests(context, table, self._outbox, calls, work)
        self._operations = Operations(context, table, calls, self._expiry, self._transfer, capacity, work)
        self._mode = Mode.SYNCHRONISING
        self._quorum_wait = QuorumWait(
            context,
            lambda: configured_lease(context) if ledger is None else ledger.decision.lease,
            self._follow_quorum,
        )
        self._recall = Recall(context, calls.results)
        self._needs_quorum = True
        """True with `partition: wait`."""
        self._synchronised_ring = 0
        """The sequence number of the ring in which this node last completed a synchronisation."""
        self._to_send: Sequence[Missing] = ()
        self._sync = self._new_sync(0, Origin(0, context.nodeid))

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        """Create the service. It needs the event service for capacity notifications."""
        durable = cast("Durable | None", others.get(Durable.id))
        return cls(context, cast("Evt", others[Evt.id]), durable, cast("Ledger", others[Ledger.id]))

    def _on_writable(self) -> None:
        """Resume the readers and workers of durable queues."""
        self.calls.reading.serve_all()
        self.work.dispatch_all()
        self._times.resume()
        self.work.delays.resume()
        self._work_calls.workers.resume()

    def _install_queues(self, loaded: Sequence[Queue]) -> None:
        """Replace the durable queues by those of the journal. The table then has an origin of its own."""
        groups = self.calls.tracking.groups()
        roll_back(self.table, loaded)
        self.calls.reading.forget_replaced(self.table.queues)
        self.calls.tracking.compare(groups)
        self._synchronised_ring = 0

    @property
    def is_absent(self) -> bool:
        return self._persistence is not None and self._persistence.is_absent

    @property
    def _holds_calls(self) -> bool:
        """True if a local call is unanswered while the node waits for quorum, or for message contents."""
        transfer, calls = self._transfer, self.calls
        if calls.held or calls.reading.has_waiting:
            return True
        is_paused = self._mode is not Mode.SERVING or not self.work.has_quorum
        is_held_up = is_paused or bool(transfer.lacking or transfer.donors)
        return is_held_up and (calls.results.has_unanswered or self._work_calls.has_unanswered)

    @property
    def waited_until(self) -> float:
        """Report the held and the refused calls. A wait for a message or a job ends by its own timeout."""
        return self.calls.waits.until(is_waiting=self._holds_calls)

    def _note_wait(self) -> None:
        """Remember that calls are held. Call this before a step that can release them."""
        if self._holds_calls:
            self.calls.waits.note_wait()

    def replicas(self) -> Iterator[Replicas]:
        if self.table.queues or self.table.groups:
            lacking = self._transfer.lacking
            # After a merge, each old partition may have contents that the others lack.
            own = lacking.get(self.context.nodeid)
            receivers = {nodeid for nodeid, partition in lacking.items() if partition != own}
            yield Replicas("queues", self.context.members_with(SERVICE) - receivers, receivers)
            yield from self._times.replicas()

    def advance_exit(self, stage: Stage) -> None:
        if stage is Stage.RETURNING:
            self._work_calls.workers.close()

    def exit_waits(self, stage: Stage) -> Iterator[ExitWait]:
        is_writing_times = self._persistence is not None and self._persistence.time_keeper.is_checking
        if stage is Stage.PREPARING and is_writing_times:
            yield ExitWait(Reason.JOB_TIMES)
        if stage is Stage.RETURNING and self.work.has_quorum and self._work_calls.has_unfinished:
            yield ExitWait(Reason.JOBS)

    def on_leaving(self) -> bool:
        self._work_calls.workers.on_leaving()
        if self._persistence is not None:
            self._persistence.time_keeper.on_leaving()
        return False

    def counters(self) -> Mapping[str, int]:
        table, calls, workers = self.table, self.calls, self._work_calls.workers
        return {
            "queues": len(table.queues),
            "groups": len(table.groups),
            "messages": table.messages,
            "bytes": table.bytes,
            "messages_incomplete": table.absent,
            "oldest_s": self._oldest(),
            "sent": calls.sent,
            "full": calls.results.full,
            "dropped": calls.results.dropped,
            "read": calls.reading.read + workers.delivered,
            "waiting_readers": calls.reading.waiting
            + sum(session.wants for session in workers.sessions.values()),
            "replies_too_late": calls.results.late,
            "bytes_sent_to_joined_nodes": self._transfer.bytes_sent,
        }

    def _oldest(self) -> int:
        """Return the age of the oldest queued message in seconds."""
        sent = min(filter(None, map(oldest, self.table.queues.values())), default=0)
        return max(0, self.context.wall_time - sent) // 10**9 if sent else 0

    def start(self) -> None:
        self._read_configuration()

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Read the settings again. A change of msg.partition can start or end a wait for quorum."""
        self._read_configuration()
        self._follow_quorum()

    def _read_configuration(self) -> None:
        map = self.context.map
        self.calls.limits = read_limits(map)
        self.calls.results.safe = map.text("msg.guarantee") != "agreed"
        self._needs_quorum = map.text("msg.partition") != "go"
        self.calls.reading.removes_first = map.text("msg.removal") == "first"

    # ------------------------------------------------------------- clients

    def requests(self) -> Mapping[int, Request]:
        return {**self.calls.handlers(), **self._work_calls.handlers()}

    def take_pipelines(self) -> Mapping[int, Pipeline]:
        """Count no calls for waiting connections, or the token would wait for one reader as if for two."""
        waiters, self.calls.waiters = self.calls.waiters, {}
        return waiters

    def on_connected(self, client: Client) -> None:
        self.calls.connected(client)

    def on_access_withdrawn(self, client: Client, allowed: Set[int]) -> None:
        end_waits(self.context, self.calls, self._work_calls.workers, client.id)

    def on_disconnected(self, client: Client) -> None:
        self.calls.disconnected(client)
        self._work_calls.workers.remove(client.id)

    # ------------------------------------------------------------- executive messages

    def messages(self) -> Mapping[int, Message]:
        handlers: dict[int, Message] = {
            function: Message(partial(self._on_operation, function), codec.MSG_OP.size)
            for function in Function
            if function <= Function.COMPLETE
        }
        handlers[Function.SEND] = Message(self._on_send, codec.MSG_SEND.size)
        handlers[Function.REPLY] = Message(self._on_reply, codec.MSG_SEND.size)
        handlers[Function.TAKEN] = Message(self._on_taken, codec.MSG_TAKEN.size)
        handlers[Function.CONTENTS] = Message(self._on_contents, codec.MSG_CONTENTS.size)
        handlers[Function.SUPPLIED] = Message(self._on_supplied, codec.MSG_CONTENTS.size)
        handlers[Function.DELAY_STATUS] = Message(self._times.on_status, codec.DELAY_STATUS_SIZE)
        handlers[Function.DELAYS] = Message(self._times.on_delays, codec.MSG_CONTENTS.size)
        handlers[Function.BLOCKS] = Message(self._on_block_list, codec.MSG_CONTENTS.size)
        handlers[Function.RECALL] = Message(self._recall.on_message, codec.RECALL_SIZE)
        handlers[Function.STATE] = Message(self._on_state, STATE_HEAD.size)
        for function in work_messages.Function:
            handlers[function] = Message(partial(self._on_work, function), work_messages.WORK_HEAD.size)
        return handlers

    def _on_work(self, function: work_messages.Function, nodeid: int, message: bytes) -> None:
        ring_seq, decoded = work_messages.unpack(function, message)
        self._operations.on_work(nodeid, ring_seq, decoded)
        self._work_calls.confirm()

    def _on_operation(self, function: Function, nodeid: int, message: bytes) -> None:
        serial, time = codec.unpack_stamp(message)
        self.table.record(nodeid, serial)
        operation = codec.unpack_operation(function, message)
        if not isinstance(operation, Complete):
            if isinstance(operation, Close | CancelReply) or not self._recall.discards(nodeid, serial):
                self._operations.apply(Key(nodeid, serial), time, operation)
        elif operation.ring_seq == self._sync.ring_seq:
            self._note_wait()
            self._transfer.lacking.pop(nodeid, None)
            self._release_results()
            self.work.say_hello()

    def _on_send(self, nodeid: int, message: bytes) -> None:
        send = codec.unpack_send(nodeid, message)
        if not (self._recall.upto and self._recall.discards(nodeid, send.serial)):
            self._operations.on_send(nodeid, send)

    def _on_reply(self, nodeid: int, message: bytes) -> None:
        reply = codec.unpack_reply(message)
        if not self._recall.discards(nodeid, reply.head.serial):
            self._operations.on_reply(nodeid, reply)

    def _on_taken(self, nodeid: int, message: bytes) -> None:
        self._operations.on_taken(nodeid, codec.unpack_taken(message))

    def _on_contents(self, nodeid: int, message: bytes) -> None:
        """Replace placeholders with transferred messages, and serve the readers waiting for them."""
        ring_seq, contents = codec.unpack_contents(message)
        if ring_seq == self._sync.ring_seq and self.table.absent:
            for content in contents:
                self.table.fill(*content)
        self._on_transfer_part(nodeid)

    def _on_transfer_part(self, nodeid: int) -> None:
        """Continue after a message of a transfer. Any can be the last, because clients remove the rest."""
        self.calls.reading.serve_all(is_complete=not self.table.absent)
        if self._persistence is not None and not self.table.absent:
            self._persistence.on_transfer_complete()
        if nodeid == self.context.nodeid:
            self._transfer.on_delivered()
        self._announce_if_complete()

    def _on_supplied(self, nodeid: int, message: bytes) -> None:
        ring_seq, name = codec.unpack_supplied(message)
        if ring_seq != self._sync.ring_seq:
            return
        if donors := self._transfer.donors.get(name):
            self._note_wait()
            donors.discard(nodeid)
            if not donors:
                del self._transfer.donors[name]
                self.work.on_supplied(name)
                self._work_calls.confirm()
        self._on_transfer_part(nodeid)

    def _announce_if_complete(self) -> None:
        lacked = self.context.nodeid in self._transfer.lacking
        if lacked and not self.table.absent and not self._outbox.closed:
            self.calls.submit(Complete(self._sync.ring_seq))

    def _release_results(self) -> None:
        """Send the delayed results to clients, if all members have all messages and this node is serving."""
        if not self._transfer.lacking and self._mode is Mode.SERVING:
            self.calls.results.release_delayed()

    def _submit_expiry(self, queue: Queue) -> None:
        """Multicast a queue's expiry, if possible now. The expiry timer retries until the queue is gone."""
        is_kept = self._operations.is_blocked(queue) or queue.is_kept_by_messages
        if self._mode is Mode.SERVING and not is_kept:
            self.calls.submit(Expire(queue.key, queue.close_time))

    # ------------------------------------------------------------- synchronisation

    def on_ring_lost(self) -> None:
        """Store the journal's clock, because the next ring may lack the quorum for any write."""
        if self._persistence is not None:
            self._persistence.time_keeper.write_clock()

    def on_configuration(self, change: Configuration) -> None:
        self.table.synchronised = False
        self._quorum_wait.on_configuration()
        self._times.on_ring_ended()
        self.work.on_configuration(transitional=change.transitional)
        self._work_calls.workers.on_ring_ended()
        if self._persistence is not None:
            self._persistence.stop()

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        self._mode = Mode.SYNCHRONISING
        self._outbox.closed = self.calls.reading.paused = True
        self._transfer.stop()
        here, old_ring, lacking = self.context.nodeid, self._synchronised_ring, self._transfer.lacking
        along = {*trans, here} if old_ring else {here}
        self.calls.reading.epoch = Epoch(old_ring, min(along))
        self.calls.reading.put_back()
        if self._needs_quorum and self._quorum_wait.is_too_late:
            self._recall.note_expiry()
        self._recall.begin(ring_id.seq)
        # Nodes that lack different message contents count as separate partitions in the merge.
        alike = {nodeid for nodeid in along if lacking.get(nodeid) == lacking.get(here)}
        self._sync = self._new_sync(ring_id.seq, Origin(old_ring, min(alike)))

    def _new_sync(self, ring_seq: int, origin: Origin) -> Sync:
        reading, with_times = self.calls.reading, self._times.informed
        return Sync(self.context, self.table, reading, self._persistence, ring_seq, origin, with_times)

    def sync_process(self) -> bool:
        return self._recall.announce() and self._sync.process()

    def _on_state(self, nodeid: int, message: bytes) -> None:
        self._sync.on_state(nodeid, message)

    def _on_block_list(self, nodeid: int, message: bytes) -> None:
        self._sync.on_block_list(nodeid, message)

    def sync_activate(self) -> None:
        """Install the merged table, and close the queues of departed nodes."""
        context, table = self.context, self.table
        groups = self.calls.tracking.groups()
        self._to_send, self._transfer.donors = (), {}
        if merger := self._sync.take_merger():
            self.calls.reading.mark_read_elsewhere(merger.was_read)
            merger.install()
            if self._persistence is not None and not merger.is_authoritative:
                self._persistence.on_replaced(merger.authority_applied)
            self._to_send, self._transfer.lacking = merger.to_send, merger.lacking
            self._transfer.donors = merger.donors
        elif self._transfer.lacking:
            # All members lack the same contents, so none of them can supply any.
            table.mark_absent_lost()
            self._transfer.lacking = {}
        present = context.members_with(SERVICE)
        table.drop_departed(present, self._sync.wall_time, context.now)
        self._synchronised_ring = self._sync.ring_seq
        self.calls.reading.epoch = Epoch(self._sync.ring_seq, 0)
        self._mode = Mode.ACTIVATED
        self._times.on_activated(self._sync.ring_seq)
        self.work.on_activated(self._sync.ring_seq)
        self._expiry.present = present
        if ranges := table.incarnations.get(context.nodeid):
            self._outbox.skip_serials(ranges[-1].last)
        table.take_changes()
        table.crossed = []
        self.calls.tracking.compare(groups)

    def on_synchronised(self) -> None:
        """Resume serving clients if quorum allows, and start sending message contents that others lack."""
        self.table.synchronised = True
        self._expiry.watch_all()
        self._times.report()
        self._quorum_wait.on_synchronised()
        self._follow_quorum()
        self._transfer.start(self._to_send, self._sync.ring_seq)

    # ------------------------------------------------------------- quorum

    @property
    def _waits_for_quorum(self) -> bool:
        return self._needs_quorum and self._quorum_wait.is_waiting

    def on_quorum_changed(self) -> None:
        self._quorum_wait.on_quorum_changed()
        self._follow_quorum()

    def _follow_quorum(self) -> None:
        """Hold, refuse or resume the changes of clients. Closes and removals are sent without quorum, too."""
        calls, waits = self.calls, self._waits_for_quorum
        has_expired = waits and self._quorum_wait.has_expired
        self._note_wait()
        if has_expired:
            self._recall.note_expiry()
            calls.end_waits()
        elif waits and not self.context.quorate:
            calls.held.hold()
            calls.reading.hold()
        if not self.table.synchronised:
            return
        self._outbox.closed = False
        calls.results.waits_for_quorum = waits
        if not waits:
            self._serve()
        elif self._mode is Mode.SERVING:
            self._mode, calls.reading.paused = Mode.SUSPENDED, True
        elif has_expired and self._mode is Mode.ACTIVATED:
            calls.reading.refuse_put_back()
        self._outbox.flush()
        self._announce_if_complete()
        self._work_calls.resume()

    def _serve(self) -> None:
        """Resume reading, and continue the calls that have waited."""
        calls, mode = self.calls, self._mode
        self._mode = Mode.SERVING
        calls.reading.release()
        if mode is Mode.ACTIVATED:
            calls.reading.resume()
        elif mode is not Mode.SERVING:
            calls.reading.unpause()
        self._release_results()
        calls.held.release()

    # ------------------------------------------------------------- the send queue

    @property
    def wants_token(self) -> bool:
        return self._outbox.waits_for_room or self._transfer.waits_for_room

    def on_token_passed(self) -> None:
        if self._outbox.waits_for_room:
            self._outbox.flush()
        if self._transfer.waits_for_room:
            self._transfer.send_next()
