"""A mounted file system.

A disk is released when its device can be opened exclusively, because the kernel may write to it until then.
A ZFS dataset is a disk that is released when no namespace mounts it. Any other file system is released when
it is detached, and so is the mount of a disk that another step of the service still holds.

A detached FUSE mount is unusable once its server has been stopped. In a planned stop, that server has the
rest of the timeout to write back. An agent's own stop action runs before the guard frees a disk, and what it
kills is not logged. With the Filesystem agent's force_unmount=false, nothing is killed.

Several steps of one service may mount the same disk, as for btrfs subvolumes, and so may the Filesystem
agents of several services. The last one to stop releases the disk. In any other case, a stop fails while
another service has the disk mounted. The pool of a ZFS agent is released when `zpool list` lacks it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import ClassVar, Final

from aisexec_guard.core.effects import AbortMount, LookAtMounts, ReleaseMount, ResolveMount, SetDropIn
from aisexec_guard.core.events import MountReleased, MountResolved, MountsChanged, MountsSeen
from aisexec_guard.core.mount_clearing import Clearing
from aisexec_guard.core.mount_table import (
    Entry,
    MountIdentity,
    covering,
    find,
    inner,
    is_remounted,
    is_root_device,
    mount_points,
)
from aisexec_guard.core.processes import LEFTOVERS, Processes, Role, is_changing, spawn
from aisexec_guard.core.resource import (
    ABSENT,
    ACQUIRING,
    HELD,
    LEASE_POLL_INTERVAL,
    RELEASING,
    STUCK,
    Acquire,
    Context,
    Finished,
    Hung,
    Release,
    Resource,
    Row,
    Table,
    Timeout,
    Upgraded,
    ignore,
)
from aisexec_guard.core.unit_names import mount_unit
from aisexec_guard.protocol import TEXT_MAX, UNKNOWN_STATUS, Ended, Mounted

EVICTION_TIME: Final = 5.0
"""Seconds after the stop timeout in which a file system must become free, once its users are killed."""
RETRY_DELAYS: Final = (0.05, 1.0)
"""The least and the most seconds between attempts to unmount. The delay grows with the time spent."""
HELPERS_MAX: Final = 4
"""The most helpers that may hang on one file system. No further attempt is made until one returns."""

FSTAB_HINT: Final = ", and add noauto to its entry in /etc/fstab, if any"


@dataclass(slots=True, eq=False)
class FileSystem(Resource):
    source: str = ""
    directory: str = ""
    options: list[str] = field(default_factory=list)
    """The options of mount(8)."""
    number: int = 0
    timeout: float = 0.0
    is_attempted: bool = False
    """True once mount(8) may have run. Nothing was mounted on the directory just before."""
    node: str = ""
    """The path of the block device, or empty if the file system is not on a disk."""
    node_number: str = ""
    dataset: str = ""
    """The name of the ZFS dataset, which has no block device."""
    subvolumes: list[str] = field(default_factory=list)
    """The device numbers by which the users of other steps' detached btrfs subvolumes are found."""
    agents_device: str = ""
    """The device as amf.conf spells it, if an agent mounts it."""
    mount_id: int = -1
    device: str = ""
    root: str = ""
    """With `mount_id` and `device`, this is the identity. `device` is empty while that is unknown."""
    directories: list[str] = field(default_factory=list)
    """All mount points that the file system had when this mount was last seen."""
    binds: list[str] = field(default_factory=list)
    """The id and directory of each other mount of the disk that has existed beside this one, and still does.
    """
    nested: list[str] = field(default_factory=list)
    """The same for the mounts of other file systems inside the disk."""
    foreign_binds: list[str] = field(default_factory=list)
    """Those of `binds` and `nested` that are known to have appeared while no step was starting.

    The record of release 1.10.0 lacks this, so the bind mounts from before an upgrade cause no warning.
    """
    is_own: bool = False
    """True if the file system was mounted nowhere before. Only then may its users be disturbed."""
    spares_users: bool = False
    """True if the configuration forbids killing the users."""
    is_lost: bool = False
    """True if the device may have been free, and so mounted by others, while no guard watched it."""
    is_asked_again: bool = False
    reason: str = ""
    """Why the file system is not mounted or released yet."""
    helpers: int = 0
    began_at: float = 0.0
    retry_at: float = inf
    evict_at: float = inf
    give_up_at: float = inf

    @property
    def identity(self) -> MountIdentity:
        return MountIdentity(self.mount_id, self.device, self.root)

    @property
    def is_disk(self) -> bool:
        return bool(self.node or self.dataset)

    @property
    def service(self) -> str:
        return self.component.rpartition("=")[2]

    def _sibling(self, context: Context, *names: str) -> FileSystem | None:
        return next(self.siblings(context, *names), None)

    def siblings(self, context: Context, *names: str) -> Iterator[FileSystem]:
        """Yield the other steps of the service that hold the disk with one of these numbers or names.

        A step of another service does not count, because that service may stay when this one moves. Two
        agents that spell the device alike do count, because the cluster keeps such a disk on one node.
        """
        for other in context.resources.values():
            if isinstance(other, FileSystem) and other is not self and other.is_disk and other.device:
                other_names = {other.device, other.node, other.node_number, other.dataset} - {""}
                is_same = not other_names.isdisjoint(names)
                is_held = other.mount_id >= 0 or not other.is_lost
                is_alike = self.agents_device and self.agents_device == other.agents_device
                is_of_service = other.service == self.service
                if is_same and is_held and (is_alike or is_of_service):
                    yield other

    def holds(self, entry: Entry) -> bool:
        """Return True if a mount is this step's, or may turn out to be."""
        return entry.identity == self.identity if self.device else entry.directory == self.directory

    def has_other_mounts(self, table: Sequence[Entry]) -> bool:
        """Return True if the disk has a bind mount, or a mount inside it."""
        return bool(self.binds) or any(entry.parent == self.mount_id for entry in table)

    def clearing(self, context: Context, table: Sequence[Entry], *, is_last: bool = True) -> Clearing:
        """Return the plan for the foreign mounts that hold the disk, or only this mount unless `is_last`."""
        steps = [other for other in context.resources.values() if isinstance(other, FileSystem)]
        held = [entry for other in steps if other is not self for entry in table if other.holds(entry)]
        shared = [entry for entry in held if entry.device == self.device]
        own = find(table, self.identity)
        return Clearing(table, self.device, own, self._known_binds(table), held, None if is_last else shared)

    def _shares_own_disk(self, context: Context) -> bool:
        """Return True if another step, of any service, has found this disk free, and has held it since."""
        steps = (other for other in context.resources.values() if isinstance(other, FileSystem))
        owners = (other for other in steps if other.is_disk and other.is_own and not other.is_lost)
        return any(owner is not self and owner.device == self.device for owner in owners)

    def _known_binds(self, table: Sequence[Entry]) -> list[Entry]:
        known = set(self.binds)
        return [mount for mount in table if mount.device == self.device and _bind_key(mount) in known]

    def _note_mounts(self, context: Context, table: Sequence[Entry], own: Entry | None) -> None:
        """Follow the other mounts of the file system. One that appears after `own` has gone is unknown."""
        context.mount_table = table
        if own is None:
            binds = self._known_binds(table)
        else:
            self.directories = mount_points(table, self.device)
            binds = [mount for mount in table if mount.device == self.device and mount != own]
        inside = tuple(f"{directory}/" for directory in self.directories)
        nested = (one for one in table if one.directory.startswith(inside) and one.device != self.device)
        known = {*self.binds, *self.nested}
        self.binds = list(map(_bind_key, binds))
        self.nested = list(map(_bind_key, nested))
        keys = [*self.binds, *self.nested]
        foreign = set(self.foreign_binds)
        new = set(keys) - known
        if new and not (self.state is ACQUIRING or _is_any_step_starting(context)):
            foreign |= new
        self.foreign_binds = [key for key in keys if key in foreign]

    def _made_by_starts(self, mounts: Sequence[Entry]) -> list[str]:
        """Return the directories of those mounts that a start has made, and so will make again."""
        keys = {*self.binds, *self.nested}.difference(self.foreign_binds)
        return [mount.directory for mount in mounts if _bind_key(mount) in keys]

    def hand_made_binds(self, table: Sequence[Entry]) -> list[Entry]:
        """Return the disk's other mounts that no start has made."""
        foreign = set(self.foreign_binds)
        return [mount for mount in self._known_binds(table) if _bind_key(mount) in foreign]

    def _serves_another_step(self, context: Context) -> bool:
        """Return True if a step that is not being stopped has mounted the same disk."""
        others = (other for other in context.resources.values() if isinstance(other, FileSystem))
        mounted = (other for other in others if other.state is HELD and other.mount_id >= 0)
        return any(other.is_disk and other.device == self.device for other in mounted)

    def _find(self, context: Context, table: Sequence[Entry]) -> Entry | None:
        """Return the mount. Once it has gone, its id is dropped: a new mount of the device may get it."""
        entry = find(table, self.identity)
        if entry is not None and self.is_lost and entry.directory != self.directory:
            entry = None  # while no guard watched, the whole identity may have passed to another mount
        if entry is None and self.mount_id >= 0:
            self.mount_id = -1
            context.is_dirty = True
        self._note_mounts(context, table, entry)
        if entry is not None and not self.dataset and entry.is_of_zfs(self.source, ""):
            self.dataset = self.source  # the record of release 1.6.0 lacks it
            context.is_dirty = True
        return entry

    # Mounting.

    def _acquire(self, context: Context, event: Acquire) -> None:
        self.number, _, self.source, self.directory, kind, options, self.timeout = event.request
        type_arguments = ["-t", kind] if kind else []
        option_arguments = ["-o", options] if options else []
        self.options = type_arguments + option_arguments
        self.state = ACQUIRING
        self.give_up_at = context.now + self.timeout
        self._on_acquire_timeout(context)

    def _acquire_again(self, context: Context, event: Acquire) -> None:
        if self.state is HELD and event.request.device == self.source:
            self.number = event.request.number
            self.is_asked_again = True
            self._look(context)
        else:
            context.send(Mounted(event.request.number, f"{self.directory} is not unmounted yet"))

    def _take_back(self, context: Context, table: Sequence[Entry]) -> str:
        """Adopt the file system if an operator has mounted it again, as in maintenance. Return why not."""
        if (entry := find(table, self.identity)) is None:
            entry = next((mount for mount in table if mount.directory == self.directory), None)
            if entry is None or entry.root != self.root or not self._has_same_source(entry):
                return f"{self.directory} was unmounted outside cluster control"
            self._adopt(context, table, entry)
        return _covered(table, entry)

    def _has_same_source(self, entry: Entry) -> bool:
        if self.device.startswith("0:"):  # the kernel gives such a number to whatever is mounted next
            return entry.source in (self.source, self.node)
        return entry.device == self.device

    def _on_acquire_timeout(self, context: Context, event: object = None) -> None:
        if context.now >= self.give_up_at:
            self._refuse(context, f"looking up {self.source} and {self.directory} timed out", timed_out=True)
        else:
            context.emit(ResolveMount(self.id, self.source, self.directory))
            context.set_deadline(self, self.give_up_at)

    def _refuse(self, context: Context, problem: str, *, timed_out: bool = False) -> None:
        self.state = ABSENT
        context.is_dirty = True
        context.answer(Mounted(self.number, problem[:TEXT_MAX], timed_out))

    def _on_resolved(self, context: Context, event: MountResolved) -> None:
        is_shared = self._sibling(context, event.number, event.node, self.source) is not None
        if problem := event.problem or _obstacle(self.source, event, is_shared=is_shared):
            self._refuse(context, problem)
        elif context.now >= context.lease:
            context.set_deadline(self, context.now + LEASE_POLL_INTERVAL)
        else:
            self.directory = event.directory
            self.node = event.node
            self.node_number = event.number
            self.deadline = inf  # the command has its own timeout
            # The record is saved before mount(8) runs, so the next guard looks for the mount after a crash.
            self.is_attempted = True
            context.is_dirty = True
            mounter = Processes(
                component=self.component, role=Role.MOUNTER, owner=self.id, keeps=True, timeout=self.timeout
            )
            spawn(context, mounter, ["mount", *self.options, self.source, self.directory], {"LC_ALL": "C"})

    def _on_mount_finished(self, context: Context, event: Finished) -> None:
        if event.timed_out:  # the system call may still succeed
            self.fail(context, f"mounting {self.directory} timed out", timed_out=True)
            context.answer(Mounted(self.number, self.problem, timed_out=True))
            return
        if event.status:
            self.reason = event.output.strip()[:TEXT_MAX] or f"mount exited with status {event.status}"
        context.emit(LookAtMounts(self.id))

    def _on_seen_after_mount(self, context: Context, event: MountsSeen) -> None:
        if not self._identify(context, event.table):
            self._refuse(context, self.reason or f"mount succeeded, but {self.directory} is not mounted")
            return
        self.state = HELD
        context.emit(SetDropIn(self.component, mount_unit(self.directory)))
        context.answer(Mounted(self.number, self.reason))

    def _identify(self, context: Context, table: Sequence[Entry]) -> bool:
        """Find the mount that mount(8) has made: the lowest one on the directory, which was free before."""
        assert self.is_attempted
        entry = next((mount for mount in table if mount.directory == self.directory), None)
        if entry is None:
            return False
        # btrfs and FUSE report a device number of their own, whose major number is 0.
        if self.node and entry.device != self.node_number and not _is_anonymous_disk(entry):
            return False
        self._adopt(context, table, entry)
        return True

    def _adopt(self, context: Context, table: Sequence[Entry], entry: Entry) -> None:
        self.is_lost = False
        self.subvolumes = []
        self.mount_id, self.device, self.root = entry.identity
        self._note_mounts(context, table, entry)
        is_first_mount = _is_only(table, entry) or entry.device == self.node_number
        self.is_own = is_first_mount and not is_root_device(table, entry.device)
        if self.is_own and not self.node and entry.source.startswith("/dev/loop"):
            self.node = entry.source
        self.dataset = self.source if entry.is_of_zfs(self.source, "") else ""
        if self.is_disk and (sibling := self._sibling(context, self.device)) is not None:
            self.is_own = sibling.is_own
        context.is_dirty = True

    def _look(self, context: Context, event: object = None) -> None:
        context.emit(LookAtMounts(self.id))

    def _check(self, context: Context, event: MountsChanged | MountsSeen) -> None:
        if self.is_asked_again:
            self.is_asked_again = False
            self.reason = self._take_back(context, event.table)
            context.send(Mounted(self.number, self.reason))
        if self.reason or not self.device:
            return
        if (entry := self._find(context, event.table)) is None:
            self.reason = f"{self.directory} was unmounted outside cluster control"
            self.is_lost = True
        else:
            self.reason = _covered(event.table, entry)
        if self.reason:
            context.report_end(self.component, Ended(self.number, UNKNOWN_STATUS, self.reason))

    # Unmounting.

    def _release(self, context: Context, event: Release) -> None:
        if not self.is_attempted:
            self.state = ABSENT
            return
        evict_at = context.now if event.is_urgent else context.now + event.timeout
        give_up_at = context.now + event.timeout + (0.0 if event.is_urgent else EVICTION_TIME)
        if self.state is RELEASING:  # a second release does not restart the timeouts
            evict_at = min(evict_at, self.evict_at)
            give_up_at = min(give_up_at, self.give_up_at)
        self.state = RELEASING
        self.began_at = context.now
        self.retry_at = context.now
        self.evict_at = evict_at
        self.give_up_at = max(give_up_at, context.now + RETRY_DELAYS[1])
        self.reason = ""
        self._continue(context)

    def _continue(self, context: Context, event: object = None) -> None:
        if context.now >= self.give_up_at:
            problem = self.reason or f"flushing and unmounting {self.directory} timed out"
            self.fail(context, problem, timed_out=not self.reason)
            return
        if context.now >= self.retry_at and self.helpers < HELPERS_MAX:
            self._begin_attempt(context)
        if context.now >= self.retry_at:  # a helper that hangs must not keep the eviction from beginning
            self.retry_at = self.evict_at if context.now < self.evict_at else inf
        context.set_deadline(self, min(self.retry_at, self.give_up_at))

    def _begin_attempt(self, context: Context) -> None:
        if self.device:
            self._look(context)
        else:
            self.helpers += 1
            context.emit(ResolveMount(self.id, self.source, ""))

    def _retry(self, context: Context, reason: str) -> None:
        self.reason = reason[:TEXT_MAX]
        since = self.began_at if context.now < self.evict_at else self.evict_at
        shortest, longest = RETRY_DELAYS
        delay = min(max((context.now - since) / 2, shortest), longest)
        self.retry_at = min(self.retry_at, context.now + delay)
        if self.state is RELEASING:
            context.set_deadline(self, min(self.retry_at, self.give_up_at))

    def _forget(self, context: Context) -> None:
        self.state = ABSENT
        context.is_dirty = True

    def _on_resolved_for_release(self, context: Context, event: MountResolved) -> None:
        """Identify a mount whose mount(8) was killed or has lost its guard."""
        self.helpers = max(self.helpers - 1, 0)
        if event.directory:  # the answer to a lookup from before the release
            return
        if not self.device:
            self.node = event.node or self.node
            self.node_number = event.number or self.node_number
        if self.device or self._identify(context, event.table):
            self._attempt(context, MountsSeen(self.id, event.table))
        elif event.is_busy:
            self._retry(context, f"{self.source} is in use: {event.users or 'by the kernel'}")
        elif is_changing(context, LEFTOVERS):  # SIGKILL does not end a mount(2) that hangs
            self._retry(context, f"an earlier guard's mount of {self.directory} may still succeed")
        else:
            self._forget(context)

    def _attempt(self, context: Context, event: MountsSeen) -> None:
        if self.state is not RELEASING or not self.device:
            return
        entry = self._find(context, event.table)
        # A disk is not free yet when its mount has gone: a copy in a sandboxed unit can keep writing.
        if entry is None and not self.is_disk:
            self._forget(context)
            return
        if entry is not None:
            self.is_lost = False  # the step's mount is there, so the device has not been free
        is_late = context.now >= self.evict_at
        is_last = self.is_disk and self._sibling(context, self.device) is None
        # If the agents of two services mount one device, as for btrfs subvolumes, the first stop must not
        # kill the processes of the other service.
        may_disturb = is_last and self.is_own and not self.is_lost and not self._serves_another_step(context)
        # An idle mount inside the step, such as a tmpfs, would fail the stop and get a healthy node fenced.
        may_clear = may_disturb if is_last else self._shares_own_disk(context)
        must_clear = may_clear and self.has_other_mounts(event.table)
        self.helpers += 1
        clears = self.clearing(context, event.table, is_last=is_last).unmounts() if must_clear else []
        effect = ReleaseMount(
            self.id,
            self.identity,
            evicts=is_late and may_disturb and not self.spares_users,
            unmounts=entry is not None and covering(event.table, entry) is None,
            # A lazy unmount would take the mounts inside with it.
            is_lazy=is_late and not is_last and entry is not None and inner(event.table, entry) is None,
            # Force fails the requests of every mount of the file system. Mounts of one NFS export share it.
            is_forced=is_late and not self.is_disk and self.is_own and _is_only(event.table, entry),
            node=self.node,
            removes_copies=may_disturb,
            dataset=self.dataset,
            subvolumes=self.subvolumes,
            directories=self.directories,
            component=self.component,
            clears=clears,
            made_by_starts=self._made_by_starts(clears),
        )
        context.emit(effect)

    def _on_released(self, context: Context, event: MountReleased) -> None:
        self.helpers -= 1
        assert self.helpers >= 0
        entry = self._find(context, event.table)
        if entry is None and self.is_disk and (sibling := self._sibling(context, self.device)) is not None:
            # Another step still holds the disk. The last step to stop looks for the users of all subvolumes.
            sibling.subvolumes = sorted({*sibling.subvolumes, *self.subvolumes, event.subvolume} - {""})
            # Only the helper that has detached a subvolume knows it, and a slower one may answer first.
            is_subvolume = self.node and self.device != self.node_number
            awaits_helper = is_subvolume and self.helpers and not event.subvolume
            if not awaits_helper:
                self._forget(context)
        elif entry is None and not event.is_busy and not self._is_remounted(event.table):
            self._forget(context)
        elif entry is not None and (covered := _covered(event.table, entry)):
            self._retry(context, covered)
        elif event.obstacle:
            self._retry(context, event.obstacle)
        elif entry is not None and (child := inner(event.table, entry)) is not None:
            self._retry(context, f"{child.directory} is mounted in {self.directory}")
        elif entry is None and (elsewhere := mount_points(event.table, self.device)):
            # This comes before the users, because systemd copies such a mount into many namespaces.
            self._retry(context, f"{self.source} is also mounted on {elsewhere[0]}")
        elif event.users:
            self._retry(context, f"{self.directory} is used by {event.users}")
        elif entry is None:
            self._retry(context, event.problem or f"{self.source} is still in use by the kernel")
        else:
            self._retry(context, f"{self.directory} cannot be unmounted: {event.problem or 'it is busy'}")

    def _is_remounted(self, table: Sequence[Entry]) -> bool:
        """Return True if the block device has got a new mount since the helper has found it free."""
        is_known = self.device == self.node_number and bool(self.directories)
        return is_known and is_remounted(table, self.device, self.directories)

    def _on_changed_while_releasing(self, context: Context, event: MountsChanged) -> None:
        """Release a detached file system even if its helper hangs on the server."""
        if self.device and self._find(context, event.table) is None and not self.is_disk:
            self._forget(context)

    def _abort(self, context: Context, event: Hung) -> None:
        """Free processes that wait for a hung server. Not even SIGKILL ends such a wait for FUSE."""
        if self.is_own and not self.is_disk:
            context.emit(AbortMount(self.id, self.identity))

    _ENDING: ClassVar[Row] = {
        Acquire: _acquire_again, Release: _release, MountResolved: _on_resolved_for_release,
        MountsSeen: _attempt, MountReleased: _on_released, MountsChanged: _on_changed_while_releasing,
        Hung: _abort, Finished: ignore,
    }  # fmt: skip
    TABLE: ClassVar[Table] = {
        ABSENT: {Acquire: _acquire},
        ACQUIRING: {
            Acquire: _acquire_again, Timeout: _on_acquire_timeout, MountResolved: _on_resolved,
            Finished: _on_mount_finished, MountsSeen: _on_seen_after_mount, Release: _release,
            MountsChanged: ignore, Hung: ignore,
        },
        HELD: {
            Acquire: _acquire_again, MountsChanged: _check, MountsSeen: _check, Upgraded: _look, Hung: _abort,
            Release: _release,
        },
        RELEASING: {**_ENDING, Timeout: _continue},
        STUCK: _ENDING,
    }  # fmt: skip


def _bind_key(entry: Entry) -> str:
    return f"{entry.mount_id} {entry.directory}"


def _is_any_step_starting(context: Context) -> bool:
    return any(isinstance(other, Processes) and other.is_changing for other in context.resources.values())


def _is_only(table: Sequence[Entry], entry: Entry | None) -> bool:
    return entry is not None and not any(mount.device == entry.device and mount != entry for mount in table)


def _is_anonymous_disk(entry: Entry) -> bool:
    return entry.device.startswith("0:") and entry.source.startswith("/dev/")


def _covered(table: Sequence[Entry], entry: Entry) -> str:
    other = covering(table, entry)
    if other is None:
        return ""
    return f"{entry.directory} is covered by a mount of {other.source} on {other.directory}: unmount that"


def _obstacle(source: str, seen: MountResolved, *, is_shared: bool) -> str:
    """Return the reason why a device must not be mounted on a directory, or ""."""
    for entry in reversed(seen.table):
        if entry.directory == seen.directory:
            return f"{seen.directory} is already mounted from {entry.source}: unmount it{FSTAB_HINT}"
    if is_shared:  # another step of the service has found the disk free
        return ""
    for entry in seen.table:
        if entry.device == seen.number or entry.is_of_zfs(source, ""):
            return f"{source} is already mounted on {entry.directory}: unmount it{FSTAB_HINT}"
    return f"{source} is in use: {seen.users or 'by the kernel'}" if seen.is_busy else ""
