"""Keeps an exclusive disk from being mounted while another node may have it, for whichever service.

No software on a lost node can stop a file system's writes, so an expired lease says nothing about the disk.
An absent node is a *suspect* until it is proven off, cut off from storage or reset by its watchdog, or until
a member has held the disk without it. docs/internals/amf.md explains why that is enough.

The node that is to start the service decides, and the table is not involved. `SharedDisks` decides
between members whose services name the same disk, and mount_units.py which mount units are disks.

A node from which a reload has taken a disk is also a suspect for each disk that is added, which may be the
same one in another spelling. The file `amf_disks` keeps such former hosts across restarts. A node with a new
state directory knows only the former hosts that are members.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from typing import Final

from aisexec.config.types.cluster import Component, Group, Unit
from aisexec.config.types.disk_users import Disk, disk_users
from aisexec.config.types.disks import device_of, may_be_disk
from aisexec.config.types.mount_units import MountKind
from aisexec.config.types.resources import ResourceKind
from aisexec.services.base.service import Context
from aisexec.services.failover.amf.cluster.mount_units import MountUnits
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.unmanaged_mounts import UnmanagedMounts
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.messages import (
    DiskClaim,
    DiskClaims,
    DisksFree,
    MountSource,
    MountSources,
    NodeDisk,
    Send,
)
from aisexec.services.failover.amf.runner import leftovers
from aisexec.services.failover.amf.runner.inventory import UnitRecords
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.facts import NO_TERM
from aisexec.services.ledger.terms import device_overlap
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.status.advice import NO_ADVICE, Advice, abbreviate, configure
from aisexec_ipc.structure import NamedTuple

DISKS_FILE: Final = "amf_disks"

MOUNT_ONCE: Final = configure("mount the disk in only one service of amf.conf, or join them by 'with'")
"""The advice for a disk that two services name."""


class Claimant(NamedTuple):
    """A node that has or wants a disk. `service` is empty if the node's report is still to come."""

    nodeid: int
    service: str = ""
    is_mounted: bool = False


class SharedDisks:
    """Lets one member at a time mount a disk that several services name.

    The table places each service by itself, so it may assign two of them to different nodes. Each member
    therefore reports which of these disks it has or wants. A node that has the disk keeps it, and among the
    others the order of delivery decides. A reload or a new ring discards all reports.

    Two nodes must not each be first for a disk that the other needs as well. So all queues have the nodes in
    the same order, and a service claims no further disk while another node has mounted one of its disks.

    Two services that have each mounted a disk that the other needs, as after an edit, wait until an operator
    stops one of them.

    An object holds the members' claims in one ring and under one amf.conf.
    """

    def __init__(self, host: Host, status: NodeStatus, users: Mapping[Disk, Sequence[Group]]) -> None:
        self._reports = host.reports
        self._status = status
        self.users = {disk: groups for disk, groups in users.items() if len(groups) > 1}
        """The disks that several services name. A claim refers to one by its position."""
        self._queues: dict[Disk, dict[int, Claimant]] = {disk: {} for disk in self.users}
        """The claimants of each disk by node, in the order in which the nodes have last added a claim."""
        self._reported: set[int] = set()

    def report(self, claims: Sequence[DiskClaim]) -> None:
        """Send this node's claims if they have changed."""
        self._reports.send(DiskClaims, DiskClaims(self._status.ring_seq, tuple(claims)))

    def on_report(self, sender: int, report: DiskClaims) -> None:
        """Replace a member's claims. If one of them is new, the member goes to the end of all queues."""
        if report.ring != self._status.ring_seq:
            return
        groups = self._status.table.cluster.groups
        claims = {disk: Claimant(sender, groups[group].label, has) for disk, group, has in report.claims}
        queues = [(position, self._queues[disk]) for position, disk in enumerate(self.users)]
        has_new = any(position in claims and sender not in queue for position, queue in queues)
        for position, queue in queues:
            if has_new or position not in claims:
                queue.pop(sender, None)
            if position in claims:
                queue[sender] = claims[position]
        self._reported.add(sender)

    def holders(self, disk: Disk) -> list[Claimant]:
        """Return the members that have reported the disk as mounted."""
        return [claimant for claimant in self._queues.get(disk, {}).values() if claimant.is_mounted]

    def ahead(self, disk: Disk) -> Claimant | None:
        """Return the node for which a mount on this one has to wait, or None if the mount may begin."""
        if disk not in self.users:
            return None
        queue = self._queues[disk]
        holders = self.holders(disk)
        nodeid = self._status.nodeid
        for claimant in (*(holders or list(queue.values())[:1]), *self._unreported(disk)):
            if claimant.nodeid != nodeid:
                return claimant
        # A report in flight may withdraw the claim that the queue still shows.
        is_current = self._reports.in_flight(DiskClaims) is None
        return None if nodeid in queue and is_current else Claimant(nodeid)

    def _unreported(self, disk: Disk) -> Iterator[Claimant]:
        """Yield the nodes whose report is due, and the absent ones that may run one of the services."""
        table = self._status.table
        for nodeid in sorted(disk.hosts - self._reported):
            if nodeid in table.present:
                yield Claimant(nodeid)
                continue
            for group in self.users[disk]:
                unit = table.ties.units.get((group.number, nodeid))
                if unit and any(role.may_be_active for role in table.unit_assignments[unit.number].values()):
                    yield Claimant(nodeid, group.label)


class DiskRecord(NamedTuple):
    """The file's content. `ExclusiveDisks` describes `new` and `former_hosts`."""

    disks: frozenset[Disk] = frozenset()
    """The disks of the definitions that this node has used last."""
    new: frozenset[Disk] = frozenset()
    former_hosts: frozenset[int] = frozenset()
    sources: tuple[MountSource, ...] = ()
    node_disks: frozenset[NodeDisk] = frozenset()

    def pack(self) -> bytes:
        """Return the record as JSON."""
        disks = sorted((disk.device, sorted(disk.hosts), disk in self.new) for disk in self.disks)
        document = {"disks": disks, "former_hosts": sorted(self.former_hosts), "sources": self.sources}
        return json.dumps(document | {"node_disks": sorted(self.node_disks)}).encode()

    @classmethod
    def unpack(cls, content: bytes) -> DiskRecord:
        """Return the record that `pack` has encoded. Raise ValueError if it is damaged."""
        try:
            document = json.loads(content)
            listed = document["disks"]
            sources = document["sources"]
            disks = {Disk(str(name), frozenset(map(int, hosts))): is_new for name, hosts, is_new in listed}
            return cls(
                frozenset(disks),
                frozenset(disk for disk, is_new in disks.items() if is_new),
                frozenset(map(int, document["former_hosts"])),
                tuple(MountSource(int(node), str(unit), MountKind(kind)) for node, unit, kind in sources),
                frozenset(
                    NodeDisk(int(node), str(service), str(uuid), *map(bool, flags))
                    for node, service, uuid, *flags in document.get("node_disks", ())
                ),
            )
        except (TypeError, LookupError, OverflowError, RecursionError) as error:
            raise ValueError(repr(error)) from None


class DiskFile:
    """The file in which a node keeps what it knows about exclusive disks beyond its current amf.conf.

    It is read when the daemon starts, and written after each change.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self.record = DiskRecord()
        self._is_damaged = False
        try:
            if content := context.machine.load(DISKS_FILE):
                self.record = DiskRecord.unpack(content)
        except ValueError:
            self._is_damaged = True  # a service cannot log while it is being created

    def store(self, record: DiskRecord) -> None:
        """Write the record if it has changed."""
        if self._is_damaged:
            text = f"Replacing the damaged file {DISKS_FILE} in the state directory"
            self._context.log(LOG_WARNING, f"{text}; make sure that no absent node has a disk mounted")
        elif record == self.record:
            return
        self.record = record
        self._is_damaged = False
        if problem := self._context.machine.store(DISKS_FILE, record.pack()):
            text = f"Cannot write {DISKS_FILE}: {problem}; a restart may forget which nodes can have a disk"
            self._context.log(LOG_WARNING, text)


class DiskWait(NamedTuple):
    """Why a step must not start. `service` is the other service that names the disk, if that is the cause."""

    nodeid: int
    service: str
    reason: str
    advice: Advice


class _Suspicions(NamedTuple):
    """The result of a pass over all disks. It stays valid while `inputs` stay equal."""

    inputs: object
    groups: list[tuple[int, Group]]
    nodes: frozenset[int]
    unproven: dict[UnitRecords, list[Disk]]
    """The disks of each local unit that an absent node may have."""


_NO_SUSPICIONS: Final = _Suspicions(None, [], frozenset(), {})


class ExclusiveDisks:
    """Knows which absent nodes may have each exclusive disk, and shares that knowledge with the members."""

    def __init__(self, status: NodeStatus, send: Send, local: LocalUnits, ledger: Ledger) -> None:
        self._status = status
        self._send = send
        self._local = local
        self._context = local.host.context
        self._ledger = ledger
        self._file = DiskFile(self._context)
        stored = self._file.record
        self.mount_units = MountUnits(local.host, status, stored.sources)
        self.unmanaged = UnmanagedMounts(status, local, ledger, stored.node_disks)
        earlier = [disk for disk in stored.disks if not self.mount_units.is_harmless(disk)]
        self._load()
        removed = (disk for disk in earlier if disk not in self._disks)
        self._former_hosts = set(stored.former_hosts).union(*(disk.hosts for disk in removed))
        """The nodes that may have a disk which a change of amf.conf has taken from them."""
        self._new = self._disks.keys() - (stored.disks - stored.new)
        """The disks that may be a former host's under another name, because a reload has added them since."""
        self._leftovers_seen: leftovers.LeftoverIndex | None = None
        self._free: set[tuple[Disk, int]] = set()
        """Pairs of a disk and an absent node that does not have it.

        Invariant: the node has been in no term since. So a pair is dropped when the node joins, and all are
        dropped when this node may have missed a term (`Decision.lineage`).
        """
        self._announced: set[tuple[Disk, int]] = set()
        """The pairs that a member has sent in this term."""
        self._held_last: set[Disk] = set()
        """The disks that this node held when its last term ended."""
        self._term = NO_TERM
        self._lineage = 0
        self._is_in_term = False

    def _load(self) -> None:
        self._disks = disk_users(self._status.table.cluster)
        self._configured = frozenset(self._disks)
        self.mount_units.load()
        self._of_group: dict[int, dict[str, Disk]] = {}
        """The disks by group number and device."""
        for disk, groups in self._disks.items():
            for group in groups:
                self._of_group.setdefault(group.number, {})[disk.device] = disk
        self._hosts = {nodeid for disk in self._disks for nodeid in disk.hosts}
        self.shared = SharedDisks(self._local.host, self._status, self._disks)
        self._waiting: dict[int, tuple[Component, DiskWait]] = {}
        """The latest answer of `wait_for` to each local unit that has to wait."""
        self._wait_inputs: object = None
        self._known = _NO_SUSPICIONS

    # Questions.

    def wait_for(self, unit: Unit, step: Component) -> DiskWait | None:
        """Return why a local step must not start, or a running replica must not be promoted.

        The steps above a mount wait with it, because they may attach or activate its device.
        """
        if (wait := self._find_wait(unit.number, step)) is None:
            return None
        if wait.advice and self._is_in_term and self._waiting.get(unit.number) != (step, wait):
            label = self._status.table.cluster.groups[unit.group].label
            self._context.log(LOG_WARNING, f"Not starting {label}: {wait.reason}; {wait.advice.clause}")
        self._waiting[unit.number] = step, wait
        return wait

    def _find_wait(self, number: int, step: Component) -> DiskWait | None:
        unit = self._local.neighbours.units[number]
        disks = self._of_group.get(unit.config.group)
        if not disks or step.name in unit.held or (step.standby and step.name not in unit.running):
            return None
        for disk in disks.values() if unit.is_assigned_active else ():
            if self.mount_units.is_pending(disk.device) and not self._steps_on(unit, disk):
                reason = f"it is not yet known what {disk.device} mounts"
                return DiskWait(self._status.nodeid, "", reason, NO_ADVICE)
        needed = self._needed_by(unit)
        for disk in list(filter(self._is_mounted_elsewhere, needed)) or needed:
            for nodeid in self._unproven(disk) if self._wants_proof(unit.group) else ():
                reason = f"{self._ledger.fences.name_of(nodeid)} may still have its disk mounted"
                return DiskWait(nodeid, "", reason, self._ledger.explain.way_out(nodeid))
            if claimant := self.shared.ahead(disk):
                return self._wait_behind(claimant, disk)
        return None

    def _is_exclusive(self, disk: Disk) -> bool:
        """Return False for a mount unit that mounts no disk, unless it may be an absent node's old disk."""
        is_in_doubt = disk in self._new and not self._former_hosts <= self._ledger.facts.ring.members
        return is_in_doubt or not self.mount_units.is_harmless(disk)

    def _exclusive(self, group: Group) -> list[Disk]:
        return list(filter(self._is_exclusive, self._of_group.get(group.number, {}).values()))

    def _needed_by(self, unit: LocalUnit) -> list[Disk]:
        return [disk for disk in self._exclusive(unit.group) if not self._steps_on(unit, disk)]

    def _is_mounted_elsewhere(self, disk: Disk) -> bool:
        return any(holder.nodeid != self._status.nodeid for holder in self.shared.holders(disk))

    def _wait_behind(self, claimant: Claimant, disk: Disk) -> DiskWait:
        nodeid, service, _ = claimant
        name = self._ledger.fences.name_of(nodeid)
        if not service:
            return DiskWait(nodeid, "", f"{name} has not reported whether it uses {disk.device}", NO_ADVICE)
        return DiskWait(nodeid, service, f"{service} uses {disk.device} on {name}", MOUNT_ONCE)

    def mounted_twice(self, group: Group) -> str:
        """Describe a disk of this group that several members have mounted, or return an empty string."""
        for disk in self._exclusive(group):
            if len(holders := sorted(self.shared.holders(disk))) > 1:
                uses = [f"{service} on {self._ledger.fences.name_of(node)}" for node, service, _ in holders]
                return f"{disk.device} is mounted by {abbreviate(uses)}"
        return ""

    def _wants_proof(self, group: Group) -> bool:
        is_checked = self._ledger.has_provider and bool(self._exclusive(group))
        return is_checked and not self._status.table.cluster.units[group.units[0]].unfenced_takeover

    def needs_proof(self, group: Group) -> bool:
        """Return True if a takeover of this group's disks needs more than the ledger's release."""
        return self._wants_proof(group) and (len(group.units) > 1 or bool(self.suspects(group)))

    @property
    def hosts(self) -> Set[int]:
        """The nodes that can have a disk whose takeover needs more than the ledger's release."""
        disks = (disk for disk, groups in self._disks.items() if any(map(self.needs_proof, groups)))
        return {nodeid for disk in disks for nodeid in disk.hosts}

    def suspects(self, group: Group) -> list[int]:
        """Return the absent nodes for which a start of this group on another node has to wait."""
        disks = self._exclusive(group) if self._wants_proof(group) else ()
        nodes = {nodeid for disk in disks for nodeid in self._unproven(disk)}
        return sorted(nodeid for nodeid in nodes if self._status.table.nodes_of(group) != {nodeid})

    def suspected(self) -> Iterator[tuple[int, Group]]:
        """Yield each suspect with each group that has to wait for it."""
        return iter(self._suspicions().groups)

    @property
    def suspected_nodes(self) -> Set[int]:
        """The nodes for which some group has to wait."""
        return self._suspicions().nodes | self.unmanaged.suspected_nodes

    def _suspicions(self) -> _Suspicions:
        """Return the suspects of all disks from a cache, which the decision to mount never uses."""
        hosts = {nodeid for nodeid in self._absent if not self._has_let_go(nodeid)}
        if not hosts:
            return _NO_SUSPICIONS
        copies = set(self._former_hosts), set(self._new), set(self._free)
        inputs = hosts, copies, self._ledger.facts.ring.members, self.mount_units.sources
        if inputs != self._known.inputs:
            groups = (self._status.table.cluster.groups[number] for number in sorted(self._of_group))
            pairs = [(nodeid, group) for group in groups for nodeid in self.suspects(group)]
            unproven: dict[UnitRecords, list[Disk]] = {}
            for disk in filter(self._unproven, self._disks):
                for unit in self._local_units(disk):
                    unproven.setdefault(unit.records, []).append(disk)
            self._known = _Suspicions(inputs, pairs, frozenset(nodeid for nodeid, _ in pairs), unproven)
        return self._known

    @property
    def _absent(self) -> Set[int]:
        return (self._hosts | self._former_hosts) - self._ledger.facts.ring.members

    @property
    def _has_unproven_host(self) -> bool:
        return not all(map(self._has_let_go, self._absent))

    def _unproven(self, disk: Disk) -> list[int]:
        hosts = disk.hosts | self._former_hosts if disk in self._new else disk.hosts
        absent = hosts - self._ledger.facts.ring.members
        return sorted(node for node in absent if not ((disk, node) in self._free or self._has_let_go(node)))

    def _has_let_go(self, nodeid: int) -> bool:
        """Return True if the ledger knows that an absent node cannot write to any disk."""
        decision = self._ledger.decision
        if decision.term is None:
            return False
        absence = decision.absences.get(nodeid)
        if absence is None or nodeid not in self._ledger.facts.memory.charters.nodes:
            return True  # it was added during this term, or an operator has removed it from the nodelist
        wait = absence.wait
        # The ledger keeps a reset time only where the watchdog counts, which it never does in a fresh term.
        is_reset = bool(wait.times.reset_ms) and Use.SERVICES in wait.released
        return Use.SERVICES in wait.proven or wait.is_cut_off or is_reset

    # Following the ledger and the local units.

    def update(self, *, is_void: bool) -> list[int]:
        """Record what this node holds, and tell the members. Return the local units whose wait has changed.

        `is_void` means that other nodes may have taken over what still runs here.
        """
        status = self._status
        if self._ledger.has_provider and (self._disks or self._former_hosts):
            self._clear_suspects(is_void=is_void)
        if self.mount_units.own:
            self.mount_units.update(set(self._starting_mount_units()))
        new = frozenset(self._new)
        former_hosts = frozenset(self._former_hosts)
        if self._ledger.has_provider:
            sources = self.mount_units.sources
            self._file.store(DiskRecord(self._configured, new, former_hosts, sources, self.unmanaged.known))
        if self.shared.users and status.synchronised and status.participates and self._local.is_known:
            self.shared.report(list(self._claims()))
        return self._take_changed_waits()

    def _take_changed_waits(self) -> list[int]:
        before = self._wait_inputs
        self._wait_inputs = None
        if self._waiting and not (self.shared.users or self.mount_units.own):
            # Without claims and mount units, a unit can wait only for an absent node.
            advice = [self._ledger.explain.way_out(nodeid) for nodeid in sorted(self._absent)]
            self._wait_inputs = self._suspicions().inputs, advice
            if self._wait_inputs == before:
                return []
        due = [unit for unit, (step, wait) in self._waiting.items() if self._find_wait(unit, step) != wait]
        for number in due:
            del self._waiting[number]
        return due

    def _starting_mount_units(self) -> Iterator[str]:
        for disk in self._disks:
            if disk.device not in self.mount_units.own:
                continue
            for unit in self._local_units(disk):
                if unit.is_assigned_active and not self._steps_on(unit, disk):
                    yield disk.device

    def _may_claim(self, unit: LocalUnit, disk: Disk) -> bool:
        others = (other for other in self._needed_by(unit) if other != disk)
        return unit.is_assigned_active and not any(map(self._is_mounted_elsewhere, others))

    def _claims(self) -> Iterator[DiskClaim]:
        for position, disk in enumerate(self.shared.users):
            units = self._local_units(disk)
            holders = [unit for unit in units if self._steps_on(unit, disk)]
            claimants = holders or [unit for unit in units if self._may_claim(unit, disk)]
            if claimants:
                yield DiskClaim(position, claimants[0].config.group, bool(holders))

    def _clear_suspects(self, *, is_void: bool) -> None:
        status = self._status
        table = status.table
        self._follow_term(is_void=is_void)
        self._learn_former_hosts()
        if status.synchronised and self._former_hosts:
            clean = {nodeid for nodeid in table.present if status.leftovers.get(nodeid) == ()}
            self._former_hosts -= clean.difference(table.leftover_nodes, *table.awaited_leftovers.values())
        self._former_hosts = {nodeid for nodeid in self._former_hosts if not self._is_gone(nodeid)}
        if not self._former_hosts:
            self._new.clear()
        if self._is_in_term and not is_void and self._has_unproven_host and self._is_holding_proof:
            unproven = self._suspicions().unproven
            units = unproven.keys() & self._local.inventory.occupied.keys()
            self._set_free(disk for unit in units for disk in unproven[unit] if self._holds(disk))
        if self._is_in_term and status.synchronised and status.participates:
            self._announce()

    def _is_gone(self, nodeid: int) -> bool:
        """Return True if an absent node has provably stopped everything, or has left the nodelist."""
        decision = self._ledger.decision
        facts = self._ledger.facts
        if decision.term is None or nodeid in facts.ring.members:
            return False
        if (absence := decision.absences.get(nodeid)) is None:
            return nodeid not in facts.memory.charters.nodes
        return Use.SERVICES in absence.wait.proven

    def _learn_former_hosts(self) -> None:
        """Take the former hosts from the members' reports, because this daemon may have missed the reload."""
        status = self._status
        outlook = self._local.neighbours.outlook
        if outlook.unreported or not outlook.is_complete or outlook.leftovers is self._leftovers_seen:
            return
        self._leftovers_seen = outlook.leftovers
        hosts = set()
        for nodeid in status.table.present:
            kinds = {leftover.key.kind for leftover in status.leftovers.get(nodeid, ())}
            # A leftover with an unknown key may be a disk, too.
            if ResourceKind.DISK in kinds or ResourceKind.UNKNOWN in kinds:
                hosts.add(nodeid)
        if not hosts:
            return
        self._former_hosts |= hosts
        for unit in status.table.cluster.units:
            disks = self._of_group.get(unit.group, {})
            for step in filter(may_be_disk, unit.components):
                if device_of(step) in disks and outlook.is_new(leftovers.Use.of(step)):
                    self._new.add(disks[device_of(step)])

    def _follow_term(self, *, is_void: bool) -> None:
        facts = self._ledger.facts
        is_in_term = self._ledger.decision.term is not None
        is_new = facts.memory.term != self._term
        if self._is_in_term and (is_new or not is_in_term):
            self._held_last = set() if is_void else set(filter(self._holds, self._disks))
        if facts.lineage != self._lineage:
            self._free.clear()
        if is_new:
            # After a term that this node has shared without the disk, another member may have mounted it.
            # So `_held_last` counts only in the very next term.
            self._set_free(self._held_last & self._disks.keys() if self._is_irreplaceable else ())
            self._held_last = set()
            self._announced = set()
        self._term = facts.memory.term
        self._lineage = facts.lineage
        self._is_in_term = is_in_term

    @property
    def _is_irreplaceable(self) -> bool:
        """True if no other partition can have taken a disk from this node while the node kept running.

        That would need a watchdog, which an idle node goes on feeding, or a fence that leaves the power on.
        """
        facts = self._ledger.facts
        can_fence = any(status.can_fence for status in facts.ring.statuses.values())
        return not (facts.services.times.reset_ms or can_fence)

    @property
    def _is_holding_proof(self) -> bool:
        """True unless an absent node may still be in a term, in which it could take a disk from this node."""
        facts = self._ledger.facts
        is_sole = not device_overlap(facts.memory.charters, facts.ring.members)
        return is_sole or Use.SERVICES in self._ledger.decision.settled or self._is_irreplaceable

    def _local_units(self, disk: Disk) -> list[LocalUnit]:
        units = self._status.table.ties.units
        here = self._status.nodeid
        found = (units.get((group.number, here)) for group in self._disks[disk])
        return [self._local.neighbours.units[unit.number] for unit in found if unit is not None]

    @staticmethod
    def _steps_on(unit: LocalUnit, disk: Disk) -> set[str]:
        """Return the unit's steps that may have the disk mounted, or are being restarted in place."""
        steps = (step for step in unit.components if step.name in unit.running or step.name in unit.held)
        return {step.name for step in steps if may_be_disk(step) and device_of(step) == disk.device}

    def _holds(self, disk: Disk) -> bool:
        """Return True if this node has begun to mount the disk, and has not finished unmounting it.

        A service's other steps prove nothing, because the disk may have been added while they ran.
        """
        units = self._local_units(disk)
        proven = (unit for unit in units if not (unit.lacks_proof or unit.takes_over_boot_stray))
        return any(self._steps_on(unit, disk) - unit.inherited for unit in proven)

    def _set_free(self, disks: Iterable[Disk]) -> None:
        self._free.update([(disk, nodeid) for disk in disks for nodeid in self._absent])

    def _announce(self) -> None:
        """Send `DisksFree` for the services whose disks an absent node is now known not to have."""
        instances: dict[int, set[int]] = {}
        for disk, nodeid in self._free - self._announced:
            for group in self._disks[disk]:
                if all((own, nodeid) in self._free for own in self._of_group[group.number].values()):
                    instances.setdefault(nodeid, set()).add(group.instances[0])
        self._announced |= self._free
        for nodeid, numbers in sorted(instances.items()):
            self._send(DisksFree(self._term.time, nodeid, tuple(sorted(numbers))))

    # Events.

    def on_message(self, sender: int, message: DiskClaims | DisksFree | MountSources) -> None:
        """Record a member's report."""
        if isinstance(message, DiskClaims):
            self.shared.on_report(sender, message)
        elif isinstance(message, MountSources):
            self.mount_units.on_report(sender, message)
        else:
            self._on_free(message)

    def _on_free(self, message: DisksFree) -> None:
        """Record which disks an absent node does not have, unless the report is from an earlier term."""
        cluster = self._status.table.cluster
        term = self._ledger.decision.term
        if term is None or term.time != message.term or message.nodeid in self._ledger.facts.ring.members:
            return
        pairs = set()
        for number in message.instances:
            for disk in self._of_group.get(cluster.instances[number].group, {}).values():
                pairs.add((disk, message.nodeid))
        self._free |= pairs
        self._announced |= pairs

    def on_new_ring(self, members: Iterable[int]) -> None:
        """Forget which disks the members were known not to have, because they may mount them now."""
        joined = set(members)
        self.unmanaged.await_reports(joined)
        self._free = {(disk, nodeid) for disk, nodeid in self._free if nodeid not in joined}
        self.shared = SharedDisks(self._local.host, self._status, self._disks)

    def on_reload(self) -> None:
        """Switch to the new definitions. An absent node still has the old ones, and whatever they gave it."""
        before = self._configured
        suspects = {disk: self._unproven(disk) for disk in filter(self._is_exclusive, self._disks)}
        self._load()
        self.mount_units.read()
        self.unmanaged.await_reports()
        members = self._ledger.facts.ring.members
        added = self._disks.keys() - before
        doubtful = self._former_hosts.union(*suspects.values())
        earlier: dict[str, list[Disk]] = {}
        for disk, nodes in suspects.items():
            earlier.setdefault(disk.device, []).append(disk)
            if disk not in self._disks:
                self._former_hosts |= {*nodes, *(disk.hosts & members)}
        for disk in added:  # what is known of a device outlasts a change of its nodes
            for nodeid in self._absent if disk.device in earlier else ():
                if all((old, nodeid) in self._free for old in earlier[disk.device]):
                    self._free.add((disk, nodeid))
        self._new = (self._new & self._disks.keys()) | added
        self._free = {pair for pair in self._free if pair[0] in self._disks}
        if self._ledger.decision.term is not None:
            # A node that has none of the old disks cannot have one that was added without it.
            self._follow_term(is_void=True)
            self._free |= {(disk, nodeid) for disk in added for nodeid in self._absent - doubtful}
        self._announced.clear()  # messages in flight carry the old digest
