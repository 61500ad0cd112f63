"""What a partition is waiting for, and what it would wait for if a member were lost."""

from __future__ import annotations

from collections.abc import Set

from aisexec.config.types.lease_length import takeover_time
from aisexec.services.corosync.quorum import Forecast
from aisexec.services.corosync.votequorum.device import MASTER_WINS_KEY
from aisexec.services.ledger import failed_stops
from aisexec.services.ledger.messages import (
    UNLISTED,
    Record,
    Use,
)
from aisexec.services.ledger.release import ReleaseRules
from aisexec_ipc.health import Release


class Explanations(ReleaseRules):
    """The layer of `Ledger` that the log, `why` and `what-if` read. Nothing is decided here."""

    def waiting_for(self, use: Use) -> list[str]:
        """Return what keeps this partition from granting or taking over, as phrases to follow "waiting for".
        """
        if self.term is None:
            if not self.context.quorate or self.is_deciding:
                return ["quorum"]
            if self._lacks_agreed_quorum:
                return ["a majority or `corosync-quorumtool -e`, as too few disks have the lowered quorum"]
            if self._is_tie_disputed:
                return ["a majority, because the other half may win the tie, too"]
            if self.context.map.number(MASTER_WINS_KEY):
                return [f"the quorum device's vote on {self.name_of(min(self.members))}"]
            return ["quorum"]
        waits = [self.describe_wait(nodeid, use) for nodeid in sorted(self._blocking(use))]
        if use is Use.SERVICES:
            waits += (
                f"{self.name_of(nodeid)} to stop or report the services that it may still run; see its log"
                for nodeid in sorted(self._policy.unsure_members())
            )
            waits += map(self._describe_failed_stop, sorted(self._failed_stops))
        if use is Use.SERVICES and (self.unfencing.is_pending or self.unfencing.problem):
            problem = self.unfencing.problem
            waits.append(f"unfencing of {self.name_of(self.context.nodeid)}" + (problem and f": {problem}"))
        return waits

    def is_awaited(self, nodeid: int) -> bool:
        """Return True if some service waits for an absent node, so that the ledger has it fenced."""
        return nodeid in self._all_blocking()

    def describe_wait(self, nodeid: int, use: Use) -> str:
        """Return what has to happen before an absent node is released, as a phrase to follow "waiting for".
        """
        name, now = self.name_of(nodeid), self.context.now
        if now < self._restart_deadlines.get(nodeid, 0.0):
            return f"the daemon on {name} to restart"
        if not self._needs_proof(nodeid, use):
            seconds = max(0.0, self.memory.deadlines.get(nodeid, now) - now)
            if not (grace := self._grace(nodeid, use)):
                return f"the lease of {name} to expire, in {seconds:.1f} s"
            seconds = max(0.0, self.memory.deadlines.get(nodeid, now) + grace - now)
            if self._is_reset_certain(nodeid):
                return f"the watchdog to reset {name}, in {seconds:.1f} s"
            advice = f"if it is powered off, run: aisctl node confirm-off {name}"
            return f"the lease and the stop timeouts of {name} to expire, within {seconds:.1f} s; {advice}"
        if nodeid == UNLISTED:
            return "all nodes that expected_votes counts to join once, or for a reload with a lower value"
        may_fence = self.fencing.config.is_configured and nodeid not in self.memory.cut_off
        if may_fence and not self._policy.is_in_maintenance(nodeid):
            return self.fencing.progress(nodeid) or f"fencing of {name}"
        cause = ", because its fence has cut no power" if nodeid in self.memory.cut_off else ""
        return f"{name} to rejoin{cause}; if it is powered off, run: aisctl node confirm-off {name}"

    def _describe_failed_stop(self, nodeid: int) -> str:
        name, is_removed = self.name_of(nodeid), self._is_to_be_removed(nodeid)
        fencing = self.fencing.progress(nodeid) or f"fencing of {name}"
        return failed_stops.describe(
            name,
            fencing=fencing if is_removed and self._can_power_off(nodeid) else "",
            will_reset=is_removed and self._leases.records.get(nodeid, Record()).reset_ms > 0,
            dispensable=self._is_dispensable(nodeid),
            storage_only=self._has_fence(nodeid) and not self._can_power_off(nodeid),
        )

    def would_have_term(self, survivors: Set[int], forecast: Forecast) -> bool:
        """Return True if these members could act without the others, given votequorum's forecast for them."""
        if not self.has_provider:
            return True
        is_disputed = forecast.by_tie_breaker and self._tie.is_per_node and not self._tie.consents(survivors)
        return forecast.quorate and not is_disputed

    def release_of(self, nodeid: int) -> Release:
        """Return what the release of a node's services waits for. For a member, assume that it is lost."""
        has_watchdog = self._leases.records.get(nodeid, Record()).reset_ms > 0 and not self.is_two_node
        will_reset = has_watchdog and nodeid in self._members
        if not (self.has_provider and self._needs_proof(nodeid, Use.SERVICES, will_reset=will_reset)):
            return Release.TIME
        is_enough = self._can_power_off(nodeid) if self._keeps_quorum(nodeid) else self._has_fence(nodeid)
        may_fence = is_enough and nodeid not in self.memory.cut_off
        return Release.FENCE if may_fence and not self._policy.is_in_maintenance(nodeid) else Release.OPERATOR

    def takeover_time(self, nodeid: int, stop_time: float | None) -> float:
        """Return the seconds from the loss of a member to the release of a service, without a fence."""
        reset_time = self._leases.records.get(nodeid, Record()).reset_ms / 1000
        stop_time = self.stop_time(nodeid) if stop_time is None else stop_time
        lease_ms = self._leases.records.get(nodeid, Record()).lease_ms
        return takeover_time(lease_ms / 1000 or self.lease) + (reset_time or stop_time)
