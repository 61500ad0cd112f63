"""The rules for what a partition may do, and for when an absent node certainly holds nothing."""

from __future__ import annotations

from collections.abc import Set
from math import inf

from aisexec.config.types.lease_length import with_drift
from aisexec.services.ledger import failed_stops
from aisexec.services.ledger.messages import (
    UNLISTED,
    Absence,
    Claim,
    Policy,
    Record,
    Use,
)
from aisexec.services.ledger.state import LedgerState
from aisexec.services.ledger.voters import voters


class ReleaseRules(LedgerState):
    """The layer of `Ledger` that answers the services' questions. It sends nothing and sets no timer."""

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
        deadline = self.memory.deadlines[nodeid] + self._grace(nodeid, use)
        return self.context.now >= deadline and not self._needs_proof(nodeid, use)

    def _needs_proof(self, nodeid: int, use: Use, *, will_reset: bool = False) -> bool:
        if self.context.options.learns_nodes:
            return True  # the members cannot know which nodes exist, or what their files say
        if nodeid == UNLISTED:
            return False
        record = self._leases.records.get(nodeid, Record())
        assumed = self._two_node_uses if self._is_peer(nodeid) else Use.NONE
        if record.lost_with or use in record.unleased | assumed:
            return True
        if not self._is_fence_required(nodeid):
            return False
        if self._keeps_quorum(nodeid):
            return True
        if nodeid in self.memory.cut_off:
            return False
        # A paused machine outlives any lease. But a node that only votes often has no fence device, and
        # must not block the cluster.
        if use is Use.SERVICES:
            return self._policy.hosts_services(nodeid) and not (will_reset or self._is_reset_certain(nodeid))
        return use is Use.LOCKS and self.fencing.config.has_device(nodeid)

    def _is_peer(self, nodeid: int) -> bool:
        """Return True for the other node of `two_node`, but not for a third node that has been removed."""
        addresses = self.context.options.addresses
        return self.is_two_node and (nodeid in addresses or len(addresses) < 2)

    def _keeps_quorum(self, nodeid: int) -> bool:
        """Return True if a lost node has `two_node`, so that it goes on renewing its lease."""
        return self._is_peer(nodeid) or Use.DURABLE in self._leases.records.get(nodeid, Record()).unleased

    def _is_fence_required(self, nodeid: int) -> bool:
        """Return True if this node, another member or the absent node itself requires fencing."""
        nodes = {*self.members, nodeid} - self._fence_waived - {self.context.nodeid}
        is_on_record = any(Policy.FENCE_REQUIRED in self._policy_of(one) for one in nodes)
        return is_on_record or self.fencing.config.is_required

    def _grace(self, nodeid: int, use: Use, stop_time: float | None = None) -> float:
        """Return how long after its lease an absent node may still hold something of this kind."""
        if use is not Use.SERVICES or nodeid == UNLISTED:
            return 0.0
        reset_time = self._leases.records.get(nodeid, Record()).reset_ms / 1000
        if self._is_reset_certain(nodeid):
            return reset_time
        stop_time = self.stop_time(nodeid) if stop_time is None else stop_time
        return self._pause_time(nodeid) + max(reset_time, stop_time)

    def stop_time(self, nodeid: int) -> float:
        """Return the seconds that a node's slowest service may take to stop once its lease has expired."""
        estimate = min(self._policy.stop_time(nodeid), self._stop_times.get(nodeid, inf))
        is_absent = self.term is not None and nodeid in self.term.absences
        if is_absent and self.context.now >= self.memory.deadlines[nodeid] + estimate:
            self._stop_times[nodeid] = estimate
        return max(estimate, self._leases.records.get(nodeid, Record()).stop_ms / 1000)

    def guard_time(self, nodeid: int) -> float:
        """Return the seconds for which a member without a daemon may keep services. Infinity needs proof.

        Its watchdog does not count, because corosync may feed it.
        """
        return inf if self._is_fence_required(nodeid) else self.release_time(nodeid)

    def release_time(self, nodeid: int) -> float:
        """Return a member's lease and stop time by its record, or infinity if only proof can release it."""
        return inf if self._needs_proof(nodeid, Use.SERVICES) else self.lease_and_stop_time(nodeid)

    def lease_and_stop_time(self, nodeid: int) -> float:
        """Return the seconds in which a member's services end, unless it is unleased or a stop fails."""
        return self._wait_seconds(nodeid) + self._pause_time(nodeid) + self.stop_time(nodeid)

    def recorded_stop(self, nodeid: int) -> tuple[float, int]:
        """Return the stop time in seconds and the `Record.stop_digest` that a node has announced."""
        record = self._leases.records.get(nodeid, Record())
        return record.stop_ms / 1000, record.stop_digest

    def _pause_time(self, nodeid: int) -> float:
        """Return how long an absent node may keep a mount after a pause, counting on a fence that is waived.
        """
        record = self._leases.records.get(nodeid, Record())
        is_waived = nodeid in self._fence_waived and Policy.FENCE_REQUIRED in record.policy
        return with_drift(record.lease_ms / 1000) if is_waived else 0.0

    def _is_reset_certain(self, nodeid: int) -> bool:
        """Rule WATCHDOG: True if an absent node had an armed watchdog when it could last renew its lease.

        In a term that we have missed, its daemon may have run without one.
        """
        term = self.memory.term
        if term is None or nodeid not in term.absences or self._keeps_quorum(nodeid):
            return False
        absence = term.absences[nodeid]
        may_be_outdated = absence.may_have_acted or (absence.is_suspect and len(term.absences) > 1)
        return not may_be_outdated and self._leases.records.get(nodeid, Record()).reset_ms > 0

    def _was_released(self, nodeid: int, absence: Absence, uses: Use) -> bool:
        def has_run_out(use: Use) -> bool:
            is_over = absence.has_expired and min(0, absence.wait_ms) + 1000 * self._grace(nodeid, use) <= 0
            return is_over and not self._needs_proof(nodeid, use)

        return all(use in absence.cleared or has_run_out(use) for use in uses)

    def has_left(self, nodeid: int, use: Use) -> bool:
        """Return True if an absent node is released by its leave message or by proof, not just by time."""
        term = self.term
        return term is not None and nodeid in term.absences and use in self.memory.cleared[nodeid]

    @property
    def has_stopping_clients(self) -> bool:
        """True while clients that have lost their daemon or their locks may still be using those locks."""
        return self.context.now < self.memory.clients_stop_at

    def _blocking(self, use: Use) -> set[int]:
        """Return the absent nodes that may hold something of this kind."""
        term = self.term
        nodes = () if term is None else (term.suspects | self._awaited.get(use, set())) - term.members
        return {nodeid for nodeid in nodes if not self.is_released(nodeid, use)}

    def _all_blocking(self) -> set[int]:
        return set[int]().union(*map(self._blocking, self._awaited))

    def may_be_replaced(self, use: Use) -> bool:
        """Return True if other nodes take over from this one once its lease has expired."""
        return not (self.is_only_node or use in self._kept_uses)

    @property
    def is_unleased(self) -> bool:
        """True if every partition that could take over this node's services will wait for proof."""
        return self._wants_unleased and Use.SERVICES in self._leases.unleased

    def may_inherit_unlimited_lease(self, *, in_maintenance: bool) -> bool:
        """Return True if the guard may keep an unlimited lease that an earlier daemon has given it.

        After an upgrade from release 1.3.4 no record is confirmed yet, and the configuration decides.
        """
        is_known = Use.SERVICES in self._leases.unleased or self._leases.agreed.confirmed is None
        is_wanted = in_maintenance or Use.SERVICES in self._two_node_uses
        return self.is_only_node or (is_wanted and is_known)

    @property
    def is_fence_required_here(self) -> bool:
        """True if any node requires fencing, so that neither of two continues before it has fenced."""
        return any(map(self._is_fence_required, {self.context.nodeid, *self.context.options.addresses}))

    @property
    def is_off_before_takeover(self) -> bool:
        """True if other nodes take over this node's services only once it is powered off."""
        config = self.fencing.config
        return config.is_required and config.always_powers_off(self.context.nodeid)

    def _has_fence(self, nodeid: int) -> bool:
        return Policy.FENCE in self._leases.wanted.policy and self.fencing.config.has_device(nodeid)

    def _can_power_off(self, nodeid: int) -> bool:
        return self._has_fence(nodeid) and self.fencing.config.can_power_off(nodeid)

    @property
    def failed_stops(self) -> Set[int]:
        """The members that have reported in this term that they cannot stop a service."""
        return self._failed_stops

    @property
    def must_reset(self) -> bool:
        """True if this node has to let its watchdog reset it, because it cannot stop a service."""
        return self._has_failed_stop and self._is_to_be_removed(self.context.nodeid)

    def _is_to_be_removed(self, nodeid: int) -> bool:
        if self.term is None or nodeid not in self._failed_stops or self._policy.is_in_maintenance(nodeid):
            return False
        return self.context.map.text("amf.fence_failed_stop") != "no" and self._is_dispensable(nodeid)

    def _is_dispensable(self, nodeid: int) -> bool:
        others, has_vote = self._members - self._failed_stops - {nodeid}, self.memory.has_device_vote
        return failed_stops.is_dispensable(
            others, voters(self.context), has_device_vote=has_vote, wins_tie=self._tie.consents(others)
        )
