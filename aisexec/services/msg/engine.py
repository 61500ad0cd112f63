"""The message service: queues that keep messages until somebody reads them (SA Forum B.03.01).

All nodes have the same queues with the same messages, which operations in the total order change.  What is
promised when nodes are lost, part and meet: docs/operating/queues.md.  Who does what:

    requests, queries, tracking     what programs ask for
    reading, asking                 messages and replies on their way to them
    table, queue, groups            who gets a message
    merge, sides, gathering         what all come to when nodes meet
    transfer                        bringing nodes what they lack
    expiry                          queues that nobody opens
    keeping, records                what outlives a power cut
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import ClassVar, Final, cast

from aisexec.services.base import AnomalyError, Client, Context, Message, Request, Service
from aisexec.services.durable.engine import Durable
from aisexec.services.evt.engine import Evt
from aisexec.services.exchange import STATE_HEAD, Exchange, Origin, State, unpack_state
from aisexec.services.messages import exec_id
from aisexec.services.msg.capacity import Capacity, Publisher
from aisexec.services.msg.entries import (
    FOLLOWS_UNIONS,
    SHARES_STORED,
    TELLS_LIVES,
    Entry,
    entries,
    is_complete,
    unpack_entries,
)
from aisexec.services.msg.expiry import Expiry
from aisexec.services.msg.keeping import Answer, Keeping
from aisexec.services.msg.limits import MSG_UNSENT_BYTES_MAX, MSG_UNSENT_MAX, read_limits
from aisexec.services.msg.merge import Merger
from aisexec.services.msg.messages import (
    MSG_OP,
    MSG_SEND,
    MSG_STORED,
    MSG_TAKEN,
    SERVICE,
    STORED_AT,
    Epoch,
    Function,
    MsgOp,
    attributes_in,
    names_in,
    unpack_taken,
)
from aisexec.services.msg.queries import oldest
from aisexec.services.msg.queue import Queue
from aisexec.services.msg.requests import Requests
from aisexec.services.msg.sides import Side
from aisexec.services.msg.table import Asked, Table
from aisexec.services.msg.transfer import MSG_CONTENTS, Lacked, Transfer, contents_in
from aisexec.services.options import ExecutiveOptions
from aisexec.services.outbox import Outbox
from aisexec.services.serials import Key
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import MSG_THRESHOLDS, PRIORITIES, SERVICE_NAME, MsgOpenFlag
from aisexec_ipc.layouts.sa import TIME_END

STEPS_PER_VISIT: Final = 4
"""Of a merge, each with as many messages as an entry names, between two visits of the token."""

PID_MAX: Final = 2**32 - 1

_send_head = MSG_SEND.struct.unpack_from


class Msg(Service):
    """The engine of one node."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec message service B.03.01"
    subsystem: ClassVar[str] = "MSG"
    socket: ClassVar[str | None] = SERVICE_NAME
    syncs: ClassVar[bool] = True

    def __init__(
        self, context: Context, publisher: Publisher | None = None, durable: Durable | None = None
    ) -> None:
        super().__init__(context)
        self._capacity = Capacity(context, publisher)
        self.table = Table()
        self.table.breaking = True
        self._outbox = Outbox(context, MSG_UNSENT_MAX, MSG_UNSENT_BYTES_MAX)
        self.calls = Requests(context, self.table, self._outbox, read_limits(context.map))
        self._keeping: Keeping | None = None
        """None: nothing can be durable."""
        if durable is not None:
            self._keeping = self.calls.keeping = Keeping(
                context, self.table, durable, self.calls.reading.serve_all
            )
            self.calls.reading.may_take = lambda queue: not self._refuses(queue)
            self.calls.reading.wait_for_disks = self._tell_reader_later
        self._expiry = Expiry(context, self.table, self._order_expiry)
        self._transfer = Transfer(context, lambda: self.table.queues)
        self._ring_seq = 0
        self._epoch = Epoch(0, 0)
        """Of those who had the same queues when they were in step last."""
        self._lacking: dict[int, int] = {}
        """Nodes to which messages are yet to be brought, each with the lowest of those who lack the same."""
        self._to_send: Sequence[Lacked] = ()
        self._merger: Merger | None = None
        self._steps: Iterator[None] | None = None
        """What it has yet to do."""
        self._exchange = self._new_exchange(Origin(0, context.nodeid))
        self._said_taken = False
        self._agreed_anew = False
        """Nodes have agreed since programs were served last."""
        self._garbled: frozenset[int] = frozenset()
        """Nodes of which not all could be understood: what was counts."""

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        """It says on an event channel when queues are nearly full."""
        durable = cast("Durable | None", others.get(Durable.id))
        return cls(context, cast("Evt", others[Evt.id]), durable)

    def counters(self) -> Mapping[str, int]:
        """Statistics by name."""
        table, calls = self.table, self.calls
        return {
            "queues": len(table.queues),
            "groups": len(table.groups),
            "messages": table.messages,
            "bytes": table.bytes,
            "messages_incomplete": table.absent,
            "oldest_s": self._oldest(),
            "sent": calls.sent,
            "full": calls.full,
            "read": calls.reading.read,
            "waiting_readers": calls.reading.waiting,
            "replies_too_late": calls.late,
            "bytes_sent_to_joined_nodes": self._transfer.bytes_sent,
        }

    def _oldest(self) -> int:
        """For how many seconds the message has waited that has waited longest."""
        sent = min(filter(None, map(oldest, self.table.queues.values())), default=0)
        return max(0, self.context.wall_time - sent) // 10**9 if sent else 0

    def start(self) -> None:
        """The configuration is in the map."""
        self._read_configuration()

    def reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Other limits; it may wait for quorum now, or not any more."""
        self._read_configuration()
        self.quorum_changed()

    def _read_configuration(self) -> None:
        map = self.context.map
        self.calls.limits = read_limits(map)
        self.calls.safe = map.text("msg.guarantee") == "safe"
        self.calls.reading.removes_first = map.text("msg.removal") == "first"

    # ------------------------------------------------------------- clients

    def requests(self) -> Mapping[int, Request]:
        """Library calls by id."""
        return self.calls.handlers()

    def connected(self, client: Client) -> None:
        """A program has connected."""
        self.calls.connected(client)

    def disconnected(self, client: Client) -> None:
        """A program has gone."""
        self.calls.disconnected(client)

    # ------------------------------------------------------------- executive messages

    def messages(self) -> Mapping[int, Message]:
        """By function number."""
        handlers: dict[Function, Callable[[Key, MsgOp, bytes], tuple[CsError, int] | CsError | None]] = {
            Function.OPEN: self._open,
            Function.CLOSE: self._close,
            Function.RETENTION: self._retention,
            Function.UNLINK: self._unlink,
            Function.THRESHOLDS: self._thresholds,
            Function.PURGE: self._purge,
            Function.GROUP_CREATE: self._group_create,
            Function.GROUP_INSERT: self._group_insert,
            Function.GROUP_REMOVE: self._group_remove,
            Function.GROUP_DELETE: self._group_delete,
            Function.GIVE_UP: self._give_up,
            Function.EXPIRE: self._expire,
            Function.COMPLETE: self._complete,
        }
        table = {int(number): Message(self._operation(one), MSG_OP.size) for number, one in handlers.items()}
        table[Function.SEND] = Message(self._send, MSG_SEND.size)
        table[Function.REPLY] = Message(self._reply, MSG_SEND.size)
        table[Function.TAKEN] = Message(self._taken, MSG_TAKEN.size)
        table[Function.CONTENTS] = Message(self._contents, MSG_CONTENTS.size)
        table[Function.STATE] = Message(self._state, STATE_HEAD.size)
        return table

    def _operation(
        self, handler: Callable[[Key, MsgOp, bytes], tuple[CsError, int] | CsError | None]
    ) -> Callable[[int, bytes], None]:
        """The node whose program asked for it answers; None: it is answered already, or by nobody."""

        def handle(nodeid: int, message: bytes) -> None:
            op = MSG_OP.unpack(message)
            self.table.saw(nodeid, op.serial)
            changes = self._changes
            outcome = handler(Key(nodeid, op.serial), op, message)
            self._tell()
            if outcome is not None and nodeid == self.context.nodeid:
                error, number = outcome if isinstance(outcome, tuple) else (outcome, 0)
                self._answer(
                    changes,
                    op.serial,
                    lambda lost: self.calls.done(op.serial, CsError.TIMEOUT if lost else error, number),
                )

        return handle

    # What is durable.

    def _refuses(self, queue: Queue | None) -> bool:
        """It is durable, and does not change now."""
        return queue is not None and queue.durable and self._keeping is not None and not self._keeping.goes_on

    def _changed(self, queue: Queue) -> None:
        """Something that is to outlive a power cut."""
        if queue.durable and self._keeping is not None:
            self._keeping.changed(queue)

    @property
    def _changes(self) -> int:
        return 0 if self._keeping is None else self._keeping.changes

    def _answer(self, changes: int, serial: int, answer: Answer) -> None:
        """When all is there for good that has changed.  changes: how many there were before."""
        if self._keeping is None or self._keeping.changes == changes:
            answer(False)
        else:
            self._keeping.wait(serial, answer)

    def _tell_reader_later(self, serial: int) -> None:
        """When the removal that this operation has told is there for good."""
        reading = self.calls.reading
        if self._keeping is None:
            reading.told(serial)
        else:
            self._keeping.wait(serial, lambda lost: None if lost else reading.told(serial))

    def _tell(self) -> None:
        """What has become of groups, and of room in queues."""
        if self.table.changes:
            self.calls.tracking.tell(self.table.take_changes())
        if self.table.crossed:
            crossed, self.table.crossed = self.table.crossed, []
            self._capacity.tell(crossed)

    def _open(self, key: Key, op: MsgOp, message: bytes) -> None:
        name, _ = names_in(message, op)
        if op.about > PID_MAX:
            raise AnomalyError(f"process {op.about}")
        durable, known = op.detail & MsgOpenFlag.DURABLE, self.table.names.get(name)
        error, queue, changes = CsError.TRY_AGAIN, None, self._changes
        waits = self._keeping is not None and (not self._keeping.goes_on or self._is_on_its_way(known))
        if not self._refuses(known) and not (durable and waits):
            error, queue = self.table.open(
                name, key, attributes_in(message, op), op.detail, op.about, op.time
            )
        if queue is not None and durable and (not queue.durable or op.detail & MsgOpenFlag.EMPTY):
            queue.durable = self.table.has_durable = True
            self._changed(queue)
        self._tell()
        if key.nodeid == self.context.nodeid:
            self._answer(
                changes,
                key.serial,
                lambda lost: self.calls.opened(
                    key.serial, CsError.TIMEOUT if lost else error, None if lost else queue
                ),
            )

    def _is_on_its_way(self, queue: Queue | None) -> bool:
        """Then it cannot become durable: a node that lacks messages has said that its disk has all."""
        becomes = queue is not None and not queue.durable
        return becomes and bool(self._lacking) and self._rules >= FOLLOWS_UNIONS

    def _close(self, key: Key, op: MsgOp, message: bytes) -> CsError:
        queue = self.table.close(Key(key.nodeid, op.about), op.time, self.context.now)
        if queue is not None:
            self._expiry.watch(queue)
        return CsError.OK

    def _retention(self, key: Key, op: MsgOp, message: bytes) -> CsError:
        queue = self.table.opened.get(Key(key.nodeid, op.about))
        if queue is None:
            return CsError.BAD_HANDLE
        if queue.persistent or not queue.linked:
            return CsError.BAD_OPERATION
        if self._refuses(queue):
            return CsError.TRY_AGAIN
        queue.retention = op.number
        self._changed(queue)
        return CsError.OK

    def _order_expiry(self, queue: Queue) -> None:
        """Not kept: it is ordered again as long as it is due."""
        if self._outbox.closed or self._refuses(queue):
            return
        self.calls.order(
            Function.EXPIRE, about=queue.key.serial, nodeid=queue.key.nodeid, number=queue.close_time
        )

    def _expire(self, key: Key, op: MsgOp, message: bytes) -> None:
        queue = self.table.queues.get(Key(op.nodeid, op.about))
        if queue is None or self._refuses(queue):
            return
        if queue.linked and queue.opener is None and queue.close_time == op.number:
            self.table.expire(queue)
            self._changed(queue)

    def _unlink(self, key: Key, op: MsgOp, message: bytes) -> CsError:
        queue = self.table.names.get(names_in(message, op)[0])
        if queue is None:
            return CsError.NOT_EXIST
        if self._refuses(queue):
            return CsError.TRY_AGAIN
        self.table.unlink(queue)
        self._changed(queue)
        return CsError.OK

    def _thresholds(self, key: Key, op: MsgOp, message: bytes) -> CsError:
        queue = self.table.opened.get(Key(key.nodeid, op.about))
        if queue is None:
            return CsError.BAD_HANDLE
        if self._refuses(queue):
            return CsError.TRY_AGAIN
        self.table.set_thresholds(queue, MSG_THRESHOLDS.unpack(message, MSG_OP.size))
        self._changed(queue)
        return CsError.OK

    def _purge(self, key: Key, op: MsgOp, message: bytes) -> tuple[CsError, int]:
        queue = self.table.names.get(names_in(message, op)[0])
        if queue is None:
            return CsError.NOT_EXIST, 0
        if self._refuses(queue):
            return CsError.TRY_AGAIN, 0
        purged = self.table.purge(queue)
        self._changed(queue)
        return CsError.OK, purged

    def _group_create(self, key: Key, op: MsgOp, message: bytes) -> CsError:
        return self.table.create_group(names_in(message, op)[0], key, op.detail)

    def _group_insert(self, key: Key, op: MsgOp, message: bytes) -> CsError:
        return self.table.insert(*names_in(message, op), key, op.detail)

    def _group_remove(self, key: Key, op: MsgOp, message: bytes) -> CsError:
        name, member = names_in(message, op)
        group, queue = self.table.groups.get(name), self.table.names.get(member)
        if group is None or queue is None or queue.key not in group.members:
            return CsError.NOT_EXIST
        self.table.remove(group, queue)
        return CsError.OK

    def _group_delete(self, key: Key, op: MsgOp, message: bytes) -> CsError:
        name, _ = names_in(message, op)
        error = self.table.delete_group(name)
        if error is CsError.OK:
            self._tell()
            self.calls.tracking.group_is_gone(name)
        return error

    def _give_up(self, key: Key, op: MsgOp, message: bytes) -> None:
        if self.table.asked.pop(op.about, None) is not None and key.nodeid == self.context.nodeid:
            self.calls.asking.end(op.about, CsError.TIMEOUT)

    # Messages.

    def _send(self, nodeid: int, message: bytes) -> None:
        _, _, room, most, name_size, sender_id, _, serial, sender, *about = _send_head(message)
        _, _, size, sender_size, priority, _ = about
        end = len(message) - name_size
        if sender != nodeid or priority >= PRIORITIES or MSG_SEND.size + sender_size + size != end:
            raise AnomalyError(f"message of {size} bytes and priority {priority}, sent by node {sender}")
        table = self.table
        table.saw(nodeid, serial)
        keeping = self._keeping if table.has_durable else None
        changes = 0 if keeping is None else keeping.changes
        if keeping is not None and not keeping.goes_on and table.is_durable(message[end:]):
            if nodeid == self.context.nodeid:
                self.calls.done(serial, CsError.TRY_AGAIN)
            return
        error, queues = table.send(
            message[end:], Key(nodeid, serial), priority, message[STORED_AT:end], size, most
        )
        if error is CsError.QUEUE_FULL:
            table.refuse(Key(nodeid, serial))
        if sender_id and queues:
            table.asked[sender_id] = Asked(nodeid, room)
        for queue in queues:
            if queue.durable:
                self._changed(queue)
            self.calls.reading.arrived(queue)
        if table.crossed:
            self._tell()
        if nodeid == self.context.nodeid:
            if keeping is None or changes == keeping.changes:
                self.calls.done(serial, error)
            else:
                self._answer(
                    changes, serial, lambda lost: self.calls.done(serial, CsError.TIMEOUT if lost else error)
                )

    def _reply(self, nodeid: int, message: bytes) -> None:
        stored = message[STORED_AT:]
        head = MSG_STORED.unpack(stored)
        self.table.saw(nodeid, head.serial)
        asked = self.table.asked.get(head.sender_id)
        error = CsError.OK
        if asked is None:
            error = CsError.NOT_EXIST
        else:
            fits = head.message.data_size <= asked.room
            error = CsError.OK if fits else CsError.NO_SPACE
            del self.table.asked[head.sender_id]
            if asked.nodeid == self.context.nodeid:
                answer = MSG_STORED.pack(head._replace(sender_id=0)) + stored[MSG_STORED.size :]
                self.calls.asking.end(head.sender_id, error, answer if fits else b"", head.message)
                if not fits:
                    # Nodes before 1.0 go on waiting for a shorter one.
                    self.calls.asking.give_up(head.sender_id)
        if nodeid == self.context.nodeid:
            self.calls.done(head.serial, error)

    def _taken(self, nodeid: int, message: bytes) -> None:
        """Programs of a node have got messages."""
        head = MSG_TAKEN.unpack(message)
        counts, changes = (head.epoch_seq, head.epoch_nodeid) == self.calls.reading.epoch, self._changes
        if counts:
            if head.serial:
                self.table.saw(nodeid, head.serial)
            for taken in unpack_taken(message):
                queue = self.table.queues.get(taken.queue)
                if queue is not None:
                    self.table.take(queue, taken.upto)
                    self._changed(queue)
        if self.table.crossed:
            self._tell()
        if nodeid != self.context.nodeid or not counts:
            return
        reading = self.calls.reading
        if self.table.breaking or not reading.removes_first or changes == self._changes:
            reading.told(0 if self.table.breaking else head.serial)
        else:
            reading.told(0)
            self._tell_reader_later(head.serial)

    def _contents(self, nodeid: int, message: bytes) -> None:
        """Messages that this node may lack."""
        if MSG_CONTENTS.unpack(message).ring_seq == self._ring_seq:
            for queue, priority, place, stored in contents_in(message):
                self.table.fill(queue, priority, place, stored)
        self.calls.reading.serve_all(is_complete=not self.table.absent)
        if self._keeping is not None and not self.table.absent:
            self._keeping.complete()
        if nodeid == self.context.nodeid:
            self._transfer.delivered()
        self._look_whether_complete()

    def _look_whether_complete(self) -> None:
        here = self.context.nodeid
        if here in self._lacking and not self.table.absent and not self._outbox.closed:
            self.calls.order(Function.COMPLETE, about=self._ring_seq)

    def _complete(self, key: Key, op: MsgOp, message: bytes) -> None:
        """A node has all messages."""
        if op.about == self._ring_seq:
            self._lacking.pop(key.nodeid, None)
            self._answer_safe_ones()

    def _answer_safe_ones(self) -> None:
        """A part that waits says nothing of what it may be alone to have."""
        if not self._lacking and not self._outbox.closed:
            self.calls.all_have_all()

    # ------------------------------------------------------------- synchronisation

    def configuration(self, change: Configuration) -> None:
        """From the transitional one on members may get different messages."""
        self.table.breaking = True
        if self._keeping is not None:
            self._keeping.stop()

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        """Nothing is read until the nodes have agreed."""
        self._outbox.closed = self.calls.reading.paused = True
        self._transfer.stop()
        self._said_taken = False
        self._garbled = frozenset()
        self._merger = self._steps = None
        self._ring_seq = ring_id.seq
        here, along = (
            self.context.nodeid,
            {*trans, self.context.nodeid} if self._epoch.ring_seq else set[int](),
        )
        self.calls.reading.epoch = Epoch(self._epoch.ring_seq, min(along, default=here))
        self.calls.reading.put_back()
        # Those who lack messages have the same queues as the others, and do not know the same.
        alike = {nodeid for nodeid in along if self._lacking.get(nodeid) == self._lacking.get(here)}
        self._exchange = self._new_exchange(Origin(self._epoch.ring_seq, min(alike, default=here)))

    def _new_exchange(self, origin: Origin) -> Exchange[Entry]:
        state = State(self._ring_seq, SHARES_STORED, self.context.wall_time, origin)
        return Exchange(
            self.context.nodeid,
            exec_id(SERVICE, Function.STATE),
            state,
            lambda: entries(self.table, self.context.now, lives=self._all_tell_lives),
            unpack_entries,
        )

    @property
    def _rules(self) -> int:
        """Those that all know, when they have said so; others than msg say there what they know of quorum."""
        return min((state.quorate_ring for state in self._exchange.heard.values()), default=SHARES_STORED)

    @property
    def _all_tell_lives(self) -> bool:
        return self._rules >= TELLS_LIVES

    def sync_process(self) -> bool:
        """Say what programs here have read, then what we know."""
        if not self._said_taken:
            self._said_taken = self.calls.reading.tell_all()
        if not self._said_taken:
            return False
        if self._steps is None:
            if not self._exchange.speak(self.context.members_with(SERVICE), self.context.multicast):
                return False
            versions = self._exchange.versions()
            if len(versions) == 1:
                return True
            if not all(is_complete(one.entries) or one.members & self._garbled for one in versions):
                return False
            sides = list(map(Side, versions))
            sources = frozenset[int]() if self._keeping is None else self._keeping.sources
            for side in sides:
                side.counts = not sources or not sources.isdisjoint(side.members)
                side.has_newest = bool(sources) and side.counts and self._rules >= SHARES_STORED
            self._merger = Merger(sides, self.table, self.context.nodeid, self.context.now, self._rules)
            self._steps = self._merger.steps()
        return all(next(self._steps, self) is self for _ in range(STEPS_PER_VISIT))

    def _state(self, nodeid: int, message: bytes) -> None:
        if nodeid not in self.context.members_with(SERVICE):
            raise AnomalyError("queues of a node that takes no part")
        if unpack_state(message)[0].quorate_ring < SHARES_STORED:
            self.context.refuse_outdated(nodeid)
            return
        try:
            self._exchange.hear(nodeid, message)
        except AnomalyError:
            self._garbled |= {nodeid}
            raise

    def sync_activate(self) -> None:
        """Everybody has heard the same."""
        context, table = self.context, self.table
        groups = self.calls.tracking.groups()
        self._to_send = ()
        if self._merger is not None:
            if self._all_tell_lives:
                self.calls.reading.give_up(self._merger.was_read)
            self._merger.take_over()
            if self._keeping is not None and not self._merger.is_source:
                self._keeping.give_up(self._merger.counting_saw)
            self._to_send, self._lacking = self._merger.to_send, self._merger.lacking
            self._merger = self._steps = None
        elif self._lacking:
            table.give_up_absent()
            self._lacking = {}
        present = context.members_with(SERVICE)
        table.keep(present, min(self._exchange.latest, TIME_END), context.now)
        self._epoch = self.calls.reading.epoch = Epoch(self._ring_seq, 0)
        self._agreed_anew = True
        self._expiry.present = present
        if context.nodeid in (lives := table.lives):
            self._outbox.skip_serials(lives[context.nodeid][-1].last)
        table.take_changes()
        table.crossed = []
        self.calls.tracking.compare(groups)

    def synchronised(self) -> None:
        """Go on."""
        self.table.breaking = False
        self._expiry.watch_all()
        self.quorum_changed()
        self._transfer.start(self._to_send, self._ring_seq)

    @property
    def _waits(self) -> bool:
        """For quorum."""
        context = self.context
        if context.quorate or not context.options.votequorum:
            return False
        return context.map.text("msg.partition") == "wait"

    def quorum_changed(self) -> None:
        """With `partition: wait` a part without quorum does nothing."""
        if self.table.breaking:
            return
        if self._waits:
            self._outbox.closed = self.calls.reading.paused = True
        elif self._outbox.closed:
            self._outbox.closed = False
            if self._agreed_anew:
                self.calls.reading.resume()
            else:
                self.calls.reading.serve_again()
            self._agreed_anew = False
            self._outbox.flush()
            self._answer_safe_ones()
            self._look_whether_complete()

    # ------------------------------------------------------------- the send queue

    @property
    def wants_token(self) -> bool:
        """Something waits for room in the send queue."""
        return self._outbox.waits_for_room or self._transfer.waits_for_room

    def token_passed(self) -> None:
        """There may be room again."""
        if self._outbox.waits_for_room:
            self._outbox.flush()
        if self._transfer.waits_for_room:
            self._transfer.go_on()
