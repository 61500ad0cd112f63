"""What the kernel layer tells the core. The executive's requests are events too."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from aisexec_guard.core.mount_table import Entry
from aisexec_guard.protocol import Report, Request

# Events for the guard as a whole.


class Tick(NamedTuple):
    """The time `Guard.wake_at` has come. The events that were already waiting come first."""


class Paused(NamedTuple):
    """The guard has not run for a while. This precedes the first event after the pause."""

    resumed_at: float
    """The end of the pause, or minus infinity for a system suspend, which the executive's clock hides."""


class Connected(NamedTuple):
    """A restarted executive has connected."""


class Disconnected(NamedTuple):
    """The executive has exited, or another one is about to connect."""


class Shutdown(NamedTuple):
    """The guard must stop everything and exit."""

    reason: str
    has_systemd_exited: bool = False


class Observed(NamedTuple):
    """A watch or the kernel layer has something to report to the executive."""

    report: Report


class MountsChanged(NamedTuple):
    """Something has been mounted or unmounted."""

    table: Sequence[Entry]


class DeviceRead(NamedTuple):
    """The read of ReadDevice has returned. `error` is empty unless the device has failed it."""

    node: str
    error: str


class UsersKilled(NamedTuple):
    """The helper of ReleaseMount has sent SIGKILL to these processes. The resource may be gone by now."""

    resource: int
    component: str
    names: Sequence[str]


class MountCleared(NamedTuple):
    """The helper of ReleaseMount has unmounted a foreign mount. The resource may be gone by now."""

    component: str
    directory: str
    is_made_by_start: bool


class ReexecuteFailed(NamedTuple):
    problem: str
    """It is empty if the kernel layer was only busy, so that a later attempt can succeed."""


# Events for one resource. They are dropped if it has been released meanwhile.


class Queued(NamedTuple):
    """A command waits for a reload of systemd, or for its turn after one that systemd has just answered."""

    resource: int


class Executed(NamedTuple):
    """The program of Spawn has been executed, unless there is a problem."""

    resource: int
    problem: str = ""


class Exited(NamedTuple):
    """The main process of Spawn has exited."""

    resource: int
    status: int
    output: str = ""
    survivors: str = ""
    """Some of the descendants that still run, if the status is 0."""


class Emptied(NamedTuple):
    """None of the resource's processes is left."""

    resource: int


class ProcessesSeen(NamedTuple):
    resource: int
    output: str
    names: str
    """Some of the processes, for an error text."""
    next_test_at: float = 0.0
    """The latest time that a resident check has announced for the beginning of a test, or 0."""


class CgroupSeen(NamedTuple):
    resource: int
    is_populated: bool
    has_escaped: bool = False
    """True if one of the processes is outside the cgroups."""


class AddressProbed(NamedTuple):
    """The address is free and belongs on the device with this index, unless there is a problem."""

    resource: int
    interface: int
    problem: str = ""
    lacks_device: bool = False


class AddressSeen(NamedTuple):
    """The address is on the device with this index, or on none if that is 0."""

    resource: int
    interface: int
    problem: str = ""
    has_moved: bool = False
    """True if this is no answer to an effect, but the address has followed its subnet to another device."""


class AddressConflict(NamedTuple):
    """Another host has the address too."""

    resource: int
    problem: str
    is_lost: bool
    """True if the other host keeps the address."""


class MountResolved(NamedTuple):
    resource: int
    table: Sequence[Entry]
    directory: str = ""
    """The mount point without symbolic links."""
    node: str = ""
    """The path of the block device, or empty if the source is not one."""
    number: str = ""
    """The block device's major and minor number, such as 8:1."""
    is_busy: bool = False
    """True if the block device cannot be opened exclusively."""
    users: str = ""
    problem: str = ""


class MountsSeen(NamedTuple):
    resource: int
    table: Sequence[Entry]


class MountReleased(NamedTuple):
    """The helper of ReleaseMount has finished, and this is what it has left."""

    resource: int
    table: Sequence[Entry]
    is_busy: bool = False
    """True unless the disk, if there is one, has been seen to be free."""
    users: str = ""
    problem: str = ""
    subvolume: str = ""
    """The device number that the files of a lazily detached mount of a disk report."""
    obstacle: str = ""
    """Why one of the foreign mounts could not be unmounted."""


Event = (
    Request | Tick | Paused | Connected | Disconnected | Shutdown | Observed | MountsChanged | ReexecuteFailed
    | Executed | Exited | Emptied | ProcessesSeen | CgroupSeen | AddressProbed | AddressSeen | AddressConflict
    | MountResolved | MountsSeen | MountReleased | Queued | DeviceRead | UsersKilled | MountCleared
)  # fmt: skip
