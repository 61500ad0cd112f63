"""File systems, block devices and mount tables, with the guard's effects on them."""

from __future__ import annotations

from collections.abc import Callable
from itertools import count
from typing import Final

from aisexec_guard.core.effects import AbortMount, LookAtMounts, ReadDevice, ReleaseMount, ResolveMount
from aisexec_guard.core.events import (
    DeviceRead,
    Event,
    MountCleared,
    MountReleased,
    MountResolved,
    MountsChanged,
    MountsSeen,
    UsersKilled,
)
from aisexec_guard.core.mount_table import Entry, MountIdentity, is_remounted
from aisexec_guard.protocol import MOUNTED_ELSEWHERE
from aisexec_tools.sim.guard.machine import Action, Kind, Machine, Thing, service_of
from aisexec_tools.sim.guard.processes import Process

ROOT_DISK: Final = "/dev/root"
DISK_PREFIXES: Final = ("/dev/", "UUID=", "LABEL=", "PARTUUID=", "PARTLABEL=")
"""Every source that begins so is a block device."""
MOUNT_FAILED: Final = 32


class FileSystem(Thing):
    """A superblock. It lives while it is mounted anywhere or in use, and can write to its disk until then."""

    kind = Kind.MOUNT
    is_pinned = False
    """True while the kernel itself uses the file system, as for a loop device or an NFS export."""
    is_hung = False
    server: Process | None = None
    """The FUSE server. It exits after its `stop_time` when the file system ends."""

    def __init__(self, source: str, number: str, component: str, kind: str = "") -> None:
        super().__init__(source, component)
        self.number, self.type = number, kind
        self.is_disk = not number.startswith("0:") or kind == "zfs"
        self.waiting: list[Action] = []
        """What continues when the hung server answers, or is given up."""


class Mount(Thing):
    kind = Kind.MOUNT

    def __init__(self, number: int, system: FileSystem, directory: str, parent: Mount | None) -> None:
        super().__init__(directory)
        self.id, self.system, self.directory, self.parent = number, system, directory, parent
        self.root, self.is_bind, self.source = "/", False, ""
        self.users: list[Process] = []
        self.on_unmounted: Action = lambda: None
        self.is_attached = True
        """False in another mount namespace, and after a lazy unmount."""
        self.namespace: Process | None = None
        """The process whose exit ends the other mount namespace in which this mount is."""
        self.is_needed = False
        """True for a copy that cannot be removed, or beneath which its process could write."""
        self.peer_group = 0
        """An unmount inside this mount propagates to the others with this number, unless it is 0."""

    @property
    def lineage(self) -> list[Mount]:
        """This mount and its ancestors."""
        return [self, *(self.parent.lineage if self.parent else ())]

    @property
    def shared_mount_point(self) -> tuple[int, str] | None:
        """The parent's peer group and the path in the parent's file system, unless the parent is private."""
        if self.parent is None or not self.parent.peer_group:
            return None
        relative = self.directory.removeprefix(self.parent.directory).strip("/")
        return self.parent.peer_group, f"{self.parent.root.rstrip('/')}/{relative}".rstrip("/")

    @property
    def entry(self) -> Entry:
        parent, system = self.parent.id if self.parent else 0, self.system
        where = self.id, parent, system.number, self.root, self.directory
        return Entry(*where, system.name, system.type, peer_group=self.peer_group)

    @property
    def identity(self) -> MountIdentity:
        return MountIdentity(self.id, self.system.number, self.root)


class Mounts:
    """Mount ids and anonymous device numbers are reused, lowest first, as Linux does."""

    def __init__(self, machine: Machine, post: Callable[[Event], None], owners: Callable[[int], str]) -> None:
        self._machine, self._post, self._owner_of = machine, post, owners
        self._disks: dict[str, str] = {}
        self._peer_groups = count(1)
        self._guard = 0
        """Changes when the guard's process ends, together with its helpers."""
        self.reads: set[str] = set()
        """The devices that the guard is reading."""
        self.mounts: list[Mount] = []
        self.systems: dict[str, FileSystem] = {}
        """The live file systems by device number."""
        self.power_off()

    def power_off(self) -> None:
        root = FileSystem(ROOT_DISK, self.disk_number(ROOT_DISK), "")
        self.mounts, self.systems = [Mount(1, root, "/", None)], {root.number: root}
        self.pools: set[str] = set()
        """The imported ZFS pools."""

    def forget_guard(self) -> None:
        self._guard += 1
        self.reads.clear()

    def disk_number(self, source: str) -> str:
        """Return the number of a block device, or "" if the source is not one."""
        if not source.startswith(DISK_PREFIXES):
            return ""
        return self._disks.setdefault(source, f"8:{len(self._disks) + 1}")

    def add_alias(self, alias: str, source: str) -> None:
        """Give a block device another name, such as its UUID."""
        self._disks[alias] = self.disk_number(source)

    @property
    def table(self) -> list[Entry]:
        return [mount.entry for mount in self.mounts if mount.is_attached]

    def entries_of(self, source: str, pool: str) -> list[Entry]:
        """Return the mounts of a block device, a ZFS dataset or a ZFS pool."""
        number = self._disks.get(source)
        return [entry for entry in self.table if entry.device == number or entry.is_of_zfs(source, pool)]

    def at(self, path: str) -> Mount:
        """Return the mount to which a path leads."""
        mount = self.mounts[0]
        while children := [
            child for child in self._children(mount) if f"{path}/".startswith(f"{child.directory}/")
        ]:
            mount = min(reversed(children), key=lambda child: len(child.directory))
        return mount

    def is_mounted(self, directory: str) -> bool:
        return self.at(directory).directory == directory

    def _children(self, mount: Mount) -> list[Mount]:
        return [entry for entry in self.mounts if entry.parent is mount and entry.is_attached]

    # What programs and bystanders do.

    def mount(
        self, source: str, directory: str, component: str = "", *, is_bind: bool = False, kind: str = ""
    ) -> Mount:
        """Mount a device, a server's file system, or with `is_bind` a directory."""
        anonymous = (f"0:{minor}" for minor in count(40))
        number = self.disk_number(source) or next(
            number for number in anonymous if number not in self.systems
        )
        origin = self.at(source) if is_bind else None
        system = origin.system if origin else self.systems.get(number)
        is_new = system is None
        if system is None:
            system = self.systems[number] = FileSystem(source, number, component, kind)
        mount = self._add(system, directory, self.at(directory))
        mount.component, mount.is_bind, mount.source = component, is_bind, source
        if origin is not None:
            mount.root = f"{origin.root.rstrip('/')}/{source.removeprefix(origin.directory).strip('/')}"
        self._machine.hold(system if is_new and system.is_disk else mount)
        self._post(MountsChanged(self.table))
        self.keep_busy(mount)
        return mount

    def rbind(self, source: str, directory: str) -> Mount:
        """Share a mount and those inside it, and copy them. Only unmounts propagate between the peers."""
        origin = self.at(source)
        inside = [child for child in self._children(origin) if child.directory.startswith(f"{source}/")]
        origin.peer_group = origin.peer_group or next(self._peer_groups)
        copy = self.mount(source, directory, is_bind=True)
        copy.peer_group = origin.peer_group
        for child in inside:
            self.rbind(child.directory, directory + child.directory.removeprefix(source))
        return copy

    def make_private(self, top: Mount) -> None:
        for mount in self.mounts:
            if top in mount.lineage:
                mount.peer_group = 0
        self._post(MountsChanged(self.table))

    def _reached_by_unmount(self, mount: Mount) -> list[Mount]:
        if (point := mount.shared_mount_point) is None:
            return [mount]
        alike = (other for other in self.mounts if other.is_attached and other.shared_mount_point == point)
        return [mount, *(other for other in alike if other is not mount and not self._children(other))]

    def _add(self, system: FileSystem, directory: str, parent: Mount | None) -> Mount:
        taken = {entry.id for entry in self.mounts}
        self.mounts.append(
            Mount(next(number for number in count(1) if number not in taken), system, directory, parent)
        )
        return self.mounts[-1]

    def copy_into_namespace(self, mount: Mount, process: Process, *, is_needed: bool = True) -> Mount:
        """Give a process a mount namespace with a copy of a mount, as a container has."""
        copy = self._add(mount.system, mount.directory, None)
        copy.is_attached, copy.namespace, copy.is_needed = False, process, is_needed
        process.on_exit.append(lambda status: self._collect())
        return copy

    def use(self, mount: Mount, process: Process) -> None:
        """Let a process have a file open until it exits."""
        mount.users.append(process)
        process.on_exit.append(lambda status: self._collect())
        if mount.system.is_hung:
            self._block(mount.system, process)

    def keep_busy(self, mount: Mount) -> None:
        """Give a mount a user that survives SIGKILL, for as long as its service has the fault "busy"."""
        if mount.component and self._machine.fault_time("busy", mount.component):
            user = Process(self._machine, "bash")
            user.waits += 1
            self.use(mount, user)
            self._machine.after_fault("busy", mount.component, user.exit)

    def unmount(self, mount: Mount, *, is_lazy: bool = False, by_itself: bool = True) -> bool:
        """Unmount a mount, and with `is_lazy` those inside it. Return False if it is busy."""
        if not is_lazy and (self._children(mount) or self._users_of(mount)):
            return False
        for child in self._children(mount):
            self.unmount(child, is_lazy=True, by_itself=by_itself)
        if not (by_itself or mount.component):
            self._machine.harmed.append(f"unmounted a foreign mount on {mount.directory}")
        for reached in self._reached_by_unmount(mount):
            self._detach(reached, by_itself=by_itself)
        return True

    def _users_of(self, mount: Mount) -> list[Process]:
        """Return the processes that make an unmount fail."""
        return [user for other in self._reached_by_unmount(mount) for user in other.users if user.is_alive]

    def _detach(self, mount: Mount, *, by_itself: bool) -> None:
        mount.is_attached = False
        mount.on_unmounted()
        self._machine.drop(mount, by_itself=by_itself)
        self._pass_on(mount)
        self._collect(by_itself=by_itself)
        self._post(MountsChanged(self.table))

    def _pass_on(self, gone: Mount) -> None:
        """Make a disk the holding of another step that is in the same service, or spells it alike."""
        system = gone.system
        for mount in self.mounts:
            is_heir = mount.system is system and mount.is_attached and not mount.is_bind
            is_holder = system.component == gone.component and self._machine.holds(system)
            is_sibling = service_of(mount.component) == service_of(gone.component)
            if is_heir and is_holder and (is_sibling or (mount.component and mount.source == gone.source)):
                self._machine.drop(system)
                system.component = mount.component
                self._machine.hold(system)

    def pin(self, system: FileSystem, *, is_pinned: bool) -> None:
        system.is_pinned = is_pinned
        self._collect()

    def hang(self, system: FileSystem) -> None:
        """Let a file system's server hang. Not even SIGKILL ends its users then."""
        system.is_hung = True
        for process in self._users(system.number):
            self._block(system, process)

    def _block(self, system: FileSystem, process: Process) -> None:
        process.waits += 1
        system.waiting.append(process.end_wait)

    def recover(self, system: FileSystem) -> None:
        system.is_hung, waiting, system.waiting = False, system.waiting, []
        for action in waiting:
            action()

    def _collect(self, *, by_itself: bool = False) -> None:
        """Free the mounts and file systems that nothing refers to any more."""
        self.mounts = [
            mount
            for mount in self.mounts
            if mount.is_attached or any(user and user.is_alive for user in (mount.namespace, *mount.users))
        ]
        for system in list(self.systems.values()):
            is_used = system.is_pinned or any(mount.system is system for mount in self.mounts)
            if not is_used and system.number in self.systems:  # the end of a server collects, too
                self._machine.drop(self.systems.pop(system.number), by_itself=by_itself)
                if system.server is not None:
                    system.server.finish(system.server.stop_time)

    def _users(self, number: str) -> list[Process]:
        mounts = (entry for entry in self.mounts if entry.system.number == number)
        return [user for entry in mounts for user in entry.users if user.is_alive]

    def _copies(self, number: str) -> list[Mount]:
        """Return the copies in other namespaces that have outlasted all mounts in the guard's."""
        mounts = [mount for mount in self.mounts if mount.system.number == number]
        is_mounted = any(mount.is_attached for mount in mounts)
        return [copy for copy in mounts if copy.namespace and not is_mounted]

    def _describe_users(self, number: str) -> str:
        """Name the users of a device, or else the other mount namespaces that have it."""
        copies = [copy for copy in self._copies(number) if copy.is_needed] or self._copies(number)
        holders = ", ".join(dict.fromkeys(copy.namespace.name for copy in copies if copy.namespace))
        return _names(self._users(number)) or (holders and f"the mount namespace of {holders}")

    def mount_command(self, process: Process) -> None:
        """The program mount(8). Its system call goes on after SIGKILL. FUSE leaves a server behind."""
        *options, source, directory = process.argv[1:]
        words = ",".join(options).split(",")

        def act(fails: bool) -> bool:
            if not fails:
                kind = "zfs" if "zfs" in words else ""
                mount = self.mount(source, directory, process.component, is_bind="bind" in words, kind=kind)
                if any(word.startswith("fuse") for word in words) and not process.is_killed:
                    mount.system.server = Process(self._machine, "fuse", process.component, process.group)
            return fails

        def answer(has_failed: bool) -> None:
            process.finish(0.0, MOUNT_FAILED * has_failed, f"mount: {directory}: wrong fs type" * has_failed)
            process.end_wait()

        process.waits += 1
        self._machine.perform("mount", process.component, act, answer)

    def unmounter(self, process: Process) -> None:
        """The program aisexec_guard.unmounter."""
        directory, *references = process.argv[1:]
        mount = self.at(directory)
        if mount.directory != directory or mount.entry.reference not in references:
            process.exit(MOUNTED_ELSEWHERE)
        elif mount.system.is_hung:
            self._block(mount.system, process)
        elif self.unmount(mount):
            if mount.component:
                self._machine.harmed.append(f"unmounted {mount.component} as if it were foreign")
            process.exit()
        else:
            process.exit(1, "Device or resource busy")

    # Effects.

    def look(self, effect: LookAtMounts) -> None:
        self._post(MountsSeen(effect.resource, self.table))

    def resolve(self, effect: ResolveMount) -> None:
        guard, number = self._guard, self.disk_number(effect.device)

        def act(fails: bool) -> MountResolved:
            node, is_busy = effect.device if number else "", number in self.systems
            if fails:
                return MountResolved(effect.resource, (), effect.directory, problem="Input/output error")
            return MountResolved(
                effect.resource, (), effect.directory, node, number, is_busy, self._describe_users(number)
            )

        def answer(event: MountResolved) -> None:
            if guard == self._guard:
                self._post(event._replace(table=self.table))

        self._machine.perform("resolve", self._owner_of(effect.resource), act, answer)

    def read_device(self, effect: ReadDevice) -> None:
        guard = self._guard

        def answer(has_failed: bool) -> None:
            if guard == self._guard:
                self.reads.remove(effect.node)
                self._post(DeviceRead(effect.node, "Input/output error" * has_failed))

        assert effect.node not in self.reads, "a device has at most one outstanding read"
        self.reads.add(effect.node)
        self._machine.perform("read", self._owner_of(effect.resource), lambda fails: fails, answer)

    def release(self, effect: ReleaseMount) -> None:
        guard = self._guard

        def act(fails: bool) -> MountReleased | None:
            if guard != self._guard:
                return None
            for system in self._systems_on_disk(effect) if effect.evicts else ():
                if not (effect.node and is_remounted(self.table, system.number, effect.directories)):
                    self._evict(system, self._users(system.number), effect)
            problem = "Input/output error" if fails else ""
            obstacles = [] if fails else [self._clear(entry, effect) for entry in effect.clears]
            if effect.unmounts and not fails and (mount := self._reachable(effect.identity)) is not None:
                if effect.is_forced:
                    self._abort(mount)
                if mount.system.is_hung and not effect.is_lazy:
                    mount.system.waiting.append(lambda: answer(act(False)))
                    return None
                is_lazy = effect.is_lazy and not self._children(mount)
                if not self.unmount(mount, is_lazy=is_lazy, by_itself=False):
                    problem = "Device or resource busy"
            for system in self._systems_on_disk(effect) if effect.removes_copies and not problem else ():
                self._remove_copies(system, effect)
            if systems := self._systems_on_disk(effect):
                users = ", ".join(filter(None, (self._describe_users(system.number) for system in systems)))
            else:  # the users of a bind mount's device are not all users of the bind mount
                own = (mount for mount in self.mounts if problem and mount.id == effect.identity.mount_id)
                users = _names([user for mount in own for user in mount.users if user.is_alive])
            is_busy = bool(systems) or effect.pool in self.pools
            obstacle = next(filter(None, obstacles), "")
            return MountReleased(effect.resource, (), is_busy, users, problem, obstacle=obstacle)

        def answer(event: MountReleased | None) -> None:
            if event is not None and guard == self._guard:
                self._post(event._replace(table=self.table))

        self._machine.perform("unmount", self._owner_of(effect.resource), act, answer)

    def _clear(self, entry: Entry, effect: ReleaseMount) -> str:
        """Unmount a foreign mount if it is unchanged. Return why it stays."""
        mount = self._reachable(entry.identity)
        if mount is None or mount.entry != entry or self._children(mount):
            return ""
        if all(above.system.number != effect.identity.device for above in mount.lineage):
            return ""
        if users := self._users_of(mount):
            return f"{mount.directory} is used by {_names(users)}"
        for reached in self._reached_by_unmount(mount):
            if reached.identity != effect.identity:
                if harm := _harm_of_clearing(reached, effect):
                    self._machine.harmed.append(f"unmounted {reached.directory}, which {harm}")
                is_made_by_start = reached.directory in effect.made_by_starts
                self._post(MountCleared(effect.component, reached.directory, is_made_by_start))
            self._detach(reached, by_itself=False)
        return ""

    def _systems_on_disk(self, effect: ReleaseMount) -> list[FileSystem]:
        visible = (mount.entry for mount in self.mounts if mount.is_attached or mount.namespace)
        numbers = {entry.device for entry in visible if entry.is_of_zfs(effect.dataset, effect.pool)}
        numbers.add(self.disk_number(effect.node))
        return [system for system in self.systems.values() if system.number in numbers]

    def _remove_copies(self, system: FileSystem, effect: ReleaseMount) -> None:
        copies = self._copies(system.number)
        if dependants := [copy.namespace for copy in copies if copy.is_needed and copy.namespace]:
            self._evict(system, dependants if effect.evicts else [], effect)
        elif copies and not self._users(system.number):
            if not system.component:
                self._machine.harmed.append(f"removed a copy of the foreign {system.name}")
            for copy in copies:
                copy.namespace = None
            self._collect()

    def abort(self, effect: AbortMount) -> None:
        if (mount := self._reachable(effect.identity)) is not None:
            self._abort(mount)

    def _reachable(self, identity: MountIdentity) -> Mount | None:
        found = (entry for entry in self.mounts if entry.is_attached and entry.identity == identity)
        return next((entry for entry in found if self.at(entry.directory) is entry), None)

    def _abort(self, mount: Mount) -> None:
        if not mount.system.component:
            self._machine.harmed.append(f"forced the unmount of the foreign file system {mount.system.name}")
        self.recover(mount.system)

    def _evict(self, system: FileSystem, users: list[Process], effect: ReleaseMount) -> None:
        for process in users:
            if not system.component:
                self._machine.harmed.append(f"killed {process.name}, a user of the foreign {system.name}")
            process.kill()
            self._post(UsersKilled(effect.resource, effect.component, [process.name]))


def _harm_of_clearing(mount: Mount, effect: ReleaseMount) -> str:
    """Return why the release of a disk must not have unmounted this mount, or ""."""
    of_disk = [above for above in mount.lineage if above.system.number == effect.identity.device]
    if not of_disk:
        return "is outside the disk"
    if not (of_disk[0].system.is_disk and of_disk[0].system.component):
        return "is not on a disk that the cluster has mounted"
    if mount.component:
        return f"{mount.component} holds"
    is_cover = any(above.component and above.directory == mount.directory for above in of_disk)
    return "covers the mount of a step" if is_cover else ""


def _names(processes: list[Process]) -> str:
    return ", ".join(process.name for process in processes)
