"""What services need of the computer they run on, handed in as everything is."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple, Protocol

from aisexec.journal.steps import EMPTY, Stored
from aisexec.services.programs import NoPrograms, Programs


class Memory(NamedTuple):
    """Bytes of main memory and swap space together."""

    total: int
    free: int


class Watchdog(Protocol):
    """An open watchdog device: the computer is reset when keep_alive() stays away for its time-out."""

    @property
    def identity(self) -> str:
        """What the driver calls itself."""

    @property
    def timeout(self) -> int:
        """Seconds."""

    def set_timeout(self, seconds: int) -> bool:
        """False when the device cannot; it then has the time-out it had."""

    def keep_alive(self) -> None:
        """Never waits for the device."""


class Machine(Protocol):
    """The computer."""

    @property
    def programs(self) -> Programs:
        """Who starts and ends them."""

    @property
    def for_agents(self) -> Mapping[str, str]:
        """Variables with which OCF resource agents find commands that reach this executive."""

    @property
    def returns(self) -> bool:
        """The executive was told to end, and is started anew at once."""

    def load(self, name: str) -> bytes:
        """What was stored under this name, also in an earlier life; empty without it."""

    def store(self, name: str, content: bytes) -> str:
        """Keep it in the state directory.  Empty, or why that is not possible."""

    def journal(self) -> Stored:
        """What the journal's files hold when the executive starts; empty if there are none."""

    def nanoseconds(self) -> int:
        """On the clock of resources' last_updated keys: CLOCK_MONOTONIC of this computer."""

    def wall_time(self, now: float) -> int:
        """Nanoseconds since 1970, as people set the clock: it may jump.  now: seconds, monotonic."""

    def boot_time(self) -> int:
        """When the computer was started, in nanoseconds since 1970."""

    def name(self) -> str:
        """The host's name."""

    def memory(self) -> Memory | None:
        """None when it cannot be told."""

    def load_15min(self) -> float | None:
        """Load average of the last 15 minutes."""

    def open_watchdog(self, path: str) -> Watchdog:
        """Open and start it.  Raises OSError."""

    def end(self, *, power_off: bool) -> None:
        """Reset or switch off the computer, at once.  Raises OSError."""


class NoMachine:
    """For executives that run nowhere, as in the simulator."""

    def __init__(self) -> None:
        self.programs: Programs = NoPrograms()
        self.for_agents: Mapping[str, str] = {}
        self.returns = False
        self.stored: dict[str, bytes] = {}

    def load(self, name: str) -> bytes:
        """See Machine."""
        return self.stored.get(name, b"")

    def store(self, name: str, content: bytes) -> str:
        """See Machine."""
        self.stored[name] = content
        return ""

    def journal(self) -> Stored:
        """See Machine."""
        return EMPTY

    def nanoseconds(self) -> int:
        """See Machine."""
        return 0

    def wall_time(self, now: float) -> int:
        """See Machine."""
        return int(now * 1e9)

    def boot_time(self) -> int:
        """See Machine."""
        return 0

    def name(self) -> str:
        """See Machine."""
        return ""

    def memory(self) -> Memory | None:
        """See Machine."""
        return None

    def load_15min(self) -> float | None:
        """See Machine."""
        return None

    def open_watchdog(self, path: str) -> Watchdog:
        """See Machine."""
        raise FileNotFoundError(2, "no computer", path)

    def end(self, *, power_off: bool) -> None:
        """See Machine."""
