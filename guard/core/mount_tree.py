"""A mount table as a tree, which predicts what an unmount propagates to (mount_namespaces(7))."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from aisexec_guard.core.mount_table import Entry


class MountTree:
    """The tree may span several namespaces, because mount ids and peer groups are unique on a machine."""

    def __init__(self, table: Iterable[Entry]) -> None:
        self.mounts = {entry.mount_id: entry for entry in table}
        self._children: defaultdict[int, dict[str, Entry]] = defaultdict(dict)
        self._on_mount_point: defaultdict[tuple[str, str], list[Entry]] = defaultdict(list)
        self._masters: defaultdict[int, set[int]] = defaultdict(set)
        for entry in self.mounts.values():
            if entry.peer_group:
                self._masters[entry.peer_group].update(entry.masters)
            if (parent := self.parent(entry)) is not None:
                self._children[parent.mount_id][entry.directory] = entry
                self._on_mount_point[_mount_point(parent, entry)].append(entry)

    def __contains__(self, entry: Entry) -> bool:
        return self.mounts.get(entry.mount_id) == entry

    def parent(self, entry: Entry) -> Entry | None:
        return None if entry.parent == entry.mount_id else self.mounts.get(entry.parent)

    def children(self, entry: Entry) -> list[Entry]:
        return list(self._children[entry.mount_id].values())

    def descendants(self, entry: Entry) -> list[Entry]:
        """Return the mounts inside a mount, each after its parent."""
        found = self.children(entry)
        for mount in found:  # this appends the children of children
            found += (child for child in self.children(mount) if child != entry)
        return found

    def ancestors(self, entry: Entry) -> Iterator[Entry]:
        """Yield the mounts from the parent to the root."""
        for _ in range(len(self.mounts)):  # a table that has changed while it was read can have a cycle
            if (parent := self.parent(entry)) is None:
                return
            yield parent
            entry = parent

    def is_covered(self, entry: Entry) -> bool:
        """Return True if the mount's path leads to another mount."""
        for mount in (entry, *self.ancestors(entry)):
            directory = mount.directory
            while directory := directory.rpartition("/")[0]:
                if directory in self._children[mount.parent]:
                    return True
        return entry.directory in self._children[entry.mount_id]

    def is_leaf(self, entry: Entry) -> bool:
        """Return True if no other mount keeps this one from being unmounted."""
        return entry in self and not self._children[entry.mount_id] and not self.is_covered(entry)

    def propagation(self, entry: Entry) -> Iterator[Entry]:
        """Yield what an unmount also reaches: the mounts at that place in the parent's peers and slaves."""
        parent = self.parent(entry)
        if parent is None or not parent.peer_group:
            return
        for other in self._on_mount_point[_mount_point(parent, entry)]:
            if other != entry and parent.peer_group in self._senders(self.parent(other)):
                yield other

    def _senders(self, entry: Entry | None) -> list[int]:
        """Return the peer groups whose events a mount receives."""
        groups = [] if entry is None else [entry.peer_group, *entry.masters]
        for group in groups:  # this appends the masters of masters
            groups += self._masters[group].difference(groups)
        return groups

    def unmount(self, entry: Entry) -> None:
        """Remove a leaf. The kernel's propagation skips a mount that has others inside."""
        for gone in (entry, *self.propagation(entry)):
            if not self._children[gone.mount_id]:
                if (parent := self.parent(gone)) is not None:
                    self._children[parent.mount_id].pop(gone.directory, None)
                    self._on_mount_point[_mount_point(parent, gone)].remove(gone)
                del self.mounts[gone.mount_id]

    def is_on_disk(self, entry: Entry, device: str) -> bool:
        """Return True for a mount of this file system, and for any mount below one."""
        return entry.device == device or any(above.device == device for above in self.ancestors(entry))

    def collateral(self, entry: Entry, device: str) -> Entry | None:
        """Return a mount of another file system outside the disk to which an unmount would propagate."""
        return next((other for other in self.propagation(entry) if not self.is_on_disk(other, device)), None)


def _mount_point(parent: Entry, child: Entry) -> tuple[str, str]:
    """Return the file system and the path within it on which a child is mounted."""
    relative = child.directory.removeprefix(parent.directory.rstrip("/"))
    return parent.device, (parent.root.rstrip("/") + relative).rstrip("/")
