"""Application failover: programs that run on one node at any time, or on some (SA Forum AMF B.01.01).

All nodes have the same table and decide the same from it; each carries out what concerns its own units.  What
is promised, and how long it takes: docs/operating/amf.md.  Who does what:

    model                     what amf.conf describes
    table, assign             what is known, and who gets which work
    reports                   what nodes say of their units
    local, unit               the units of this node, each with its next step
    surroundings, checks      what a unit needs of its node, and whether its components are well
    starting, recovery        how components are started, and what is done when they fail
    proxied                   components that a program starts and ends for us
    participants, duties      programs that have registered, and what they are told
    requests, healthchecks    what these programs ask, and whether they are well
    commands, admin, why      operators: what there is and why, and orders
    takeover, fencing         when others may do what a lost node did
    maintenance               when a node that needed no lease counts as having one again
    returning, leftovers      what goes on while an executive is started anew
    copies                    what somebody else has started here
    strangers, new_units      nodes with another amf.conf, and when what a reload has brought begins
    meeting                   whose table and whose amf.conf count when nodes meet
    facts, renewal, orders    the table for who joins, for another amf.conf, for another day

and beside them in aisexec.services:

    lease, lost_nodes   how long units of lost nodes may still be active
    exchange            what nodes tell each other when they meet
    programs            who starts and ends programs
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import ClassVar, cast

from aisexec.services.amf.admin import carry_out
from aisexec.services.amf.commands import Commands
from aisexec.services.amf.facts import adopt
from aisexec.services.amf.greetings import RING_BITS, Greeting, Greetings
from aisexec.services.amf.keeping import Keeping
from aisexec.services.amf.limits import AMF_UNSENT_BYTES_MAX, AMF_UNSENT_MAX
from aisexec.services.amf.local import LocalUnits
from aisexec.services.amf.maintenance import Maintenance
from aisexec.services.amf.meeting import Meeting
from aisexec.services.amf.messages import (
    AMF_OP,
    CLEARED,
    KNOWS_RETURN,
    LEASED,
    RIVALS,
    SERVICE,
    AmfOp,
    Entry,
    Function,
    pack_op,
    pack_units,
    rest_of,
    text_of,
    unpack_units,
)
from aisexec.services.amf.names import Named, units_of, words_for
from aisexec.services.amf.new_units import NewUnits
from aisexec.services.amf.orders import adopt_orders
from aisexec.services.amf.outages import Outages
from aisexec.services.amf.renewal import renewed
from aisexec.services.amf.reports import Reports
from aisexec.services.amf.requests import Requests
from aisexec.services.amf.returning import Returning
from aisexec.services.amf.strangers import Strangers
from aisexec.services.amf.table import Phase, Table
from aisexec.services.amf.takeover import Takeover
from aisexec.services.amf.telling import Telling
from aisexec.services.amf.tracking import Tracking
from aisexec.services.base import AnomalyError, Client, Context, Message, Request, Service
from aisexec.services.calls import for_program, request_table
from aisexec.services.evt.engine import Evt
from aisexec.services.exchange import STATE_HEAD, Version
from aisexec.services.lease import RENEWAL, Lease, lease
from aisexec.services.lease_length import STOPPING
from aisexec.services.lost_nodes import Claim
from aisexec.services.options import ExecutiveOptions
from aisexec.services.outbox import Outbox
from aisexec.services.programs import Clean, ProgramEvent, Resumed
from aisexec.services.timers import Alarm
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING, Configuration, RingId
from aisexec_ipc.layouts.amf import CALLS, SERVICE_NAME, AmfRequest, Entity, Operation

UNLEASED_TIME = 10 * 365 * 86400.0
"""Seconds that programs may run on without the other nodes where nobody may replace them."""

STARTED_ANEW = "its node was started anew"
"""Why nothing runs there, unless it says something else."""

LEAVES = 1
"""Detail of CLEAN: the sender is about to go."""


class Amf(Service):
    """The engine of one node."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec availability management framework B.01.01"
    subsystem: ClassVar[str] = "AMF"
    socket: ClassVar[str | None] = SERVICE_NAME
    syncs: ClassVar[bool] = True

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        """What changes is told on an event channel."""
        return cls(context, cast("Evt", others[Evt.id]))

    def __init__(self, context: Context, publisher: Evt) -> None:
        super().__init__(context)
        self._telling = Telling(context, publisher)
        self._outages = Outages(context)
        self._outbox = Outbox(context, AMF_UNSENT_MAX, AMF_UNSENT_BYTES_MAX)
        self._lease = Lease(
            context,
            lambda: self.local.busy or (self.local.acts and self.local.has_work),
            lambda number: self._order(Function.RENEW, number=number),
            self._lease_over,
            self._let_run,
        )
        self._let_run_until = 0.0
        self._lease_ended_at = float("-inf")
        self._rest: Alarm | None = None
        """Until then this node does not say that it is ready for work."""
        self.held = False
        """Somebody works on this node, and whoever could take over knows it: no lease is needed."""
        self._clients: dict[int, Client] = {}
        self._begin: Alarm | None = None
        self._settled = False
        """Nodes are in step, and the ring has not broken since."""
        self.takes_part = True
        """Most nodes have the same amf.conf."""
        self._programs_ready = False
        """The guard can be asked for something."""
        self._must_say_clean = False
        """What others believe to run here does not."""
        self._why_clean = STARTED_ANEW
        self._leaves = False
        self._stops_early = False
        """It was told to stop before the guard had said what runs here."""
        self._has_left = False
        """Others know that nothing runs here any more."""
        self._said_clean = -1
        """In the ring with this number, and it has not come back."""
        self._ring_seq = 0
        self.table = Table(context.options.amf)
        self.local = LocalUnits(context, self.table, self._order, self._say_clean)
        self._takeover = Takeover(context, self, self.quorum_changed)
        self._lost = self._takeover.lost
        self._returning = Returning(context, self, self._takeover.fencing)
        self._greetings = Greetings(context, self._lost, self.quorum_changed)
        self._commands = Commands(context, lambda: self.table, self._order, self._takeover)
        self._keeping = Keeping(context, lambda: self.table, self._order, self._all_hear)
        self._tracking = Tracking(context, lambda: self.table)
        self._requests = Requests(context, self.local, self._tracking, self._order)
        self.meeting = Meeting(context, lambda: self.table)
        self._new_units = NewUnits(context, self, self._order)
        self._strangers = Strangers(lambda: self.table, self._takeover, self._order)
        self._maintenance = Maintenance(context, lambda: self.table, self._order)

    def reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """All nodes take the new file at the same place in the order of messages.

        What was ordered by the old one and comes later is passed over by all: it is said again.
        """
        self._takeover.reconfigured(old, new)
        if new.amf != self.table.cluster:
            self.table = renewed(self.table, new.amf, waits=self._maintenance.all_confirm)
            self.meeting.reloaded()
            self._new_units.reloaded()
            self._keeping.passed_over()
            self.local.use(self.table)
            self._said_clean = -1
            self._outages.forget()
            self.local.tell_again()
            if not self.takes_part or self.table.strangers:
                self.meeting.files_differ()
            self._wait_to_begin()
            self.look()
            if self._settled and not (self.table.decides and self._maintenance.all_confirm):
                self._greet()  # who speaks may wait for it
            if self._settled:
                self._order(Function.CONTINUE)  # by which others see, too, if they have another file
        self.quorum_changed()

    def counters(self) -> Mapping[str, int]:
        """Statistics by name."""
        table = self.table
        return {
            "services": len(table.cluster.instances),
            "services_without_active": sum(not table.actives(one.number) for one in table.cluster.instances),
            "assignments": sum(map(len, table.given)),
            "components": sum(len(runner.up) for runner in self.local.runners.values()),
            "units_failed": sum(bool(unit.fault) for unit in table.units),
            "restarts": self.local.restarts,
            "failovers": table.failovers,
            "switchovers": table.switchovers,
            "commands_failed": self.local.commands_failed,
            "healthchecks_late": self._requests.healthchecks_late,
            "takeover_ms_last": round(1000 * self._outages.last),
            "takeover_ms_max": round(1000 * self._outages.longest),
            "lease_ms_left": round(1000 * self._lease.left),
        }

    def requests(self) -> Mapping[int, Request]:
        """Library calls by id."""
        handlers = {
            number: for_program(self.context, self._clients.__getitem__, handler)
            for number, handler in (*self._commands.handlers().items(), *self._requests.handlers().items())
        }
        handlers[AmfRequest.ATTRIBUTE] = for_program(
            self.context, self._clients.__getitem__, self._keeping.request
        )
        return request_table(handlers, CALLS)

    def connected(self, client: Client) -> None:
        """A program has connected."""
        self._clients[client.id] = client

    def disconnected(self, client: Client) -> None:
        """A program has gone."""
        del self._clients[client.id]
        self._requests.disconnected(client)
        self._keeping.disconnected(client)

    # ------------------------------------------------------------- what this node orders

    def _order(self, function: Function, **what: int | str | bytes) -> None:
        digest = self.table.cluster.digest
        message = pack_op(function, self.context.wall_time, digest, **what)  # type: ignore[arg-type]
        self._outbox.submit([message], safe=True)

    def _all_hear(self) -> bool:
        """What agents say reaches all who may take over: nobody is lost who could yet do so by himself."""
        alone = self.table.kept is not None and self._takeover.fencing.required
        return self._settled and self.takes_part and self.table.decides and not alone

    @property
    def settled(self) -> bool:
        """See Takeover."""
        return self._settled

    @property
    def can_fence(self) -> bool:
        """See Takeover."""
        return self._programs_ready and not self._leaves

    @property
    def speaks(self) -> bool:
        """This node says what time has come."""
        return self.context.nodeid == min(self.table.present, default=0)

    def program_event(self, event: ProgramEvent) -> None:
        """From the guard."""
        if isinstance(event, Resumed):
            self._programs_ready = True
            self._returning.begin()
            self.local.resume(event.held)
            self._stop_if_told()
            self.look()
            self._see_to_lease()
        elif isinstance(event, Clean):
            if self._programs_ready:
                self.context.log(LOG_WARNING, f"All programs of this node were ended: {event.reason}")
                self._why_clean = f"its programs were ended: {event.reason}"
            self._must_say_clean = True
            self._judge()  # else units start again at once what their orders say
            self.local.clean()
            if not self._programs_ready:
                self.local.look_for_copies()
            self._programs_ready = True
            self._stop_if_told()
            self._keeping.forget_agents()
            self._takeover.fencing.guard_lost()
            self._takeover.see_to_fences()
        else:
            self.local.event(event)
        if self.local.must_end or self._must_say_clean:
            self.look()

    def _judge(self) -> bool:
        """May units of this node do something, or do they have to end?  True when that has changed."""
        local, node = self.local, self.table.nodes.get(self.context.nodeid)
        before = local.must_end, local.acts
        ready = node is not None and node.ready and not self._must_say_clean
        # What it began while its HOLDS is on the way would be forgotten with that.
        counts = self._settled and self.table.decides and self._said_clean != self._ring_seq
        if ready and counts:
            self._returning.end()
        goes_on = ready or (node is not None and not self._must_say_clean and self._returning.pending)
        local.must_end = not goes_on or self._leaves or not self.takes_part
        may_act = self._programs_ready and self.meeting.is_one_table and not local.must_end
        local.acts = ready and counts and may_act
        begins = local.acts and self._new_units.begin(self._lost.since.keys())
        return begins or before != (local.must_end, local.acts)

    def look(self) -> None:
        """At all units of this node, and whether they have ended that have to."""
        self._judge()
        self.local.look_at_all()
        self._say_clean()
        self._greet_again()

    def _greet(self) -> None:
        """See aisexec.services.amf.greetings."""
        said = self._greetings.say(sure=not self._is_unsure, busy=self.local.busy)
        self._order(Function.CONTINUE, detail=KNOWS_RETURN, number=RIVALS, **said)

    @property
    def _is_unsure(self) -> bool:
        return not self._programs_ready or self._returning.has_untold

    def _greet_again(self) -> None:
        if self._greetings.said_unsure and self._settled and not self._is_unsure:
            self._greet()

    def _say_clean(self) -> None:
        """When nothing runs here any more that others wait for."""
        if self._settled and self._programs_ready:
            self._new_units.say()
        if not self.takes_part and self._programs_ready and self._settled and not self.local.busy:
            self._strangers.say_idle()
        node = self.table.nodes.get(self.context.nodeid)
        owes = self._must_say_clean or self._leaves or (node is not None and not node.ready)
        owes = owes or self._returning.has_untold
        can_say = self._programs_ready and self._settled and self.takes_part and not self._has_left
        rests = self._rest is not None and self._rest.pending
        if not (owes and can_say) or rests or self._said_clean == self._ring_seq:
            return
        if not self.local.busy:
            self._say(Function.CLEAN, detail=LEAVES if self._leaves else 0, text=self._why_clean)
            return
        if self.local.copies.stuck and not self._leaves:
            self._must_say_clean = False
            self._returning.begin()
            self._judge()
        claims = self.local.copies.are_known and not self.local.must_end
        if claims and (units := self._returning.claim()) is not None:
            self._say(Function.HOLDS, detail=RIVALS * self._returning.all_know_rivals, rest=pack_units(units))

    def _say(self, function: Function, **what: int | str | bytes) -> None:
        """What runs here, once in each ring; before it what operators have ordered."""
        self._said_clean = self._ring_seq
        self._maintenance.tell_newer_orders()
        self._order(function, number=self._ring_seq, **what)

    def _see_to_lease(self) -> None:
        """It is renewed from when there is something."""
        if self.local.acts and not self._lease.runs and self.local.has_work:
            self._lease.watch()
        if self._settled:
            told = self._programs_ready and not (self._returning.pending or self.local.must_end)
            self._maintenance.confirm(leased=told and not self.held)

    def _let_run(self, until: float) -> None:
        """What nobody may start elsewhere does not end for want of a lease."""
        self._let_run_until = until
        more = 0.0 if self._takeover.may_be_replaced else UNLEASED_TIME
        self.context.machine.programs.lease(until + more, outlives=self._takeover.outlives)

    def _maintenance_changed(self) -> None:
        """What runs needs a lease, or none any more."""
        node, before = self.table.nodes.get(self.context.nodeid), self.held
        if self._returning.pending and not (node is not None and node.ready):
            return  # the guard has the lease of before, until all know what runs here
        all_know = self._settled and (self.context.quorate or not self._lost.provided)
        self.held = self.table.is_held(self.context.nodeid) and (before or all_know)
        if before and not self.held and all_know:
            self._lease.needed_again()  # GO, which would renew it, may be yet to come
        if self._returning.pending:
            if self.held is not before:
                self._let_run(self.context.rotation_began_at + lease(self.context))
            return
        if self.local.busy and not self._lease.runs and self._takeover.may_be_replaced:
            self._lease.watch()  # it was lost meanwhile
        elif self._let_run_until:
            self._let_run(self._let_run_until)

    def _lease_over(self) -> None:
        """The guard ends what it has started by itself; programs of others are told."""
        if not self._takeover.may_be_replaced:
            text = "The others are not heard, and cannot take over: all programs run on"
            self.context.log(LOG_NOTICE, text)
            return
        self.context.log(
            LOG_WARNING,
            f"No quorum for {lease(self.context):.1f} s: this node ends its programs, others may start them",
        )
        self._must_say_clean, self._why_clean = True, "its node had no quorum"
        if self.context.now < self._lease_ended_at + RENEWAL:
            # A ring of one hears itself without the token, which alone brings a new lease.
            self._rest = self.context.call_later(RENEWAL, self.look)
        self._lease_ended_at = self.context.now
        self.look()

    # ------------------------------------------------------------- executive messages

    def messages(self) -> Mapping[int, Message]:
        """By function number."""
        reports = Reports(self.context.nodeid, self)
        handlers: dict[Function, Callable[[int, AmfOp, bytes], None]] = {
            Function.GO: self._go,
            Function.RENEW: self._renewed,
            Function.ABANDON: self._abandoned,
            Function.CLEAN: self._clean,
            Function.BEGIN: self._begun,
            Function.DONE: reports.done,
            Function.PRESENCE: reports.presence,
            Function.FAILED: reports.failed,
            Function.ADMIN: self._admin,
            Function.ERROR: reports.error,
            Function.ORDERS: self._adopt_orders,
            Function.GONE: lambda nodeid, op, message: self.table.gone(op.instance, nodeid),
            Function.ATTRIBUTE: lambda nodeid, op, message: self._keeping.heard(nodeid, op, rest_of(message)),
            Function.NOTIFY: lambda nodeid, op, message: self.local.notifying.heard(op),
            Function.NOTIFIED: lambda nodeid, op, message: self.local.notifying.answered(nodeid, op),
            Function.CONTINUE: self._continue,
            Function.HOLDS: self._holds,
            Function.RETURNS: lambda nodeid, op, message: self._lost.returns(nodeid),
        }
        table = {int(number): Message(self._op(handler), AMF_OP.size) for number, handler in handlers.items()}
        table[Function.STATE] = Message(self.meeting.hear, STATE_HEAD.size)
        return table

    def _op(self, handler: Callable[[int, AmfOp, bytes], None]) -> Callable[[int, bytes], None]:
        def handle(nodeid: int, message: bytes) -> None:
            op = AMF_OP.unpack(message)
            same = self.meeting.is_by_our_file(nodeid, op)
            if not self.takes_part:
                if same and nodeid in self.table.present:  # the others have come to our file
                    self.meeting.files_differ()
                return
            if not same:
                if nodeid in self.table.present:
                    self.meeting.files_differ()
                    self._judge()
                elif self._strangers.heard(nodeid, op):
                    self._greetings.heard(nodeid, Greeting.OF_RING, op.number & RING_BITS)
                return
            try:
                handler(nodeid, op, message)
            except LookupError:
                raise AnomalyError(f"unit {op.unit}, instance {op.instance}") from None
            self._follow()

        return handle

    def _follow(self) -> None:
        """What a message leads to."""
        table = self.table
        waited = bool(table.waiting)
        table.decide()
        if waited and table.waiting and table.decides and table.phase is Phase.WORKING and self.speaks:
            self._order(Function.CONTINUE)
        touched, table.touched = table.touched, set()
        changed = self._judge()
        self._see_to_lease()
        if changed:
            self.look()
        else:
            self.local.look(touched)
        if touched or table.events:
            self._tracking.tell()
        self._maintenance.store_changes()
        self._outages.look(table)
        self._telling.tell(table, publish=self.speaks)

    def _admin(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        try:
            operation, named = Operation(op.detail), Named(Entity(op.instance), op.unit)
        except ValueError as error:
            raise AnomalyError(f"an operator's order: {error}") from None
        if not carry_out(self.table, operation, named, op.number, op.time):
            return
        self._orders_changed()
        what = operation.name.lower().replace("_", " ")
        name = words_for(self.table.cluster, named)
        self.context.log(LOG_NOTICE, f"An operator on node {nodeid}: {what} {name}")
        if operation is Operation.RESTART:
            self.local.restart(units_of(self.table.cluster, named))

    def _adopt_orders(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        before = self.table.ordered_at
        adopt_orders(self.table, rest_of(message))
        if self.table.ordered_at > before:
            if before:
                text = f"Locks and maintenance are now as node {nodeid} knows them: it has the latest order"
                self.context.log(LOG_WARNING, text)
            self._orders_changed()

    def _orders_changed(self) -> None:
        self._maintenance.store()
        self._maintenance_changed()
        self._lost.suspect(self.table.unheard)
        self._takeover.see_to_fences()
        self._wait_to_begin()

    def _clean(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        if op.number != self._ring_seq:
            return
        if nodeid == self.context.nodeid:
            self._must_say_clean, self._said_clean = False, -1
        if op.detail == LEAVES:
            self._has_left |= nodeid == self.context.nodeid
            self._lost.left(nodeid)
            self.table.drop(nodeid, op.time, "node left")
            return
        phase = self.table.phase
        self.table.clean(nodeid, op.time, text_of(message) or STARTED_ANEW)
        self._has_told(phase)
        if nodeid == self.context.nodeid:
            self.local.tell_again()  # of components that others have started
            self._greet_again()

    def _holds(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        if op.number != self._ring_seq:
            return
        phase = self.table.phase
        if nodeid == self.context.nodeid:
            self._said_clean = -1
            self._returning.told()
        self.table.holds(nodeid, unpack_units(rest_of(message)), op.time, rivals=op.detail == RIVALS)
        if nodeid == self.context.nodeid:
            self.local.claimed()
            self._keeping.tell_again()  # of agents, which is forgotten with the rest
            self._say_clean()  # if all of that has ended since it was said
            self._greet_again()
            self._maintenance_changed()
        self._has_told(phase)

    def _has_told(self, phase: Phase) -> None:
        """A node, what runs there; phase: until then."""
        if self.table.phase is not phase:
            self._wait_to_begin()
        if self.table.kept is not None and not self.table.silent:
            self.quorum_changed()

    def _continue(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        if op.detail == KNOWS_RETURN:
            self._returning.knows(nodeid, rivals=op.number == RIVALS)
            if self._returning.pending:
                self._say_clean()
            self._greetings.heard(nodeid, op.unit, op.instance)
            self._maintenance.greeted(nodeid, op.unit, op.instance)
        elif op.detail == CLEARED:
            self._new_units.heard(nodeid)
        elif op.detail == LEASED:
            self._maintenance.confirmed(nodeid, op, settled=self._settled)

    def _begun(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        if op.detail in tuple(Phase):
            self.table.begin(Phase(op.detail))
        self._wait_to_begin()

    # ------------------------------------------------------------- quorum, and nodes that are lost

    def node_off(self, nodeid: int) -> None:
        """See Service."""
        self._takeover.gone(nodeid)

    def quorum_changed(self) -> None:
        """It counts for all nodes from the same place in the total order on."""
        if self._settled and self.speaks:
            claim = self._takeover.claim()
            if not (claim and self._greetings.waits):
                self._order(Function.GO, number=self._ring_seq, detail=claim)
        self._takeover.see_to_fences()

    def _go(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        if op.number != self._ring_seq or nodeid != min(self.table.present, default=0):
            return
        allowed, kept = bool(op.detail), self.table.kept is not None
        if allowed and self._lost.provided:
            self.meeting.quorate_ring = self.context.newest_quorum.of(self._ring_seq)
        if allowed and op.detail == Claim.OWN:
            self.table.keep()
        elif self.table.kept is not None:
            self.table.keep_all()
        if allowed and (not self.table.decides or (kept and self.table.kept is None)):
            self._takeover.begin_leases()
        self.table.decides = allowed
        self._lease.valid = allowed and self._settled
        self._wait_to_begin()
        if allowed:
            self._returning.work_is_given_out_by(nodeid)
            if self.table.is_held(self.context.nodeid) and not self.held:
                self._maintenance_changed()
            self._takeover.abandon_gone()

    def _renewed(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        if nodeid == self.context.nodeid:
            self._lease.renewed(op.number)

    def abandon(self, nodeid: int) -> None:
        """What a lost node had is free, if anything is given out."""
        if self._settled and self.table.decides:
            self._order(Function.ABANDON, number=self._ring_seq, detail=nodeid)

    def _abandoned(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        if op.number == self._ring_seq and op.detail not in self.table.present:
            self._outages.begin = self._lost.given_up(op.detail)
            if self.table.runs_without_lease(op.detail):  # so somebody has said that it is off
                self._lost.gone.add(op.detail)
            self.table.drop(op.detail, op.time, "node lost")
            self._takeover.see_to_fences()
            self._wait_to_begin()

    def _wait_to_begin(self) -> None:
        """The start goes on when all are there, or when the time has passed."""
        if self._begin is not None:
            self._begin.cancel()
            self._begin = None
        if self.table.decides and self.table.phase is not Phase.WORKING and self.table.cluster.units:
            phase, patience = Phase(self.table.phase + 1), self.table.cluster.startup
            if phase is Phase.STARTING and self._lost.provided:
                # Who is missing may have been active with nodes that have forgotten it since.
                patience = max(patience, lease(self.context) + STOPPING)
            self._begin = self.context.call_later(patience, lambda: self._time_to(phase))

    def _time_to(self, phase: Phase) -> None:
        waits = self.table.unheard - self._lost.gone  # their services go on, however long that takes
        if self._settled and self.speaks and phase > self.table.phase and not waits:
            self._order(Function.BEGIN, detail=phase)

    # ------------------------------------------------------------- synchronisation

    def configuration(self, change: Configuration) -> None:
        """From the transitional one on members may get different messages: nobody acts on them."""
        self._settled = self._lease.valid = False
        self._lost.configuration(change)
        if change.joined:  # hosts on their side may look for our addresses elsewhere
            self.context.machine.programs.announce()
        self.look()

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        """Nothing changes until the nodes have agreed."""
        self._outbox.closed = True
        self._returning.new_ring()
        self._strangers.new_ring(ring_id.seq)
        self._maintenance.new_ring(ring_id.seq)
        self._ring_seq = ring_id.seq
        self.meeting.begin(ring_id.seq, trans, members)

    def sync_process(self) -> bool:
        """Say what we know."""
        return self.meeting.speak()

    def sync_activate(self) -> None:
        """Everybody has heard the same."""
        table, here = self.table, self.context.nodeid
        winner, merged, table.present, self.takes_part = self.meeting.agreement()
        if self.takes_part and merged and winner is not None and here not in winner.members:
            self._adopt(winner)
            self._claim_what_runs()
        if merged and self.takes_part:
            self._maintenance.tell_newer_orders()
        if merged:
            table.wait_again()
            self.local.tell_again()
            # Who knows of no ring with quorum waits as at the cluster's start.
            if winner is not None and winner.quorate_ring and not self.meeting.is_latest(winner):
                self._lost.doubt(len(winner.members), learnt=here not in winner.members)
        self.meeting.end(self._ring_seq, takes_part=self.takes_part)
        may_be_stale = self.meeting.quorate_ring and table.cluster.units and (merged or not table.decides)
        self._greetings.begin(self._ring_seq, table.present | table.strangers if may_be_stale else set())
        table.decides = False
        self.local.notifying.present_are(table.present)
        table.look_at_all()
        if len(table.present) > 1:
            table.keep_all()
        self._strangers.known(takes_part=self.takes_part)
        if not self.takes_part:
            self._must_say_clean, self._why_clean = True, "its node had another amf.conf"
            self._keeping.passed_over()
        known = {nodeid for nodeid, node in table.nodes.items() if node.ready}
        known |= {nodeid for nodes in table.leftovers.values() for nodeid in nodes}
        for nodeid in self._lost.compare(known, table.present, merged=merged):
            table.drop(nodeid, self.context.wall_time, "node lost")

    def _claim_what_runs(self) -> None:
        """What the others know of this node is older than what it does, or nothing."""
        node = self.table.nodes.get(self.context.nodeid)
        if node is not None and not node.ready and not self._must_say_clean and self.local.busy:
            self._returning.begin()

    def _adopt(self, version: Version[Entry]) -> None:
        try:
            adopt(self.table, version.entries)
        except (ValueError, LookupError) as error:
            self.takes_part = False
            self.context.log(LOG_ERR, f"What other nodes know of services cannot be used: {error!r}")

    def synchronised(self) -> None:
        """Go on; decisions are made from the first message on that says so."""
        self._settled = True
        self._outbox.closed = False
        if self.table.cluster.units:
            self._greet()
        self.quorum_changed()
        self._keeping.tell_again()
        self._new_units.synchronised()
        self._outbox.flush()
        self.look()
        self._maintenance_changed()

    # ------------------------------------------------------------- the end

    def leaving(self) -> bool:
        """Others take over as soon as everything has ended here, unless it goes on."""
        may_run = self.local.busy or (bool(self.table.cluster.units) and not self._programs_ready)
        if may_run and self._returning.leaves_running(outlives=self._takeover.outlives):
            self.context.log(LOG_NOTICE, "Services go on here, until the executive is back")
            self.context.machine.programs.leave_running()
            self._order(Function.RETURNS)
            return True
        node = self.table.nodes.get(self.context.nodeid)
        counted_on = (node is not None and node.ready) or self.local.busy
        self._leaves, self._stops_early = counted_on or self._programs_ready, not self._programs_ready
        self.look()
        return counted_on

    def _stop_if_told(self) -> None:
        """Other services may keep the executive for a while: nothing is to be started meanwhile."""
        if self._stops_early:
            self._stops_early = self._leaves = False
            self.leaving()

    @property
    def is_stopping_processes(self) -> bool:
        """Something still runs, or others do not know yet that nothing does."""
        can_tell = self._settled and self.takes_part
        return self._leaves and not self._has_left and (self.local.busy or can_tell)

    # ------------------------------------------------------------- the send queue

    @property
    def wants_token(self) -> bool:
        """Something waits for room in the send queue."""
        return self._outbox.waits_for_room

    def token_passed(self) -> None:
        """There may be room again."""
        if self._outbox.waits_for_room:
            self._outbox.flush()
