"""Decides which foreign mounts the guard unmounts to free a disk, and explains those that stay."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterator, Sequence

from aisexec_guard.core.mount_table import Entry
from aisexec_guard.core.mount_tree import MountTree


class Clearing:
    """Plays the unmounts on a copy of the mount table.

    `own` is the step's mount, unless that has gone. `binds` are the other mounts of the disk that have
    existed beside it. `held` are the mounts of the steps that stay.
    """

    def __init__(
        self,
        table: Sequence[Entry],
        device: str,
        own: Entry | None,
        binds: Collection[Entry],
        held: Collection[Entry],
    ) -> None:
        self._tree = tree = MountTree(table)
        self._device = device
        self._own = own
        self._held = set(held)
        # The disk may have been free before such a mount was made, so it may belong to something else.
        unknown = {entry for entry in table if entry.device == device} - {own, *binds}
        self._spared = self._held | unknown
        in_the_way = [entry for entry in reversed(table) if entry != own and tree.is_on_disk(entry, device)]
        self._deepest_first = sorted(in_the_way, key=lambda entry: -len(list(tree.ancestors(entry))))

    def unmounts(self) -> list[Entry]:
        """Return the mounts to unmount before the step's own, in order."""
        tree = self._tree
        order: list[Entry] = []
        if self._own is not None and tree.is_covered(self._own):
            return order  # no other unmount would free the disk
        count = None
        while count != len(order):  # an unmount can uncover a deeper mount
            count = len(order)
            for entry in self._deepest_first:
                if tree.is_leaf(entry) and not self._reason_to_stay(entry):
                    tree.unmount(entry)
                    order.append(entry)
        return order

    def obstacle(self) -> str:
        """Describe a mount that would still hold the disk after all unmounts, or return ""."""
        tree = self._tree
        self.unmounts()
        if self._own is not None and tree.is_leaf(self._own):
            tree.unmount(self._own)
        left = [entry for entry in self._deepest_first if entry in tree]
        for reason in filter(None, map(self._reason_to_stay, left)):
            return reason
        return f"another mount hides the one on {left[0].directory}: unmount both" if left else ""

    def _reason_to_stay(self, entry: Entry) -> str:
        tree = self._tree
        for reached in (entry, *tree.propagation(entry)):
            for spared in filter(self._spared.__contains__, self._lineage(reached)):
                if spared in self._held:
                    return f"another step holds {spared.directory}: give its service 'with' and 'after'"
                return f"the disk is also mounted on {spared.directory}: unmount that"
        for cover in filter(self._covers_bind_mount, self._lineage(entry)):
            return f"{cover.source} covers the disk on {cover.directory}: unmount that"
        if (outside := tree.collateral(entry, self._device)) is not None:
            copies = [mount for mount in self._lineage(entry) if mount.device != self._device]
            top = shlex.quote((copies or [entry])[-1].directory)
            return f"an unmount would propagate to {outside.directory}: run mount --make-rslave {top}"
        return ""

    def _lineage(self, entry: Entry) -> Iterator[Entry]:
        """Yield a mount and its ancestors, without those that merely provide the disk's mount point."""
        for mount in (entry, *self._tree.ancestors(entry)):
            if mount == self._own or not self._tree.is_on_disk(mount, self._device):
                return
            yield mount

    def _covers_bind_mount(self, entry: Entry) -> bool:
        """Return True for another file system that has replaced the disk on a directory outside it."""
        of_disk = [mount for mount in self._tree.ancestors(entry) if mount.device == self._device]
        return entry.device != self._device and all(mount.directory == entry.directory for mount in of_disk)
