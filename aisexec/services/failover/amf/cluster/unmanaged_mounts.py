"""Makes starts wait for the mounts that neither an expired lease nor a clean shutdown ends.

These are the foreign mounts of exclusive disks, and the mounts of the disks in runner/unmanaged_disks.py.
Every node stores what the others have reported. A mount of an absent node counts until that node returns, is
fenced or is confirmed off. A watchdog does not count, because an idle node goes on feeding it.

A node reports a disk as mounted before it starts the step. It goes ahead if no other node has the disk when
that report is delivered, and otherwise withdraws it. The table is not involved.

Planned moves are refused or wait while another node has a foreign mount. With `unfenced_takeover` or without
a quorum provider, the foreign mount of an absent node counts for only a minute.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Set
from itertools import combinations

from aisexec.config.types.cluster import Component
from aisexec.config.types.disk_questions import FoundDisk
from aisexec.config.types.disks import may_be_disk
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.limits import REPORT_ENTRIES_MAX
from aisexec.services.failover.amf.messages import NodeDisk, NodeDisks, Wait, WaitReason
from aisexec.services.failover.amf.names import service_of
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.runner.unmanaged_disks import DiskUser
from aisexec.services.failover.amf.runner.waits import for_leaders_mount
from aisexec.services.fencing.messages import Departure
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import Ledger


def _may_be(other: NodeDisk, service: str, uuid: str) -> bool:
    """Return True unless another node's file system is known to differ from one of a service's."""
    return other.uuid == uuid if other.uuid and uuid else other.service == service


class UnmanagedMounts:
    """Knows which nodes may have such a mount."""

    def __init__(
        self, status: NodeStatus, local: LocalUnits, ledger: Ledger, stored: Iterable[NodeDisk]
    ) -> None:
        self._status = status
        self._host = local.host
        self._neighbours = local.neighbours
        self._disks = local.unmanaged_disks
        self._ledger = ledger
        self.known = frozenset(stored)
        """The disks of all nodes. Those of this node are as in its last delivered report."""
        self._reported: set[int] = set()
        """The members that have reported in this ring, and for this amf.conf."""
        self._current: set[int] = set()
        """The nodes that have been in no term since their last report, other than with this node."""
        self._cleared: set[tuple[int, str]] = set()
        """Pairs of an absent node and a service that it cannot have started, because a member has had it."""
        self._held: set[str] = set()
        """The services whose disks this node had mounted in its last term."""
        self._lineage = 0
        self._acted_on: tuple[Set[NodeDisk], Set[int]] = self.known, set()
        self._starts: dict[DiskUser, bool | None] = {}
        """The steps that are about to mount: None without a claim, and True once that has succeeded."""
        self._waiting: dict[LocalUnit, tuple[Component, Wait]] = {}
        self._disks.may_be_shared = self._may_be_shared
        self._neighbours.unmanaged_wait = self.wait_for
        self._neighbours.has_own_disks = self.has_own_disks

    def _others(self) -> Iterator[NodeDisk]:
        return (disk for disk in self.known if disk.nodeid != self._status.nodeid)

    # Questions.

    def _may_share(self, nodeid: int, service: str, uuid: str) -> bool:
        disks = [disk for disk in self.known if disk.nodeid == nodeid]
        is_known = nodeid in self._current or any(disk.service == service for disk in disks)
        return not is_known or any(_may_be(disk, service, uuid) for disk in disks)

    def _may_be_shared(self, user: DiskUser, disk: FoundDisk) -> bool:
        if user.is_retired or disk in user.handed_over:  # the other nodes may no longer report their disks
            return True
        hosts = user.hosts
        if not user.is_releasing:  # a member's report may yet show a local disk
            hosts -= self._status.table.present - self._reported
        return any(self._may_share(nodeid, user.service, disk.uuid) for nodeid in hosts)

    def _has_local_disks(self, user: DiskUser) -> bool:
        pairs = ((nodeid, disk.uuid) for nodeid in user.hosts for disk in user.disks)
        return not any(self._may_share(nodeid, user.service, uuid) for nodeid, uuid in pairs)

    def has_own_disks(self, label: str) -> bool:
        """Return True if the nodes of a service are known to have different file systems."""
        users = [user for user in self._disks.users if user.unit.group.label == label]
        if not users:
            return False
        service = users[0].service
        disks = [disk for disk in self.known if disk.service == service]
        pairs = (pair for pair in combinations(disks, 2) if pair[0].nodeid != pair[1].nodeid)
        is_shared = any(_may_be(first, service, second.uuid) for first, second in pairs)
        return not is_shared and all(map(self._has_local_disks, users))

    def _needs_proof(self, unit: LocalUnit) -> bool:
        return self._ledger.has_provider and not unit.config.unfenced_takeover

    def _holders(self, unit: LocalUnit, service: str, uuids: Iterable[str]) -> list[NodeDisk]:
        """Return the mounts on other nodes that may be of one of these file systems."""
        members = self._ledger.facts.ring.members | self._status.table.present
        mounted = [disk for disk in self._others() if disk.is_mounted]
        found = {disk for uuid in uuids for disk in mounted if _may_be(disk, service, uuid)}
        if not self._needs_proof(unit):
            found = {disk for disk in found if disk.nodeid in members}
        return sorted(found)

    def _holders_for(self, user: DiskUser) -> list[NodeDisk]:
        return self._holders(user.unit, user.service, (disk.uuid for disk in user.disks))

    def _unheard(self, user: DiskUser) -> list[int]:
        """Return the absent nodes that may have started a service since their last report, if any."""
        decision = self._ledger.decision
        service = user.service
        found = []
        # Both halves of a pair have a term. The table then keeps only a single copy from starting twice.
        current = self._current if user.is_single or decision.is_sole else set()
        for nodeid in sorted(user.hosts - self._status.table.present - current):
            absence = decision.absences.get(nodeid)
            if absence is None or (nodeid, service) in self._cleared or not self._needs_proof(user.unit):
                continue
            if Use.SERVICES in absence.wait.proven or absence.wait.is_cut_off:
                continue
            # Copies with local disks must be able to start beside a node that has never reported.
            has_report = any(disk.nodeid == nodeid for disk in self.known)
            is_shared = any(self._may_share(nodeid, service, disk.uuid) for disk in user.disks)
            if is_shared and (has_report or user.is_single or not decision.is_sole):
                found.append(nodeid)
        return found

    @property
    def suspected_nodes(self) -> Set[int]:
        """The absent nodes that a start waits for."""
        return {wait.nodeid for _, wait in self._waiting.values()} - self._ledger.facts.ring.members

    def wait_for(self, unit: LocalUnit, step: Component) -> Wait | None:
        """Return why a local step must not start. The caller has found no other reason."""
        self._waiting.pop(unit, None)
        user = self._disks.user_of(step)
        if user is not None and user.disks and user not in self._starts:
            self._starts[user] = None
            self._disks.look_up()
            if not self._disks.mounts_nothing(user):
                self._disks.examine(user)
        if wait := self._find_wait(unit, step):
            self._waiting[unit] = step, wait
        return wait

    def _find_wait(self, unit: LocalUnit, step: Component) -> Wait | None:
        user = self._disks.user_of(step)
        service = service_of(step.name)
        can_move = unit.group.is_single_copy and len(unit.group.units) > 1
        if self.known and can_move and may_be_disk(step):
            # The step may be the one that an edit has added for a required disk.
            is_added = all(other.service != service or other.is_retired for other in self._disks.users)
            for disk in self._holders(unit, service, [""]):
                is_absent = disk.nodeid not in self._status.table.present
                is_handed_over = not disk.uuid
                if disk.is_foreign or (is_added and (is_absent or is_handed_over)):
                    return self._wait_behind(unit, disk)
        return None if user is None else self._wait_of(user)

    def _wait_of(self, user: DiskUser) -> Wait | None:
        unit = user.unit
        here = self._status.nodeid
        if user.of_steps and (wait := for_leaders_mount(unit, user.of_steps)):
            return wait
        if stale := self._disks.stale_disk(user):
            detail = f"{stale.directory} was mounted while another node had the disk, and must be unmounted"
            return Wait(WaitReason.DISK, here, unit.group.label, detail)
        is_pending = self._disks.is_pending(user)
        if self._disks.mounts_nothing(user) and (user.disks or not is_pending):
            return None
        if is_pending:
            return Wait(WaitReason.DISK, here, "", "it is not yet known which disks it mounts")
        if self._starts.get(user) or (self._has_local_disks(user) and not self._holders_for(user)):
            return None
        unannounced = Wait(WaitReason.DISK, here, "", "the members have yet to learn that it mounts its disk")
        return self._obstacle(user) or unannounced

    def _obstacle(self, user: DiskUser) -> Wait | None:
        name_of = self._ledger.fences.name_of
        for disk in self._holders_for(user):
            return self._wait_behind(user.unit, disk)
        for nodeid in self._unheard(user):
            detail = f"{name_of(nodeid)} may still have its disk mounted"
            return Wait(WaitReason.DISK, nodeid, user.unit.group.label, detail)
        for nodeid in sorted((user.hosts & self._status.table.present) - self._reported):
            return Wait(WaitReason.DISK, nodeid, "", f"{name_of(nodeid)} has not reported its disks")
        return None

    def _wait_behind(self, unit: LocalUnit, disk: NodeDisk) -> Wait:
        name = self._ledger.fences.name_of(disk.nodeid)
        if disk.nodeid not in self._status.table.present:
            detail = f"{name} may still have its disk mounted"
        elif disk.uuid:
            detail = f"{name} has mounted its file system {disk.uuid}"
        else:
            detail = f"{name} has mounted a file system that may be the same"
        return Wait(WaitReason.DISK, disk.nodeid, unit.group.label, detail)

    # Following the ledger, the table and the local units.

    def update(self) -> list[int]:
        """Bring the knowledge up to date. Return the local units whose wait has changed."""
        self._follow_lineage()
        if self.known or self._disks.users or self._neighbours.outlook.mounted:
            self._note_foreign_mounts()
            self._forget_nodes()
            self._follow_holders()
            self._update_claims()
        self._neighbours.immovable = self._immovable()
        due = [
            unit
            for unit, (step, wait) in self._waiting.items()
            if self._neighbours.waits.get(unit) != wait or self._find_wait(unit, step) != wait
        ]
        for unit in due:
            del self._waiting[unit]
        if self._acted_on != (self.known, self._current):
            self._acted_on = self.known, set(self._current)
            self._neighbours.on_disks_reported()
            due += self._neighbours.waits  # `_forget_nodes` also ends the waits for the outlook
        return [unit.config.number for unit in due if not unit.records.is_removed]

    def _follow_lineage(self) -> None:
        """Doubt the reports of the absent nodes if this node may have missed one of their terms."""
        facts = self._ledger.facts
        if facts.lineage == self._lineage:
            return
        self._lineage = facts.lineage
        self._current &= self._reported
        # Without a fence device, no other partition can have taken a service whose disk this node had.
        can_fence = any(status.can_fence for status in facts.ring.statuses.values())
        absent = facts.memory.charters.nodes - facts.ring.members
        self._cleared = {(nodeid, service) for nodeid in absent for service in self._held if not can_fence}

    def _note_foreign_mounts(self) -> None:
        """Copy the foreign mounts from the outlook, which keeps those of absent nodes only briefly."""
        status = self._status
        outlook = self._neighbours.outlook
        if not (status.synchronised and status.participates):
            return
        unchecked = {nodeid for nodeid, report in status.strays.items() if report.unchecked}
        reporters = status.table.present.difference(outlook.unreported, unchecked)
        kept = {disk for disk in self.known if not (disk.is_foreign and disk.nodeid in reporters)}
        for nodeid, services in outlook.mounted.items():
            kept |= {NodeDisk(nodeid, service, "", True, True, True) for service in services}
        self.known = frozenset(kept)

    def _forget_nodes(self) -> None:
        """Forget the mounts of the nodes that are off, and all about those that an operator has removed."""
        facts = self._ledger.facts
        if self._ledger.decision.term is None:
            return
        for nodeid in {disk.nodeid for disk in self.known} - facts.ring.members:
            own = {disk for disk in self.known if disk.nodeid == nodeid}
            if nodeid not in facts.memory.charters.nodes:
                self.known -= own
            elif self._is_off(nodeid):
                identified = (disk for disk in own if disk.uuid)
                self.known = self.known - own | {NodeDisk(*disk[:3]) for disk in identified}
            else:
                continue
            self._neighbours.outlook.mounted.pop(nodeid, None)

    def _is_off(self, nodeid: int) -> bool:
        """Return True if an absent node cannot write to any disk. The ledger also takes a leave as proof."""
        fences = self._ledger.fences
        absence = self._ledger.decision.absences.get(nodeid)
        if absence is not None and absence.wait.is_cut_off:
            return True
        departure = fences.monitor.departures.get(nodeid)
        is_confirmed = fences.absent.get(nodeid).is_confirmed_off
        return is_confirmed or departure in (Departure.FENCED, Departure.CONFIRMED_OFF)

    def _follow_holders(self) -> None:
        """Draw conclusions from who has which disk in this ring."""
        status = self._status
        present = status.table.present
        if not status.synchronised:
            return
        is_in_term = self._ledger.decision.term is not None
        held = set()
        for user in self._disks.users:
            holders = [disk for disk in self._holders_for(user) if disk.nodeid in present]
            for disk in user.required:
                if any(other.uuid == disk.uuid != "" and other.nodeid in self._reported for other in holders):
                    self._disks.note_other_mount(disk)
            if not (is_in_term and self._host.mode is Mode.RUN and user.is_single):
                continue
            if user.is_running:
                held.add(user.service)
            if user.is_running or any(not disk.stays for disk in holders):
                self._cleared |= {(nodeid, user.service) for nodeid in user.hosts - present}
        if is_in_term and self._host.mode is Mode.RUN:
            self._held = held

    def _update_claims(self) -> None:
        for user, claim in list(self._starts.items()):
            if user not in self._disks.users or user.is_running or not user.unit.should_run(user.step):
                del self._starts[user]
            elif claim is None and self._may_claim(user):
                self._starts[user] = False
                self._host.reports.forget(NodeDisks)  # only a delivery decides the claim

    def _may_claim(self, user: DiskUser) -> bool:
        is_ready = not (self._disks.is_pending(user) or self._disks.stale_disk(user))
        # Without a term, another partition may be mounting the disk.
        has_term = self._ledger.decision.term is not None or not self._ledger.has_provider
        return is_ready and has_term and self._obstacle(user) is None

    def _immovable(self) -> Set[str]:
        """Return the services whose next start on this node would wait, even after a planned stop."""
        services = set()
        for disk in self._others():
            if disk.is_foreign:
                services.add(disk.service)
        for user in self._disks.users:
            stays = any(disk.stays for disk in self._holders_for(user))
            if user.is_single and (stays or self._disks.stale_disk(user)):
                services.add(user.service)
        return services

    # The reports.

    def report(self) -> None:
        """Send this node's disks if they have changed, with those of the absent nodes."""
        status = self._status
        self._disks.update()
        if not (self.known or self._disks.users or self._reported):
            return
        if status.synchronised and status.participates and self._disks.is_examined:
            own = sorted(set(self._own_disks()), key=_mounted_first)
            absent = (disk for disk in self._others() if disk.nodeid not in status.table.present)
            disks = *own[:REPORT_ENTRIES_MAX], *sorted(absent, key=_mounted_first)[:REPORT_ENTRIES_MAX]
            is_complete = self._ledger.decision.term is not None and len(self.known) <= REPORT_ENTRIES_MAX
            current = sorted(self._current - status.table.present) if is_complete else ()
            self._host.reports.send(NodeDisks, NodeDisks(status.ring_seq, disks, tuple(current)))

    def _own_disks(self) -> Iterator[NodeDisk]:
        for user in self._disks.users:
            is_claimed = self._starts.get(user) is not None
            for disk in user.disks:
                is_mounted = is_claimed or self._disks.has(disk)
                stays = self._disks.stays(user, disk)
                # The other nodes no longer know their own UUID of a disk that has become a step.
                uuid = "" if disk in user.handed_over else disk.uuid
                yield NodeDisk(self._status.nodeid, user.service, uuid, is_mounted, stays)

    def on_report(self, sender: int, report: NodeDisks) -> None:
        """Record a member's own disks, and those that it passes on."""
        status = self._status
        kept = {disk for disk in self.known if disk.nodeid != sender or disk.is_foreign}
        new = {disk for disk in report.disks if disk.nodeid == sender}
        if report.ring != status.ring_seq:
            self.known = frozenset(kept | new)
            return
        present = status.table.present
        settled = present | self._current
        replaced = set(report.current) - settled
        passed_on = (disk for disk in report.disks if disk.nodeid not in settled)
        self.known = frozenset({disk for disk in kept if disk.nodeid not in replaced}.union(new, passed_on))
        self._current |= replaced
        self._reported.add(sender)
        self._current.add(sender)
        if sender == status.nodeid and self._host.reports.in_flight(NodeDisks) is None:
            self._decide_claims()

    def _decide_claims(self) -> None:
        """Decide the claims in the report that has just been delivered."""
        if self._host.reports.sent(NodeDisks) is None:
            return
        for user, claim in self._starts.items():
            if claim is False:
                self._starts[user] = None if self._obstacle(user) else True

    def await_reports(self, members: Iterable[int] = ()) -> None:
        """Begin a new ring or amf.conf, in which the members report and claim again."""
        joined = set(members)
        self._reported = set()
        self._starts = dict.fromkeys(self._starts)
        self._cleared = {(nodeid, service) for nodeid, service in self._cleared if nodeid not in joined}


def _mounted_first(disk: NodeDisk) -> tuple[bool, NodeDisk]:
    return not disk.is_mounted, disk
