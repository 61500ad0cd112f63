"""What the core asks of the machine. The kernel layer carries the effects out in order, and none blocks.

`resource` is the number of the resource that has caused an effect. The events that answer it carry it too.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from aisexec_guard.core.mount_table import Entry, MountIdentity
from aisexec_guard.protocol import Report, Unwatch, Watch, WatchLink, WatchUnit


class Send(NamedTuple):
    """Send a report to the executive, if one is connected."""

    report: Report


class WriteSystemLog(NamedTuple):
    """Send a line to syslog, because no executive is there to log it."""

    text: str


class Save(NamedTuple):
    """Write `Guard.record()` to the record file, from which the next guard starts after a crash."""


class Reexecute(NamedTuple):
    """Execute a new guard in this process, and give it `Guard.snapshot()`. ReexecuteFailed may answer."""

    argv: list[str]


# Processes.


class Identity(NamedTuple):
    """The execution settings of a program. The fields are those of `protocol.Run`."""

    user: str = ""
    directory: str = "/"
    limits: Mapping[str, Sequence[int]] = {}
    input: str = ""


AS_GUARD: Final = Identity()


USER_LOOKUP_TIMEOUT: Final = 1.0
"""The most seconds that a command waits for the name service if it can take an earlier answer instead."""


class UserLookup(NamedTuple):
    """Whether a command may run with an earlier answer of the name service about its user."""

    is_start: bool = False
    """True for a start. It always gets a new answer, because a program keeps its ids for a long time."""
    reuses_start: bool = False
    """True while processes of the component's start exist. A command of the same user gets their ids."""
    timeout: float = USER_LOOKUP_TIMEOUT
    """The seconds after which any other command takes the last answer, if there is one."""


class Spawn(NamedTuple):
    """Start a program below a subreaper of its own. Executed, Exited and Emptied follow in this order."""

    resource: int
    component: str
    argv: Sequence[str]
    env: Mapping[str, str]
    identity: Identity = AS_GUARD
    log: str = ""
    """The tag under which the output goes to the system log, or empty."""
    is_urgent: bool = False
    """True for a lookup of a unit that overtakes the queued ones."""
    is_harmless: bool = False
    """True for a command that starts nothing. The next guard kills it, but does not wait for its end."""
    lookup: UserLookup = UserLookup()


class AdoptLeftovers(NamedTuple):
    """Make the processes that an earlier guard has left this resource's own. Emptied follows their end."""

    resource: int


class Terminate(NamedTuple):
    """Send SIGTERM once to each of the resource's processes."""

    resource: int


class Kill(NamedTuple):
    """Send SIGKILL to the resource's processes until none is left."""

    resource: int


class Freeze(NamedTuple):
    """Send SIGSTOP to the resource's processes."""

    resource: int


class Thaw(NamedTuple):
    """Let the processes of Freeze continue."""

    resource: int


class LookAtProcesses(NamedTuple):
    """Deliver the resource's pending events, and then ProcessesSeen."""

    resource: int


# systemd units. The core runs systemctl with Spawn.


class KillCgroup(NamedTuple):
    """Send SIGKILL once to the processes that LookAtCgroup would find."""

    resource: int
    cgroups: Sequence[str]


class LookAtCgroup(NamedTuple):
    """Look for the processes in and below some cgroups, and for their descendants. CgroupSeen answers.

    A process that has been found stays the resource's own, even after its parent has exited.
    """

    resource: int
    cgroups: Sequence[str]
    """The cgroups as systemd names them. The last part of a name may be a glob pattern."""
    main_pids: Sequence[int] = ()
    """The processes that systemd has just named. They count wherever they are."""


class SetDropIn(NamedTuple):
    """Keep systemd from restarting a component's unit or stopping it early. An empty `unit` ends that."""

    component: str
    unit: str


class SetStartTimeout(NamedTuple):
    """Give a unit this start timeout from systemd's next reload on. 0 or SetDropIn restores the unit's own.

    A reload makes systemd forget EXTEND_TIMEOUT_USEC, so that it would end an extended start at once.
    """

    component: str
    seconds: float


class KeepAtShutdown(NamedTuple):
    """Make what a component's stop may need outlive the daemon. The component's start waits for that."""

    component: str
    needs: Sequence[str]
    """Constants of host_needs.py."""


class ResetDropIns(NamedTuple):
    """Remove the drop-ins of all components, including those of an earlier guard."""


# Virtual IPs.


class ProbeAddress(NamedTuple):
    """Find an address's device, and check that no host has the address. AddressProbed answers."""

    resource: int
    address: str
    device: str
    probes: bool


class AssignAddress(NamedTuple):
    """Add an address and keep it in place. AddressSeen answers, and reports each move to another device."""

    resource: int
    address: str
    device: str
    probes: bool
    interface: int


class WithdrawAddress(NamedTuple):
    """Cancel an address's probe, and remove it from the device with this index, if any. AddressSeen answers.
    """

    resource: int
    address: str
    interface: int


class RenewAddresses(NamedTuple):
    """Fit the kernel's lifetime of all present and future addresses to a lease that lasts until then."""

    until: float


class AnnounceAddresses(NamedTuple):
    """Announce all addresses to the neighbours again."""


# File systems. All but LookAtMounts run in a helper, which may hang.


class ResolveMount(NamedTuple):
    """Look up a device and a mount point. MountResolved answers. An empty directory is not looked up."""

    resource: int
    device: str
    directory: str


class LookAtMounts(NamedTuple):
    """MountsSeen answers."""

    resource: int


class ReleaseMount(NamedTuple):
    """Kill a file system's users, unmount it and test its device, each if asked. MountReleased answers."""

    resource: int
    identity: MountIdentity
    evicts: bool
    """If True, the users of the disk are killed, provided that it is still busy."""
    unmounts: bool = False
    """If True, the mount is unmounted, provided that its path still leads to `identity`."""
    is_lazy: bool = False
    is_forced: bool = False
    node: str = ""
    """The path of the block device, or empty."""
    removes_copies: bool = False
    """If True, other namespaces lose their copies once the disk has no user, and no mount in the guard's."""
    dataset: str = ""
    pool: str = ""
    """A ZFS dataset or pool takes the place of `node`."""
    subvolumes: Sequence[str] = ()
    """Further device numbers that files on the disk report."""
    directories: Sequence[str] = ()
    """The known mount points of the block device. Nothing is killed if it is mounted only elsewhere."""
    component: str = ""
    clears: Sequence[Entry] = ()
    """The foreign mounts to unmount first, in this order, and never lazily or by force."""
    made_by_starts: Sequence[str] = ()
    """The directories of those among them that the start of a step has mounted."""


class ReadDevice(NamedTuple):
    """Read the first block of a mount's device, past the cache. DeviceRead answers."""

    resource: int
    identity: MountIdentity
    node: str
    number: str


class AbortMount(NamedTuple):
    """Fail the requests that wait for a file system's server, by a forced unmount. Nothing answers."""

    resource: int
    identity: MountIdentity


# Watches only look, so the core passes them on. Their reports arrive as Observed.


class Observe(NamedTuple):
    """Begin or end a watch."""

    request: Watch | WatchUnit | WatchLink | Unwatch
    is_repeated: bool = False
    """True after an upgrade. The watch then reports its state even if that is the assumed one."""


Effect = (
    Send | Save | Reexecute | Spawn | AdoptLeftovers | Terminate | Kill | Freeze | Thaw | LookAtProcesses
    | KillCgroup | LookAtCgroup | SetDropIn | ResetDropIns | ProbeAddress | AssignAddress | WithdrawAddress
    | RenewAddresses | AnnounceAddresses | ResolveMount | LookAtMounts | ReleaseMount | AbortMount | Observe
    | ReadDevice | WriteSystemLog | SetStartTimeout | KeepAtShutdown
)  # fmt: skip
