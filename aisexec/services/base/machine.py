"""The interface through which services use the machine that they run on."""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

from aisexec.config.types.expiry import Expiry
from aisexec.config.types.options import ExecutiveOptions
from aisexec.journal.steps import EMPTY, Files
from aisexec.services.base.programs import NoPrograms, Programs
from aisexec_ipc.structure import NamedTuple

if TYPE_CHECKING:
    from aisexec.config.types.cluster import Component


class DiskAge(NamedTuple):
    """What the files in the state directory show to a starting daemon. `Machine` describes the fields."""

    has_new_disk: bool = False
    is_first_start: bool = False

    @classmethod
    def of(cls, *, has_ring_id: bool, has_ledger_file: bool) -> DiskAge:
        """Judge by the two files. A daemon creates an empty ledger file before it creates the ring id."""
        return cls(has_ledger_file or not has_ring_id, not (has_ledger_file or has_ring_id))


class Memory(NamedTuple):
    """Total and free bytes of RAM and swap space combined."""

    total: int
    free: int


class Writes(NamedTuple):
    """The progress of one writer of the state directory. A writer makes one write at a time."""

    ended: int = 0
    """The number of writes that have succeeded or failed."""
    is_busy: bool = False
    """True while a write is in flight."""
    error: str = ""
    """The error of a write that has yet to be repeated with success, as in "Input/output error (5)"."""


class DiskProbe(NamedTuple):
    """What a test write to the state directory has found, whether or not it has succeeded."""

    serial: int
    """Counts the test writes from 1."""
    seconds: float
    """How long the write and its sync have taken."""
    total: int
    """The bytes of the file system that holds the journal, or 0 if they are unknown."""
    free: int
    journal: int
    """The bytes of the journal's files."""
    run_free: int | None = None
    """The free bytes in /run, or None on a machine without systemd."""


class MountEntry(Protocol):
    """A line of the mount table."""

    @property
    def directory(self) -> str:
        """The mount point."""

    @property
    def device(self) -> str:
        """The major and minor number of the file system."""

    @property
    def type(self) -> str:
        """The type of the file system."""

    @property
    def source(self) -> str:
        """The name of what is mounted."""

    @property
    def root(self) -> str:
        """The directory of the file system that the mount shows."""

    @property
    def is_read_only(self) -> bool:
        """True if the mount allows no writes."""

    @property
    def reference(self) -> str:
        """The word that names this mount to the unmounter."""


class Watchdog(Protocol):
    """An open watchdog device. It resets the machine unless keep_alive() is called within its timeout."""

    keep_alive_failures: int
    """The number of keepalives that the device has refused."""
    may_disarm: Callable[[], bool]
    """Asked when the daemon exits cleanly. If it returns False, the watchdog resets the machine."""

    @property
    def identity(self) -> str:
        """The name that the watchdog driver reports."""

    @property
    def timeout(self) -> int:
        """The watchdog's timeout in seconds."""

    def set_timeout(self, seconds: int) -> bool:
        """Set the timeout. Return False if the device refuses and keeps its old one."""

    def keep_alive(self) -> None:
        """Feed the watchdog. This never blocks."""


class Pace(NamedTuple):
    """The speed of bulk work on durable data. The simulator lowers it, so that a few keys take seconds."""

    slices_at_start: int = 48
    """The reads and slices of loading that precede the first ring. They take about a quarter of a second."""
    load_pause: float = 0.001
    """The seconds between two later slices."""
    part_bytes: int = 64 * 1024
    """The size of the messages in which the key-value store is copied."""
    part_pause: float = 0.001
    """The seconds between two such messages, while the store serves."""
    replay_work: int = 40_000
    """The work (aisexec.services.data.kv.work) that a node repeats at a time after it has got the copy."""
    step_bytes: int = 1024 * 1024
    """A node that writes a new state pauses when this many bytes are waiting for the disk."""


class Machine(Protocol):
    """The host's clocks, state directory, process supervisor and watchdog."""

    @property
    def programs(self) -> Programs:
        """The supervisor that starts and stops processes on this machine."""

    @property
    def agent_environment(self) -> Mapping[str, str]:
        """Environment variables that let OCF resource agents find the commands that talk to this daemon."""

    @property
    def inspector(self) -> tuple[str, ...]:
        """The command that checks the prerequisites of services. It is empty if the machine has no files."""

    @property
    def disk_inspector(self) -> tuple[str, ...]:
        """The command that names the disks which a start would mount. It is empty if there are none."""

    @property
    def container_sweeper(self) -> tuple[str, ...]:
        """The command that finds or stops the containers of an inactive systemd unit."""

    @property
    def clock_offset(self) -> float | None:
        """The seconds that the daemon's time namespace adds to the monotonic clock, or None if unknown."""

    @property
    def is_restarting(self) -> bool:
        """True if the daemon is stopping in order to be restarted at once."""

    @property
    def handed_over(self) -> str:
        """What the previous daemon has given to `Programs.hand_over`, or "". No later daemon gets it."""

    @property
    def state_dir(self) -> str:
        """The absolute path of the state directory."""

    @property
    def owner(self) -> int:
        """The id of the user who has started a development node. For any other daemon, it is root's."""

    def load(self, name: str) -> bytes:
        """Return the contents of a file in the state directory, or b"" if it does not exist.

        The first call for a file reads the disk, and so belongs into the service's start-up.
        """

    def store(self, name: str, content: bytes) -> str:
        """Write a file in the state directory. Return an error text, or "" on success."""

    def is_synced(self, name: str) -> bool:
        """Return True if the last `store` of this file has reached the disk."""

    def writes(self) -> Sequence[Writes]:
        """Return the progress of the state directory's writers except the journal's, in a fixed order."""

    def retry_writes(self) -> None:
        """Repeat the failed writes of those writers."""

    def probe_disk(self) -> None:
        """Start a test write to the state directory, and sync the ring id. `writes` shows how it ends."""

    def disk_probe(self) -> DiskProbe | None:
        """Return the result of the last test write, or None if none has ended."""

    def expiries(self, certificate: str, client_ca: str) -> Sequence[Expiry] | None:
        """Return what `read_expiries` has found a few seconds ago, or None at first. This never blocks."""

    def edited_files(self, options: ExecutiveOptions) -> Sequence[str]:
        """Return the paths of the files that differed from `options` a few seconds ago. This never blocks."""

    @property
    def other_keys(self) -> Container[str]:
        """The addresses that have recently sent packets with another key, cipher or hash."""

    @property
    def has_earlier_guard(self) -> bool:
        """True if the guard of an earlier daemon may have kept something running until this one started."""

    @property
    def has_new_disk(self) -> bool:
        """True unless a missing ledger file means that the node has just been upgraded from 1.3.4."""

    @property
    def is_first_start(self) -> bool:
        """True if no daemon has run with this state directory, not even one whose writes all failed."""

    def journal(self) -> Files:
        """Return the journal's files at daemon start. There may be none."""

    @property
    def pace(self) -> Pace:
        """How quickly this machine loads and copies durable data."""

    def nanoseconds(self) -> int:
        """Return CLOCK_MONOTONIC in nanoseconds, the clock of the resources' `last_updated` keys."""

    def wall_time(self, now: float) -> int:
        """Return the wall clock in nanoseconds since 1970 at the monotonic time `now`. It may jump."""

    def boot_time(self) -> int:
        """Return the machine's boot time in nanoseconds since 1970."""

    def name(self) -> str:
        """Return the host name."""

    def memory(self) -> Memory | None:
        """Return the memory usage, or None if it cannot be read."""

    def load_15min(self) -> float | None:
        """Return the 15-minute load average, or None if it cannot be read."""

    def mounts_of(self, steps: Sequence[Component]) -> Sequence[Sequence[MountEntry]]:
        """Return the mounts of each step's device, without opening it. Raise OSError on failure."""

    def interfaces_with(self, addresses: Collection[str]) -> list[tuple[str, tuple[str, ...]]]:
        """Pair IP addresses with the names of each interface that has them. Raise OSError on failure.

        Loopback and dummy interfaces are left out, because servers behind a load balancer need its address.
        """

    def open_watchdog(self, path: str) -> Watchdog:
        """Open and arm a watchdog device. Raise OSError on failure."""

    def end(self, *, power_off: bool) -> None:
        """Reset or power off the machine immediately. Raise OSError on failure."""


class NoMachine:
    """A stub Machine for daemons that have no real host, as in the simulator."""

    def __init__(self) -> None:
        self.programs: Programs = NoPrograms()
        self.agent_environment: Mapping[str, str] = {}
        self.inspector: tuple[str, ...] = ()
        self.disk_inspector: tuple[str, ...] = ()
        self.container_sweeper: tuple[str, ...] = ()
        self.is_restarting = self.has_new_disk = self.is_first_start = self.has_earlier_guard = False
        self.handed_over = ""
        self.other_keys: Container[str] = ()
        self.state_dir = "/var/lib/corosync"
        self.owner = 0
        self.stored: dict[str, bytes] = {}
        self.pace = Pace()
        self.clock_offset: float | None = 0.0

    def load(self, name: str) -> bytes:
        return self.stored.get(name, b"")

    def store(self, name: str, content: bytes) -> str:
        self.stored[name] = content
        return ""

    def is_synced(self, name: str) -> bool:
        return True

    def writes(self) -> Sequence[Writes]:
        return ()

    def retry_writes(self) -> None:
        """Do nothing."""

    def probe_disk(self) -> None:
        """Do nothing."""

    def disk_probe(self) -> DiskProbe | None:
        return None

    def expiries(self, certificate: str, client_ca: str) -> Sequence[Expiry] | None:
        return ()

    def edited_files(self, options: ExecutiveOptions) -> Sequence[str]:
        return ()

    def journal(self) -> Files:
        return EMPTY

    def nanoseconds(self) -> int:
        return 0

    def wall_time(self, now: float) -> int:
        return int(now * 1e9)

    def boot_time(self) -> int:
        return 0

    def name(self) -> str:
        return ""

    def memory(self) -> Memory | None:
        return None

    def load_15min(self) -> float | None:
        return None

    def mounts_of(self, steps: Sequence[Component]) -> Sequence[Sequence[MountEntry]]:
        return [[] for _ in steps]

    def interfaces_with(self, addresses: Collection[str]) -> list[tuple[str, tuple[str, ...]]]:
        return []

    def open_watchdog(self, path: str) -> Watchdog:
        raise FileNotFoundError(2, "no computer", path)

    def end(self, *, power_off: bool) -> None:
        """Do nothing."""
