"""Matches the steps of amf.conf with what may still run on any node.

cluster/leftover_tracker.py supplies the data.

A step waits for another service's leftover with the same key, unless several services can share that
resource. A step that is active on one node only also waits for its own service's orphans. A new step waits
for every leftover that could be the same resource under another definition.

Keys say nothing about CSIs, so a leftover of an SA-aware unit holds back every added instance. That wait is
in the table (`Table.awaited_leftovers`).

Because one disk can have several names, a new step waits for all steps of its kind that were removed from
other services. The kinds are mounts, addresses, units, programs, and each agent. Apart from these waits and
those of cluster/resource_note.py, a change that is deferred or cannot finish delays only the services that
the same edit adds, and those that `with` or `after` connect to the changed one.
<!-- promise: amf-edit-unrelated -->
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Set
from dataclasses import dataclass, field
from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.config.types.resources import UNKNOWN_KEY, ResourceKey, ResourceKind, resource_key, short_hash
from aisexec.services.failover.amf.messages import Leftover, Wait, WaitReason
from aisexec.services.failover.amf.names import service_label, service_of
from aisexec_ipc.structure import NamedTuple

_SHAREABLE: Final = (ResourceKind.PROGRAM, ResourceKind.MOUNT)
"""The kinds of resource that several services can use side by side."""

PROCESS_KINDS: Final = (ResourceKind.PROGRAM, ResourceKind.UNIT, ResourceKind.AGENT)
"""The kinds of resource that can be one server under different definitions."""


def replacement_key(service: str) -> ResourceKey:
    """Return the key of a leftover that an added service may replace. No step has a key of this family."""
    identity = int.from_bytes(short_hash(service.encode(errors="surrogatepass")), "big")
    return ResourceKey(ResourceKind.PROGRAM, 1, identity)


class Use(NamedTuple):
    """A service's use of a resource. It is the same for that step on all nodes."""

    service: str
    key: ResourceKey

    @classmethod
    def of(cls, step: Component) -> Use:
        """Return the use that a step stands for."""
        return cls(service_of(step.name), resource_key(step))

    @property
    def checksum(self) -> int:
        """The 64 bits that stand for the use in a message."""
        data = self.key.pack() + self.service.encode(errors="surrogatepass")
        return int.from_bytes(short_hash(data), "big")


class LeftoverIndex:
    """Some nodes' leftovers, indexed by the ways in which a step can match them."""

    def __init__(self, leftovers: Mapping[int, Iterable[Leftover]], configured: Set[Use]) -> None:
        self._index: dict[object, list[tuple[int, Leftover]]] = {}
        disks: dict[str, list[ResourceKey]] = {}
        self._leftovers = dict(leftovers)
        if not any(leftovers.values()):
            return
        for use in configured:
            if use.key.kind is ResourceKind.DISK:
                disks.setdefault(use.service, []).append(use.key)
        for nodeid in sorted(leftovers):
            for leftover in leftovers[nodeid]:
                headings: list[object] = [leftover.key]
                if Use(leftover.service, leftover.key) not in configured:
                    headings.append(leftover.key.family)
                if leftover.key == UNKNOWN_KEY:  # it may be one of its service's disks under an earlier name
                    headings += disks.get(leftover.service, ())
                if leftover.blocks_service:
                    headings.append(leftover.service)
                for heading in headings:
                    self._index.setdefault(heading, []).append((nodeid, leftover))

    def wait_for(self, use: Use, *, is_new: bool, is_exclusive: bool) -> Wait | None:
        """Return the wait for a matching leftover. `is_exclusive` says that the step runs on one node."""
        for nodeid, leftover in self._matches(use, is_new=is_new, is_exclusive=is_exclusive):
            reason = WaitReason.STUCK_LEFTOVER if leftover.is_stuck else WaitReason.LEFTOVER
            return Wait(reason, nodeid, service_label(leftover.service), leftover.label)
        return None

    def nodes_stopping(self, service: str) -> set[int]:
        """Return the nodes on which a removed unit of a service may be active, and no stop has failed."""
        nodes = {nodeid for nodeid, _ in self._index.get(service, ())}
        return {nodeid for nodeid in nodes if not any(left.is_stuck for left in self._leftovers[nodeid])}

    def _matches(self, use: Use, *, is_new: bool, is_exclusive: bool) -> Iterator[tuple[int, Leftover]]:
        if is_exclusive:
            yield from self._index.get(use.service, ())
        same = [use.key] if is_new or use.key.kind not in _SHAREABLE else []
        # A new step may be a moved one whose resource is spelt differently.
        similar = [use.key.family, UNKNOWN_KEY] if is_new else []
        if is_new and self._index and use.key.kind in PROCESS_KINDS:
            similar.append(replacement_key(use.service))
        for heading in (*same, *similar):
            # A service's own leftovers do not count here. Their unit keeps its assignment until they have
            # stopped, so the scheduler already holds the service back.
            yield from (found for found in self._index.get(heading, ()) if found[1].service != use.service)


@dataclass(slots=True)
class Outlook:
    """What this node knows about the leftovers and the unchecked resources of all nodes."""

    leftovers: LeftoverIndex = field(default_factory=lambda: LeftoverIndex({}, frozenset()))
    unreported: list[int] = field(default_factory=list)
    """The nodes that have not reported their leftovers, and so may have any."""
    unchecked: dict[int, int] = field(default_factory=dict)
    """For each group that may have a stray, a node whose first probe has not ruled that out yet."""
    mounted: dict[int, set[str]] = field(default_factory=dict)
    """For each node, the services of which it has mounted a disk outside cluster control."""
    new: set[Use] = field(default_factory=set)
    """The uses that a reload may have added. Each stays in the set until it has nothing to wait for."""
    is_complete: bool = False
    """True once every member has reported which uses are new to it, so that `new` is as small as it gets."""

    def is_new(self, use: Use) -> bool:
        """Return True if a step may have moved here from another service."""
        return use in self.new

    def node_with_disk_of(self, service: str) -> int:
        """Return a node that has mounted one of a service's disks outside cluster control, or 0."""
        return min((nodeid for nodeid, services in self.mounted.items() if service in services), default=0)

    def wait_for(self, use: Use, group: int, *, is_exclusive: bool) -> Wait | None:
        """Return what a step of a group has to wait for on any node."""
        is_new = self.is_new(use)
        if wait := self.leftovers.wait_for(use, is_new=is_new, is_exclusive=is_exclusive):
            return wait
        if is_new and self.unreported:
            return Wait(WaitReason.UNREPORTED, self.unreported[0])
        if is_new and group in self.unchecked:
            return Wait(WaitReason.UNCHECKED, self.unchecked[group])
        return None
