"""Decides whether a member that cannot stop a service is fenced, reset or waited for.

A member is also spared if the stop succeeds before the fence device acts, or if the step is an unmanaged copy
or a component that a proxy controls. A spared member retries the stop every 5 seconds. If the stop has failed
after its lease expired, it gets no services until the stop succeeds.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from math import inf

from aisexec.services.fencing.failed_stops import MemberFences
from aisexec.services.fencing.fencer import Fencing
from aisexec.services.ledger.decision import Decision
from aisexec.services.ledger.device_tests import DeviceTests
from aisexec.services.ledger.facts import Facts
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.status.advice import Act, Advice, Obstacle, act, power_off


class FailedStops:
    """The members' failed stops. The callback `update` makes the ledger decide again."""

    def __init__(
        self,
        facts: Facts,
        fencing: Fencing,
        tests: DeviceTests,
        name_of: Callable[[int], str],
        update: Callable[[], None],
    ) -> None:
        self._context = fencing.tasks.context
        self._facts = facts
        self._fencing = fencing
        self._tests = tests
        self._name_of = name_of
        self._member_fences = MemberFences(self._context, fencing, update)
        self.members: Set[int] = frozenset()
        """The members of the term that cannot stop a service."""

    def on_term(self) -> None:
        self._member_fences.on_new_term()

    def follow(self, decision: Decision) -> set[int]:
        """Read the members' statuses, and return the members that have to be fenced or reset."""
        statuses = self._facts.ring.statuses
        before = self.members
        failing = {member for member in statuses if decision.term and statuses[member].has_failed_stop}
        self.members = failing
        if decision.term:
            for nodeid in sorted(before - failing):
                self._member_fences.cancel(nodeid)
        for nodeid in sorted(failing - before):
            self._context.log(LOG_WARNING, f"Waiting for {self.describe(nodeid)}")
        return set(filter(self._is_to_be_removed, self.members))

    def fence(self, members: Set[int]) -> None:
        """Fence those of these members that a device can power off."""
        assert self._context.nodeid not in members, "a node cannot fence itself"
        for nodeid in filter(self._fencing.config.has_power_switch, sorted(members)):
            self._member_fences.ensure(nodeid, self._name_of(nodeid))

    @property
    def must_reset(self) -> bool:
        """True if this node has to let its watchdog reset it, because it cannot stop a service."""
        return self._facts.services.has_failed_stop and self._is_to_be_removed(self._context.nodeid)

    def _is_to_be_removed(self, nodeid: int) -> bool:
        """Return True if a member has to be fenced or reset because it failed to stop a service."""
        if nodeid not in self.members or self._facts.is_in_maintenance(nodeid):
            return False
        return self._context.map.text("amf.fence_failed_stop") != "no" and self._is_dispensable(nodeid)

    def _is_dispensable(self, nodeid: int) -> bool:
        """Return True if the remaining members would keep a term without this member.

        Otherwise, fencing the member would stop their services, too.
        """
        facts = self._facts
        others = facts.ring.members - self.members - {nodeid}
        # Members that are shutting down may stay for minutes, only so that this one can stop its services.
        # `ring.left` also has the corosync members, which have no status and do stay.
        leaving = facts.ring.left.keys() & facts.ring.statuses.keys()
        staying = others - leaving
        has_vote = facts.voted_since < inf
        voter_sets = (charter.voters for charter in facts.memory.charters.each)
        are_enough = (
            voter_set.stands_alone or voter_set.has_most_votes(staying, with_device=has_vote)
            for voter_set in voter_sets
        )
        return bool(others) and all(are_enough)

    def describe(self, nodeid: int) -> Obstacle:
        """Describe what must happen after a member's failed stop."""
        config = self._fencing.config
        name = self._name_of(nodeid)
        is_removed = self._is_to_be_removed(nodeid)
        repair = Advice.of(act(Act.REMOVE_CAUSE, name))
        # The confirmation needs quorum, and a node that is still running.
        others = sorted(self._facts.ring.statuses.keys() - self.members)
        elsewhere = [self._name_of(other_id) for other_id in others[:1] if nodeid == self._context.nodeid]
        advice = repair | power_off(name, on=elsewhere) if self._is_dispensable(nodeid) else repair
        if is_removed and config.has_power_switch(nodeid):
            progress = self._fencing.progress(nodeid) or f"fencing of {name}"
            what = f"{progress} (it cannot stop a service)"
            return Obstacle(what, advice) if self._tests.is_failing(nodeid) else Obstacle(what)
        if is_removed and self._facts.ring.statuses[nodeid].times.reset_ms:
            return Obstacle(f"the watchdog to reset {name} (it cannot stop a service)")
        reason = ""
        if not self._is_dispensable(nodeid):
            reason = ", because the cluster could not continue without it"
        elif config.can_fence(nodeid) and not config.has_power_switch(nodeid):
            reason = ", because its fence devices only cut off storage, which would leave it in the cluster"
        return Obstacle(
            f"{name} to stop a service, which has failed so far. It is not fenced{reason}", advice
        )
