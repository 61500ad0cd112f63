"""The lock service: one at a time in the whole cluster (SA Forum B.03.01).

All nodes have the same table of locks, which operations in the total order change.  What is promised when
nodes are lost, part and meet: docs/operating/locks.md.  Who does what:

    requests, outbox    what programs ask for, on its way to all nodes
    relocks             who wants the lock again that he has just given back
    leaving             what becomes of locks when their node is stopped
    table               who gets a lock
    merge               what all come to when nodes meet
    contested           what may be in use although the table says that it is free

and beside them in aisexec.services:

    lease, lost_nodes   how long locks of nodes stay that are lost
    exchange            what nodes tell each other when they meet
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import copy
from functools import partial
from typing import ClassVar

from aisexec.services.base import Client, Context, Message, Request, Service
from aisexec.services.exchange import STATE_HEAD, Exchange, Origin, State
from aisexec.services.lck._relocks import RelockRequests
from aisexec.services.lck.contested import Contested
from aisexec.services.lck.leaving import Leaving
from aisexec.services.lck.limits import LCK_OPENS_MAX, read_limits
from aisexec.services.lck.merge import merge
from aisexec.services.lck.messages import (
    LCK_OP,
    SERVICE,
    Entry,
    Function,
    lock_in,
    name_in,
    pack_entry,
    unpack_entries,
)
from aisexec.services.lck.numbers import Numbers
from aisexec.services.lck.outbox import Outbox
from aisexec.services.lck.relocks import Relocks
from aisexec.services.lck.requests import Program, Requests, Telling
from aisexec.services.lck.table import Lock, Table
from aisexec.services.lease import Lease
from aisexec.services.lost_nodes import Claim, LostNodes
from aisexec.services.messages import exec_id
from aisexec.services.options import ExecutiveOptions
from aisexec.services.precedence import with_newest
from aisexec.services.serials import MICROSECOND, Key
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING, Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.lck import SERVICE_NAME, LckFlag, LckOpenFlag, LckRequest


class Lck(Service):
    """The engine of one node."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec lock service B.03.01"
    subsystem: ClassVar[str] = "LCK"
    socket: ClassVar[str | None] = SERVICE_NAME
    syncs: ClassVar[bool] = True

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.table = Table()
        self._numbers = Numbers(context.machine)
        self.table.number = self._numbers.reserved
        self._outbox = Outbox(context)
        limits = read_limits(context.map)
        self._contested = Contested(self.table)
        telling = Telling(
            self._may_have,
            lambda lock: self._contested.bars(lock, context.now),
            self._compare,
            lambda: self._lease.seconds if self._may_be_replaced else None,
        )
        self._requests = Requests(context, self.table, self._outbox, limits, telling)
        self._lease = Lease(
            context,
            lambda: self._requests.hold_any,
            lambda number: self._outbox.order(Function.RENEW, serial=number),
            self._lease_over,
        )
        self._relocks = Relocks(context, self.table, self._may_have)
        self._lost = LostNodes(context, self._abandon, self.quorum_changed)
        self._leaving: Leaving | None = None
        self._settled = False
        """Nodes are in step, and the ring has not broken since."""
        self._ring_seq = 0
        self._quorate_ring = 0
        """Number of the newest ring known here in which locks were granted: see NewestQuorum."""
        self._staying: frozenset[int] = frozenset()
        """Nodes that have come along since locks were last in step."""
        self._unsure = 0
        """Requests that a node of the last ring may have granted, and have given numbers, unknown to us."""
        self._origin = Origin(0, context.nodeid)
        self._exchange = self._new_exchange(self._origin)

    def _new_exchange(self, origin: Origin) -> Exchange[Entry]:
        state = State(self._ring_seq, self._quorate_ring, self.table.number_behind(self._unsure), origin)
        ident = exec_id(SERVICE, Function.STATE)
        return Exchange(self.context.nodeid, ident, state, self._packed, unpack_entries)

    def _may_have(self) -> bool:
        """Can programs here rely on locks that they get now?"""
        return self._leaving is None and (self._lease.seconds > 0 or not self._may_be_replaced)

    def counters(self) -> Mapping[str, int]:
        """Statistics by name."""
        table, requests = self.table, self._requests
        return {
            "resources": len(table.resources),
            "locks": len(table.locks) - table.waiting,
            "waiting": table.waiting,
            "granted": requests.granted,
            "timed_out": requests.timed_out,
            "deadlocks": requests.deadlocks,
            "lost": requests.lost,
        }

    @property
    def programs(self) -> Iterable[Program]:
        """Those of this node."""
        return self._requests.programs.values()

    @property
    def relied_on(self) -> frozenset[Key]:
        """Locks that programs of this node have."""
        return frozenset(Key(self.context.nodeid, serial) for serial in self._requests.holders)

    def start(self) -> None:
        """The configuration is in the map."""
        self._requests.limits = read_limits(self.context.map)
        self._reserve_numbers(self.context.wall_time // MICROSECOND)

    def reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Other limits."""
        self._lost.reconfigured(old, new)
        self._requests.limits = read_limits(self.context.map)
        self.quorum_changed()

    # ------------------------------------------------------------- clients

    def requests(self) -> Mapping[int, Request]:
        """Library calls by id."""
        table = dict(self._requests.handlers())
        short = RelockRequests(self.context, self._requests, self.table, self._outbox, self._relocks)
        for number, handler in ((LckRequest.LOCK, short.lock), (LckRequest.UNLOCK, short.unlock)):
            table[number] = table[number]._replace(handler=partial(handler, table[number].handler))
        return table

    def connected(self, client: Client) -> None:
        """A program has connected."""
        self._requests.connected(client)

    def disconnected(self, client: Client) -> None:
        """A program has gone."""
        self._requests.disconnected(client)

    # ------------------------------------------------------------- executive messages

    def messages(self) -> Mapping[int, Message]:
        """By function number."""
        handlers = {
            Function.OPEN: self._open,
            Function.CLOSE: self._close,
            Function.REQUEST: self._request,
            Function.UNLOCK: self._unlock,
            Function.HURRY: self._hurry,
            Function.FREE: self._free,
            Function.ABANDON: self._abandoned,
            Function.LEAVE: self._leave,
            Function.GO: self._go,
            Function.RENEW: self._renewed,
            Function.PURGE: self._purge,
            Function.JUDGE: self._judge,
        }
        table = {int(number): Message(handler, LCK_OP.size) for number, handler in handlers.items()}
        table[Function.STATE] = Message(self._state, STATE_HEAD.size)
        return table

    def _open(self, nodeid: int, message: bytes) -> None:
        op = LCK_OP.unpack(message)
        error = CsError.OK
        if self.table.opens >= LCK_OPENS_MAX:
            error = CsError.NO_RESOURCES
        elif not self.table.open(
            name_in(message, op), Key(nodeid, op.serial), create=bool(op.detail & LckOpenFlag.CREATE)
        ):
            error = CsError.NOT_EXIST
        if nodeid == self.context.nodeid:
            self._requests.opened(op.serial, error)

    def _close(self, nodeid: int, message: bytes) -> None:
        op = LCK_OP.unpack(message)
        self.table.close(name_in(message, op), Key(nodeid, op.serial), op.time)
        self._tell()

    def _request(self, nodeid: int, message: bytes) -> None:
        op = LCK_OP.unpack(message)
        name, lock = name_in(message, op), lock_in(message, op, nodeid)
        self.table.request(name, lock)
        if not self._settled:
            self._unsure += 1
            self._contested.asked(name, lock)
        self._tell()

    def _unlock(self, nodeid: int, message: bytes) -> None:
        op = LCK_OP.unpack(message)
        self.table.unlock(Key(nodeid, op.serial), op.time)
        self._tell()

    def _hurry(self, nodeid: int, message: bytes) -> None:
        op = LCK_OP.unpack(message)
        self.table.hurry(Key(nodeid, op.serial), op.time)
        self._tell()

    def _free(self, nodeid: int, message: bytes) -> None:
        op = LCK_OP.unpack(message)
        name = name_in(message, op)
        self.table.free(name, op.nodeid, op.detail, op.time)
        self.context.log(
            LOG_NOTICE,
            f"Lock {name.decode('utf-8', 'backslashreplace')!r} was taken from process {op.detail} of node"
            f" {op.nodeid}, as ordered on node {nodeid}",
        )
        self._tell()

    def _purge(self, nodeid: int, message: bytes) -> None:
        op = LCK_OP.unpack(message)
        self.table.purge(name_in(message, op), op.time)
        self._tell()

    def _judge(self, nodeid: int, message: bytes) -> None:
        op = LCK_OP.unpack(message)
        self.table.judge(Key(nodeid, op.serial), op.time)
        self._tell()

    def _leave(self, nodeid: int, message: bytes) -> None:
        self._lost.left(nodeid)
        self.table.leave(nodeid, LCK_OP.unpack(message).time)
        if self._leaving is not None and nodeid == self.context.nodeid:
            self._leaving.heard = True
        self._tell()

    def _tell(self) -> None:
        """Programs of this node."""
        here = self.context.nodeid
        for lock, end in self.table.take_outcomes():
            if lock.key.nodeid == here:
                self._requests.settled(lock, end)
        wanted, self.table.wanted = self.table.wanted, []
        for held, by in wanted:
            if held.key.nodeid == here:
                self._requests.waited_for(held, by)
        if self._requests.hold_any:
            self._lease.watch()
        if self.table.locks:
            self._reserve_numbers(self.table.number)

    def _compare(self) -> None:
        """What programs here were told, with the table."""
        self._requests.compare()
        self._tell()

    def _reserve_numbers(self, number: int) -> None:
        if problem := self._numbers.see_to(number):
            text = "Numbers of locks may be smaller after an outage of all nodes if their clocks are set back"
            self.context.log(LOG_WARNING, f"{text}: {problem}")

    # ------------------------------------------------------------- quorum, and nodes that are lost

    @property
    def _speaks(self) -> bool:
        """This node says when locks are granted."""
        return self.context.nodeid == min(self.table.present, default=0)

    @property
    def _takes_over(self) -> bool:
        return self.context.map.text("lck.two_node_takeover") == "yes"

    def _claim(self) -> Claim:
        """Could programs elsewhere get the same locks, or have some of which nobody knows here?"""
        return self._lost.claim(takes_over=self._takes_over)

    @property
    def _may_be_replaced(self) -> bool:
        return self._lost.may_be_replaced(takes_over=self._takes_over)

    def _lease_over(self) -> None:
        """A node that has stood still keeps what nobody else may have taken."""
        if self._may_be_replaced:
            self._requests.tell_all_lost()

    def quorum_changed(self) -> None:
        """It counts for all nodes from the same place in the total order on."""
        if self._settled and self._speaks:
            ahead = self.context.newest_quorum.ahead(self._ring_seq) if self.context.quorate else 0
            self._outbox.order(Function.GO, serial=self._ring_seq, detail=self._claim(), nodeid=ahead)

    def _go(self, nodeid: int, message: bytes) -> None:
        op = LCK_OP.unpack(message)
        if not self._settled or op.serial != self._ring_seq or nodeid != min(self.table.present, default=0):
            return
        table, allowed, own = self.table, bool(op.detail), op.detail == Claim.OWN
        if op.nodeid:
            self.context.newest_quorum.heard(self._ring_seq, op.nodeid)
        if allowed and not own and self._lost.provided:
            self._quorate_ring = self.context.newest_quorum.of(self._ring_seq)
        granted_all = table.grants and table.own is None
        self._lease.valid = allowed
        table.grant(op.time, allowed=allowed, own=own)
        if own:
            self._tell_of_partner()
        elif allowed and not granted_all:
            self._begin_leases()
        self._tell()

    def _renewed(self, nodeid: int, message: bytes) -> None:
        if nodeid == self.context.nodeid:
            self._lease.renewed(LCK_OP.unpack(message).serial)

    def _begin_leases(self) -> None:
        """What lost nodes had is theirs for a while yet."""
        for nodeid, seconds in self._lost.begin_leases().items():
            self._tell_of_lost(nodeid, f"others get them in {seconds:.1f} s")
            if nodeid in self._lost.gone:
                self._abandon(nodeid)

    def _tell_of_partner(self) -> None:
        for nodeid in self._lost.since:
            self._tell_of_lost(nodeid, f"it keeps them until it is back, or `aisexec-amf gone {nodeid}`")

    def _tell_of_lost(self, nodeid: int, what: str) -> None:
        held = sum(lock.key.nodeid == nodeid for _, lock in self.table if lock.number)
        if held:
            self.context.log(LOG_NOTICE, f"Node {nodeid} was lost with {held} locks: {what}")

    def _abandon(self, nodeid: int) -> None:
        if self._settled and self.table.grants and self.table.own is None and self._speaks:
            self._outbox.order(Function.ABANDON, serial=self._ring_seq, nodeid=nodeid)

    def _abandoned(self, nodeid: int, message: bytes) -> None:
        op = LCK_OP.unpack(message)
        if op.serial == self._ring_seq and op.nodeid not in self.table.present:
            self._lost.given_up(op.nodeid)
            self.table.leave(op.nodeid, op.time)
            self._contested.abandoned()
            self._tell()

    def node_off(self, nodeid: int) -> None:
        """Others get its locks, and a partner need not be waited for."""
        self._lost.off(nodeid)
        if self._settled and self.context.quorate and nodeid not in self.table.present:
            self._outbox.order(Function.ABANDON, serial=self._ring_seq, nodeid=nodeid)
        self.quorum_changed()

    def leaving(self) -> bool:
        """Others get our locks when our programs have stopped; a partner need not ask itself about us."""
        here = self.context.nodeid
        known = any(key.nodeid == here for one in self.table.resources.values() for key in one.opens)
        self._leaving = Leaving(self.context, self._requests, lambda: self._outbox.order(Function.LEAVE))
        if known or self._lost.two_node:
            self._leaving.begin()
            return True
        return False

    @property
    def is_stopping_processes(self) -> bool:
        """Some still have locks, or others do not know yet that none has."""
        return self._leaving is not None and self._leaving.goes_on(settled=self._settled)

    # ------------------------------------------------------------- synchronisation

    def configuration(self, change: Configuration) -> None:
        """From the transitional one on members may get different messages: nobody gets a lock by them."""
        if self._settled:
            self._unsure += self.table.waiting
        self.table.grants = self._settled = self._lease.valid = False
        self._lost.configuration(change)

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        """Nothing changes until the nodes have agreed."""
        self._outbox.closed = True
        self._ring_seq = ring_id.seq
        here = self.context.nodeid
        self._staying = frozenset({*trans, here})
        lowest = min(self._staying) if self._origin.ring_seq else here
        self._exchange = self._new_exchange(Origin(self._origin.ring_seq, lowest))

    def sync_process(self) -> bool:
        """Say what we know."""
        return self._exchange.speak(self.context.members_with(SERVICE), self.context.multicast)

    def _packed(self) -> Iterator[bytes]:
        return map(pack_entry, self._entries())

    def _entries(self) -> Iterator[Entry]:
        for resource in self.table.resources.values():
            for opened, locks in resource.opens.items():
                if not locks:
                    yield Entry(resource.name, opened)
            for lock in (*resource.held.values(), *resource.waiting.values()):
                yield Entry(resource.name, lock.opened, self._as_it_is_left(lock))
        yield from self._contested.unlisted(self._staying)

    def _as_it_is_left(self, lock: Lock) -> Lock:
        """A merge takes what programs have left behind from the part that had quorum last.

        So that part tells what nodes had that were started anew; another part tells what its own programs
        have left as if they still had it, and closes it afterwards.
        """
        if not (lock.number and lock.flags & LckFlag.ORPHAN):
            return lock
        nodeid, heard, told = lock.key.nodeid, self._exchange.heard, copy(lock)
        if nodeid in self._staying:
            told.orphan &= self._exchange.quorate_ring <= self._quorate_ring
        elif nodeid in heard:
            is_new = bool(self._quorate_ring and not heard[nodeid].quorate_ring)
            told.orphan |= is_new or not self._lost.provided
        return told

    def _close_again(self, left: Iterable[tuple[bytes, Key]]) -> None:
        """See `_as_it_is_left`."""
        for name, opened in left:
            resource = self.table.resources.get(name)
            if opened.nodeid == self.context.nodeid and resource is not None and opened in resource.opens:
                self._outbox.order(Function.CLOSE, name=name, serial=opened.serial)

    def _state(self, nodeid: int, message: bytes) -> None:
        self._exchange.hear(nodeid, message)

    def sync_activate(self) -> None:
        """Everybody has heard the same."""
        table = self.table
        known, table.present = table.present, self.context.members_with(SERVICE)
        versions = self._exchange.versions()
        if len(versions) > 1:
            newest = with_newest(versions, lambda version: (version.quorate_ring,))
            knowing = sum(len(version.members) for version in newest if version.quorate_ring)
            knew = any(self.context.nodeid in version.members for version in newest)
            self._lost.doubt(knowing, learnt=not knew)
            pair = self.context.options.quorum.two_node
            left = [(resource.name, lock.opened) for resource, lock in table if lock.orphan]
            table.replace(merge(versions, keeps_absent=self._lost.provided, keeps_own=pair))
            self._close_again(left)
            known |= {key.nodeid for resource in table.resources.values() for key in resource.opens}
            self._contested.merged(versions)
        else:
            self._contested.lost(known - table.present)
        if len(table.present) > 1:
            table.own = None
        table.number, self._quorate_ring = self._exchange.latest, self._exchange.quorate_ring
        self._unsure = 0
        self.context.newest_quorum.known(self._quorate_ring)
        self._origin = Origin(self._ring_seq, 0)
        for nodeid in self._lost.compare(known, table.present, merged=len(versions) > 1):
            table.leave(nodeid, self.context.wall_time)
            self._contested.abandoned()

    def synchronised(self) -> None:
        """Go on; locks are granted from the first message on that says so."""
        self._settled = True
        self._outbox.closed = False
        if self._leaving is not None and self._leaving.heard:
            self._outbox.order(Function.LEAVE)  # who is in the ring again counts as being there
        self._contested.synchronised(self.context.now)
        self._compare()
        if self._lost.provided and self.table.locks and not self._claim():
            self.context.log(LOG_WARNING, "No locks are granted here: nodes that do not answer may have some")
        self.quorum_changed()
        self._outbox.flush()

    # ------------------------------------------------------------- the send queue

    @property
    def wants_token(self) -> bool:
        """Something waits for room in the send queue."""
        return self._outbox.waits_for_room

    def token_passed(self) -> None:
        """There may be room again."""
        if self._outbox.waits_for_room:
            self._outbox.flush()
