"""A disk that an agent or a systemd unit mounts. The guard releases it as if it had mounted it itself.

The agent or unit is called the mounter. The success of its stop shows only that one mount has gone.

If the mount has gone while no guard watched, or by hand, the disk may belong to something else by now. The
guard then kills nothing, and only waits for the disk to be free. It does not examine a disk that was mounted
outside cluster control, unless the service takes it over.

If an operator has unmounted the disk by hand, the guard leaves its other mounts alone. It needs 5 s to notice
that, so an earlier stop still unmounts the bind mounts, and may kill their users.
"""

from __future__ import annotations

import posixpath
from collections.abc import Sequence
from dataclasses import dataclass
from math import inf
from typing import ClassVar, Final

from aisexec_guard.core.commands import StopCommand
from aisexec_guard.core.effects import LookAtMounts, ReleaseMount, ResolveMount
from aisexec_guard.core.events import MountReleased, MountResolved, MountsChanged, MountsSeen
from aisexec_guard.core.mount_table import Entry, is_root_device, mount_points, mounts_on_path
from aisexec_guard.core.mounts import EVICTION_TIME, FileSystem
from aisexec_guard.core.resource import (
    ABSENT,
    HELD,
    RELEASING,
    STUCK,
    Acquire,
    Context,
    Hung,
    Release,
    Resource,
    Row,
    Table,
    Timeout,
    Upgraded,
    ignore,
)
from aisexec_guard.core.unit_names import mount_point
from aisexec_guard.core.units import Unit

SHARED_TYPES: Final = ("gfs2", "ocfs2", "gpfs", "cvfs")
"""The types of file system that several nodes may mount."""
POLL_INTERVAL: Final = 0.02
"""Seconds between two tests of whether the mounter's stop has ended."""
REPEATS_MAX: Final = 3
"""How often one release repeats the mounter's failed stop. A pool loses its users and its copies in turn."""


@dataclass(slots=True, eq=False)
class DelegatedDisk(FileSystem):
    """It has no `device` while no disk is mounted on its directory. A pool has only `pool`."""

    pool: str = ""
    may_be_bind: bool = False
    """True for a unit, whose options the guard does not know."""
    is_bind: bool = False
    """True for an agent's bind mount. It is no disk, but the release of a disk must leave it alone."""
    gone_at: float = inf
    """When the mount was seen to be gone before a release. The daemon stops a unit just before it asks."""
    repeats: int = 0

    def holds(self, entry: Entry) -> bool:
        return entry.directory == self.directory or entry.is_of_zfs("", self.pool)

    def _mounter(self, context: Context) -> Resource | None:
        return context.find(self.component, StopCommand) or context.find(self.component, Unit)

    def _watch(self, context: Context, event: Acquire | Upgraded) -> None:
        self.state = HELD
        self.problem = ""
        context.is_dirty = True
        if self.directory:
            context.emit(LookAtMounts(self.id))
            context.emit(ResolveMount(self.id, "", self.directory))

    def _on_resolved(self, context: Context, event: MountResolved) -> None:
        self.directory = event.directory or self.directory
        context.is_dirty = True
        self._observe(context, event)

    def _observe(
        self, context: Context, event: MountResolved | MountsChanged | MountsSeen | MountReleased
    ) -> None:
        """Follow the mounter: adopt the disk that is on the directory now."""
        table = event.table
        # The agent or unit knows its mount by the directory, and a new mount may have got the old id.
        if (entry := self._find(context, table)) is not None and entry.directory != self.directory:
            self.is_lost = True
        if self._find(context, table) is not None:
            self.is_lost = False
        elif self._mounter(context) and not self.is_bind and (entry := self._mounted_disk(context, table)):
            self.source = entry.source
            self.node = "" if entry.is_zfs else entry.source
            self.gone_at = inf
            self.node_number = entry.device if _is_first(table, entry) else ""
            self._adopt(context, table, entry)
        elif self.device and self.state is HELD:
            self.gone_at = min(self.gone_at, context.now)
            is_remounted = len(mount_points(table, self.device)) > len(self.binds)
            self.is_lost |= is_remounted and self._sibling(context, self.device) is None

    def _mounted_disk(self, context: Context, table: Sequence[Entry]) -> Entry | None:
        for entry in mounts_on_path(table, self.directory)[-1:]:
            is_disk = entry.is_zfs or entry.source.startswith("/dev/")
            is_exclusive = is_disk and not entry.is_read_only and entry.type not in SHARED_TYPES
            if entry.directory != self.directory or not is_exclusive or is_root_device(table, entry.device):
                return None
            if self.device and entry.source != self.source:  # another disk has replaced this one
                return None
            if not self.may_be_bind or _is_first(table, entry) or self._sibling(context, entry.device):
                return entry
        return None

    def _release(self, context: Context, event: Release) -> None:
        self.is_lost |= context.now > self.gone_at + EVICTION_TIME
        self.timeout = event.timeout
        self.gone_at = inf
        self.repeats = 0
        FileSystem._release(self, context, event)
        if self._waits_for_mounter(context):
            self._look(context)

    def _waits_for_mounter(self, context: Context) -> bool:
        """Return True while the mounter stops. A unit needs help at once, as systemd kills no users."""
        mounter = self._mounter(context)
        if mounter is None or mounter.state is STUCK:
            return False
        return isinstance(mounter, StopCommand) or not self.device

    def _continue(self, context: Context, event: object = None) -> None:
        if self._waits_for_mounter(context):  # it has a timeout of its own
            self.give_up_at = max(self.give_up_at, context.now + EVICTION_TIME)
            self.retry_at = context.now
            context.set_deadline(self, context.now + POLL_INTERVAL)
        else:
            FileSystem._continue(self, context)

    def _begin_attempt(self, context: Context) -> None:
        self._look(context)

    def _attempt(self, context: Context, event: MountsSeen) -> None:
        self._observe(context, event)
        if self.state is not RELEASING:
            return
        if self._waits_for_mounter(context):
            self._continue(context)
        elif self.pool:
            self.helpers += 1
            evicts = context.now >= self.evict_at
            effect = ReleaseMount(
                self.id, self.identity, evicts, removes_copies=True, pool=self.pool, component=self.component
            )
            context.emit(effect)
        elif self.device:
            FileSystem._attempt(self, context, event)
        else:
            FileSystem._forget(self, context)

    def _on_released(self, context: Context, event: MountReleased) -> None:
        self._observe(context, event)
        if self.state is HELD:  # the helper of an earlier release has hung
            self.helpers = max(self.helpers - 1, 0)
        elif not (self.pool and event.is_busy):
            FileSystem._on_released(self, context, event)
        else:
            self.helpers -= 1
            why = f"is used by {event.users}" if event.users else "is still imported"
            self._retry(context, event.problem or f"the ZFS pool {self.pool} {why}")
            if not event.users:
                self._repeat_stop(context)

    def _forget(self, context: Context) -> None:
        """Note that the disk is free. The directory is watched until the mounter cannot mount it again."""
        self._repeat_stop(context)
        self.device = self.node = self.dataset = self.pool = self.reason = ""
        if self.state is RELEASING and self._waits_for_mounter(context):
            context.is_dirty = True
            self._continue(context)
        else:
            FileSystem._forget(self, context)

    def _repeat_stop(self, context: Context) -> None:
        """Give a failed stop of the mounter another attempt, because what kept the disk busy has gone."""
        mounter = self._mounter(context)
        if self.state is RELEASING and mounter and mounter.state is STUCK and self.repeats < REPEATS_MAX:
            self.repeats += 1
            mounter.problem = ""
            context.deliver(mounter, Release(self.timeout))

    _ALWAYS: ClassVar[Row] = {
        Release: _release, MountResolved: _on_resolved, MountsChanged: _observe, MountsSeen: _attempt,
        MountReleased: _on_released, Hung: ignore,
    }  # fmt: skip
    TABLE: ClassVar[Table] = {
        ABSENT: {Acquire: _watch},
        HELD: {**_ALWAYS, Acquire: ignore, Upgraded: _watch},
        RELEASING: {**_ALWAYS, Timeout: _continue},
        STUCK: {**_ALWAYS, Acquire: _watch},
    }


def _is_first(table: Sequence[Entry], entry: Entry) -> bool:
    """Return True for the oldest mount of a file system. A bind mount is younger than its source."""
    return next(other for other in table if other.device == entry.device) == entry


def watch_disk(context: Context, component: str) -> None:
    """Watch the disk of a component whose agent or unit may mount one."""
    if (disk := context.find(component, DelegatedDisk) or _add_disk(context, component)) is not None:
        context.deliver(disk, Acquire(None))


def add_missing_disks(context: Context) -> None:
    """Add the disks that the record or snapshot of a guard before release 1.7.0 does not list."""
    for component in context.components:
        if not context.find(component, DelegatedDisk) and (disk := _add_disk(context, component)):
            disk.state = HELD


def _add_disk(context: Context, component: str) -> DelegatedDisk | None:
    command = context.find(component, StopCommand)
    unit = context.find(component, Unit)
    if unit is not None and unit.name.endswith((".mount", ".automount")):
        disk = DelegatedDisk(directory=mount_point(unit.name), may_be_bind=True)
    elif command is not None and (agents_disk := _disk_of_agent(command)) is not None:
        disk = agents_disk
    else:
        return None
    disk.component = component
    disk.is_attempted = True
    return context.add(disk)


def _disk_of_agent(command: StopCommand) -> DelegatedDisk | None:
    def parameter(name: str) -> str:
        return command.env.get(f"OCF_RESKEY_{name}", "")

    agent = command.env.get("OCF_RESOURCE_TYPE")
    if agent == "ZFS" and parameter("pool"):
        return DelegatedDisk(pool=parameter("pool"))
    if agent != "Filesystem":
        return None
    return DelegatedDisk(
        directory=posixpath.normpath(parameter("directory")),
        is_bind=not {"bind", "rbind"}.isdisjoint(parameter("options").split(",")),
        agents_device=parameter("device"),
        spares_users=parameter("force_unmount").lower() in ("false", "no", "off", "0"),
    )
