"""Decides which foreign mounts the guard unmounts to free a disk, and explains those that stay.

Only the disk's bind mounts and the mounts inside the disk are unmounted, and never lazily or by force. With
shared mounts, a mount inside the disk also appears below a step that binds the disk. A stop of that step
unmounts it in both places, even if the disk's own service keeps running.

A mount stays, and fails the stop, if it is busy or belongs to another service's step. It also stays if its
unmount would propagate outside the disk or into another namespace, as for a bind mount on /home while a unit
has ProtectHome=yes. Nothing is cleared for the pool of a ZFS agent.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterator, Sequence
from itertools import chain
from typing import Final

from aisexec_guard.core.mount_table import Entry
from aisexec_guard.core.mount_tree import MountTree

CLEARED_MOUNTS_MAX: Final = 500
"""If more mounts are in a step's way, none is unmounted, because the guard's main loop makes the plan."""


class Clearing:
    """Plays the unmounts on a copy of the mount table.

    `own` is the step's mount, unless that has gone. `binds` are the other mounts of the disk that have
    existed beside it. `held` are the mounts of the steps that stay.

    A step that does not release the disk clears only the inside of its own mount. It passes `shared_with`,
    the other steps' mounts of the disk, into which those unmounts may propagate.
    """

    def __init__(
        self,
        table: Sequence[Entry],
        device: str,
        own: Entry | None,
        binds: Collection[Entry],
        held: Collection[Entry],
        shared_with: Collection[Entry] | None = None,
    ) -> None:
        self._tree = tree = MountTree(table)
        self._device = device
        self._own = own
        self._held = set(held)
        # The disk may have been free before such a mount was made, so it may belong to something else.
        unknown = {entry for entry in table if entry.device == device} - {own, *binds}
        self._spared = self._held | unknown
        self._shared_with = set(shared_with or ())
        if shared_with is None:
            in_the_way = [one for one in reversed(table) if one != own and tree.is_on_disk(one, device)]
        else:
            in_the_way = [] if own is None else tree.descendants(own)
        self._is_over_limit = len(in_the_way) > CLEARED_MOUNTS_MAX
        self._deepest_first = sorted(in_the_way, key=lambda entry: -len(list(tree.ancestors(entry))))

    def unmounts(self) -> list[Entry]:
        """Return the mounts to unmount before the step's own, in order."""
        tree = self._tree
        order: list[Entry] = []
        if self._is_over_limit:
            return order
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
        if self._is_over_limit:
            return f"more than {CLEARED_MOUNTS_MAX} other mounts hold the disk: unmount some"
        self.unmounts()
        if self._own is not None and tree.is_leaf(self._own):
            tree.unmount(self._own)
        left = [entry for entry in self._deepest_first if entry in tree]
        for reason in filter(None, map(self._reason_to_stay, left)):
            return reason
        return f"another mount hides the one on {left[0].directory}: unmount both" if left else ""

    def _reason_to_stay(self, entry: Entry) -> str:
        tree = self._tree
        if problem := propagation_problem(tree, entry, self._device):  # this test ends early among many peers
            return problem
        for reached in chain([entry], tree.propagation(entry)):
            for spared in filter(self._spared.__contains__, self._lineage(reached)):
                if spared in self._held:
                    return f"another step holds {spared.directory}: give its service 'with' and 'after'"
                return f"the disk is also mounted on {spared.directory}: unmount that"
        for cover in filter(self._covers_bind_mount, self._lineage(entry)):
            return f"{cover.source} covers the disk on {cover.directory}: unmount that"
        return ""

    def _lineage(self, entry: Entry) -> Iterator[Entry]:
        """Yield a mount and its ancestors, without those that merely provide the disk's mount point."""
        child = entry
        for mount in (entry, *self._tree.ancestors(entry)):
            if mount == self._own or not self._tree.is_on_disk(mount, self._device):
                return
            if mount in self._shared_with and mount.directory != child.directory:  # a cover has to stay
                return
            yield mount
            child = mount

    def _covers_bind_mount(self, entry: Entry) -> bool:
        """Return True for another file system that has replaced the disk on a directory outside it."""
        of_disk = [mount for mount in self._tree.ancestors(entry) if mount.device == self._device]
        return entry.device != self._device and all(mount.directory == entry.directory for mount in of_disk)


def propagation_problem(tree: MountTree, entry: Entry, device: str) -> str:
    """Describe how an unmount would reach another file system outside the disk, or return ""."""
    if (outside := tree.collateral(entry, device)) is None:
        return ""
    copies = [one for one in tree.ancestors(entry) if one.device != device and tree.is_on_disk(one, device)]
    top = shlex.quote((copies or [entry])[-1].directory)
    return f"an unmount would propagate to {outside.directory}: run mount --make-rslave {top}"
