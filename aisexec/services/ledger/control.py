"""Acts on the rules: notifies the services, sets timers, and fences the nodes that are awaited."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Set
from math import inf
from typing import Final

from aisexec.icmap import text, u32
from aisexec.services.fencing.fence_topology import Target
from aisexec.services.fencing.fencer import FencePolicy
from aisexec.services.ledger.explanations import Explanations
from aisexec.services.ledger.messages import (
    UNLISTED,
    Claim,
    ConfirmOff,
    FailedStop,
    LastRing,
    Policy,
    Use,
)
from aisexec.services.ledger.state import Phase
from aisexec.services.ledger.term import (
    Knowledge,
    Term,
)
from aisexec.services.ledger.voters import voters
from aisexec.totem.types import LOG_WARNING

WAITING_KEY: Final = "runtime.aisexec.waiting_for"
LEVEL_KEY: Final = "runtime.aisexec.protocol_level"


class Control(Explanations):
    """The layer of `Ledger` that reacts whenever an answer may have changed."""

    def subscribe(self, on_change: Callable[[], None]) -> None:
        """Call `on_change` whenever `claim`, `is_released` or `is_unleased` may have another answer."""
        self._subscribers.append(on_change)

    def update(self) -> None:
        """Notify the subscribers if an answer has changed, and start or stop fencing."""
        term = self.term
        self.unfencing.update(term, self._unfencing_obstacle())
        released = [self.is_released(nodeid, use) for nodeid in term.absences for use in Use] if term else []
        cleared = [self.memory.cleared[nodeid] for nodeid in term.absences] if term else []
        if self.claim(Use.LOCKS) is self.claim(Use.SERVICES) is Claim.EVERYTHING:
            self.memory.has_complete_tables = True
        # A leaving node gives up its locks last, and takes nothing more. So no absent node will act.
        if term is not None and all(Use.LOCKS in one for one in cleared):
            self.memory.last_ring = self._as_last_ring()
        passed = sum(time <= self.context.now for time in self._release_times())
        failing, wanted = sorted(self._failed_stops), self._leases.wanted
        own = self.is_unleased, self._wants_unleased, self._kept_uses, wanted.needed, wanted.voters_digest
        answers = self.is_deciding, term and term.id, released, cleared, passed, own, failing
        if answers != self._answers:
            self._answers = answers
            for on_change in self._subscribers:
                on_change()
        if not self.is_deciding:
            members = {self.name_of(one): self._policy_of(one) for one in sorted(self.members) if term}
            self._policy_warning.update(self._leases.wanted.policy, members)
        self.update_fencing()

    def _as_last_ring(self) -> LastRing:
        return LastRing(self._ring_seq, self._members, voters(self.context).weights_of(self._members))

    def update_fencing(self) -> None:
        """Fence the nodes that some service waits for, and set the timer for the next lease that expires."""
        context, term = self.context, self.term
        starts = dict(self._fence_candidates(term)) if term is not None else {}
        unable = {one for one in self.members if Policy.FENCE not in self._policy_of(one)}
        unable |= set(filter(self._is_to_be_removed, self._failed_stops))
        is_fencer = context.nodeid == min(context.aisexec_members - unable, default=None)
        if not self.is_deciding:
            targets = (
                nodeid for nodeid, start in sorted(starts.items()) if is_fencer and start <= context.now
            )
            self.fencing.set_targets({nodeid: self.name_of(nodeid) for nodeid in targets}, self._fence_delay)
        for nodeid in sorted(self._failed_stops) if is_fencer else ():
            if self._is_to_be_removed(nodeid) and self._can_power_off(nodeid):
                self._member_fences.ensure(nodeid, self.name_of(nodeid))
        if self._timer is not None:
            self._timer.cancel()
        times = [*starts.values(), *(self.memory.deadlines.values() if term is not None else ())]
        times += self._release_times()
        due = min((time for time in times if time > context.now), default=None)
        self._timer = None if due is None else context.call_later(due - context.now + 1e-6, self.update)
        names = " ".join(map(self.name_of, sorted(self._all_blocking())))
        for key, value in ((WAITING_KEY, text(names if term else "quorum")), (LEVEL_KEY, u32(self.level))):
            if context.map.get(key) != value:
                context.map.set(key, value)

    def has_stopped(self, nodeid: int, stop_time: float) -> bool:
        """Return True if an absent node certainly runs no service that stops within `stop_time` seconds."""
        term, use = self.term, Use.SERVICES
        if term is None or nodeid not in term.absences or self._needs_proof(nodeid, use):
            return False
        if stop_time not in self._service_waits:
            self._service_waits.add(stop_time)
            self.context.call_later(0.0, self.update)
        return self.context.now >= self.memory.deadlines[nodeid] + self._grace(nodeid, use, stop_time)

    def _release_times(self) -> Iterator[float]:
        """Yield the times at which services of absent nodes are released, unless all stop with the lease."""
        for nodeid in self.term.absences if self.term is not None else ():
            if self._grace(nodeid, Use.SERVICES):
                for stop_time in (None, *self._service_waits):
                    yield self.memory.deadlines[nodeid] + self._grace(nodeid, Use.SERVICES, stop_time)

    def on_leaving(self) -> bool:
        self._is_leaving = True
        self.context.call_later(0.0, self.update)
        return False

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

    def set_fence_leader(self, is_leader: Callable[[str], bool]) -> None:
        """Let the key-value store say, by node name, which node wins a fence race whatever its services."""
        self._is_leader = is_leader

    def add_names(self, names: Mapping[int, str]) -> None:
        """Learn the names of nodes, from the nodelist or from amf.conf."""
        if not names.items() <= self._names.items():
            self._names.update(names)
            self._configure_unfencing()

    def _fence_candidates(self, term: Term) -> Iterator[tuple[int, float]]:
        """Yield the nodes that have to be fenced, each with the earliest time for that."""
        if self._is_leaving and self.is_two_node:
            return  # it would power off the only server that stays
        fenced = self.known_off | self.memory.cut_off | self._cut_off_in_term
        for nodeid in self._all_blocking() - fenced - {UNLISTED}:
            if not self._policy.is_in_maintenance(nodeid):
                # When the cluster starts, a node that is merely slow to boot gets one lease of time.
                may_be_booting = term.knowledge is Knowledge.BLIND and nodeid not in self._lost_at
                start = self.memory.deadlines[nodeid] if may_be_booting else -inf
                yield nodeid, max(start, self._restart_deadlines.get(nodeid, -inf))

    def _fence_delay(self, nodeid: int) -> float:
        is_off = self._power_status.is_reported_off(nodeid)
        return 0.0 if is_off else self.fence_race_delay(self.context.nodeid, nodeid)

    def fence_race_delay(self, fencer: int, target: int) -> float:
        """Return the seconds for which `fencer` waits in a two-node fence race."""
        wins = self._fence_rank(fencer) > self._fence_rank(target)
        return self.fencing.config.delay if self.is_two_node and not wins else 0.0

    def _fence_rank(self, nodeid: int) -> tuple[bool, int, int]:
        """The store's leader wins, or else the node with more active services, or else the lower id."""
        return self._is_leader(self.name_of(nodeid)), self._policy.workload(nodeid), -nodeid

    def _power_status_candidates(self) -> dict[int, str]:
        """Return the members that would be fenced if they were lost. A ring with other software has none."""
        if self.term is None or self.members != self._members:
            return {}
        return {one: self.name_of(one) for one in self.members if not self._policy.is_in_maintenance(one)}

    def confirm_off(self, nodeid: int) -> bool:
        """Accept an operator's word that an absent node is off. Return False if that needs quorum.

        Outside a term, the node could boot and join another partition without our knowledge. That is
        ruled out only if this ring has a majority, and merely waits for all nodes (`wait_for_all`).
        """
        voter_set = voters(self.context)
        has_majority = 2 * voter_set.of(set(self.context.members)) > voter_set.total
        if self.term is None and not (has_majority or self.is_two_node):
            return False
        if self.term is None:
            self._off_in_ring.add(nodeid)
        self._on_fenced(nodeid, is_off=True)
        return True

    def fence(self, nodeid: int, reason: str, on_done: Callable[[str], None]) -> None:
        """Make one attempt to fence another node, member or not. See `Fencing.request`."""

        def done(problem: str) -> None:
            self.context.call_later(0.0, self.update)  # the node may have been lost meanwhile
            on_done(problem)

        if nodeid == self.context.nodeid:
            on_done("a node cannot fence itself")
        elif self.term is None:
            on_done("this node has no quorum")
        else:
            self.fencing.request(nodeid, self.name_of(nodeid), reason, done)

    def _on_fenced(self, nodeid: int, is_off: bool) -> None:
        if not is_off:
            if self._phase is Phase.IN_TERM:  # otherwise the next term fences the node again
                self._cut_off_in_term.add(nodeid)
                self._send(ConfirmOff(self.memory.term_id, nodeid, is_running=True))
            return
        self.known_off.add(nodeid)
        if self._phase is Phase.IN_TERM:
            self._send(ConfirmOff(self.memory.term_id, nodeid))
        self.context.report_nodes_off(self.known_off)

    def report_failed_stop(self, is_failing: bool) -> None:
        """Tell the members that this node cannot stop a service, or that it has succeeded after all."""
        if is_failing != self._has_failed_stop:
            self._has_failed_stop = is_failing
            if self._phase is Phase.IN_TERM:
                self._send(FailedStop(self.memory.term_id, is_failing))

    def _on_failed_stop(self, nodeid: int, is_failing: bool) -> None:
        if is_failing:
            self._failed_stops.add(nodeid)
            self.context.log(LOG_WARNING, f"Waiting for {self._describe_failed_stop(nodeid)}")
        else:
            self._failed_stops.discard(nodeid)
            self._member_fences.cancel(nodeid)

    def _unfencing_obstacle(self) -> str:
        """Return why this node must not unfence itself in its term: with `two_node`, both halves have one."""
        term = self.term
        for nodeid in term.absences if term is not None and self.is_two_node else ():
            is_fenced = self.has_left(nodeid, Use.SERVICES) or nodeid in self.memory.cut_off
            if nodeid != UNLISTED and not is_fenced:
                name = self.name_of(nodeid)
                advice = f"if it is powered off, run: aisctl node confirm-off {name}"
                return f"{name} may have fenced this node; {advice}"
        return ""

    def _configure_unfencing(self) -> None:
        if self.has_provider:
            self.unfencing.configure(Target(self.context.nodeid, self.name_of(self.context.nodeid)))
