"""The ledger service: it runs this node's terms, and answers the questions of the other services."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from enum import Enum, IntEnum, auto
from functools import partial
from math import ceil, inf
from typing import ClassVar, Final

from aisexec.icmap import Change, text, u32
from aisexec.services.base import Context, Message, Service
from aisexec.services.lease import configured_lease
from aisexec.services.ledger import codec
from aisexec.services.ledger.codec import Function
from aisexec.services.ledger.fencing import FencePolicy, Fencing
from aisexec.services.ledger.leases import Leases
from aisexec.services.ledger.memory import Memory
from aisexec.services.ledger.messages import (
    LEVEL,
    SERVICE,
    UNLISTED,
    AnnounceLease,
    BeginTerm,
    ConfirmOff,
    EndTerm,
    Hello,
    Record,
    Stored,
    TermId,
    TermMessage,
    Use,
)
from aisexec.services.ledger.term import Knowledge, Ring, Term, begin_term, cautious_voters, wait_ms
from aisexec.services.ledger.voters import is_two_node_set, voters
from aisexec.services.options import ExecutiveOptions
from aisexec.services.programs import ProgramEvent
from aisexec.services.timers import Alarm
from aisexec.services.votequorum.config import TWO_NODE_KEY
from aisexec.totem.types import LOG_NOTICE, Configuration, RingId

WAITING_KEY: Final = "runtime.aisexec.waiting_for"
LEVEL_KEY: Final = "runtime.aisexec.protocol_level"

_TAKEOVER_KEYS: Final = {Use.LOCKS: "lck.two_node_takeover", Use.SERVICES: "amf.two_node_takeover"}
_SETTINGS: Final = (
    TWO_NODE_KEY, "runtime.config.totem.token", "runtime.config.totem.consensus", *_TAKEOVER_KEYS.values()
)  # fmt: skip
"""The cmap keys on which this node's record depends."""


class Claim(IntEnum):
    """What a partition may grant or start. The values are sent in the messages of locks and AMF."""

    NOTHING = 0
    """It may use what it holds only until its lease expires."""
    EVERYTHING = 1
    """It may hand out anything that no absent node holds according to the table."""
    OWN = 3
    """It may keep what its members hold, and pass that on among them."""


class Phase(Enum):
    """How far the current ring has come."""

    EXCHANGING = auto()
    """The members are sending their hellos, or the ring has broken."""
    EXCHANGED = auto()
    """All hellos are delivered, and other services are still synchronising."""
    DECIDING = auto()
    """The ring is synchronised, and the coordinator's `BeginTerm` or `EndTerm` is on its way."""
    NO_TERM = auto()
    IN_TERM = auto()


class Ledger(Service):
    """The ledger of one node. A service calls `subscribe`, and asks again whenever it is called back."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec ledger"
    subsystem: ClassVar[str] = "LEDGER"
    syncs: ClassVar[bool] = True
    has_provider: ClassVar[bool] = True
    """False if no quorum provider is configured."""

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        return cls(context) if context.options.votequorum else NoLedger(context)

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.memory = Memory()
        self.fencing = Fencing(context, lambda: self.term is not None, self._on_fenced)
        self._leases = Leases(context, self._send, self._are_enough_disks, self.update)
        self._phase = Phase.EXCHANGING
        self._ring_seq = 0
        self._members = self._aisexec_members = frozenset[int]()
        self._was_synchronised = False
        """True if the ring `_ring_seq` has completed synchronisation here, even if it has broken since."""
        self._hellos: dict[int, Hello] = {}
        self._has_sent_hello = False
        self._proposed: TermId | None = None
        """On the coordinator, the term that it has begun in this ring and has not ended."""
        self._unsent: list[TermMessage] = []
        self._wants_unleased = False
        self.known_off: set[int] = set()
        """The nodes that this node has seen off and has yet to announce."""
        self._off_in_ring: set[int] = set()
        """Those of them that an operator has confirmed while this ring was waiting for all nodes."""
        self._awaited: dict[Use, Set[int]] = {}
        self._restart_deadlines: dict[int, float] = {}
        self._lost_at: dict[int, float] = {}
        self._names: dict[int, str] = dict(context.options.names)
        self._policy = FencePolicy()
        self._subscribers: list[Callable[[], None]] = []
        self._answers: object = None
        self._timer: Alarm | None = None

    def subscribe(self, on_change: Callable[[], None]) -> None:
        """Call `on_change` whenever `claim`, `is_released` or `is_unleased` may have another answer."""
        self._subscribers.append(on_change)

    # ------------------------------------------------------------- what this partition may do

    @property
    def term(self) -> Term | None:
        """The current term, or None if this node may not act (rule QUORUM)."""
        return self.memory.term if self._phase is Phase.IN_TERM and self.context.quorate else None

    @property
    def is_deciding(self) -> bool:
        """True until the members know whether the ring has a term. That takes one message."""
        return self._phase not in (Phase.NO_TERM, Phase.IN_TERM)

    @property
    def members(self) -> Set[int]:
        """The members that have a ledger."""
        return self._hellos.keys()

    @property
    def level(self) -> int:
        """The lowest protocol level of all nodes that run aisexec, including absent ones."""
        return min((record.level for record in self._leases.records.values()), default=0)

    @property
    def accepts_commands(self) -> bool:
        """True if a command that is delivered now counts. All members agree on this.

        Release 1.3.4 applies every command, so at its protocol level all nodes have to.
        """
        return self._phase is Phase.IN_TERM or self.level < 1

    def claim(self, use: Use) -> Claim:
        """Return what this partition may grant or start."""
        term = self.term
        if term is None:
            return Claim.NOTHING
        awaited = [term.absences[nodeid] for nodeid in term.suspects if not self.is_released(nodeid, use)]
        if not awaited:
            return Claim.EVERYTHING
        # Rule OWN. With `two_node`, the peer takes over nothing without proof that this node is off.
        is_in_doubt = any(absence.may_have_acted for absence in awaited) and use not in self._kept_uses
        return Claim.NOTHING if is_in_doubt else Claim.OWN

    def is_released(self, nodeid: int, use: Use) -> bool:
        """Return True if a node outside the ring certainly holds nothing of this kind any more."""
        term = self.term
        if term is None or nodeid in term.members:
            return False
        if nodeid not in term.absences or use in self.memory.cleared[nodeid]:
            return True
        return self.context.now >= self.memory.deadlines[nodeid] and not self._needs_proof(nodeid, use)

    def has_left(self, nodeid: int, use: Use) -> bool:
        """Return True if an absent node is released by its leave message or by proof, not just by time."""
        term = self.term
        return term is not None and nodeid in term.absences and use in self.memory.cleared[nodeid]

    def has_ledger(self, nodeid: int) -> bool:
        """Return True if a node is known to announce its own record, which release 1.3.4 does not."""
        return self._leases.records.get(nodeid, Record()).level > 0

    def _needs_proof(self, nodeid: int, use: Use) -> bool:
        if nodeid == UNLISTED:
            return False
        if use in self._leases.records.get(nodeid, Record()).unleased | self._two_node_uses:
            return True
        if not self.fencing.config.is_required:
            return False
        # A paused machine outlives any lease. But a node that only votes often has no fence device, and
        # maintenance suspends fencing. Neither must block the cluster.
        if use is Use.SERVICES:
            return self._policy.hosts_services(nodeid)
        return (
            use is Use.LOCKS
            and self.fencing.config.has_device(nodeid)
            and not self._policy.is_in_maintenance(nodeid)
        )

    @property
    def is_two_node(self) -> bool:
        """True if `two_node` is in effect, so that an absent peer may have quorum, too."""
        return is_two_node_set(self.context) and len(self.context.options.addresses) <= 2

    @property
    def _two_node_uses(self) -> Use:
        """What each of two nodes keeps without a lease, because both have quorum when they are cut off."""
        if not self.is_two_node:
            return Use.NONE
        values = self.context.map
        return Use(Use.DURABLE + sum(use for use, key in _TAKEOVER_KEYS.items() if values.text(key) != "yes"))

    @property
    def _kept_uses(self) -> Use:
        """Those of `_two_node_uses` that the peer knows of (rule COVER): a reload may just have set them."""
        relied = self._leases.relied
        return Use.NONE if relied is None else self._two_node_uses & relied.unleased

    def waiting_for(self, use: Use) -> list[str]:
        """Return what keeps this partition from granting or taking over, as phrases to follow "waiting for".
        """
        if self.term is None:
            return ["quorum"]
        return [self.describe_wait(nodeid, use) for nodeid in sorted(self._blocking(use))]

    def describe_wait(self, nodeid: int, use: Use) -> str:
        """Return what has to happen before an absent node is released, as a phrase to follow "waiting for".
        """
        name, now = self.name_of(nodeid), self.context.now
        if now < self._restart_deadlines.get(nodeid, 0.0):
            return f"the daemon on {name} to restart"
        if not self._needs_proof(nodeid, use):
            seconds = max(0.0, self.memory.deadlines.get(nodeid, now) - now)
            return f"the lease of {name} to expire, in {seconds:.1f} s"
        if self.fencing.config.command and not self._policy.is_in_maintenance(nodeid):
            return self.fencing.progress(nodeid) or f"fencing of {name}"
        return f"{name} to rejoin; if it is powered off, run: aisexec-amf gone {name}"

    def _blocking(self, use: Use) -> set[int]:
        """Return the absent nodes that may hold something of this kind."""
        term = self.term
        nodes = () if term is None else (term.suspects | self._awaited.get(use, set())) - term.members
        return {nodeid for nodeid in nodes if not self.is_released(nodeid, use)}

    def name_of(self, nodeid: int) -> str:
        """Return a node's name, even if a reload has removed it from the nodelist."""
        return "unlisted nodes" if nodeid == UNLISTED else self._names.get(nodeid) or str(nodeid)

    def add_names(self, names: Mapping[int, str]) -> None:
        """Learn the names of nodes, from the nodelist or from amf.conf."""
        self._names.update(names)

    def find_node(self, name: str) -> int | None:
        """Return the id of the node with this name or id, if it is in the nodelist or is still awaited."""
        nodes = {*self.context.options.addresses, *self.memory.deadlines} - {UNLISTED}
        return next((nodeid for nodeid in sorted(nodes) if name in (self.name_of(nodeid), str(nodeid))), None)

    def lost_at(self, nodeid: int) -> float | None:
        """Return the time when an absent node was last in a ring with this one, if it ever was."""
        return self._lost_at.get(nodeid)

    # ------------------------------------------------------------- this node's lease

    @property
    def lease(self) -> float:
        """The seconds for which this node may use what it holds, after its last token rotation in a term."""
        return self._leases.lease_ms / 1000

    def may_be_replaced(self, use: Use) -> bool:
        """Return True if other nodes take over from this one once its lease has expired."""
        return not (self.is_only_node or use in self._kept_uses)

    @property
    def is_only_node(self) -> bool:
        """True if the nodelist has no other node."""
        return self.context.options.addresses.keys() == {self.context.nodeid}

    def want_unleased(self, wanted: bool) -> None:
        """Ask to run services without a lease, or give that up once the guard enforces a lease again."""
        if wanted != self._wants_unleased:
            self._wants_unleased = wanted
            self._leases.want(self._wanted_record())

    @property
    def is_unleased(self) -> bool:
        """True if every partition that could take over this node's services will wait for proof."""
        relied = self._leases.relied
        return self._wants_unleased and relied is not None and Use.SERVICES in relied.unleased

    def is_known_unleased(self, nodeid: int) -> bool:
        """Return True if a member has been told, or is about to be, that its services need no lease."""
        if nodeid not in self.members or not self.may_be_replaced(Use.SERVICES):
            return True
        return Use.SERVICES in self._leases.records.get(
            nodeid, Record()
        ).unleased and self._leases.is_confirmed(nodeid)

    @property
    def can_lift_leases(self) -> bool:
        """True if the members' disks are enough to let a member run without a lease."""
        return not self.has_provider or self._are_enough_disks(self.members)

    def _wanted_record(self) -> Record:
        unleased = self._two_node_uses | (Use.SERVICES if self._wants_unleased else Use.NONE)
        lease_ms = ceil(1000 * configured_lease(self.context))
        return Record(lease_ms, unleased, voters(self.context).needed, LEVEL)

    def _are_enough_disks(self, disks: Set[int]) -> bool:
        """Rule COVER: return True if no partition can have quorum without one of these members."""
        context, term = self.context, self.memory.term
        if term is not None and not term.absences and self.members <= disks:
            return True
        return cautious_voters(voters(context), self._leases.records).covers(disks)

    # ------------------------------------------------------------- what other services report

    def await_nodes(self, use: Use, nodes: Set[int]) -> None:
        """Declare the absent nodes that hold something according to a service's table, so that they are
        fenced.
        """
        if self._awaited.get(use) != nodes:
            self._awaited[use] = frozenset(nodes)
            self.update_fencing()

    def set_fence_policy(self, policy: FencePolicy) -> None:
        """Let AMF say what fencing depends on."""
        self._policy = policy

    def leave(self, nodeid: int, use: Use) -> None:
        """Record, when its leave message is delivered, that a member has given up everything of this kind."""
        self.memory.clear(nodeid, use)

    def on_restart_announced(self, nodeid: int) -> None:
        """Give a member whose daemon is about to restart one lease of time before it is fenced."""
        self._restart_deadlines[nodeid] = self.context.now + self._wait_seconds(nodeid)

    def confirm_off(self, nodeid: int) -> bool:
        """Accept an operator's word that an absent node is off. Return False if that needs quorum.

        Outside a term, the node could boot and join another partition without our knowledge. That is
        impossible only if this ring has enough votes and merely waits for all nodes (`wait_for_all`).
        """
        voter_set = voters(self.context)
        if self.term is None and voter_set.of(set(self.context.members)) < voter_set.needed:
            return False
        if self.term is None:
            self._off_in_ring.add(nodeid)
        self._on_fenced(nodeid)
        return True

    def _on_fenced(self, nodeid: int) -> None:
        self.known_off.add(nodeid)
        if self._phase is Phase.IN_TERM:
            self._send(ConfirmOff(self.memory.term_id, nodeid))
        self.context.report_nodes_off(self.known_off)

    def _wait_seconds(self, nodeid: int) -> float:
        return wait_ms(self._leases.records.get(nodeid), self._leases.wanted) / 1000

    # ------------------------------------------------------------- notifying and fencing

    def update(self) -> None:
        """Notify the subscribers if an answer has changed, and start or stop fencing."""
        term = self.term
        released = [self.is_released(nodeid, use) for nodeid in term.absences for use in Use] if term else []
        cleared = [self.memory.cleared[nodeid] for nodeid in term.absences] if term else []
        answers = self.is_deciding, term and term.id, released, cleared, self.is_unleased
        if answers != self._answers:
            self._answers = answers
            for on_change in self._subscribers:
                on_change()
        self.update_fencing()

    def update_fencing(self) -> None:
        """Fence the nodes that some service waits for, and set the timer for the next lease that expires."""
        context, term = self.context, self.term
        starts = dict(self._fence_candidates(term)) if term is not None else {}
        # A node of release 1.3.4 fences by itself if it has the lowest id.
        is_fencer = context.nodeid == min(context.aisexec_members, default=None)
        if not self.is_deciding:
            targets = (
                nodeid for nodeid, start in sorted(starts.items()) if is_fencer and start <= context.now
            )
            self.fencing.set_targets({nodeid: self.name_of(nodeid) for nodeid in targets}, self._fence_delay)
        if self._timer is not None:
            self._timer.cancel()
        times = [*starts.values(), *(self.memory.deadlines.values() if term is not None else ())]
        due = min((time for time in times if time > context.now), default=None)
        self._timer = None if due is None else context.call_later(due - context.now + 1e-6, self.update)
        names = " ".join(map(self.name_of, sorted(self._all_blocking())))
        for key, value in ((WAITING_KEY, text(names if term else "quorum")), (LEVEL_KEY, u32(self.level))):
            if context.map.get(key) != value:
                context.map.set(key, value)

    def _all_blocking(self) -> set[int]:
        return set[int]().union(*map(self._blocking, self._awaited))

    def _fence_candidates(self, term: Term) -> Iterator[tuple[int, float]]:
        """Yield the nodes that have to be fenced, each with the earliest time for that."""
        for nodeid in self._all_blocking() - self.known_off - {UNLISTED}:
            if not self._policy.is_in_maintenance(nodeid):
                # When the cluster starts, a node that is merely slow to boot gets one lease of time.
                may_be_booting = term.knowledge is Knowledge.BLIND and nodeid not in self._lost_at
                start = self.memory.deadlines[nodeid] if may_be_booting else -inf
                yield nodeid, max(start, self._restart_deadlines.get(nodeid, -inf))

    def _fence_delay(self, nodeid: int) -> float:
        """Decide a two-node fence race: the node with fewer active services waits, or else the higher id."""
        here = self.context.nodeid
        wins = (self._policy.workload(here), -here) > (self._policy.workload(nodeid), -nodeid)
        return 0.0 if wins or not self.is_two_node else self.fencing.config.delay

    # ------------------------------------------------------------- events of this node

    def start(self) -> None:
        self._wants_unleased = Use.SERVICES in self._leases.load().unleased
        self._leases.want(self._wanted_record())
        for key in _SETTINGS:
            self.context.map.track(key, self._on_key_changed)

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        self.add_names(new.names)
        self._leases.want(self._wanted_record())
        self.context.call_later(0.0, self.update)  # the subscribers have not seen the reload yet

    def _on_key_changed(self, change: Change) -> None:
        if not self.context.map.number("config.reload_in_progress"):
            self._leases.want(self._wanted_record())
            self.update()

    def on_guard_event(self, event: ProgramEvent) -> None:
        if self.fencing.on_guard_event(event):
            self.update_fencing()

    def on_device_voted(self, votes: bool) -> None:
        self.memory.on_device_voted(votes, self.context.now)

    def on_quorum_changed(self) -> None:
        if not self.context.quorate:
            self.memory.on_quorum_lost()
        if self._phase not in (Phase.EXCHANGING, Phase.EXCHANGED):
            self._coordinate(is_first=False)
        self.update()

    # ------------------------------------------------------------- terms

    def _coordinate(self, *, is_first: bool) -> None:
        """On the member with the lowest id, begin or end a term according to its quorum."""
        context = self.context
        if context.nodeid != min(self.members, default=None):
            return
        if context.quorate and self._proposed is None:
            lease = inf if self.is_two_node else self.lease
            begin = self.memory.propose(self._ring_seq, context.wall_time, context.now, lease)
            self._proposed = begin.term
            self._send(begin)
        elif not context.quorate and (is_first or self._proposed is not None):
            self._proposed = None
            self._send(EndTerm(TermId(self._ring_seq, 0)))

    def messages(self) -> Mapping[int, Message]:
        table = {
            int(one): Message(partial(self._on_message, one), codec.TERM_MESSAGE_SIZE) for one in Function
        }
        return {**table, Function.HELLO: Message(self._on_hello, codec.HELLO_SIZE)}

    def _on_message(self, function: Function, sender: int, data: bytes) -> None:
        message = codec.decode(function, data)
        if message.term.ring_seq != self._ring_seq or sender not in self._hellos:
            return
        is_coordinator = sender == min(self.members)
        match message:
            case BeginTerm() if is_coordinator:
                self._on_begin_term(message)
            case EndTerm() if is_coordinator and self._phase in (Phase.DECIDING, Phase.IN_TERM):
                self._phase = Phase.NO_TERM
                self._leases.end_term()
            case _ if message.term != self.memory.term_id:
                return
            case ConfirmOff() if message.nodeid in self.memory.deadlines:
                self.memory.clear(message.nodeid, Use.ALL)
                self.known_off.discard(message.nodeid)
            case AnnounceLease():
                self._leases.on_announce_lease(sender, message)
            case Stored():
                self._leases.on_stored(sender, message)
        self.update()

    def _on_begin_term(self, message: BeginTerm) -> None:
        context, memory, hellos = self.context, self.memory, self._hellos
        if not self._was_synchronised:
            memory.forget()  # other members may act in this term, so this node is no witness of an older one
            return
        if memory.term_id.ring_seq == self._ring_seq:  # the ring has regained quorum: all know the same
            hellos = dict.fromkeys(hellos, self._hello())
        default = self._leases.wanted._replace(unleased=self._two_node_uses, level=0, disk=0, version=0)
        ring = Ring(self._members, self._aisexec_members - self.members, voters(context), default)
        term = begin_term(message, hellos, ring)
        continues = memory.begin(term, term.members - self.members, context.now, quorate=context.quorate)
        if not continues:
            # Rule PROOF. A proof from this ring's wait for quorum stays valid: see `confirm_off`.
            self.known_off &= self._off_in_ring
            self.fencing.cancel_all()
        self._off_in_ring = set()
        if self._phase is Phase.EXCHANGING:  # the message was delivered in the transitional configuration
            self._leases.begin_term(term.id, term.records)
            self._on_ring_broken()
            memory.on_members(set())
            return
        self._phase = Phase.IN_TERM
        self._leases.begin_term(term.id, term.records)
        for nodeid in sorted(self.known_off):
            self._send(ConfirmOff(term.id, nodeid))
        if term.knowledge is Knowledge.BLIND and (waits := self.waiting_for(Use.LOCKS)):
            text = "Absent nodes may hold locks or services that no member knows of"
            context.log(LOG_NOTICE, f"{text}: waiting for {', and for '.join(waits)}")

    def _send(self, message: TermMessage) -> None:
        if self._phase is not Phase.EXCHANGING:
            self._unsent.append(message)
            self.on_token_passed()

    @property
    def wants_token(self) -> bool:
        return bool(self._unsent)

    def on_token_passed(self) -> None:
        while self._unsent and self.context.multicast([codec.encode(self._unsent[0])], safe=True):
            del self._unsent[0]
        if self._unsent:
            self.context.want_token()

    # ------------------------------------------------------------- synchronisation

    def on_configuration(self, change: Configuration) -> None:
        self._phase, self._unsent, self._proposed = Phase.EXCHANGING, [], None
        self._on_ring_broken()
        self.memory.on_members(set(change.members))
        self._lost_at.update(dict.fromkeys(change.left, self.context.ring_ended_at))

    def _on_ring_broken(self) -> None:
        context, term = self.context, self.memory.term
        self._leases.end_term()
        if term is not None and self.memory.is_ring_intact:
            deadlines = {
                nodeid: context.ring_ended_at + self._wait_seconds(nodeid) for nodeid in term.members
            }
            self.memory.on_ring_broken(context.last_rotation_at, deadlines)

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        self._ring_seq, self._members = ring_id.seq, frozenset(members)
        self._hellos, self._has_sent_hello, self._was_synchronised = {}, False, False
        self.memory.on_new_ring(self._members)
        self.known_off, self._off_in_ring = self.known_off - self._members, set()
        for nodeid in members:
            for known in (self._lost_at, self._restart_deadlines):
                known.pop(nodeid, None)
            self.fencing.cancel(nodeid)

    def _hello(self) -> Hello:
        memory, leases = self.memory, self._leases
        absences = memory.absences(self._members, self.context.now)
        for nodeid in absences.keys() - self.context.options.addresses.keys() - {UNLISTED}:
            # A node that is no longer configured is remembered only for as long as it may hold something.
            absence = absences[nodeid]
            if all(
                use in absence.cleared or (absence.has_expired and not self._needs_proof(nodeid, use))
                for use in Use
            ):
                del absences[nodeid]
        return Hello(
            self._ring_seq, memory.term_id, memory.escorts, leases.has_new_disk, leases.records, absences
        )

    def sync_process(self) -> bool:
        if not self._has_sent_hello:
            self._has_sent_hello = self.context.multicast([codec.encode_hello(self._hello())])
        return self._has_sent_hello

    def _on_hello(self, sender: int, data: bytes) -> None:
        hello = codec.decode_hello(data)
        if (
            hello.ring_seq == self._ring_seq
            and self._phase is Phase.EXCHANGING
            and not self._was_synchronised
        ):
            self._hellos[sender] = hello

    def sync_activate(self) -> None:
        self._phase = Phase.EXCHANGED

    def on_synchronised(self) -> None:
        self._phase, self._was_synchronised = Phase.DECIDING, True
        self._aisexec_members = self.context.aisexec_members
        self._answers = None
        self._coordinate(is_first=True)


class NoLedger(Ledger):
    """The ledger of a node without a quorum provider. Every partition acts, and waits for no other."""

    syncs: ClassVar[bool] = False
    has_provider: ClassVar[bool] = False

    @property
    def is_deciding(self) -> bool:
        return False

    @property
    def is_two_node(self) -> bool:
        return False

    @property
    def lease(self) -> float:
        return configured_lease(self.context)

    @property
    def is_unleased(self) -> bool:
        return self._wants_unleased

    def claim(self, use: Use) -> Claim:
        return Claim.EVERYTHING

    def is_released(self, nodeid: int, use: Use) -> bool:
        return True

    def waiting_for(self, use: Use) -> list[str]:
        return []

    def want_unleased(self, wanted: bool) -> None:
        self._wants_unleased = wanted

    def confirm_off(self, nodeid: int) -> bool:
        return True

    def update_fencing(self) -> None:
        """Do nothing, because no node is awaited."""

    def start(self) -> None:
        """Do nothing, because there is no ledger file."""

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        self.add_names(new.names)

    def on_synchronised(self) -> None:
        """Do nothing, because there are no terms."""

    def messages(self) -> Mapping[int, Message]:
        return dict.fromkeys(Function, Message(lambda sender, data: None, 0))
