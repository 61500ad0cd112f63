"""Derives this node's record from its configuration and its services. `leases.py` announces it."""

from __future__ import annotations

from collections.abc import Set
from math import ceil
from typing import Final

from aisexec.services.base.lease import configured_lease
from aisexec.services.ledger import codec
from aisexec.services.ledger.control import Control
from aisexec.services.ledger.messages import (
    LEVEL,
    UNLISTED,
    Policy,
    Record,
    Use,
)
from aisexec.services.ledger.term import (
    cautious_voters,
)
from aisexec.services.ledger.voters import current_voters, most_cautious, voters

DEVICE_TIMEOUT_KEY: Final = "quorum.device.timeout"


class OwnRecord(Control):
    """The layer of `Ledger` that knows what this node wants to rely on, and may."""

    def _wanted_record(self) -> Record:
        unleased = self._two_node_uses | (Use.SERVICES if self._wants_unleased else Use.NONE)
        unleased |= Use.LOCKS if self.is_only_node else Use.NONE
        lease_ms = ceil(1000 * configured_lease(self.context))
        needed, digest = current_voters(self.context).needed, voters(self.context).digest
        record = Record(lease_ms, unleased, needed, LEVEL, voters_digest=digest)
        record = record._replace(policy=self._configured_policy())
        record = record._replace(tie_digest=self._tie.digest, device_ms=self._device_timeout_ms())
        return record._replace(stop_ms=self._stop_ms, reset_ms=self._reset_ms, stop_digest=self._stop_digest)

    def _device_timeout_ms(self) -> int:
        """Return the quorum device's timeout. Votequorum follows cmap, which may differ from the file."""
        device = self.context.options.quorum.device
        if device is not None:
            in_cmap = self.context.map.number(DEVICE_TIMEOUT_KEY, 0)
            self._device_ms = max(self._device_ms, device.timeout, in_cmap)
        return self._device_ms

    def _configured_policy(self) -> Policy:
        config, takeovers = self.fencing.config, ~self._two_node_uses if self.is_two_node else Use.NONE
        flags = {
            Policy.FENCE: config.is_configured,
            Policy.FENCE_REQUIRED: config.is_required,
            Policy.LOCK_TAKEOVER: Use.LOCKS in takeovers,
            Policy.SERVICE_TAKEOVER: Use.SERVICES in takeovers,
        }
        return Policy(sum(flag for flag, is_set in flags.items() if is_set))

    def _on_settings_changed(self) -> None:
        # Unlike a file that one node starts with, a reload is a decision that all running nodes share.
        if Policy.FENCE_REQUIRED in self._leases.wanted.policy and not self.fencing.config.is_required:
            self._fence_waived = self._leases.records.keys() - self._members
        # If `two_node` has ended, the guard has no lease until AMF says so with `want_unleased`.
        self._wants_unleased |= Use.SERVICES in self._leases.wanted.unleased & ~self._two_node_uses
        self._configure_unfencing()
        self._leases.want(self._wanted_record())

    def _are_enough_disks(self, disks: Set[int]) -> bool:
        """Rule COVER: return True if no partition can have quorum without one of these members."""
        term, own = self.memory.term, voters(self.context)
        if term is None or term.absences.keys() & {UNLISTED, *own.nodes}:
            return self._covers(disks)
        # Nodes that a reload has added since have no record, so they must be unable to take over by time.
        are_added_harmless = own.nodes <= term.members or own.two_node or own.covers(term.members)
        return (are_added_harmless and term.members <= disks) or self._covers(disks)

    def _covers(self, nodes: Set[int]) -> bool:
        term = self.memory.term
        known = [voters(self.context), *(() if term is None else [term.voters])]
        return cautious_voters(most_cautious(known), self._leases.records).covers(nodes)

    @property
    def wants_unleased(self) -> bool:
        """True while this node announces that its services may run without a lease, `two_node` aside."""
        return self._wants_unleased

    def want_unleased(self, wanted: bool) -> None:
        """Ask to run services without a lease, or give that up once the guard enforces a lease again."""
        wanted |= self.is_only_node  # nodes that are added later must know that the guard has no lease
        if wanted != self._wants_unleased:
            self._wants_unleased = wanted
            self._leases.want(self._wanted_record())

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
        is_changing = self._leases.agreed.other_than(voters(self.context))
        return not self.has_provider or (self._are_enough_disks(self.members) and not is_changing)

    def set_stop_time(self, seconds: float, digest: int) -> None:
        """Announce how long this node's services may take to stop after its lease has expired."""
        self._stop_ms = min(ceil(1000 * seconds), codec.MILLISECONDS_MAX)
        self._stop_digest = digest
        self._announce_times()
        self.update()

    def set_reset_time(self, seconds: float) -> None:
        """Announce by when the watchdog resets this node if its services outlast its lease. 0 means never."""
        self._reset_ms = ceil(1000 * seconds)
        self._announce_times()

    @property
    def has_watchdog(self) -> bool:
        """True if other nodes may count on this node's watchdog instead of a fence."""
        return bool(self._reset_ms or self._leases.records.get(self.context.nodeid, Record()).reset_ms)

    def _announce_times(self) -> None:
        wanted = self._leases.wanted
        times = self._stop_ms, self._stop_digest, self._reset_ms
        if wanted.lease_ms and (wanted.stop_ms, wanted.stop_digest, wanted.reset_ms) != times:
            self._leases.want(self._wanted_record())
