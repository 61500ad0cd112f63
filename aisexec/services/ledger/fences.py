"""Chooses the nodes to fence, and reports the results to the ledger. `fencing` runs the devices."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from math import inf
from typing import NamedTuple, Protocol

from aisexec.config.types.lease_length import takeover_time
from aisexec.services.base.lease import separate_lease
from aisexec.services.corosync.votequorum.view import quorum_view
from aisexec.services.fencing.boot_polls import BootPolls
from aisexec.services.fencing.engine import FenceMonitor
from aisexec.services.fencing.failed_stops import MemberFences
from aisexec.services.fencing.fence_topology import Target
from aisexec.services.fencing.fencer import Fencing
from aisexec.services.fencing.messages import Departure
from aisexec.services.fencing.power_status import PowerStatus
from aisexec.services.fencing.unfencing import Term, Unfencing
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.decision import Decision
from aisexec.services.ledger.facts import NO_TERM, UNLISTED, ConfirmOff, Facts
from aisexec.totem.types import LOG_WARNING, Configuration
from aisexec_ipc.status.advice import Act, Advice, Obstacle, act, power_off


class FailedTests(NamedTuple):
    """The failed tests of one member's fence devices."""

    problems: str
    """A description of the failures, with the node on which each test ran."""
    is_fatal: bool
    """True if no fence level works from the node that would have to fence the member."""


class DurableState(Protocol):
    """The part of the durable-state service that decides a fence race."""

    def may_be_behind(self, nodeid: int, peer: int) -> bool: ...


class Fences:
    """Fences the nodes that the ledger waits for.

    The callback `send` multicasts the result of a fence. The callback `update` makes the ledger decide again.
    """

    def __init__(
        self,
        monitor: FenceMonitor,
        facts: Facts,
        send: Callable[[ConfirmOff], None],
        update: Callable[[], None],
    ) -> None:
        self._context = context = monitor.context
        self.monitor = monitor
        self._facts = facts
        self._send = send
        self._update = update
        self.decision = Decision()
        self.fencing = Fencing(
            monitor,
            lambda: self.decision.term is not None,
            self._on_fenced,
            self._record,
            is_kept_off=self._is_kept_off,
            needs_proof=self._needs_proof,
        )
        self.unfencing = Unfencing(monitor.tasks, monitor.metadata)
        self.power_status = PowerStatus(context, self.fencing, self._power_status_candidates, update)
        self.boot_wait = monitor.boot_wait
        self.boot_wait.on_change = update
        self._boot_polls = BootPolls(context, self.fencing, self.boot_wait)
        self._member_fences = MemberFences(context, self.fencing, update)
        self.store_rank: Callable[[int, str], int] = lambda nodeid, name: 0
        """Returns True if the key-value store has the named node as its leader, which wins a fence race."""
        self.on_powered_off: Callable[[], None] = lambda: None
        """Notifies the key-value store that `confirmed_off` has grown."""
        self.durable: DurableState | None = None
        self.is_two_node = False
        self.is_leaving = False
        self.known_off: set[int] = set()
        """The nodes that this node knows to be off, but whose `ConfirmOff` has not yet been delivered."""
        self.confirmed_off: set[int] = set()
        """The absent nodes whose `ConfirmOff` has been delivered. Alerts and DLM read this set."""
        self.failed_stops: Set[int] = frozenset()
        """The members of the term that cannot stop a service."""
        self.lost_at: dict[int, float] = {}
        """The time when each absent node was last in a ring with this node."""
        self._to_fence: Set[int] = frozenset()
        """The nodes that some member has to fence."""
        self._cut_off: set[int] = set()
        """The nodes that this node has cut off from storage in this term."""
        self._confirmed_early: set[int] = set()
        """The nodes that an operator has confirmed off here, for this ring's next term."""
        self._restart_deadlines: dict[int, float] = {}
        self._awaits_quorum = False
        """True from a ring that has no term until this node's next term."""
        self._return_deadlines: dict[int, float] = {}
        """The time by which each node has to appear that was absent when quorum returned."""
        self._names: dict[int, str] = {}
        self._term: Term | None = None
        self._term_members = frozenset[int]()

    # Names.

    def name_of(self, nodeid: int) -> str:
        """Return a node's name, even if a reload has removed it from the nodelist."""
        options = self._context.options
        name = options.names.get(nodeid) or self._facts.services.names.get(nodeid) or self._names.get(nodeid)
        return "unlisted nodes" if nodeid == UNLISTED else name or options.learned.get(nodeid) or str(nodeid)

    def find_node(self, name: str) -> int | None:
        """Return the id of the node with this name or id, if it is configured or may still be awaited."""
        options = self._context.options
        ring = self._facts.ring
        memory = self._facts.memory
        nodes = {*options.addresses, *options.learned}
        nodes.update(wait.nodeid for wait in memory.waits)
        for known in (memory, *ring.memories.values()):
            nodes.update(known.charters.nodes)
        matches = (nodeid for nodeid in nodes - {UNLISTED} if name in (self.name_of(nodeid), str(nodeid)))
        return min(matches, default=None)

    def configure(self) -> None:
        """Read the settings again."""
        here = self._context.nodeid
        self._names |= self._context.options.names
        self.is_two_node = quorum_view(self._context).is_pair
        self.unfencing.configure(Target(here, self.name_of(here)))

    def with_device(self, nodes: Iterable[int]) -> frozenset[int]:
        """Return those of these nodes that a device can fence."""
        config = self.fencing.config
        return frozenset(nodeid for nodeid in nodes if config.is_configured and config.has_device(nodeid))

    # Events.

    def on_configuration(self, change: Configuration) -> None:
        self.power_status.cancel()
        self.lost_at.update(dict.fromkeys(change.left, self._context.ring_ended_at))
        # A daemon can stay a member for several rings after it has announced its restart.
        for nodeid in self._restart_deadlines.keys() & change.left:
            self._await_restart(nodeid, self._context.ring_ended_at)
        for nodeid in change.joined:
            self._restart_deadlines.pop(nodeid, None)
            self.fencing.cancel(nodeid)  # this ring may break before it reaches `on_new_ring`
        ring = self._facts.ring
        for nodeid in ring.statuses.keys() & change.left:
            if Use.SERVICES in ring.left.get(nodeid, Use.NONE):
                self.monitor.note_departure(nodeid, Departure.LEFT)
        stopping = (ring.statuses.keys() & ring.left.keys()) - self._restart_deadlines.keys()
        self.boot_wait.on_configuration(change, stopping)

    def restore_losses(self, lost_at: Mapping[int, float]) -> None:
        """Take over the times at which the previous daemon has last seen the absent nodes."""
        self.lost_at.update(lost_at)
        for nodeid, at in lost_at.items():
            is_shutdown = self.monitor.departures.get(nodeid) is Departure.LEFT
            self.boot_wait.note_departure(nodeid, at, is_shutdown=is_shutdown)

    def on_new_ring(self) -> None:
        """Clear the fencing state of the nodes that are members of the new ring."""
        members = self._facts.ring.members
        self.known_off -= members
        self.confirmed_off -= members
        self._confirmed_early.clear()
        for nodeid in members:
            self.lost_at.pop(nodeid, None)
            self._return_deadlines.pop(nodeid, None)
            self.fencing.cancel(nodeid)

    def on_term(self, *, continues: bool) -> None:
        """Announce again, in the new term, the fences whose `ConfirmOff` has not been delivered.

        A fresh term discards them instead, because the fenced node may have run again in the meantime.
        """
        facts = self._facts
        members = facts.ring.members
        if not continues:
            self.known_off.clear()
            self.boot_wait.on_fresh_term()
            self.monitor.departures = dict.fromkeys(self._confirmed_early, Departure.CONFIRMED_OFF)
            self.fencing.cancel_all()
        only_loses_members = continues and members <= self._term_members
        self._term = Term(only_loses_members and not facts.memory.charters.is_proof_only)
        self._term_members = members
        self._cut_off = set()
        self._member_fences.on_new_term()
        for nodeid in sorted(self.known_off):
            self._send(ConfirmOff(facts.memory.term, nodeid))

    def on_confirmed_off(self, nodeid: int) -> None:
        self.confirmed_off.add(nodeid)
        self.known_off.discard(nodeid)
        self.on_powered_off()

    def on_restart_announced(self, nodeid: int) -> None:
        """Postpone fencing by one lease for a member whose daemon is about to restart."""
        self._await_restart(nodeid, self._context.now)

    def _await_restart(self, nodeid: int, since: float) -> None:
        deadline = since + takeover_time(self._facts.memory.charters.awaited_lease)
        self._restart_deadlines[nodeid] = max(deadline, self._restart_deadlines.get(nodeid, -inf))

    def is_restarting(self, nodeid: int) -> bool:
        """Return True if a node has announced a restart of its daemon, and still has time to return."""
        return self._context.now < self._restart_deadlines.get(nodeid, -inf)

    def has_joined(self, nodeid: int) -> bool:
        """Return True if this daemon, or the term, has seen the absent node as a member."""
        absence = self.decision.absences.get(nodeid)
        return nodeid in self.lost_at or (absence is not None and absence.wait.was_member)

    def _on_fenced(self, nodeid: int, is_off: bool) -> None:
        if is_off:
            self.monitor.note_departure(nodeid, Departure.FENCED)
        self._give_proof(nodeid, is_off=is_off)

    def _give_proof(self, nodeid: int, *, is_off: bool) -> None:
        if is_off:
            self.known_off.add(nodeid)
            self._context.report_nodes_off(self.known_off)
        elif self._facts.ring.has_term:  # otherwise the next term fences the node again
            self._cut_off.add(nodeid)
        if self._facts.ring.has_term:
            self._send(ConfirmOff(self._facts.memory.term, nodeid, is_running=not is_off))

    # Operators' commands.

    def confirm_off(self, nodeid: int) -> bool:
        """Accept an operator's confirmation that an absent node is off. Return False if quorum is lacking.

        A ring without a term saves the confirmation for its next term. Until then, the absent node could boot
        and join another partition unnoticed. The confirmation is therefore accepted only if this ring has
        quorum, or lacks it only because of `wait_for_all`.
        """
        context = self._context
        ring = self._facts.ring
        if not context.options.votequorum:
            return True
        if ring.has_term:
            self._give_proof(nodeid, is_off=True)
            self._record_confirmation(nodeid)
            return True
        if not self.accepts_confirmation:
            return False
        self._send(ConfirmOff(NO_TERM, nodeid))
        context.report_nodes_off(ring.off | {nodeid})
        self._confirmed_early.add(nodeid)
        self._record_confirmation(nodeid)
        return True

    @property
    def accepts_confirmation(self) -> bool:
        """True if `confirm_off` would succeed now."""
        context = self._context
        ring = self._facts.ring
        quorum = quorum_view(self._context)
        if ring.has_term or not context.options.votequorum:
            return True
        votes = dict(quorum.votes)
        total = max(quorum.expected, sum(votes.values()) + quorum.device)
        has_majority = 2 * sum(votes.get(member, 1) for member in ring.members) > total
        return ring.is_decided and (context.quorate or has_majority or self.is_two_node)

    def _record_confirmation(self, nodeid: int) -> None:
        self.monitor.note_departure(nodeid, Departure.CONFIRMED_OFF)
        self._record(nodeid, "confirmed off by an operator on", "")

    def _record(self, nodeid: int, what: str, detail: str) -> None:
        here = self.name_of(self._context.nodeid)
        self.monitor.record(nodeid, self.name_of(nodeid), f"{what} {here}{detail}")

    def fence(self, nodeid: int, reason: str, on_done: Callable[[str], None]) -> None:
        """Make one attempt to fence another node, which may be a member. See `Fencing.request`."""

        def done(problem: str) -> None:
            self._context.call_later(0.0, self._update)  # the node may have been lost meanwhile
            on_done(problem)

        if nodeid == self._context.nodeid:
            on_done("a node cannot fence itself")
        elif self.decision.term is None:
            on_done("this node has no quorum")
        else:
            self.fencing.request(nodeid, self.name_of(nodeid), reason, done)

    # Following the decision.

    def update(self, decision: Decision) -> float:
        """Start or cancel fencing according to the decision. Return the time at which to call this again."""
        self.decision = decision
        context = self._context
        statuses = self._facts.ring.statuses
        self._follow_quorum(decision)
        self.unfencing.update(self._term if decision.term else None, self._unfencing_obstacle())
        self._note_failed_stops(
            {member for member in statuses if decision.term and statuses[member].has_failed_stop}
        )
        to_remove = set(filter(self.is_to_be_removed, self.failed_stops))
        candidates = dict(self._candidates())
        self._to_fence = candidates.keys() | to_remove
        self._assign_tests(is_fence_due=bool(self._to_fence))
        is_fencer = context.nodeid == self._fencer(without=to_remove)
        candidates |= self._await_boots(candidates, is_fencer=is_fencer)
        # Only one member runs the devices. The others have no targets, which cancels their fences.
        starts = candidates if is_fencer else {}
        if not decision.is_deciding:
            in_grace = {nodeid: self.name_of(nodeid) for nodeid in starts if self.grace(nodeid)}
            self.power_status.ask_about(in_grace)
            expired = self._unproven() - starts.keys() if is_fencer else set()
            due = {nodeid: self.name_of(nodeid) for nodeid, start in starts.items() if start <= context.now}
            self.fencing.set_targets(due, self._delay, expired)
        if is_fencer:
            for nodeid in sorted(to_remove):
                if self.can_power_off(nodeid):
                    self._member_fences.ensure(nodeid, self.name_of(nodeid))
        return min((start for start in starts.values() if start > context.now), default=inf)

    def _is_kept_off(self, nodeid: int) -> bool:
        """Return True if an unfinished fence must not power a node on again yet.

        Another fence's proof is no reason, because the unfinished `off` may have undone that fence's `on`.
        Nor is a clean departure, because a cloud passes the `off` to its guest as a request to shut down.
        Any other proof may be from an operator, who could be working on the node.
        """
        departure = self.monitor.departures.get(nodeid)
        if nodeid in self._to_fence or nodeid in self.known_off or departure == Departure.CONFIRMED_OFF:
            return True
        if nodeid in self.confirmed_off:
            return departure != Departure.FENCED
        # A node that has missed a `ConfirmOff` has its proof from the term, before it gets the departures.
        absence = self.decision.absences.get(nodeid)
        is_proven = absence is not None and Use.SERVICES in absence.wait.proven
        return is_proven and departure is None

    def _needs_proof(self, nodeid: int) -> bool:
        """Return True if time alone does not release everything that an absent node may hold."""
        absence = self.decision.absences.get(nodeid)
        if absence is None:  # a new ring is forming
            return self.fencing.config.is_required
        has_disks = nodeid in self._facts.services.may_have_disks
        return has_disks or bool(absence.needs_proof & ~absence.wait.released)

    def _await_boots(self, starts: Mapping[int, float], *, is_fencer: bool) -> dict[int, float]:
        """Return a later start for each fence that is due, but whose node may be booting."""
        now = self._context.now
        boot_wait = self.boot_wait
        has_fencer = bool(self._fencer(without=set()))
        fenceable = filter(self.fencing.config.has_device, starts if has_fencer else ())
        missing = {nodeid for nodeid in fenceable if not self.decision.absences[nodeid].wait.was_member}
        boot_wait.follow(self._facts.memory.term.time, missing)
        for nodeid in filter(self.power_status.is_reported_off, sorted(missing)):
            boot_wait.end(nodeid)
        # Asking any earlier would leave time to power a node on between the answer "off" and its fence.
        booting = [nodeid for nodeid in missing if starts[nodeid] <= now and boot_wait.time_left(nodeid)]
        self._boot_polls.follow({nodeid: self.name_of(nodeid) for nodeid in booting if is_fencer})
        return {nodeid: now + boot_wait.time_left(nodeid) for nodeid in booting}

    def _follow_quorum(self, decision: Decision) -> None:
        """Give the absent nodes one lease to appear when quorum returns, however they have left.

        The fault that took the quorum away has probably cut them off too, and the ports of a switch do not
        return together. This only delays their fences, and releases nothing.
        """
        if decision.term is None:
            self._awaits_quorum |= not decision.is_deciding
        elif self._awaits_quorum:
            self._awaits_quorum = False
            deadline = self._context.now + takeover_time(self._facts.memory.charters.awaited_lease)
            self._return_deadlines = dict.fromkeys(decision.absences, deadline)

    def _fencer(self, without: Set[int]) -> int | None:
        """Return the lowest id among the members that can fence and are not in `without`, or None."""
        statuses = self._facts.ring.statuses.items()
        return min(
            (member for member, status in statuses if status.can_fence and member not in without),
            default=None,
        )

    def _unproven(self) -> set[int]:
        """Return the absent nodes that may be fenced and lack a proof, even if time has released them."""
        if self.is_leaving and self.is_two_node:
            # A node that is shutting down must not power off the only other server.
            return set()
        found = set()
        for nodeid, absence in self.decision.absences.items():
            wait = absence.wait
            is_fenced = wait.is_cut_off or nodeid in self.known_off or nodeid in self._cut_off
            is_spared = nodeid == UNLISTED or self._facts.is_in_maintenance(nodeid)
            if wait.proven == Use.ALL or is_fenced or is_spared:
                continue
            # An attempt to fence a node without a fence device only logs that the device is missing. Make
            # that attempt only if the takeover needs proof, so that the log explains the wait.
            if self.fencing.config.has_device(nodeid) or absence.needs_proof & ~wait.released:
                found.add(nodeid)
        return found

    def _candidates(self) -> Iterator[tuple[int, float]]:
        """Yield each node that has to be fenced, with the earliest time at which fencing may start."""
        for nodeid in sorted(self._unproven()):
            wait = self.decision.absences[nodeid].wait
            # AMF learns of a proof only after this decision, so its list still has a node that is proven off.
            may_have_disks = nodeid in self._facts.services.may_have_disks and Use.SERVICES not in wait.proven
            if wait.released != Use.ALL or may_have_disks:
                # A node that has not joined yet gets at least one lease to appear.
                boot_end = max(wait.until, self._return_deadlines.get(nodeid, -inf))
                start = self._grace_end(nodeid) if self.has_joined(nodeid) else boot_end
                yield nodeid, max(start, self._restart_deadlines.get(nodeid, -inf))

    def waits_for_lease(self, nodeid: int) -> bool:
        """Return True if a lost node gets the length of its lease to return before it is fenced.

        That is so only if `totem.lease` is set. The default lease is derived from Totem's timeouts, which the
        ring has already waited for.
        """
        is_unleased = self._facts.memory.charters.ever_unleased_for(nodeid)
        return bool(separate_lease(self._context)) and not is_unleased

    def _grace_end(self, nodeid: int) -> float:
        if self.power_status.is_reported_off(nodeid):
            return -inf
        return max(self._lease_end(nodeid), self._return_deadlines.get(nodeid, -inf))

    def _lease_end(self, nodeid: int) -> float:
        if not self.waits_for_lease(nodeid):
            return -inf
        # `wait.until` includes time for the node to stop its clients. Subtract that time, because a fence
        # stops them.
        lease = self._facts.memory.charters.awaited_lease
        return self.decision.absences[nodeid].wait.until - takeover_time(lease) + lease

    def grace(self, nodeid: int) -> float:
        """Return the seconds that a lost node still has to return before it is fenced."""
        if nodeid not in self.decision.absences or not self.has_joined(nodeid):
            return 0.0
        return max(0.0, self._grace_end(nodeid) - self._context.now)

    def _delay(self, nodeid: int) -> float:
        is_off = self.power_status.is_reported_off(nodeid)
        return 0.0 if is_off else self.race_delay(self._context.nodeid, nodeid)

    def race_delay(self, fencer: int, target: int) -> float:
        """Return the seconds for which `fencer` waits in a two-node fence race."""
        return self.fencing.config.delay * self._place_in_race(fencer, target) if self.is_two_node else 0.0

    def _place_in_race(self, fencer: int, target: int) -> int:
        """Return how many fence delays `fencer` waits.

        Between nodes of equal rank, the higher id always waits for one delay. The lower id goes before or
        after it. So the delays differ even if the nodes disagree about a catch-up.
        """
        fencer_rank = self._rank(fencer)
        target_rank = self._rank(target)
        if fencer_rank != target_rank:
            return int(fencer_rank < target_rank)
        if fencer > target:
            return 1
        return 2 if self.durable is not None and self.durable.may_be_behind(fencer, target) else 0

    def _rank(self, nodeid: int) -> tuple[int, int]:
        """Return a node's priority in a fence race, where the higher value wins.

        The store's leader comes first, and then the node with more active services.
        """
        in_store = self.store_rank(nodeid, self.name_of(nodeid))
        return in_store, self._facts.services.workload.get(nodeid, 0)

    def _power_status_candidates(self) -> dict[int, str]:
        """Return the members whose fence devices may be asked for their power status if the ring breaks.

        The result is empty without a term, or if a member has no ledger. Nodes in maintenance are left out.
        """
        ring = self._facts.ring
        if self.decision.term is None or ring.statuses.keys() != ring.members:
            return {}
        return {
            member: self.name_of(member)
            for member in ring.members
            if not self._facts.is_in_maintenance(member)
        }

    def can_power_off(self, nodeid: int) -> bool:
        """Return True if the given node has a fence device that can power it off."""
        return bool(self.with_device([nodeid])) and self.fencing.config.can_power_off(nodeid)

    def possible_fencers(self) -> list[int]:
        """Return the absent nodes that may have fenced this one.

        With `two_node`, both nodes have a term after a split, so each can fence the other.
        """
        if not self.is_two_node:
            return []
        waits = (absence.wait for absence in self.decision.absences.values())
        return [wait.nodeid for wait in waits if not (Use.SERVICES in wait.proven or wait.is_cut_off)]

    def _unfencing_obstacle(self) -> str:
        """Return why this node must not unfence itself, or "" if it may."""
        fencers = self.possible_fencers()
        return f"{self.name_of(fencers[0])} may have fenced this node" if fencers else ""

    # Tests of the devices.

    def _assign_tests(self, *, is_fence_due: bool) -> None:
        here = self._context.nodeid
        fencer = self._fencer(without=frozenset())
        # A term that does not continue this one has to fence the absent nodes again, so they are tested, too.
        absent = self.with_device(self.decision.absences.keys() & self._context.options.addresses.keys())
        nodes = (self._facts.ring.members | absent) - {here}
        names = {nodeid: self.name_of(nodeid) for nodeid in nodes if not is_fence_due}
        # The fencer tests the devices of all other nodes. The member that would fence it tests its devices.
        assigned = set(names) if here == fencer else set()
        if fencer is not None and here == self._fencer(without={fencer}):
            assigned = {fencer}
        self.monitor.follow(names, assigned, has_term=self.decision.term is not None)

    def is_tested(self, nodeid: int) -> bool:
        """Return True if the given node's fence devices were tested by the member that would fence it."""
        fencer = self._fencer(without={nodeid})
        return fencer is not None and self.monitor.has_tested(fencer, nodeid)

    def failed_tests(self, nodeid: int) -> FailedTests | None:
        """Return the failed tests of a node's devices, or None if there are none."""
        found = list(self.monitor.failures(nodeid))
        if not found:
            return None
        fencer = self._fencer(without={nodeid})
        charters = self._facts.memory.charters
        failed = {test.device for tester, test in found if tester == fencer}
        must_power_off = charters.is_proof_only or Use.SERVICES in charters.proof_for(nodeid)
        has_level = self.fencing.config.can_fence_without(nodeid, failed, must_power_off=must_power_off)
        problems = "; ".join(f"on {self.name_of(tester)}, {test.problem}" for tester, test in found)
        return FailedTests(problems, is_fatal=bool(failed) and not has_level)

    def is_failing(self, nodeid: int) -> bool:
        """Return True if a test or an attempt has shown that fencing a node does not work."""
        tests = self.failed_tests(nodeid)
        return (tests is not None and tests.is_fatal) or self.fencing.has_failed(nodeid)

    # Members that cannot stop a service.

    def _note_failed_stops(self, failing: Set[int]) -> None:
        before = self.failed_stops
        self.failed_stops = failing
        if self.decision.term:
            for nodeid in sorted(before - failing):
                self._member_fences.cancel(nodeid)
        for nodeid in sorted(failing - before):
            self._context.log(LOG_WARNING, f"Waiting for {self.describe_failed_stop(nodeid)}")

    @property
    def must_reset(self) -> bool:
        """True if this node has to let its watchdog reset it, because it cannot stop a service."""
        return self._facts.services.has_failed_stop and self.is_to_be_removed(self._context.nodeid)

    def is_to_be_removed(self, nodeid: int) -> bool:
        """Return True if a member has to be fenced or reset because it failed to stop a service."""
        if nodeid not in self.failed_stops or self._facts.is_in_maintenance(nodeid):
            return False
        return self._context.map.text("amf.fence_failed_stop") != "no" and self._is_dispensable(nodeid)

    def _is_dispensable(self, nodeid: int) -> bool:
        """Return True if the remaining members would keep a term without this member.

        Otherwise, fencing the member would stop their services, too.
        """
        facts = self._facts
        others = facts.ring.members - self.failed_stops - {nodeid}
        has_vote = facts.voted_since < inf
        voter_sets = (charter.voters for charter in facts.memory.charters.each)
        are_enough = (
            voter_set.stands_alone or voter_set.has_most_votes(others, with_device=has_vote)
            for voter_set in voter_sets
        )
        return bool(others) and all(are_enough)

    def describe_failed_stop(self, nodeid: int) -> Obstacle:
        """Describe what must happen after a member's failed stop."""
        name = self.name_of(nodeid)
        is_removed = self.is_to_be_removed(nodeid)
        repair = Advice.of(act(Act.REMOVE_CAUSE, name))
        # The confirmation needs quorum, and a node that is still running.
        others = sorted(self._facts.ring.statuses.keys() - self.failed_stops)
        elsewhere = [self.name_of(other_id) for other_id in others[:1] if nodeid == self._context.nodeid]
        advice = repair | power_off(name, on=elsewhere) if self._is_dispensable(nodeid) else repair
        if is_removed and self.can_power_off(nodeid):
            progress = self.fencing.progress(nodeid) or f"fencing of {name}"
            what = f"{progress} (it cannot stop a service)"
            return Obstacle(what, advice) if self.is_failing(nodeid) else Obstacle(what)
        if is_removed and self._facts.ring.statuses[nodeid].times.reset_ms:
            return Obstacle(f"the watchdog to reset {name} (it cannot stop a service)")
        reason = ""
        if not self._is_dispensable(nodeid):
            reason = ", because the cluster could not continue without it"
        elif self.with_device([nodeid]) and not self.can_power_off(nodeid):
            reason = ", because its fence devices only cut off storage, which would leave it in the cluster"
        return Obstacle(
            f"{name} to stop a service, which has failed so far. It is not fenced{reason}", advice
        )
