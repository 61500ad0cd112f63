"""Chooses the nodes to fence, and reports the results to the ledger. `fencing` runs the devices."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from math import inf

from aisexec.config.types.lease_length import takeover_time
from aisexec.services.base.lease import separate_lease
from aisexec.services.corosync.votequorum.view import quorum_view
from aisexec.services.fencing.boot_polls import BootPolls
from aisexec.services.fencing.engine import FenceMonitor
from aisexec.services.fencing.fence_topology import Level, Target
from aisexec.services.fencing.fencer import Fencing
from aisexec.services.fencing.messages import Departure
from aisexec.services.fencing.power_status import PowerStatus
from aisexec.services.fencing.unfencing import Term, Unfencing
from aisexec.services.ledger.absent_nodes import AbsentNodes
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.decision import Decision
from aisexec.services.ledger.device_tests import DeviceTests
from aisexec.services.ledger.facts import NO_TERM, UNLISTED, ConfirmOff, Facts
from aisexec.services.ledger.failed_stops import FailedStops
from aisexec.services.ledger.fence_race import FenceRace
from aisexec.totem.types import Configuration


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
        self.fencing.silent.on_silent = self._on_silent
        self.unfencing = Unfencing(monitor.tasks, monitor.metadata)
        self.power_status = PowerStatus(context, self.fencing, self._power_status_candidates, update)
        self.boot_wait = monitor.boot_wait
        self.boot_wait.on_change = update
        self._boot_polls = BootPolls(context, self.fencing, self.boot_wait)
        self.tests = DeviceTests(monitor, facts, self.fencing, self.name_of)
        self.failed_stops = FailedStops(facts, self.fencing, self.tests, self.name_of, update)
        self.race = FenceRace(facts, self.name_of)
        self.on_powered_off: Callable[[], None] = lambda: None
        """Notifies the key-value store that a node has been confirmed off."""
        self.is_two_node = False
        self.is_leaving = False
        self.absent = AbsentNodes()
        self._to_fence: Set[int] = frozenset()
        """The nodes that some member has to fence."""
        self._awaits_quorum = False
        """True from a ring that has no term until this node's next term."""
        self._names: dict[int, str] = {}
        self._term: Term | None = None
        self._term_members = frozenset[int]()
        self._left: tuple[int, ...] = ()
        """The nodes that the last transitional configuration has left behind."""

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
        return frozenset(filter(self.fencing.config.can_fence, nodes))

    # Events.

    def on_configuration(self, change: Configuration) -> None:
        self.power_status.cancel()
        ended_at = self._context.ring_ended_at
        for nodeid in change.left:
            self.absent.on_lost(nodeid, ended_at)
            # A daemon can stay a member for several rings after it has announced its restart.
            if self.absent.get(nodeid).has_announced_restart:
                self._await_restart(nodeid, ended_at)
        for nodeid in change.joined:
            self.absent.on_joined(nodeid)
            self.fencing.cancel(nodeid)  # this ring may break before it reaches `on_new_ring`
        if change.transitional:
            self._left = change.left
        else:
            self.fencing.silent.forget(change.members)
            self._note_departures(change._replace(left=self._left))

    def _note_departures(self, change: Configuration) -> None:
        """Record which nodes have shut down.

        Only the regular configuration shows that, because a node's last messages can follow the transitional.
        """
        ring = self._facts.ring
        for nodeid in (ring.statuses.keys() & change.left).difference(change.joined):
            if Use.SERVICES in ring.left.get(nodeid, Use.NONE):
                self.monitor.note_departure(nodeid, Departure.LEFT)
        restarting = self.absent.select(lambda node: node.has_announced_restart)
        stopping = (ring.statuses.keys() & ring.left.keys()).difference(restarting)
        self.boot_wait.on_configuration(change, stopping)

    def restore_losses(self, lost_at: Mapping[int, float]) -> None:
        """Take over the times at which the previous daemon has last seen the absent nodes."""
        for nodeid, at in lost_at.items():
            self.absent.on_lost(nodeid, at)
            is_shutdown = self.monitor.departures.get(nodeid) is Departure.LEFT
            self.boot_wait.note_departure(nodeid, at, is_shutdown=is_shutdown)

    def on_new_ring(self) -> None:
        """Clear the fencing state of the nodes that are members of the new ring."""
        members = self._facts.ring.members
        self.absent.on_new_ring(members)
        for nodeid in members:
            self.fencing.cancel(nodeid)

    def on_term(self, *, continues: bool) -> None:
        """Announce again, in the new term, the fences whose `ConfirmOff` has not been delivered.

        A fresh term discards them instead, because the fenced node may have run again in the meantime.
        """
        facts = self._facts
        members = facts.ring.members
        self.absent.on_term(continues=continues)
        if not continues:
            self.boot_wait.on_fresh_term()
            confirmed = self.absent.select(lambda node: node.is_confirmed_early)
            self.monitor.departures = dict.fromkeys(confirmed, Departure.CONFIRMED_OFF)
            self.fencing.cancel_all()
        only_loses_members = continues and members <= self._term_members
        self._term = Term(only_loses_members and not facts.memory.charters.is_proof_only)
        self._term_members = members
        self.failed_stops.on_term()
        for nodeid in self.absent.select(lambda node: node.has_pending_proof):
            self._send(ConfirmOff(facts.memory.term, nodeid))

    def on_confirmed_off(self, nodeid: int) -> None:
        assert nodeid not in self._facts.ring.members, "a member cannot be off"
        self.absent.on_confirmed_off(nodeid)
        self.on_powered_off()

    def on_restart_announced(self, nodeid: int) -> None:
        """Postpone fencing by one lease for a member whose daemon is about to restart."""
        self._await_restart(nodeid, self._context.now)

    def _await_restart(self, nodeid: int, since: float) -> None:
        deadline = since + takeover_time(self._facts.memory.charters.awaited_lease)
        self.absent.on_restarting(nodeid, deadline)

    def is_restarting(self, nodeid: int) -> bool:
        """Return True if a node has announced a restart of its daemon, and still has time to return."""
        return self._context.now < self.absent.get(nodeid).restart_deadline

    def has_joined(self, nodeid: int) -> bool:
        """Return True if this daemon, or the term, has seen the absent node as a member."""
        absence = self.decision.absences.get(nodeid)
        was_lost = self.absent.get(nodeid).lost_at is not None
        return was_lost or (absence is not None and absence.wait.was_member)

    def _on_fenced(self, nodeid: int, is_off: bool) -> None:
        if is_off:
            self.monitor.note_departure(nodeid, Departure.FENCED)
        self._give_proof(nodeid, is_off=is_off)

    def _on_silent(self, nodeid: int, level: Level) -> None:
        self.fencing.on_silent(nodeid, level)
        self._update()

    def _give_proof(self, nodeid: int, *, is_off: bool) -> None:
        if is_off:
            self.absent.on_proof(nodeid)
            self._context.report_nodes_off(set(self.absent.select(lambda node: node.has_pending_proof)))
        elif self._facts.ring.stage.has_term:  # otherwise the next term fences the node again
            self.absent.on_cut_off(nodeid)
        if self._facts.ring.stage.has_term:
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
        if ring.stage.has_term:
            self._give_proof(nodeid, is_off=True)
            self._record_confirmation(nodeid)
            return True
        if not self.accepts_confirmation:
            return False
        self._send(ConfirmOff(NO_TERM, nodeid))
        context.report_nodes_off(ring.off | {nodeid})
        self.absent.on_confirmed_early(nodeid)
        self._record_confirmation(nodeid)
        return True

    @property
    def accepts_confirmation(self) -> bool:
        """True if `confirm_off` would succeed now."""
        context = self._context
        ring = self._facts.ring
        quorum = quorum_view(self._context)
        if ring.stage.has_term or not context.options.votequorum:
            return True
        votes = dict(quorum.votes)
        total = max(quorum.expected, sum(votes.values()) + quorum.device)
        has_majority = 2 * sum(votes.get(member, 1) for member in ring.members) > total
        return ring.stage.is_decided and (context.quorate or has_majority or self.is_two_node)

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
        self._follow_quorum(decision)
        self.unfencing.update(self._term if decision.term else None, self._unfencing_obstacle())
        to_remove = self.failed_stops.follow(decision)
        candidates = dict(self._candidates())
        self._to_fence = candidates.keys() | to_remove
        self.tests.assign(decision, is_fence_due=bool(self._to_fence))
        is_fencer = context.nodeid == self._facts.ring.fencer(without=to_remove)
        candidates |= self._await_boots(candidates, is_fencer=is_fencer)
        # Only one member runs the devices. The others have no targets, which cancels their fences.
        starts = candidates if is_fencer else {}
        if not decision.is_deciding:
            in_grace = {nodeid: self.name_of(nodeid) for nodeid in starts if self.grace(nodeid)}
            expired = self._unproven() - starts.keys() if is_fencer else set()
            due = {nodeid: self.name_of(nodeid) for nodeid, start in starts.items() if start <= context.now}
            self._ask_devices(in_grace, due, starts.keys())
            self.fencing.set_targets(due, self._delay, expired)
        if is_fencer:
            self.failed_stops.fence(to_remove)
        return min((start for start in starts.values() if start > context.now), default=inf)

    def _ask_devices(self, in_grace: dict[int, str], due: dict[int, str], targets: Set[int]) -> None:
        """Ask about the nodes in their grace period. A pair also has to know that the devices answer."""
        if self.is_two_node:
            self.power_status.ask_about({})
            # The first query begins while the peer still counts as a member.
            self.fencing.silent.follow(in_grace | due, targets | self._facts.ring.members)
        else:
            self.power_status.ask_about(in_grace)
            self.fencing.silent.stop()

    def _is_kept_off(self, nodeid: int) -> bool:
        """Return True if an unfinished fence must not power a node on again yet.

        Another fence's proof is no reason, because the unfinished `off` may have undone that fence's `on`.
        Nor is a clean departure, because a cloud passes the `off` to its guest as a request to shut down.
        Any other proof may be from an operator, who could be working on the node.
        """
        node = self.absent.get(nodeid)
        departure = self.monitor.departures.get(nodeid)
        if nodeid in self._to_fence or node.has_pending_proof or departure == Departure.CONFIRMED_OFF:
            return True
        if node.is_confirmed_off:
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
        has_fencer = bool(self._facts.ring.fencer(without=set()))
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
            self.absent.on_quorum_returned(decision.absences, deadline)

    def _unproven(self) -> set[int]:
        """Return the absent nodes that may be fenced and lack a proof, even if time has released them."""
        if self.is_leaving and self.is_two_node:
            # A node that is shutting down must not power off the only other server.
            return set()
        found = set()
        for nodeid, absence in self.decision.absences.items():
            node = self.absent.get(nodeid)
            wait = absence.wait
            is_fenced = wait.is_cut_off or node.has_pending_proof or node.is_cut_off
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
            node = self.absent.get(nodeid)
            wait = self.decision.absences[nodeid].wait
            # AMF learns of a proof only after this decision, so its list still has a node that is proven off.
            may_have_disks = nodeid in self._facts.services.may_have_disks and Use.SERVICES not in wait.proven
            if wait.released != Use.ALL or may_have_disks:
                # A node that has not joined yet gets at least one lease to appear.
                boot_end = max(wait.until, node.return_deadline)
                start = self._grace_end(nodeid) if self.has_joined(nodeid) else boot_end
                yield nodeid, max(start, node.restart_deadline)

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
        return max(self._lease_end(nodeid), self.absent.get(nodeid).return_deadline)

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
        return self.fencing.config.delay * self.race.place(fencer, target) if self.is_two_node else 0.0

    def _power_status_candidates(self) -> dict[int, str]:
        """Return the members whose fence devices may be asked for their power status if the ring breaks.

        The result is empty without a term, or if a member has no ledger. Nodes in maintenance are left out.
        A pair also asks while it synchronises, because its next term has to know whether the devices answer.
        """
        ring = self._facts.ring
        may_ask = self.decision.term is not None or self.is_two_node
        if not may_ask or ring.statuses.keys() != ring.members:
            return {}
        return {
            member: self.name_of(member)
            for member in ring.members
            if not self._facts.is_in_maintenance(member)
        }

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
