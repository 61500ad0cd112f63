"""The fields of one node's ledger, and the facts that follow directly from them and the configuration."""

from __future__ import annotations

from collections.abc import Callable, Set
from enum import Enum, auto
from math import inf
from typing import ClassVar, Final

from aisexec.services.base.service import Context, Service
from aisexec.services.base.timers import Alarm
from aisexec.services.corosync.votequorum.counting import LOWERED_QUORUM_KEY
from aisexec.services.fencing.fencer import FencePolicy, Fencing
from aisexec.services.fencing.power_status import PowerStatus
from aisexec.services.fencing.unfencing import Unfencing
from aisexec.services.ledger import codec, failed_stops
from aisexec.services.ledger.leases import Leases
from aisexec.services.ledger.memory import Memory
from aisexec.services.ledger.messages import (
    SERVICE,
    UNLISTED,
    Hello,
    Policy,
    Record,
    TermId,
    TermMessage,
    Use,
)
from aisexec.services.ledger.policy import PolicyWarning
from aisexec.services.ledger.term import (
    Term,
    wait_ms,
)
from aisexec.services.ledger.tie import Tie, wins_tie
from aisexec.services.ledger.voters import is_two_node_set, most_cautious, voters

TAKEOVER_KEYS: Final = {Use.LOCKS: "lck.two_node_takeover", Use.SERVICES: "amf.two_node_takeover"}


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


class LedgerState(Service):
    """The lowest layer of `Ledger`."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec ledger"
    subsystem: ClassVar[str] = "LEDGER"
    syncs: ClassVar[bool] = True
    has_provider: ClassVar[bool] = True
    """False if no quorum provider is configured."""

    # These parts call back into higher layers, so `Ledger` creates them.
    fencing: Fencing
    unfencing: Unfencing
    _leases: Leases
    _power_status: PowerStatus
    _member_fences: failed_stops.MemberFences

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.memory = Memory()
        self._tie = Tie(context)
        self._phase = Phase.EXCHANGING
        self._ring_seq = 0
        self._members = self._aisexec_members = frozenset[int]()
        self._departed = frozenset[int]()
        """During a transitional configuration, the nodes that have left."""
        self._was_synchronised = False
        """True if the ring `_ring_seq` has completed synchronisation here, even if it has broken since."""
        self._hellos: dict[int, Hello] = {}
        self._has_sent_hello = False
        self.with_current_tables = frozenset[int]()
        """The members whose tables win a merge whatever their epochs. Set before the services synchronise."""
        self.with_current_services = frozenset[int]()
        """The same for AMF's table, which a witness may lack."""
        self._proposed: TermId | None = None
        """On the coordinator, the term that it has begun in this ring and has not ended."""
        self._unsent: list[TermMessage] = []
        self._wants_unleased = False
        self._device_ms = 0
        """The longest device timeout since the start. A poll timer may outlast a reload that shortens it."""
        self.known_off: set[int] = set()
        """The nodes that this node has seen off and has yet to announce."""
        self._off_in_ring: set[int] = set()
        """Those of them that an operator has confirmed while this ring was waiting for all nodes."""
        self._cut_off_in_term: set[int] = set()
        """The nodes that this node has cut off from storage in this term."""
        self._awaited: dict[Use, Set[int]] = {}
        self._restart_deadlines: dict[int, float] = {}
        self._lost_at: dict[int, float] = {}
        self._names: dict[int, str] = dict(context.options.names)
        self._policy = FencePolicy()
        self._is_leader: Callable[[str], bool] = lambda name: False
        self._policy_warning = PolicyWarning(context)
        self._fence_waived: set[int] = set()
        """The nodes that were absent when a reload made fencing optional, and so still have it on record."""
        self._stop_ms = self._stop_digest = self._reset_ms = 0
        self.lock_clients_stop_at: Callable[[], float] = lambda: -inf
        """Set by the lock service. Returns until when a client may use a lock that no table shows."""
        self._stop_times: dict[int, float] = {}
        """The estimated stop times of absent nodes that have run out. A later reload must not undo that."""
        self._service_waits: set[float] = set()
        """The stop times of single services that AMF has asked about, for which timers are needed."""
        self._has_failed_stop = self._is_leaving = False
        self._failed_stops: set[int] = set()
        self._subscribers: list[Callable[[], None]] = []
        self._answers: object = None
        self._timer: Alarm | None = None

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
        """True if a command that is delivered now counts.

        This depends only on delivered messages, so nodes that stay together agree on it. The sides of a split
        may not (rule SPLIT).
        """
        return self._phase is Phase.IN_TERM or not self.has_provider

    @property
    def _is_tie_disputed(self) -> bool:
        """Rule TIE: True if this ring is one half of the cluster, and the other half may have a term."""
        if not self._tie.is_tied or self.memory.is_ring_intact:
            return False
        return not wins_tie(self._hellos, self._members)

    @property
    def _lacks_agreed_quorum(self) -> bool:
        """Rule LOWERED: True if the absent nodes may have quorum without knowing that this ring can."""
        hellos = self._hellos.values()
        known = most_cautious([voters(self.context), *(hello.voters for hello in hellos)])
        lowest = self._leases.agreed.lowest_quorum, *(hello.lowest_quorum for hello in hellos)
        # Unless the quorum is lowered, a ring that has it without enough votes of its own has the device's.
        has_device = self.memory.has_device_vote or not self.context.map.number(LOWERED_QUORUM_KEY)
        votes = known.of(self._members) + known.device * has_device
        return votes < min([known.needed, *filter(None, lowest)])

    def has_ledger(self, nodeid: int) -> bool:
        """Return True if a node is known to announce its own record."""
        return self._leases.records.get(nodeid, Record()).has_ledger

    def _policy_of(self, nodeid: int) -> Policy:
        return self._leases.records.get(nodeid, Record()).policy

    @property
    def lease(self) -> float:
        """The seconds for which this node may use what it holds, after its last token rotation in a term."""
        return self._leases.lease_ms / 1000

    def _wait_seconds(self, nodeid: int) -> float:
        return wait_ms(self._leases.records.get(nodeid), self._leases.wanted) / 1000

    @property
    def is_only_node(self) -> bool:
        """True if the nodelist has no other node."""
        return self.context.options.addresses.keys() == {self.context.nodeid}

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
        return Use(Use.DURABLE + sum(use for use, key in TAKEOVER_KEYS.items() if values.text(key) != "yes"))

    @property
    def _kept_uses(self) -> Use:
        """Those of `_two_node_uses` that the peer knows of (rule COVER): a reload may just have set them."""
        return self._two_node_uses & self._leases.unleased

    def name_of(self, nodeid: int) -> str:
        """Return a node's name, even if a reload has removed it from the nodelist."""
        if nodeid == UNLISTED:
            return "unlisted nodes"
        return self._names.get(nodeid) or self.context.options.learned.get(nodeid) or str(nodeid)

    def find_node(self, name: str) -> int | None:
        """Return the id of the node with this name or id, if it is in the nodelist or is still awaited."""
        options = self.context.options
        nodes = {*options.addresses, *options.learned, *self.memory.deadlines} - {UNLISTED}
        return next((nodeid for nodeid in sorted(nodes) if name in (self.name_of(nodeid), str(nodeid))), None)

    def lost_at(self, nodeid: int) -> float | None:
        """Return the time when an absent node was last in a ring with this one, if it ever was."""
        return self._lost_at.get(nodeid)

    def is_restarting(self, nodeid: int) -> bool:
        """Return True if a node has announced a restart of its daemon, and still has time to return."""
        return self.context.now < self._restart_deadlines.get(nodeid, -inf)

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
