"""The interface through which services have the guard process run programs and hold addresses and mounts.

No method blocks. Each result arrives later as a `ProgramEvent` that carries the number of its request.

The caller names the components. Everything started for a component, child processes included, belongs to it.
Times are seconds on the daemon's monotonic clock (Context.now).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, Protocol

from aisexec_guard.check_protocol import LIFETIME as LIFETIME
from aisexec_guard.check_protocol import RESIDENT as RESIDENT
from aisexec_guard.protocol import DECLARED_TIMEOUT as DECLARED_TIMEOUT
from aisexec_guard.protocol import HANDOVER_TIMEOUT as HANDOVER_TIMEOUT
from aisexec_guard.protocol import HUNG_BEFORE_EXEC as HUNG_BEFORE_EXEC
from aisexec_guard.protocol import NODE_CHECK_PREFIX as NODE_CHECK_PREFIX
from aisexec_guard.protocol import STOP_SETTINGS as STOP_SETTINGS
from aisexec_guard.protocol import STOPPER as STOPPER
from aisexec_guard.protocol import UNKNOWN_STATUS as UNKNOWN_STATUS
from aisexec_guard.protocol import URL_CHECKER as URL_CHECKER
from aisexec_guard.protocol import Addressed as Addressed
from aisexec_guard.protocol import Busy as Busy
from aisexec_guard.protocol import Clean as Clean
from aisexec_guard.protocol import DiskProbed as DiskProbed
from aisexec_guard.protocol import Ended as Ended
from aisexec_guard.protocol import Held as Held
from aisexec_guard.protocol import Mounted as Mounted
from aisexec_guard.protocol import MountsProbed as MountsProbed
from aisexec_guard.protocol import Notification as Notification
from aisexec_guard.protocol import Ran as Ran
from aisexec_guard.protocol import Started as Started
from aisexec_guard.protocol import StopFailed as StopFailed
from aisexec_guard.protocol import Stopped as Stopped
from aisexec_guard.protocol import StopPlan as StopPlan
from aisexec_guard.protocol import StopSettings as StopSettings
from aisexec_guard.protocol import Watched as Watched
from aisexec_ipc.structure import NamedTuple

FINAL: Final = "final-"
"""Precedes `Command.last_line` in an answer after which the program must not be kept."""


class Command(NamedTuple):
    """A command for the guard to run. It inherits only PATH, HOME and LANG from the daemon's environment."""

    argv: tuple[str, ...]
    env: Mapping[str, str]
    ending: tuple[str, ...] = ()
    """A command to run before the component's processes are stopped, even when the guard stops them itself.

    It stops things that run elsewhere, such as a systemd unit.
    """
    keeps: bool = True
    """For `run`: if True, processes left running belong to the component; otherwise they are killed."""
    leased: bool = True
    """For `run`: if False, the command needs no lease and keeps running when the lease expires."""
    user: str = ""
    """The user to run as, NAME or NAME:GROUP; empty for root."""
    directory: str = "/"
    limits: tuple[tuple[str, int, int], ...] = ()
    """Resource limits as (lower-case setrlimit(2) name, soft, hard); -1 means unlimited."""
    input: str = ""
    """For `run`: the text passed on standard input."""
    last: bool = False
    """For `run`: when the guard stops everything itself, run `ending` only after all else has stopped."""
    start_timeout: float = 0.0
    """For `start`: the seconds within which the program must have been executed; 0 means no limit."""
    last_line: str = ""
    """For `run`: the text with which the program's answer to `input` ends, if it could answer again.

    The program may then keep running for the next equal command, which replaces an unanswered one.
    """


class Mount(NamedTuple):
    """A file system and its mount point, with the fields of fstab(5)."""

    device: str
    directory: str
    type: str = ""
    options: str = ""


class Resumed(NamedTuple):
    """The first event after a daemon restart, instead of `Clean`, if components were left running."""

    held: tuple[Held, ...]
    is_late: bool = False
    """True after HANDOVER_TIMEOUT without a daemon."""


class GuardLost(NamedTuple):
    """Nothing is known of the components until `Clean`.

    The guard has died or hangs, or the lease that an earlier daemon gave it has expired.
    """


class KilledForDisk(NamedTuple):
    """The guard has killed these processes, because they kept a component's disk busy."""

    component: str
    names: str


class UnmountedForDisk(NamedTuple):
    """The guard has removed a mount that no step holds, because it kept a component's disk busy."""

    component: str
    directory: str


ProgramEvent = (
    Ran | Started | Ended | Watched | Stopped | Addressed | Mounted | Clean | StopFailed | Resumed | GuardLost
    | Busy | DiskProbed | MountsProbed | KilledForDisk | UnmountedForDisk
)  # fmt: skip


def describe_exit(event: Ended | Ran) -> str:
    """Return the exit status or signal of a process, followed by the last line of its output."""
    status = event.status
    if status == UNKNOWN_STATUS:
        return event.output
    what = f"was killed by signal {-status}" if status < 0 else f"exited with status {status}"
    last = event.output.strip().rpartition("\n")[2]
    return f"{what}: {last}" if last else what


def describe_failure(event: Ran) -> str:
    """Return how a command failed: by timeout, signal or exit status."""
    if event.timed_out and event.output == HUNG_BEFORE_EXEC:
        return f"timed out: {event.output}"
    return "timed out" if event.timed_out else describe_exit(event)


class Programs(Protocol):
    """The guard process, as services see it."""

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        """Run a command to completion. The result is a `Ran` event."""

    def start(self, number: int, component: str, command: Command) -> None:
        """Start a component's main process. `Started` follows, and `Ended` if it exits without being stopped.
        """

    def name_units(self, services: Mapping[str, int]) -> None:
        """Tell the guard the number of the service that names each systemd unit."""

    def plan_stop(self, plan: StopPlan) -> None:
        """Tell the guard a component's stop order and timeout, before the component starts or if they change.
        """

    def stop(self, number: int, component: str, timeout: float, *, asked: bool = False) -> None:
        """Stop a component: send SIGTERM unless `asked` is set, and SIGKILL after `timeout`.

        `Stopped` follows, even if nothing was running. Its unfinished commands are killed without an event.
        """

    def watch(self, number: int, component: str, pid: int, depth: int) -> None:
        """Watch a process started elsewhere, and its descendants to `depth` (-1: all). An exit yields
        `Ended`.
        """

    def watch_unit(self, number: int, component: str, unit: str) -> None:
        """Watch a systemd unit. `Watched` reports its state and each change, and `Ended` its exit."""

    def watch_link(self, number: int, address: str, device: str) -> None:
        """Watch `device`, or else the device on the network of `address`. It is assumed to work, and
        `Watched` reports each change.
        """

    def unwatch(self, number: int) -> None:
        """Cancel the `watch`, `watch_unit`, `watch_link` or resident check with this number."""

    def add_address(
        self, number: int, component: str, address: str, device: str, *, probes: bool = True
    ) -> None:
        """Add a virtual IP such as 192.0.2.10/24. `Addressed` follows.

        An empty `device` selects the interface that is on that network. Without `probes`, the address is
        added even if another host answers for it.
        """

    def remove_address(self, number: int, component: str, address: str) -> None:
        """Remove a virtual IP. `Addressed` follows, even if it was not present."""

    def mount(self, number: int, component: str, mount: Mount, timeout: float) -> None:
        """Mount a file system. `Mounted` follows, and `Ended` if it is unmounted or covered by another."""

    def unmount(self, number: int, component: str, directory: str, timeout: float) -> None:
        """Unmount a file system, if it is mounted. `Busy` names its users, and `Mounted` follows."""

    def probe_disk(self, number: int, component: str) -> None:
        """Read a block of a mount's device. `DiskProbed` follows, unless it has none or the guard is old."""

    def probe_mounts(self, number: int, component: str, earlier: list[str]) -> None:
        """Ask which mount would hold a disk once the `earlier` steps have stopped. See `MountsProbed`."""

    def extend_start(self, number: int, component: str, timeout: float, *, is_extended: bool) -> None:
        """Replace the timeout of a running `systemctl start`. See `ExtendStart`."""

    def announce(self) -> None:
        """Announce the held virtual IPs to the network again."""

    def keep(self, component: str, key: str) -> None:
        """Let a healthy component survive a daemon restart, to be re-adopted by `key`. An empty key revokes
        this.
        """

    @property
    def unstopped(self) -> list[str]:
        """At a `StopFailed`: all that the guard may still hold, or [] if it has not said."""

    def lease(self, until: float, *, outlives: bool = False) -> None:
        """Let components run until `until`. After that the guard stops them itself and sends `Clean`.

        Each `ending` gets its timeout. If one fails, `StopFailed` comes instead, after each attempt.
        With `outlives`, kept components keep running even if the daemon exits.
        """

    def allow_pause(self, seconds: float, *, is_fenced: bool = False) -> None:
        """Have a lease that expires within `seconds` after a pause of the machine only freeze components.

        The next `lease` thaws them, and 0 stops them. Only with `is_fenced` does this apply to a node with
        mounts, systemd units or agents, which cannot be frozen.
        """

    def leave_running(self) -> None:
        """Tell the guard that the daemon is exiting and that kept components must stay running."""

    def hand_over(self, text: str) -> None:
        """Have the guard keep a text for the next daemon, which finds it in `Machine.handed_over`."""

    def write_note(self, content: bytes) -> None:
        """Replace the note about the guard's components. From now on it survives a crash of the daemon."""

    def read_note(self) -> bytes:
        """Return the latest note, or b"". It ends with the guard's work, and with a change of release."""

    def guard_release(self) -> str:
        """Return the release of the guard, which can outlive an upgrade, or "" if no guard runs."""


class NoPrograms:
    """A stub guard that ignores all requests and sends no events."""

    @property
    def unstopped(self) -> list[str]:
        return []

    def read_note(self) -> bytes:
        return b""

    def guard_release(self) -> str:
        return ""

    def __getattr__(self, name: str) -> Callable[..., None]:
        """Return a method that does nothing, for each other request of `Programs`."""
        if not hasattr(Programs, name):
            raise AttributeError(name)
        return lambda *arguments, **more: None
