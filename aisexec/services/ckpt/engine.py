"""The checkpoint service: data of programs, the same on all nodes (SA Forum B.01.01).

What is promised: docs/operating/checkpoints.md.

Every change is an operation in the total order, which all nodes carry out; the node whose program asked for
it then answers.  Questions are answered from the node's own copy.  Who does what:

    ckpt_requests, ckpt_queries             what programs ask for
    ckpt_outbox                             operations on their way
    ckpt_ops, ckpt_registry                 what operations do
    ckpt_expiry                             clocks
    ckpt_sync, ckpt_merge, ckpt_adoption    agreement after a ring change
    ckpt_quorum                             what counts most in it
    ckpt_transfer, ckpt_receiver            bringing nodes up to date
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import ClassVar, cast

from aisexec.services.base import AnomalyError, Client, Context, Message, Request, Service
from aisexec.services.ckpt._overwrites import OverwriteMessages, OverwriteRequests
from aisexec.services.ckpt._reads import ReadRequests
from aisexec.services.ckpt.adoption import adopt
from aisexec.services.ckpt.expiry import Expiry, expired_mark
from aisexec.services.ckpt.heads import Head, all_heads
from aisexec.services.ckpt.keeping import Keeping, is_on_its_way
from aisexec.services.ckpt.limits import CKPT_CONFLICTS_LOGGED_MAX, read_guarantee, read_limits
from aisexec.services.ckpt.merge import Rules
from aisexec.services.ckpt.messages import (
    CKPT_ANSWER,
    CKPT_FETCH,
    CKPT_OP,
    CKPT_QUORUM,
    CKPT_SYNC_PART,
    SERVICE,
    CheckpointId,
    CkptOp,
    Function,
    epoch_of,
)
from aisexec.services.ckpt.ops import AT, NOT_EXIST, OPERATIONS, Operation, new_expiration
from aisexec.services.ckpt.outbox import Outbox, Undecided
from aisexec.services.ckpt.quorum import Quorum
from aisexec.services.ckpt.receiver import Receiver
from aisexec.services.ckpt.registry import Registry
from aisexec.services.ckpt.requests import Requests
from aisexec.services.ckpt.state import Checkpoint
from aisexec.services.ckpt.sync import Digest, Exchange, Standing
from aisexec.services.ckpt.transfer import (
    StateSender,
    Tag,
    data_bodies,
    fetched_keys,
    index_bodies,
    read_entries,
    read_pieces,
    read_summary,
)
from aisexec.services.durable.engine import Durable
from aisexec.services.messages import ExecHeader, exec_id
from aisexec.services.options import ExecutiveOptions
from aisexec.totem.types import LOG_INFO, LOG_WARNING, Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import (
    CALLS,
    CKPT_OPEN_REQUEST,
    CKPT_RETENTION_REQUEST,
    CKPT_UNLINK_REQUEST,
    SERVICE_NAME,
    CkptOpenFlag,
    CkptRequest,
)
from aisexec_ipc.layouts.sa import name_of

_op_head = CKPT_OP.struct.unpack_from

BARE = frozenset({CkptRequest.CHECKPOINT_CLOSE, Function.EXPIRE_SECTIONS, Function.EXPIRE_CHECKPOINT})
"""Operations that are not followed by a program's request."""

EXPIRING = frozenset({CkptRequest.SECTION_CREATE, CkptRequest.EXPIRATION_TIME_SET})
"""Operations that set an expiration time."""


class Ckpt(Service):
    """The engine of one node."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec checkpoint service B.01.01"
    subsystem: ClassVar[str] = "CKPT"
    socket: ClassVar[str | None] = SERVICE_NAME
    syncs: ClassVar[bool] = True

    def __init__(self, context: Context, durable: Durable | None = None) -> None:
        super().__init__(context)
        self.registry = Registry()
        self._outbox = Outbox(context)
        self._requests = Requests(context, self.registry, self._outbox, read_limits(context.map))
        self._outbox.safe = read_guarantee(context.map)
        self._expiry = Expiry(context, self.registry.table, self._order_expiry)
        self._sender = StateSender(context)
        self._receiver = Receiver(context, self.registry.table, self._outbox.next_serial)
        self._requests.wanted = self._wanted
        self._keeping: Keeping | None = None
        """None: nothing can be durable."""
        if durable is not None:
            self._keeping = self._requests.keeping = Keeping(
                context, self.registry, self._outbox, durable, self._answer_later, self._requests.retry
            )
        self._quorum = Quorum(context, self.registry)
        self._exchange = Exchange(context.nodeid, RingId(0, 0), context.multicast)
        self._settling: Iterator[bool] | None = None
        self._ring_seq = 0

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        """See Service."""
        return cls(context, cast("Durable | None", others.get(Durable.id)))

    def counters(self) -> Mapping[str, int]:
        """Statistics by name."""
        return {
            "checkpoints": len(self.registry.table),
            "sections": self.registry.sections,
            "bytes": self.registry.bytes,
            "operations_under_way": len(self._outbox),
            "operations_repeated": self._outbox.repeated,
            "requests_put_off": self._requests.put_off,
            "checkpoints_incomplete": len(self._receiver.lacking),
            "bytes_sent_to_joined_nodes": self._sender.bytes_sent,
        }

    # ------------------------------------------------------------- clients

    def requests(self) -> Mapping[int, Request]:
        """All calls of saCkpt."""
        table = dict(self._requests.table())
        plain = table[CkptRequest.OVERWRITE]
        quick = OverwriteRequests(
            self.context, self._requests, self.registry, self._outbox, plain.handler
        )
        table[CkptRequest.OVERWRITE] = plain._replace(handler=quick)
        plain = table[CkptRequest.READ]
        reads = ReadRequests(self.context, self._requests, plain.handler)
        table[CkptRequest.READ] = plain._replace(handler=reads)
        return table

    def connected(self, client: Client) -> None:
        """A program has connected."""
        self._requests.connected(client)

    def disconnected(self, client: Client) -> None:
        """It is gone, and closes what it had open."""
        self._requests.disconnected(client)

    @property
    def wants_token(self) -> bool:
        """Something waits for room in the send queue."""
        if self._outbox.closed:
            return False
        if self._outbox.waits_for_room or self._sender.waits_for_room or self._receiver.waits_for_room:
            return True
        return self._quorum.wants_token

    def token_passed(self) -> None:
        """There may be room again."""
        if not self.wants_token:
            return
        self._quorum.say()
        self._outbox.flush()
        if self._receiver.waits_for_room:
            self._receiver.go_on()
        if self._sender.waits_for_room:
            self._sender.go_on()

    def reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Other limits."""
        self._requests.limits = read_limits(self.context.map)
        self._outbox.safe = read_guarantee(self.context.map)

    def quorum_changed(self) -> None:
        """During a synchronisation it is told with all else."""
        self._quorum.say()

    # ------------------------------------------------------------- executive messages

    def messages(self) -> Mapping[int, Message]:
        """By function number."""
        handlers: dict[int, Callable[[int, bytes], None]] = {
            function: self._content(function, operation) for function, operation in OPERATIONS.items()
        }
        handlers |= {
            CkptRequest.CHECKPOINT_OPEN: self._open,
            CkptRequest.CHECKPOINT_OPEN_ASYNC: self._open,
            CkptRequest.CHECKPOINT_CLOSE: self._close,
            CkptRequest.CHECKPOINT_UNLINK: self._unlink,
            CkptRequest.RETENTION_DURATION_SET: self._retention_duration_set,
            CkptRequest.ACTIVE_REPLICA_SET: self._active_replica_set,
            Function.EXPIRE_CHECKPOINT: self._expire_checkpoint,
        }
        handlers[CkptRequest.OVERWRITE] = OverwriteMessages(
            self.context, self._requests, self.registry, self._outbox, handlers[CkptRequest.OVERWRITE]
        )
        table = {number: Message(handler, _size(number)) for number, handler in handlers.items()}
        table[Function.SYNC] = Message(self._sync_part, CKPT_SYNC_PART.size)
        table[Function.FETCH_INDEX] = Message(self._fetch_index, CKPT_FETCH.size)
        table[Function.FETCH] = Message(self._fetch, CKPT_FETCH.size)
        table[Function.INDEX] = Message(self._index, CKPT_ANSWER.size)
        table[Function.DATA] = Message(self._data, CKPT_ANSWER.size)
        table[Function.COMPLETE] = Message(self._complete, CKPT_FETCH.size)
        table[Function.QUORUM] = Message(self._quorum.hear, CKPT_QUORUM.size)
        return table

    def _content(self, function: int, operation: Operation) -> Callable[[int, bytes], None]:
        """What is to be done with an operation on sections."""
        here = self.context.nodeid
        registry, outbox, requests = self.registry, self._outbox, self._requests
        find = registry.table.get
        expires = function in EXPIRING

        def handle(nodeid: int, message: bytes) -> None:
            _, _, creator, epoch, created, serial, time = _op_head(message)
            checkpoint = find((creator, created))
            if checkpoint is None or epoch != outbox.epoch or nodeid in checkpoint.lacking:
                self._void(nodeid, serial)
                return
            keeping = self._keeping if checkpoint.durable else None
            if keeping is not None and not keeping.goes_on:
                self._done(nodeid, serial, CsError.TRY_AGAIN)
                return
            if checkpoint.incoming is not None and self._hold(checkpoint, function, nodeid, message):
                if keeping is not None:
                    keeping.changed(checkpoint)
                return
            error: CsError
            detail: int | bytes
            if checkpoint.inactive:
                error, detail = NOT_EXIST
            else:
                used, sections = checkpoint.used, len(checkpoint.sections)
                error, detail = operation(checkpoint, message, nodeid, serial, time)
                registry.bytes += checkpoint.used - used
                registry.sections += len(checkpoint.sections) - sections
                if expires and error is CsError.OK:
                    self._expiry.watch_section(checkpoint, *new_expiration(message, detail))
                elif function == Function.EXPIRE_SECTIONS:
                    self._expiry.watch_again(checkpoint)
            if keeping is not None:
                keeping.carried_out(checkpoint, function, message, error, detail)
            if nodeid == here and (pending := outbox.carried_out(serial)) is not None:
                if outbox.transitional and error is CsError.OK:
                    durable = keeping is not None
                    outbox.undecided.append(Undecided(pending, serial, checkpoint.id, detail, durable))
                elif keeping is not None:
                    keeping.wait(Undecided(pending, serial, checkpoint.id, detail, durable=True), error)
                else:
                    requests.carried_out(pending, error, detail)

        return handle

    def _hold(self, checkpoint: Checkpoint, function: int, nodeid: int, message: bytes) -> bool:
        """Is the checkpoint not far enough here for operations?"""
        incoming = checkpoint.incoming
        assert incoming is not None
        if incoming.has_index:
            incoming.note(len(message))
            return False
        if not checkpoint.inactive:
            incoming.hold(function, nodeid, message)
        return True

    def _void(self, nodeid: int, serial: int) -> None:
        """It was delivered in vain; if it is ours, it is sent again."""
        pending = self._outbox.carried_out(serial) if nodeid == self.context.nodeid else None
        if pending is None:
            return
        checkpoint = pending.checkpoint
        table = self.registry.table
        if checkpoint is None or self._outbox.epoch < 0 or table.get(checkpoint.id) is checkpoint:
            self._outbox.repeat(pending)
        else:
            self._requests.carried_out(pending, CsError.NOT_EXIST)

    def _whole(self, nodeid: int, message: bytes) -> tuple[Checkpoint | None, CkptOp]:
        """The checkpoint that an operation is about, None if it is void."""
        operation = CKPT_OP.unpack(message)
        checkpoint = self.registry.table.get((operation.creator, operation.created))
        if operation.epoch != self._outbox.epoch or checkpoint is None:
            self._void(nodeid, operation.serial)
            return None, operation
        return checkpoint, operation

    def _done(
        self, nodeid: int, serial: int, error: CsError = CsError.OK, opened: Checkpoint | None = None
    ) -> None:
        """Also while the ring breaks: what its programs have open each node says of itself."""
        if nodeid == self.context.nodeid and (pending := self._outbox.carried_out(serial)) is not None:
            self._requests.carried_out(pending, error, opened=opened)

    def _changed(self, nodeid: int, serial: int, error: CsError, checkpoint: Checkpoint | None) -> None:
        """More than who has it open."""
        outbox = self._outbox
        keeping = self._keeping if checkpoint is not None and checkpoint.durable else None
        if checkpoint is None or error is not CsError.OK or not (outbox.transitional or keeping is not None):
            self._done(nodeid, serial, error)
        elif nodeid == self.context.nodeid and (pending := outbox.carried_out(serial)) is not None:
            one = Undecided(pending, serial, checkpoint.id, durable=keeping is not None)
            if keeping is None or outbox.transitional:
                outbox.undecided.append(one)
            else:
                keeping.wait(one)

    def _answer_later(self, one: Undecided, error: CsError) -> None:
        """What it has come to is there for good, or was refused."""
        opened = self.registry.table.get(one.changed) if one.creates else None
        self._requests.carried_out(one.pending, error, one.detail, opened=opened)

    def _refuses(self, checkpoint: Checkpoint | None) -> bool:
        """It is durable, and may not change now."""
        if checkpoint is None or not checkpoint.durable or self._keeping is None:
            return False
        return not self._keeping.goes_on

    def _open(self, nodeid: int, message: bytes) -> None:
        operation, request = CKPT_OP.unpack(message), CKPT_OPEN_REQUEST.unpack(message, AT)
        if operation.epoch != self._outbox.epoch:
            self._void(nodeid, operation.serial)
            return
        ident, name = CheckpointId(nodeid, operation.serial), _name_in(request.name)
        durable = bool(request.open_flags & CkptOpenFlag.DURABLE)
        keeping = self._keeping if durable else None
        known = self.registry.table.named(name)
        if keeping is not None and self._cannot_be_durable_now(keeping, known):
            self._done(nodeid, operation.serial, CsError.TRY_AGAIN)
            return
        error, opened = self.registry.open(
            ident, name, request.open_flags, request.attributes, operation.time
        )
        if keeping is None or opened is None or opened.durable:
            self._done(nodeid, operation.serial, error, opened)
            return
        if opened is known and self._exchange.rules > Rules.QUORUM:
            opened.version[nodeid] = operation.serial  # so that a deletion elsewhere does not know all of it
        keeping.add(opened)
        if opened is known or nodeid != self.context.nodeid:
            self._done(nodeid, operation.serial, error, opened)
        elif (pending := self._outbox.carried_out(operation.serial)) is not None:
            one = Undecided(pending, operation.serial, opened.id, durable=True, creates=True)
            if self._outbox.transitional:
                self._outbox.undecided.append(one)
            else:
                keeping.wait(one)

    def _cannot_be_durable_now(self, keeping: Keeping, known: Checkpoint | None) -> bool:
        if known is not None and known.durable:
            return False
        return not keeping.goes_on or (is_on_its_way(known) and self._exchange.rules > Rules.QUORUM)

    def _close(self, nodeid: int, message: bytes) -> None:
        checkpoint, operation = self._whole(nodeid, message)
        if checkpoint is not None:
            self.registry.close(checkpoint, nodeid, operation.serial, self.context.now)
            self._expiry.watch_idle(checkpoint)
            self._done(nodeid, operation.serial)

    def _unlink(self, nodeid: int, message: bytes) -> None:
        operation, request = CKPT_OP.unpack(message), CKPT_UNLINK_REQUEST.unpack(message, AT)
        if operation.epoch != self._outbox.epoch:
            self._void(nodeid, operation.serial)
            return
        name = _name_in(request.name)
        checkpoint = self.registry.table.named(name)
        if self._refuses(checkpoint):
            self._done(nodeid, operation.serial, CsError.TRY_AGAIN)
            return
        error = self.registry.unlink(name, nodeid, operation.serial, operation.time)
        if self._keeping is not None and checkpoint is not None and checkpoint.durable and checkpoint.opens:
            self._keeping.changed(checkpoint)
        self._changed(nodeid, operation.serial, error, checkpoint)

    def _retention_duration_set(self, nodeid: int, message: bytes) -> None:
        duration = CKPT_RETENTION_REQUEST.unpack(message, AT).retention_duration
        checkpoint, operation = self._whole(nodeid, message)
        if self._refuses(checkpoint):
            self._done(nodeid, operation.serial, CsError.TRY_AGAIN)
        elif checkpoint is not None:
            error = self.registry.set_retention(checkpoint, duration, nodeid, operation.serial)
            if self._keeping is not None and checkpoint.durable:
                self._keeping.changed(checkpoint)
            self._changed(nodeid, operation.serial, error, checkpoint)

    def _active_replica_set(self, nodeid: int, message: bytes) -> None:
        checkpoint, operation = self._whole(nodeid, message)
        if checkpoint is not None:
            error = self.registry.set_active(checkpoint, nodeid, operation.serial)
            self._changed(nodeid, operation.serial, error, checkpoint)

    def _expire_checkpoint(self, nodeid: int, message: bytes) -> None:
        checkpoint, _ = self._whole(nodeid, message)
        if checkpoint is None or checkpoint.idle_since is None or self._refuses(checkpoint):
            return
        if checkpoint.idle_mark == expired_mark(message):
            self.registry.remove(checkpoint)

    def _order_expiry(self, checkpoint: Checkpoint, function: Function, body: bytes) -> None:
        """Not kept: it is ordered again as long as it is due."""
        if self._outbox.closed or (function is Function.EXPIRE_CHECKPOINT and self.registry.keeps_idle):
            return
        if self._refuses(checkpoint):
            return
        size = CKPT_OP.size + len(body)
        operation = CkptOp(
            ExecHeader(exec_id(SERVICE, function), size),
            checkpoint.id.nodeid,
            self._outbox.epoch,
            checkpoint.id.serial,
            self._outbox.next_serial(),
            self.context.wall_time,
        )
        self.context.multicast([CKPT_OP.pack(operation), body])

    # ------------------------------------------------------------- bringing nodes up to date

    def _wanted(self) -> None:
        """Who has not settled yet would drop a question, and it is asked only once."""
        if not self._outbox.closed:
            self._receiver.go_on()

    def _asked(self, nodeid: int, message: bytes) -> tuple[Checkpoint | None, Tag]:
        """Which checkpoint a node asks for."""
        fetch = CKPT_FETCH.unpack(message)
        checkpoint = self.registry.table.get((fetch.creator, fetch.created))
        tag = (nodeid, fetch.serial)
        if fetch.epoch != self._outbox.epoch:
            return None, tag
        if checkpoint is None:
            self._receiver.answered(tag)  # it has been deleted meanwhile
        return checkpoint, tag

    def _answers(self, checkpoint: Checkpoint) -> bool:
        """Are we the one to answer questions about it?"""
        return self.context.nodeid == min(self._expiry.aisexec_members - checkpoint.lacking, default=0)

    def _fetch_index(self, nodeid: int, message: bytes) -> None:
        checkpoint, tag = self._asked(nodeid, message)
        if checkpoint is None:
            return
        if checkpoint.incoming is not None:
            checkpoint.incoming.list_asked(tag)
        elif self._answers(checkpoint):
            self._sender.answer(Function.INDEX, checkpoint.id, tag, index_bodies(checkpoint))

    def _fetch(self, nodeid: int, message: bytes) -> None:
        checkpoint, tag = self._asked(nodeid, message)
        if checkpoint is None:
            return
        keys = fetched_keys(message)
        if checkpoint.incoming is not None:
            checkpoint.incoming.data_asked(tag, keys)
        elif self._answers(checkpoint):
            self._sender.answer(Function.DATA, checkpoint.id, tag, data_bodies(checkpoint, keys))

    def _answer(self, nodeid: int, message: bytes) -> tuple[Checkpoint | None, Tag, bool, memoryview]:
        answer = CKPT_ANSWER.unpack(message)
        if nodeid == self.context.nodeid:
            self._sender.delivered()
        checkpoint = self.registry.table.get((answer.creator, answer.created))
        body = memoryview(message)[CKPT_ANSWER.size :]
        return checkpoint, (answer.requester, answer.serial), bool(answer.last), body

    def _index(self, nodeid: int, message: bytes) -> None:
        checkpoint, tag, last, body = self._answer(nodeid, message)
        if checkpoint is not None and checkpoint.incoming is not None:
            if last:
                checkpoint.incoming.end_list(tag, read_summary(body))
                self.registry.count()
                self._expiry.watch_all(checkpoint)
            else:
                checkpoint.incoming.add_entries(tag, read_entries(body))
        if last:
            self._receiver.answered(tag)

    def _data(self, nodeid: int, message: bytes) -> None:
        checkpoint, tag, last, body = self._answer(nodeid, message)
        if checkpoint is not None and checkpoint.incoming is not None:
            checkpoint.incoming.add_pieces(tag, read_pieces(body))
            if last:
                checkpoint.incoming.end_data(tag)
        if last:
            self._receiver.answered(tag)

    def _complete(self, nodeid: int, message: bytes) -> None:
        """A node has all of a checkpoint."""
        checkpoint, _ = self._asked(nodeid, message)
        if checkpoint is None:
            return
        checkpoint.lacking -= {nodeid}
        if nodeid == self.context.nodeid and checkpoint.incoming is not None:
            checkpoint.incoming = checkpoint.previous = None
            self._receiver.lacking = [one for one in self._receiver.lacking if one is not checkpoint]
            waiting, checkpoint.waiting = sorted(checkpoint.waiting), set()
            self._requests.retry(waiting)
            if self._keeping is not None and checkpoint.durable:
                self._keeping.complete()
            if not self._receiver.lacking:
                self.context.log(LOG_INFO, "All checkpoints are complete on this node")
        self._receiver.go_on()

    # ------------------------------------------------------------- synchronisation

    def configuration(self, change: Configuration) -> None:
        """From the transitional one on members may get different messages."""
        self._quorum.end()
        self._outbox.transitional = True
        if self._keeping is not None:
            self._keeping.stop()

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        """Nothing changes until the nodes have agreed."""
        self._outbox.closed, self._outbox.epoch = True, -1
        self._exchange = Exchange(self.context.nodeid, ring_id, self.context.multicast)
        self._settling = None
        self._ring_seq = ring_id.seq
        self._sender.stop()

    def sync_process(self) -> bool:
        """Say what we have, listen to the others, and take over what comes of it: a step at a time."""
        if self._settling is None:
            said = self._exchange.speak(self._heads, self._digest)
            if not said or not self._exchange.is_complete:
                return False
            self._settling = self._settle()
        if not next(self._settling, True):
            return False
        self._settling = None
        return True

    def _heads(self) -> Iterator[Head]:
        table: Iterable[Checkpoint] = self.registry.table
        if self._keeping is not None and not self._keeping.speaks:
            table = [one for one in table if not one.durable]
        return all_heads(table, self.registry.graves.values(), self.context.now)

    def _digest(self, hashed: bytes, changes: bytes) -> Digest:
        here = self.context.nodeid
        opens = {one.id: one.opens[here] for one in self.registry.table if here in one.opens}
        standing = Standing(self.context.quorate, changes)
        return Digest(hashed, self._outbox.next_serial(), self.context.members_with(SERVICE), opens, standing)

    def _sync_part(self, nodeid: int, message: bytes) -> None:
        self._exchange.hear(nodeid, message)

    def _settle(self) -> Iterator[bool]:
        """Steps, each as long as it may keep the token waiting; yields that there are more."""
        for complaint in self._exchange.read_heads():
            if complaint is not None:
                self.context.log(LOG_WARNING, complaint)
            yield False
        merger, aisexec_members = self._exchange.decide(), self._exchange.aisexec_members
        yield False
        here, table = self.context.nodeid, self.registry.table
        self._quorum.decide(self._exchange.quorate, understood=self._exchange.tells_quorate_changes)
        if self._keeping is not None and merger.agreed is not None:
            self._keeping.drop_unless_it_counts()
        if merger.agreed is None:
            self._outbox.decide({kept.head.id: kept.head.version for kept in merger.kept})
        mark = self._ring_seq
        adopt(
            self.registry,
            merger,
            nodeid=here,
            aisexec_members=aisexec_members,
            mark=mark,
            now=self.context.now,
        )
        self._tell(merger.stories)
        self._redirect(merger.moved)
        yield False
        self._expiry.aisexec_members = aisexec_members
        for checkpoint in table:
            self._outbox.skip_serials(checkpoint.version.get(here, 0))
            if checkpoint.watched:
                self._expiry.watch_idle(checkpoint)
            else:
                self._expiry.watch_all(checkpoint)
        self._outbox.epoch = epoch_of(mark)
        lacking = [checkpoint for checkpoint in table if checkpoint.incoming is not None]
        self._receiver.restart(lacking, self._outbox.epoch)

    def _tell(self, stories: Sequence[str]) -> None:
        for story in stories[:CKPT_CONFLICTS_LOGGED_MAX]:
            self.context.log(LOG_WARNING, story)
        if len(stories) > CKPT_CONFLICTS_LOGGED_MAX:
            self.context.log(
                LOG_WARNING, f"{len(stories) - CKPT_CONFLICTS_LOGGED_MAX} more checkpoints fared like these"
            )

    def _redirect(self, moved: Mapping[CheckpointId, CheckpointId]) -> None:
        """What programs have open is what has taken its place."""
        table = self.registry.table

        def successor(old: Checkpoint | None) -> Checkpoint | None:
            return None if old is None else table.get(_last(moved, old.id))

        for user in self._requests.users.values():
            for handle in user.handles.values():
                handle.checkpoint = successor(handle.checkpoint)
        for pending in list(self._outbox):
            if pending.checkpoint is not None:
                pending.checkpoint = successor(pending.checkpoint)
                if pending.checkpoint is None:
                    self._outbox.drop(pending)
                    self._requests.carried_out(pending, CsError.NOT_EXIST)

    def synchronised(self) -> None:
        """Normal traffic goes on."""
        exchange = self._exchange
        self._quorum.begin(self._ring_seq, exchange.quorate, understood=exchange.tells_quorate_changes)
        undecided, self._outbox.undecided = self._outbox.undecided, []
        self._outbox.closed = self._outbox.transitional = False
        for one in undecided:
            if one.durable and self._keeping is not None:
                self._keeping.wait(one)
            else:
                self._requests.carried_out(one.pending, CsError.OK, one.detail)
        self._outbox.flush()
        self._requests.retry(list(self._requests.users))
        self._receiver.go_on()


def _size(function: int) -> int:
    """Bytes that an operation has at least: its head, and the request if there is one behind it."""
    if function in BARE:
        return CKPT_OP.size
    return CKPT_OP.size + CALLS[CkptRequest(function)].request.size


def _last(moved: Mapping[CheckpointId, CheckpointId], ident: CheckpointId) -> CheckpointId:
    for _ in moved:
        if ident not in moved:
            break
        ident = moved[ident]
    return ident


def _name_in(name: object) -> bytes:
    try:
        return name_of(name)  # type: ignore[arg-type]
    except ValueError as error:
        raise AnomalyError(str(error)) from None
