"""Keeps a service from starting while an absent node may still have its exclusive disk mounted.

No software on a lost node can stop a file system's writes, so an expired lease says nothing about the disk.
An absent node is a *suspect* until it is proven off, cut off from storage or reset by its watchdog, or until
a member has held the disk without it. docs/internals/amf.md explains why that is enough.

The node that is to start the service decides, and the table is not involved.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Set
from typing import NamedTuple

from aisexec.config.types.cluster import Cluster, Group
from aisexec.config.types.disks import has_exclusive_disk, needs_disk_proof
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.messages import DisksFree, Send
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.facts import NO_TERM
from aisexec.services.ledger.terms import device_overlap
from aisexec.totem.types import LOG_WARNING


class _Disk(NamedTuple):
    """The exclusive disks of one service."""

    group: Group
    hosts: frozenset[int]
    needs_proof: bool
    """False if `unfenced_takeover` accepts the risk."""


def _disks_of(cluster: Cluster) -> dict[str, _Disk]:
    return {
        group.name: _Disk(
            group,
            frozenset(cluster.units[number].nodeid for number in group.units),
            needs_disk_proof(cluster, group),
        )
        for group in cluster.groups
        if has_exclusive_disk(cluster, group)
    }


class ExclusiveDisks:
    """Knows which absent nodes may have each exclusive disk, and shares that knowledge with the members."""

    def __init__(self, status: NodeStatus, send: Send, local: LocalUnits, ledger: Ledger) -> None:
        self._status = status
        self._send = send
        self._local, self._context = local, local.host.context
        self._ledger = ledger
        self._disks = _disks_of(status.table.cluster)
        """The disks, by the name of their group."""
        self._former_hosts: set[int] = set()
        """The nodes that may have a disk which a reload has taken from them. They count for every disk."""
        self._free: set[tuple[str, int]] = set()
        """Pairs of a disk and an absent node that does not have it.

        Invariant: the node has been in no term since. So a pair is dropped when the node joins, and all are
        dropped when this node may have missed a term (`Decision.lineage`).
        """
        self._announced: set[tuple[str, int]] = set()
        """The pairs that a member has sent in this term."""
        self._held_last: set[str] = set()
        """The disks that this node held when its last term ended."""
        self._term, self._lineage, self._is_in_term = NO_TERM, 0, False
        self.barred: set[str] = set()
        """The names of the local units that are assigned active, and must not start."""

    # Questions.

    def needs_proof(self, group: Group) -> bool:
        """Return True if a takeover of this group needs more than the ledger's release."""
        disk = self._disks.get(group.name)
        return disk is not None and disk.needs_proof and self._ledger.has_provider

    @property
    def hosts(self) -> Set[int]:
        """The nodes that can have a disk whose takeover needs more than the ledger's release."""
        return {one for disk in self._disks.values() if self.needs_proof(disk.group) for one in disk.hosts}

    def suspects(self, group: Group) -> list[int]:
        """Return the absent nodes for which a start of this group has to wait."""
        return self._unproven(group.name) if self.needs_proof(group) else []

    def suspected(self) -> Iterator[tuple[int, Group]]:
        """Yield each suspect with each group that has to wait for it."""
        return ((node, disk.group) for disk in self._disks.values() for node in self.suspects(disk.group))

    def _absent_hosts(self, name: str) -> Set[int]:
        return (self._disks[name].hosts | self._former_hosts) - self._ledger.facts.ring.members

    def _unproven(self, name: str) -> list[int]:
        nodes = (one for one in self._absent_hosts(name) if (name, one) not in self._free)
        return sorted(one for one in nodes if not self._has_let_go(one))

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

    def update(self, *, is_void: bool) -> None:
        """Record what this node holds, tell the members, and recompute `barred`.

        `is_void` means that other nodes may have taken over what still runs here.
        """
        if not (self._ledger.has_provider and (self._disks or self.barred or self._former_hosts)):
            return
        status, table = self._status, self._status.table
        self._follow_term(is_void=is_void)
        if status.synchronised and self._former_hosts:
            self._former_hosts -= table.present.difference(table.leftovers, *table.orphans.values())
        if self._is_in_term and not is_void and self._is_holding_proof:
            self._set_free(name for name in self._disks if self._unproven(name) and self._holds(name))
        if self._is_in_term and status.synchronised and status.participates:
            self._announce()
        self._bar()

    def _follow_term(self, *, is_void: bool) -> None:
        facts, is_in_term = self._ledger.facts, self._ledger.decision.term is not None
        is_new = facts.memory.term != self._term
        if self._is_in_term and (is_new or not is_in_term):
            self._held_last = set() if is_void else set(filter(self._holds, self._disks))
        if facts.lineage != self._lineage:
            self._free.clear()
        if is_new:
            # After a term that this node has shared without the disk, another member may have mounted it.
            # So `_held_last` counts only in the very next term.
            self._set_free(self._held_last & self._disks.keys() if self._is_irreplaceable else ())
            self._held_last, self._announced = set(), set()
        self._term, self._lineage, self._is_in_term = facts.memory.term, facts.lineage, is_in_term

    @property
    def _is_irreplaceable(self) -> bool:
        """True if no other partition can have taken a disk from this node while the node kept running.

        That would need a watchdog, which an idle node goes on feeding, or a fence that leaves the power on.
        """
        facts = self._ledger.facts
        can_fence = any(one.can_fence for one in facts.ring.statuses.values())
        return not (facts.services.times.reset_ms or can_fence)

    @property
    def _is_holding_proof(self) -> bool:
        """True unless an absent node may still be in a term, in which it could take a disk from this node."""
        facts = self._ledger.facts
        is_sole = not device_overlap(facts.memory.charters, facts.ring.members)
        return is_sole or Use.SERVICES in self._ledger.decision.settled or self._is_irreplaceable

    def _local_unit(self, name: str) -> LocalUnit | None:
        unit = self._status.table.ties.units.get((self._disks[name].group.number, self._status.nodeid))
        return None if unit is None else self._local.neighbours.units[unit.number]

    def _holds(self, name: str) -> bool:
        """Return True if this node has begun to start the service, and has not finished stopping it."""
        unit = self._local_unit(name)
        if unit is None or unit.claim is None:
            return False
        return not (unit.claim.standby or unit.lacks_proof or unit.takes_over_stray)

    def _set_free(self, names: Iterable[str]) -> None:
        self._free.update([(name, nodeid) for name in names for nodeid in self._absent_hosts(name)])

    def _announce(self) -> None:
        instances: dict[int, list[int]] = {}
        for name, nodeid in sorted(self._free - self._announced):
            instances.setdefault(nodeid, []).append(self._disks[name].group.instances[0])
        self._announced |= self._free
        for nodeid, numbers in instances.items():
            self._send(DisksFree(self._term.time, nodeid, tuple(numbers)))

    def _bar(self) -> None:
        before, self.barred = self.barred, set()
        for name, disk in self._disks.items():
            unit = self._local_unit(name) if (suspects := self.suspects(disk.group)) else None
            if unit is None or not unit.is_assigned_active or self._holds(name):
                continue
            self.barred.add(unit.config.name)
            if unit.config.name not in before and self._is_in_term:
                self._log_wait(disk.group, suspects[0])

    def _log_wait(self, group: Group, nodeid: int) -> None:
        name = self._ledger.fences.name_of(nodeid)
        text = f"Not starting {group.label}: {name} may still have its disk mounted"
        self._context.log(LOG_WARNING, f"{text}; {self._ledger.explain.way_out(nodeid).clause}")

    # Events.

    def on_free(self, message: DisksFree) -> None:
        """Record a member's knowledge, unless its term is over."""
        cluster, term = self._status.table.cluster, self._ledger.decision.term
        if term is None or term.time != message.term or message.nodeid in self._ledger.facts.ring.members:
            return
        names = (cluster.groups[cluster.instances[number].group].name for number in message.instances)
        pairs = {(name, message.nodeid) for name in names if name in self._disks}
        self._free |= pairs
        self._announced |= pairs

    def on_new_ring(self, members: Iterable[int]) -> None:
        """Forget that the members had no disk, because they may get one now."""
        joined = set(members)
        self._free = {(name, nodeid) for name, nodeid in self._free if nodeid not in joined}

    def on_reload(self) -> None:
        """Switch to the new definitions. An absent node still has the old ones, and whatever they gave it."""
        old, new = self._disks, _disks_of(self._status.table.cluster)
        members = self._ledger.facts.ring.members
        unproven = self._former_hosts.union(*map(self._unproven, old))
        for name, disk in old.items():
            dropped = disk.hosts - new[name].hosts if name in new else disk.hosts
            self._former_hosts |= dropped & {*members, *self._unproven(name)}
        self._disks = new
        self._free = {pair for pair in self._free if pair[0] in new}
        if self._ledger.decision.term is not None:
            # A node that has none of the old disks cannot have one that was added without it.
            self._follow_term(is_void=True)
            for name, disk in new.items():
                added = disk.hosts - old[name].hosts if name in old else disk.hosts
                self._free |= {(name, nodeid) for nodeid in added - members - unproven}
        self._announced.clear()  # messages in flight carry the old digest
