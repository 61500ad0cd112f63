"""The ledger service: it exchanges hellos, and begins and ends terms. Its other layers are base classes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from functools import partial
from math import ceil, inf
from typing import ClassVar, Final

from aisexec.config.types.lease_length import STOPPING
from aisexec.config.types.options import ExecutiveOptions
from aisexec.icmap import Change
from aisexec.services.base.lease import configured_lease
from aisexec.services.base.programs import ProgramEvent
from aisexec.services.base.service import Context, Message, Service
from aisexec.services.corosync.votequorum.config import TWO_NODE_KEY
from aisexec.services.corosync.votequorum.counting import (
    FORCED_RING_KEY,
    LOWERED_QUORUM_KEY,
    NO_MAJORITY_KEY,
    VOTES_PREFIX,
)
from aisexec.services.corosync.votequorum.device import MASTER_WINS_KEY
from aisexec.services.fencing.fencer import Fencing
from aisexec.services.fencing.power_status import PowerStatus
from aisexec.services.fencing.unfencing import Unfencing
from aisexec.services.ledger import codec, failed_stops
from aisexec.services.ledger.codec import Function
from aisexec.services.ledger.leases import Leases
from aisexec.services.ledger.messages import (
    UNLISTED,
    Absence,
    AnnounceLease,
    BeginTerm,
    Claim,
    ConfirmOff,
    EndTerm,
    FailedStop,
    Hello,
    LastRing,
    Record,
    Stored,
    TermId,
    Use,
)
from aisexec.services.ledger.own_record import DEVICE_TIMEOUT_KEY, OwnRecord
from aisexec.services.ledger.state import TAKEOVER_KEYS, Phase
from aisexec.services.ledger.succession import has_unchangeable_voters, is_successor, may_have_rival
from aisexec.services.ledger.term import (
    Knowledge,
    Ring,
    begin_term,
    needs_current_tables,
    suspected_by_witnesses,
    with_current_tables,
)
from aisexec.services.ledger.voters import VoterSet, most_cautious, voters
from aisexec.totem.types import LOG_NOTICE, Configuration, RingId

RELOADING_KEY: Final = "config.reload_in_progress"

_SETTINGS: Final = (
    TWO_NODE_KEY, "runtime.config.totem.token", "runtime.config.totem.consensus", *TAKEOVER_KEYS.values(),
    "amf.fence", "amf.fence_required", MASTER_WINS_KEY, DEVICE_TIMEOUT_KEY, LOWERED_QUORUM_KEY,
    FORCED_RING_KEY, RELOADING_KEY,
)  # fmt: skip
"""The cmap keys on which this node's record depends. Votequorum changes some at the very end of a reload."""


class Ledger(OwnRecord):
    """The ledger of one node. A service calls `subscribe`, and asks again whenever it is called back."""

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        return cls(context) if context.options.votequorum else NoLedger(context)

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.fencing = Fencing(context, lambda: self.term is not None, self._on_fenced)
        self.unfencing = Unfencing(self.fencing.tasks)
        self._power_status = PowerStatus(context, self.fencing, self._power_status_candidates)
        self._leases = Leases(context, self._send, self._are_enough_disks, self.update)
        self._member_fences = failed_stops.MemberFences(context, self.fencing, self.update)

    # ------------------------------------------------------------- what other services report

    def leave(self, nodeid: int, use: Use) -> None:
        """Record, when its leave message is delivered, that a member has given up everything of this kind."""
        self.memory.clear(nodeid, use)

    def on_reported(self, nodes: Set[int]) -> None:
        """Rule REPORT: record that the table shows all services that these members run."""
        self.memory.reported |= nodes

    @property
    def busy_members(self) -> Set[int]:
        """The members with a ledger whose hello does not say that they run no services."""
        return {nodeid for nodeid, hello in self._hellos.items() if not hello.runs_no_services}

    def on_unreported(self, nodes: Set[int]) -> None:
        """Rule REPORT: record that this node has no table of what these members or any absent node run."""
        memory, term = self.memory, self.memory.term
        memory.has_complete_tables = False  # rule TABLE: it still votes as a witness, but has no table to win
        for nodeid in {*nodes, *(() if term is None else (*term.absences, *term.members))}:
            memory.suspect(nodeid)

    def on_table_changed(self) -> None:
        """Rule SPLIT: if the ring is splitting, the nodes that have left may have acted on another result."""
        memory = self.memory
        for nodeid in self._departed:
            if nodeid in memory.reported and memory.term_id.ring_seq == self._ring_seq:
                memory.unreported.pop(nodeid, None)  # its report has ended any doubt about earlier terms
            memory.suspect(nodeid)

    def on_restart_announced(self, nodeid: int) -> None:
        """Give a member whose daemon is about to restart one lease of time before it is fenced."""
        self._restart_deadlines[nodeid] = self.context.now + self._wait_seconds(nodeid)

    # ------------------------------------------------------------- events of this node

    def start(self) -> None:
        stored = self._leases.load()
        self._wants_unleased = Use.SERVICES in stored.unleased or self.is_only_node
        self._stop_ms = stored.stop_ms  # without a digest, because the file may be older than what runs
        self._leases.want(self._wanted_record())
        if not self.context.machine.is_first_start:
            self.memory.clients_stop_at = self.context.now + STOPPING
        self._configure_unfencing()
        for key in _SETTINGS:
            self.context.map.track(key, self._on_key_changed)
        self.context.map.track(VOTES_PREFIX, self._on_key_changed, prefix=True)
        self.context.map.track(NO_MAJORITY_KEY, self._on_majority_changed)

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        self.add_names(new.names)
        self._on_settings_changed()
        self.context.call_later(0.0, self.update)  # the subscribers have not seen the reload yet

    def _on_key_changed(self, change: Change) -> None:
        if not self.context.map.number(RELOADING_KEY):
            self._on_settings_changed()
            configured = voters(self.context)
            if self._has_lowered_votes and configured.of(self._members) < configured.needed:
                self._leases.agreed.needed = self._leases.wanted.needed  # the operator vouches for it
                self._on_majority_changed(change)
            self.update()

    def _on_majority_changed(self, change: Change) -> None:
        if self._phase not in (Phase.EXCHANGING, Phase.EXCHANGED):
            self._coordinate(is_first=False)

    def on_guard_event(self, event: ProgramEvent) -> None:
        self.fencing.on_guard_event(event)

    def on_device_voted(self, votes: bool) -> None:
        if self._failed_stops and votes != self.memory.has_device_vote:
            self.context.call_later(0.0, self.update)  # the vote decides whether a member is fenced
        has_returned = votes and not self.memory.has_device_vote
        self.memory.on_device_voted(votes, self.context.now)
        if has_returned and not self._covers(self._members):
            # Rule BREAK: the absent nodes may have had the vote meanwhile, and may still be counting it.
            if self.memory.is_ring_intact:
                self.memory.on_quorum_lost()
            if self._proposed is not None:
                self._end_term()
        if (has_returned or not votes) and self._phase not in (Phase.EXCHANGING, Phase.EXCHANGED):
            self._coordinate(is_first=False)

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
        may_act = context.quorate and not (self._is_tie_disputed or self._lacks_own_vote)
        may_act = may_act and not self._lacks_agreed_quorum
        if may_act and self._proposed is None:
            begin = self.memory.propose(self._ring_seq, context.wall_time, context.now, self._awaited_lease)
            has_new_voters = self._has_new_voters or self._may_have_new_voters(is_first=is_first)
            begin = begin._replace(has_new_voters=has_new_voters, has_lowered_votes=self._has_lowered_votes)
            self._proposed = begin.term
            self._send(begin)
        elif not may_act and (is_first or self._proposed is not None):
            self._end_term()

    @property
    def _lacks_own_vote(self) -> bool:
        """Rule BREAK: True if quorum may rest on another member's device vote, whose breaks it misses."""
        has_master = bool(self.context.map.number(MASTER_WINS_KEY))
        return has_master and not (self.memory.has_device_vote or self._covers(self._members))

    @property
    def _awaited_lease(self) -> float:
        """The seconds for which a term without this node certainly waits for it."""
        if self._is_leaving:
            return 0.0
        # If the peer may have other voters, rule VOTERS or SUCCESSION makes the term blind.
        return inf if self.is_two_node else self.lease

    @property
    def _has_new_voters(self) -> bool:
        """Rule VOTERS: True if absent nodes may have missed a change of the voters, and have quorum still."""
        return not self._leases.agreed.may_be_changed_by(self._members, voters(self.context))

    def _may_have_new_voters(self, *, is_first: bool) -> bool:
        """The same for other members, if quorum may have come from a change since their hellos."""
        current, exchanged = voters(self.context), {hello.voters for hello in self._hellos.values()}
        if is_first and self._hellos[self.context.nodeid].voters == current:
            return False
        return not all(one.may_be_changed_by(self._members) for one in exchanged - {current})

    @property
    def _has_lowered_votes(self) -> bool:
        keys = self.context.map
        return keys.number(FORCED_RING_KEY) == self._ring_seq and bool(keys.number(LOWERED_QUORUM_KEY))

    def _end_term(self) -> None:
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
            case ConfirmOff(is_running=True):
                if message.nodeid in self.memory.deadlines:
                    self.memory.cut_off.add(message.nodeid)
            case ConfirmOff() if message.nodeid in self.memory.deadlines:
                self.memory.clear(message.nodeid, Use.ALL)
                self.memory.confirmed_off.add(message.nodeid)
                self.known_off.discard(message.nodeid)
            case AnnounceLease():
                self._leases.on_announce_lease(sender, message)
            case Stored():
                self._leases.on_stored(sender, message)
            case FailedStop():
                self._on_failed_stop(sender, message.is_failing)
        self.update()

    def _on_begin_term(self, message: BeginTerm) -> None:
        context, memory, hellos = self.context, self.memory, self._hellos
        reaches_all = self._phase is not Phase.EXCHANGING
        self._tie.on_begin_term(self._members, reaches_all=reaches_all)
        ring = self._ring(message)
        succeeds = is_successor(hellos, ring.members, ring.voters, self._tie.choose)
        if not ring.is_rivalled and (succeeds or self._is_forced(message, ring.voters)):
            # Members that miss the message keep their predecessor, so the others can vouch for neither.
            memory.last_ring = self._as_last_ring() if reaches_all else LastRing()
        if not self._was_synchronised:
            memory.forget()  # other members may act in this term, so this node is no witness of an older one
            return
        has_regained_quorum = memory.term_id.ring_seq == self._ring_seq
        if has_regained_quorum:  # all members know the same, but for changes of their own records
            hellos = dict.fromkeys(hellos, self._hello())
        term = begin_term(message, hellos, ring)
        continues = memory.begin(term, term.members - self.members, context.now, quorate=context.quorate)
        if not continues:
            # Rule PROOF. A proof from this ring's wait for quorum stays valid: see `confirm_off`.
            self.known_off &= self._off_in_ring
            self.fencing.cancel_all()
            self._stop_times.clear()  # absent nodes may have run services by newer definitions
        self._off_in_ring, self._cut_off_in_term = set(), set()
        if self._phase is Phase.EXCHANGING:  # the message was delivered in the transitional configuration
            self._leases.begin_term(term.id, term.records, is_own_known=not has_regained_quorum)
            self._on_ring_broken()
            memory.on_members(set())
            return
        self._phase, self._failed_stops = Phase.IN_TERM, set()
        self._member_fences.on_new_term()
        self._leases.begin_term(term.id, term.records, is_own_known=not has_regained_quorum)
        for nodeid in sorted(self.known_off):
            self._send(ConfirmOff(term.id, nodeid))
        if self._has_failed_stop:
            self._send(FailedStop(term.id, is_failing=True))
        if term.knowledge is Knowledge.BLIND and (waits := self.waiting_for(Use.LOCKS)):
            text = "Absent nodes may hold locks or services that no member knows of"
            context.log(LOG_NOTICE, f"{text}: waiting for {', and for '.join(waits)}")

    def _ring(self, begin: BeginTerm) -> Ring:
        wanted = self._leases.wanted
        # The votes may have changed since the hellos, by a reload or by a node that has joined.
        voter_set = most_cautious([self._exchanged_voters(), voters(self.context)])
        has_new_voters = begin.has_new_voters or any(one.has_new_voters for one in self._hellos.values())
        has_new_voters |= has_unchangeable_voters(self._hellos, self._members)
        has_rival = may_have_rival(self._hellos, self._members, voter_set, self._tie.choose)
        return Ring(
            self._members,
            self._aisexec_members - self.members,
            voter_set,
            Record(wanted.lease_ms, self._two_node_uses, wanted.needed),
            has_new_voters or (has_rival and not self._is_forced(begin, voter_set)),
        )

    def _is_forced(self, begin: BeginTerm, voter_set: VoterSet) -> bool:
        """Return True if an operator has lowered the expected votes, and so vouches for the absent nodes."""
        return begin.has_lowered_votes and voter_set.of(self._members) < voter_set.needed

    def _exchanged_voters(self) -> VoterSet:
        return most_cautious(hello.voters for hello in self._hellos.values())

    # ------------------------------------------------------------- synchronisation

    def on_ring_lost(self) -> None:
        self._power_status.on_ring_lost()

    def on_configuration(self, change: Configuration) -> None:
        self._power_status.cancel()
        self._phase, self._unsent, self._proposed = Phase.EXCHANGING, [], None
        self.unfencing.update(None)
        self._on_ring_broken()
        self.memory.on_members(set(change.members))
        self._departed = frozenset(change.left if change.transitional else ())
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
        if self.memory.term_id.ring_seq != self._ring_seq:
            self.memory.reported.clear()  # the table of a ring without a term may lose the next merge
        self._ring_seq, self._members = ring_id.seq, frozenset(members)
        self._hellos, self._has_sent_hello, self._was_synchronised = {}, False, False
        for nodeid, absence in self.memory.absences(set(), self.context.now).items():
            if (
                nodeid in self._members
                and absence.is_suspect
                and not self._was_released(nodeid, absence, Use.SERVICES)
            ):
                self.memory.unreported[nodeid] = Absence(
                    0, is_suspect=True, may_have_acted=absence.may_have_acted
                )
        self.memory.on_new_ring(self._members)
        self._fence_waived -= self._members
        self.known_off, self._off_in_ring = self.known_off - self._members, set()
        for nodeid in members:
            for known in (self._lost_at, self._restart_deadlines, self._stop_times):
                known.pop(nodeid, None)
            self.fencing.cancel(nodeid)

    def _hello(self) -> Hello:
        memory, leases = self.memory, self._leases
        absences = memory.absences(self._members, self.context.now)
        for nodeid, absence in list(absences.items()):
            if self._was_released(nodeid, absence, Use.ALL):
                absences[nodeid] = absence._replace(may_have_acted=False)
                # A node that is no longer configured is remembered only while it may hold something.
                if nodeid != UNLISTED and nodeid not in self.context.options.addresses:
                    del absences[nodeid]
        absences |= {nodeid: one for nodeid, one in memory.unreported.items() if nodeid in self._members}
        return Hello(
            self._ring_seq,
            memory.term_id,
            memory.escorts,
            leases.has_new_disk,
            leases.records,
            absences,
            self._tie.consents(self._members),
            memory.has_complete_tables,
            memory.kept_device_vote,
            self._stopping_ms,
            voters(self.context),
            memory.last_ring,
            self._policy.runs_no_services(),
            self._has_new_voters,
            leases.agreed.lowest_quorum,
            leases.agreed.has_old_voters(voters(self.context)),
        )

    @property
    def _stopping_ms(self) -> int:
        left = max(self.memory.clients_stop_at, self.lock_clients_stop_at()) - self.context.now
        return ceil(1000 * max(0.0, min(STOPPING, left)))

    def sync_process(self) -> bool:
        if not self._has_sent_hello:
            self._has_sent_hello = self.context.multicast([codec.encode_hello(self._hello())])
        return self._has_sent_hello

    def _on_hello(self, sender: int, data: bytes) -> None:
        hello = codec.decode_hello(data)
        # Every member inherits the time, with or without a term, because the sender may leave before it ends.
        stops_at = self.context.now + min(STOPPING, hello.stopping_ms / 1000)
        self.memory.clients_stop_at = max(self.memory.clients_stop_at, stops_at)
        if (
            hello.ring_seq == self._ring_seq
            and self._phase is Phase.EXCHANGING
            and not self._was_synchronised
        ):
            self._hellos[sender] = hello
            self._leases.agreed.inherit(hello)

    def sync_activate(self) -> None:
        context, hellos, memory = self.context, self._hellos, self.memory
        self._phase = Phase.EXCHANGED
        self.with_current_tables = self.with_current_services = frozenset[int]()
        by_epochs = not context.aisexec_members <= self.members  # a member has no quorum provider
        for nodeid in suspected_by_witnesses(hellos, memory.term_id, by_epochs=by_epochs):
            memory.suspect(nodeid)  # rule UNITE: tables are merged even if the ring gets no term
        differ = needs_current_tables(hellos)
        if differ and not by_epochs:
            self.with_current_tables = with_current_tables(hellos, self._exchanged_voters())
        if not by_epochs:
            current = self.with_current_tables if differ else hellos.keys()
            self.with_current_services = frozenset(one for one in current if hellos[one].has_complete_tables)
        if differ and context.nodeid not in self.with_current_tables:
            memory.forget()  # rule FORGET

    def on_synchronised(self) -> None:
        self._phase, self._was_synchronised = Phase.DECIDING, True
        self._aisexec_members = self.context.aisexec_members
        self._answers = None
        self._coordinate(is_first=True)
        if self.context.quorate and self._lacks_agreed_quorum:
            self.context.log(
                LOG_NOTICE,
                "This partition runs no services and grants no locks, because too few nodes have stored its"
                " lowered quorum. If the absent nodes are off, lower the expected votes again with"
                " corosync-quorumtool -e",
            )
        elif self.context.quorate and self._is_tie_disputed:
            self.context.log(
                LOG_NOTICE,
                "This half of the cluster runs no services and grants no locks, because a member has"
                " restarted or knows another tie breaker. If the absent nodes are off, lower the expected"
                " votes with corosync-quorumtool -e",
            )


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

    def set_stop_time(self, seconds: float, digest: int) -> None:
        """Do nothing, because no node waits for this one."""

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
