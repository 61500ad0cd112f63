"""What simulated nodes need of the network around them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from aisexec.sim.cluster._process import Process
from aisexec.sim.cluster.arbiter import Arbiter
from aisexec.sim.cluster.history import History, Life, Record
from aisexec.sim.cluster.outlets import Outlets
from aisexec.sim.cluster.programs import SimulatedPrograms


class World(Protocol):
    """All of it."""

    now: float
    seed: int
    history: History
    outlets: Outlets
    traced: bool
    services: tuple[str, ...]
    """Those whose holdings are of interest."""
    arbiter: Arbiter

    def record(self, record: Record) -> None: ...
    def mark(self, life: Life | None, kind: str, text: str) -> None: ...
    def intern(self, message: bytes) -> int: ...
    def new_message(self, size: int) -> bytes: ...
    def begin_ring_seq(self) -> int: ...
    def wall_time(self, nodeid: int) -> int: ...
    def programs(self, nodeid: int) -> SimulatedPrograms: ...
    def unicast(self, source: int, target: int, frame: bytes) -> None: ...
    def broadcast(self, source: int, frame: bytes) -> None: ...
    def later(self, delay: float, action: Callable[[], None]) -> None: ...
    def park(self, process: Process) -> None: ...
