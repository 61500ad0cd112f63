"""The messages between the executive and the guard, sent as one JSON object per line over a Unix socket.

Class and field names appear in the JSON. They must not change, because a running guard survives an upgrade.
Texts are for people.

Times are seconds on CLOCK_BOOTTIME, so a lease also expires during system suspend. Durations are seconds.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

LINE_MAX: Final = 64 * 1024
"""The size limit of an encoded message, in bytes."""
OUTPUT_MAX: Final = 4096
"""The number of bytes kept from the end of a program's output."""
TEXT_MAX: Final = 1024
"""The length limit of an error text, in characters."""
AGENT_SECRETS: Final = "AISEXEC_SECRETS"
"""The variable with an agent's passwords, one on each line. libais/ocf/bin/logger reads it too."""
NOT_SHOWN: Final = "(not shown)"
"""Replaces a secret in a program's output."""
SECRET_MIN: Final = 4
"""Shorter values are not removed from a program's output, where they would match by chance."""
UNKNOWN_STATUS: Final = 256
"""The status reported when neither an exit status nor a signal is known."""
SOCKET_SUFFIX: Final = ".socket"
"""Replaces the suffix of the record file's name to give the path of the guard's listening socket."""
KILLED_FOR_DISK: Final = ": killed to release its disk: "
"""Separates a component from the names of processes in a Notice."""
UNMOUNTED_FOR_DISK: Final = ": unmounted to release its disk: "
"""Separates a component from the directory of a foreign mount in a Notice."""
UNRESTORED_BIND: Final = " is a bind mount that a stop removes and no start restores: make it a mount step"
"""Follows a directory in `MountsProbed.obstacle`."""
HUNG_BEFORE_EXEC: Final = (
    "the process hung before the program was executed; check that the user database and the file systems of"
    " its directory and its program respond"
)
"""The output of a command that has timed out without having been executed."""
NODE_CHECK_PREFIX: Final = "node_check="
"""Begins the component name under which a node check runs."""
DECLARED_TIMEOUT: Final = "OCF_RESKEY_CRM_meta_timeout"
"""The variable that tells an OCF agent, and the guard, how many milliseconds a stop command may take."""
HANDOVER_TIMEOUT: Final = 30.0
"""The seconds for which HandOver is kept. After that, an operator may take the node for being off."""
VERSION: Final = 1
"""The protocol version. Increase it when a new executive cannot work with an older guard: the executive then
starts its own guard, and the older one stops everything.
"""


# Requests from the executive. A reply carries the number of its request.


class Run(NamedTuple):
    """Run a command to completion. The reply is Ran."""

    number: int
    component: str
    argv: list[str]
    env: dict[str, str]
    ending: list[str]
    """A cleanup command, run whenever the component is stopped, for resources other than its processes."""
    timeout: float
    """Seconds after which the command and its descendants are killed.

    They count for each test of a resident check (see repeating.py).
    """
    keeps: bool = True
    """If True, background processes of a successful command join the component instead of being killed."""
    leased: bool = True
    """If True, the command needs a valid lease and is killed when the lease expires."""
    user: str = ""
    """USER or USER:GROUP, as names or numeric ids. Empty means the guard's user."""
    directory: str = "/"
    limits: dict[str, list[int]] = {}  # noqa: RUF012
    """Soft and hard limits by lower-case setrlimit(2) name, such as nofile. -1 means unlimited."""
    input: str = ""
    """The text on the command's standard input."""
    last: bool = False
    """If True and there is no StopPlan, the cleanup command runs after the service's other stops."""


class Start(NamedTuple):
    """Start a component's long-running process. The reply is Started; Ended follows if it exits."""

    number: int
    component: str
    argv: list[str]
    env: dict[str, str]
    ending: list[str]
    user: str = ""
    directory: str = "/"
    limits: dict[str, list[int]] = {}  # noqa: RUF012
    """`ending`, `user`, `directory` and `limits` mean the same as in Run."""


class StartTimeout(NamedTuple):
    """The next Start fails unless its program is executed within this many seconds. 0 means no limit.

    There is no reply. This is not a field of Start, because an older guard would reject that whole request.
    """

    seconds: float


class ExtendStart(NamedTuple):
    """Replace the timeout of the Run with this number, which starts a systemd unit. There is no reply."""

    number: int
    component: str
    timeout: float
    is_extended: bool
    """True while the unit is starting beyond its own timeout. A reload of systemd must not end that."""


class StopPlan(NamedTuple):
    """Tells the guard how to stop a component by itself, as when the lease expires. There is no reply.

    It precedes the component's first request, and holds until Clean.
    """

    component: str
    service: str
    position: int
    """The component's place in its service's start order. Components stop in the reverse order."""
    after: list[str]
    """The services that this one runs after, directly or through others. They stop later than this one."""
    timeout: float
    """The component's stop timeout."""


class NameUnits(NamedTuple):
    """Lists the systemd units of amf.conf, so that none is stopped as a member of another service's unit.

    There is no reply.
    """

    services: dict[str, int]
    """The number of the service that names each unit, by the unit's full name."""
    is_first: bool = True
    is_last: bool = True
    """A long list takes several requests. It replaces the earlier list when the last one arrives."""


class Stop(NamedTuple):
    """Stop a component: remove its address, run its cleanup command, stop its processes and unmount.

    Processes get SIGTERM, and SIGKILL after the timeout. The reply is Stopped.
    """

    number: int
    component: str
    timeout: float
    asked: bool = False
    """If True, the component has already been asked to stop, so SIGTERM is skipped."""


class Watch(NamedTuple):
    """Watch a process that the guard did not start. Ended is sent when it exits."""

    number: int
    component: str
    pid: int
    depth: int
    """The number of generations of descendants to watch as well; -1 means all."""


class WatchUnit(NamedTuple):
    """Watch a running systemd unit. The reply is Watched; Ended follows if it stops with no job queued."""

    number: int
    component: str
    unit: str


class WatchLink(NamedTuple):
    """Watch a network device. It is assumed to work, and Watched is sent whenever its state changes."""

    number: int
    address: str
    device: str
    """The network device. Empty means the device that AddAddress would choose for `address`."""


class Unwatch(NamedTuple):
    """Cancel the Watch, WatchUnit, WatchLink or resident check with this number. There is no reply."""

    number: int


class AddAddress(NamedTuple):
    """Add a virtual IP. The reply is Addressed, and Ended follows if the address is lost in a conflict."""

    number: int
    component: str
    address: str
    """The address with its prefix length, such as 192.0.2.10/24 or fe80::1%eth1/64."""
    device: str
    """The network device. Empty means the device that has an address in the same subnet."""
    probes: bool = True
    """If False, the address is added even if another host answers for it."""


class RemoveAddress(NamedTuple):
    """Remove a virtual IP. The reply is Addressed."""

    number: int
    component: str
    address: str


class Mount(NamedTuple):
    """Mount a file system. The reply is Mounted. Ended follows if it is unmounted or covered by another."""

    number: int
    component: str
    device: str
    """The device, written as in fstab(5)."""
    directory: str
    type: str
    """The file system type. Empty lets mount(8) detect it."""
    options: str
    timeout: float


class Unmount(NamedTuple):
    """Unmount a file system. The reply is Mounted, whose error text names any processes that use it.

    Until the timeout, Busy reports what keeps it mounted. After that, the guard kills the users of a disk,
    and detaches any other file system.
    """

    number: int
    component: str
    directory: str
    timeout: float


class ProbeDisk(NamedTuple):
    """Read one block of the device that a component has mounted, unless a read of it is outstanding.

    The reply is DiskProbed, or none if there is no such device.
    """

    number: int
    component: str


class ProbeMounts(NamedTuple):
    """Ask whether another mount would make the stop of a component's disk fail.

    The reply is MountsProbed.
    """

    number: int
    component: str
    earlier: list[str]
    """The components that give up their mounts when this one is to stop."""


class Announce(NamedTuple):
    """Announce all virtual IPs of this node to its neighbours again."""


class Keep(NamedTuple):
    """Mark a running component as kept: it may run on without an executive (see Lease). There is no reply."""

    component: str
    key: str
    """An opaque value that the guard returns in Held. An empty key removes the mark."""


class Lease(NamedTuple):
    """Renew the lease. The reply is Alive. On expiry the guard stops whatever runs, and then sends Clean."""

    until: float
    outlives: bool = False
    """If True, kept components run on until the lease expires when the executive exits."""


class AllowPause(NamedTuple):
    """For this many seconds after a pause of the machine, an expired lease freezes components.

    A renewal thaws them. With 0, the guard stops what is frozen. There is no reply.
    """

    seconds: float
    is_fenced: bool = False
    """If True, no node takes over without fencing this one, so what cannot be frozen may stay too."""


class Heard(NamedTuple):
    """Acknowledge Clean. The guard has dropped earlier unanswered requests and will not reply to them."""


class HandOver(NamedTuple):
    """Keep this text for the next executive. It is an executive's last request, and there is no reply."""

    text: str


class Recall(NamedTuple):
    """Ask for the text of HandOver. It is a reconnected executive's first request. The reply is Recalled."""


class ReportCauses(NamedTuple):
    """Asks a guard of release 1.13.0 for reports with all their fields. Later ones always send them.

    There is no reply.
    """


class Upgrade(NamedTuple):
    """Execute another build of the guard in place, as soon as that is safe. Recalled reports the success."""

    argv: list[str]
    """The command that runs the new guard's `main`, without arguments."""
    release: str
    build: str
    """A checksum of the installation. A guard of the same build ignores the request."""


REQUESTS: Final = (
    Run, Start, Stop, Watch, WatchUnit, Unwatch, AddAddress, RemoveAddress, Mount, Unmount, Announce, Keep,
    Lease, AllowPause, Heard, WatchLink, HandOver, Recall, StartTimeout, StopPlan, Upgrade, NameUnits,
    ProbeDisk, ProbeMounts, ExtendStart, ReportCauses,
)  # fmt: skip
Request = (
    Run | Start | Stop | Watch | WatchUnit | Unwatch | AddAddress | RemoveAddress | Mount
    | Unmount | Announce | Keep | Lease | AllowPause | Heard | WatchLink | HandOver | Recall | StartTimeout
    | StopPlan | Upgrade | NameUnits | ProbeDisk | ProbeMounts | ExtendStart | ReportCauses
)  # fmt: skip


NOTIFIER: Final = "aisexec-notifier"
"""Stands for the program in notifier.py in a command. The executive replaces it before it sends Run."""

RETRY_AFTER_MAX: Final = 120.0
"""The seconds beyond its timeout that one notification may wait because its webhook asks for that."""


class Notification(NamedTuple):
    """The standard input of the notifier, as a JSON object: a command to run, or else a webhook to call."""

    argv: list[str]
    env: dict[str, str]
    user: str
    timeout: float
    body: str = ""
    """The body of the request, or the command's standard input."""
    url: str = ""
    headers: dict[str, str] = {}  # noqa: RUF012
    time: int = 0
    """The time of the event, in nanoseconds since 1970."""
    timestamp_format: str = ""
    """The format in which the command gets `time` as CRM_alert_timestamp. Empty omits the variable."""


KILL_UNIT: Final = (
    "/bin/sh",
    "-c",
    'systemctl stop --no-block "$0"\n'
    'systemctl kill --signal=SIGKILL "$0" 2>/dev/null\n'
    'exec systemctl stop "$0"\n',
)
"""A prefix for the name of a systemd unit. It kills the unit, because other nodes do not wait for a slow
stop. Queuing the stop first keeps systemd from restarting the unit. It is part of the configuration digest.

The guard recognises a unit by a cleanup command that ends in this prefix and a name.
"""

PINGER: Final = "aisexec-pinger"
"""Stands for the program in pinger.py at the start of a command. The executive replaces it."""

URL_CHECKER: Final = "aisexec-url-checker"
"""Stands for the program in url_checker.py at the start of a command. The executive replaces it."""

UNMOUNTER: Final = "aisexec-unmounter"
"""Stands for the program in unmounter.py at the start of a command. The executive replaces it."""
MOUNTED_ELSEWHERE: Final = 3
"""The unmounter's exit status if the directory does not lead to the disk."""

STOPPER: Final = "aisexec-stopper"
"""Stands for the program in stopper.py at the start of a cleanup command. The executive replaces it."""
STOP_SETTINGS: Final = "AISEXEC_STOP"
"""The variable in which the stopper gets StopSettings as a JSON object."""


class StopSettings(NamedTuple):
    """How the stopper runs a program's stop command. The fields with the names of those in Run mean the same.
    """

    env: dict[str, str]
    user: str
    directory: str
    limits: dict[str, list[int]]
    is_strict: bool
    """If False, the command also fails when nothing runs, so its exit status is ignored."""


# Reports from the guard.


class Ran(NamedTuple):
    """The reply to Run: the command has exited or timed out."""

    number: int
    status: int
    """The exit status, the negated number of the fatal signal, or 127 if the command could not be started."""
    timed_out: bool
    output: str
    """The command's last lines of output, or the reason why it could not be started."""
    survivors: str = ""
    """The names of the processes that a passing node check has left running. The guard kills them."""


class Started(NamedTuple):
    """The reply to Start. `problem` is an error text, or empty on success."""

    number: int
    problem: str
    timed_out: bool = False


class Ended(NamedTuple):
    """A started or watched process or unit has stopped unexpectedly, or an address was lost in a conflict."""

    number: int
    status: int
    """The status as in Ran, or UNKNOWN_STATUS if the guard is not the process's parent."""
    output: str


class Watched(NamedTuple):
    """The reply to WatchUnit: whether the guard can watch the unit. It is resent on every change.

    For WatchLink, `problem` is the reason why the device cannot carry traffic, or empty.
    """

    number: int
    problem: str
    """The reason why the unit cannot be watched, or empty. If it is set, the executive must poll the unit."""


class Stopped(NamedTuple):
    """The reply to Stop. `problem` describes what could not be stopped, or is empty on success."""

    number: int
    problem: str
    timed_out: bool = False


class Addressed(NamedTuple):
    """The reply to AddAddress and RemoveAddress. `problem` is an error text, or empty on success."""

    number: int
    problem: str
    lacks_device: bool = False
    """True if the problem is that the node has no network device for the address."""


class Mounted(NamedTuple):
    """The reply to Mount and Unmount. `problem` is an error text, or empty on success."""

    number: int
    problem: str
    timed_out: bool = False


class DiskProbed(NamedTuple):
    """The reply to a component's latest ProbeDisk. `error` is empty unless the device has failed the read."""

    number: int
    error: str
    is_slow: bool = False
    """True if an earlier read is still outstanding. Another reply follows when it returns."""


class MountsProbed(NamedTuple):
    """The reply to ProbeMounts. `obstacle` describes a mount that the guard would leave, or is empty."""

    number: int
    obstacle: str
    is_unrestored_bind: bool = False
    """True if `obstacle` instead describes a bind mount that a stop removes and no start restores."""


class Busy(NamedTuple):
    """Says why the Unmount or Stop with this number has no reply yet. It is sent when the reason changes.

    An executive that has sent no StopPlan does not get it, because it may not know this report.
    """

    number: int
    reason: str


class Clean(NamedTuple):
    """The guard runs and holds nothing. It sends this on starting, and after it has stopped everything.

    Clean also answers a request that needs a lease when there is none. The guard then waits for Heard.
    """

    reason: str


class StopFailed(NamedTuple):
    """The guard has failed to stop everything. It keeps trying, and sends Clean only after a success.

    One Held for each remaining component comes first, if the guard can name them all.
    """

    problem: str
    components: Sequence[str] = ()
    """The components that `problem` describes. Its length is limited, so others may remain too."""


class Held(NamedTuple):
    """Tells the executive that the guard may still hold resources of this component."""

    component: str
    key: str
    """The key from Keep. It is empty if the component was still starting or was being stopped."""
    number: int
    """The request number that an Ended report for this component will carry."""


class AllHeld(NamedTuple):
    """Ends the list of Held reports, which a reconnected executive receives instead of Clean."""

    version: int
    """The guard's protocol version."""


class Recalled(NamedTuple):
    """The reply to Recall."""

    text: str
    """What the previous executive has handed over, or empty."""
    release: str
    """The release of the executive that has started or upgraded the guard."""
    is_busy: bool
    """False if the guard runs and stops nothing, so that a new one can replace it."""
    is_late: bool = False
    """True if the guard has had no executive for HANDOVER_TIMEOUT, and no new lease since."""


class Alive(NamedTuple):
    """The reply to Lease. The guard also sends it regularly while it stops everything, and never otherwise.
    """


class Notice(NamedTuple):
    """A line for the executive's log."""

    text: str
    is_rejection: bool = False
    """True if the guard has not understood a request."""
    component: str = ""
    """The component for whose disk the guard has killed processes or removed a mount."""
    killed: str = ""
    """The names of those processes."""
    unmounted: str = ""
    """The directory of that mount."""


Report = (
    Ran | Started | Ended | Watched | Stopped | Addressed | Mounted | Clean | StopFailed | Held | AllHeld
    | Alive | Notice | Recalled | Busy | DiskProbed | MountsProbed
)  # fmt: skip
REPORTS: Final = (
    Ran, Started, Ended, Watched, Stopped, Addressed, Mounted, Clean, StopFailed, Held, AllHeld, Alive,
    Notice, Recalled, Busy, DiskProbed, MountsProbed,
)  # fmt: skip
