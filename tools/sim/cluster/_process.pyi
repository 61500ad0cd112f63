"""The process of a simulated daemon: its event loop, and blocking in the middle of a turn.

While one process blocks, the rest of the cluster keeps running, so frames and requests still arrive.
"""

from collections.abc import Callable
from typing import Protocol

from aisexec_tools.sim.cluster.sockets import Sockets

class _Network(Protocol):
    """An event queue that can also block a process."""

    def park(self, process: Process) -> None:
        """Run the rest of the simulation until the process is woken."""

class Process:
    """The process of one incarnation. It provides timer(), io() and run_callback() of a gevent loop."""

    frames: list[tuple[bytes, str]]
    """Frames waiting in the process's sockets."""
    sockets: Sockets
    pace: float
    """Seconds between two polls of sockets and timers; 0 means no delay."""
    suspended: bool
    ended: bool
    waited: float
    """Seconds spent blocked in turns since this counter was last reset."""

    def __init__(self, network: _Network, clock: tuple[float, float], receive: Callable[[], object]) -> None:
        """Create a process whose `clock` is (reading at simulator time 0, rate).

        `receive` is called whenever `frames` is not empty.
        """

    def now(self) -> float:
        """Return the time on the process's own clock."""

    def do(self, callback: Callable[[], object]) -> None:
        """Run a callback as soon as the process is scheduled."""

    def arrive(self, frame: bytes, sender: str) -> None:
        """Queue a frame from the network."""

    def suspend(self) -> None:
        """Suspend the process. Frames accumulate in its sockets."""

    def resume(self) -> None:
        """Resume a suspended process."""

    def end(self) -> None:
        """Kill the process immediately."""

    def advance(self) -> None:
        """Let the process handle pending work, or wake it if it was waiting for that work."""

    def pause(self, seconds: float) -> None:
        """Block for the given time, as Environment.pause() does."""

    def wait(self, clients: int, frames: bool, seconds: float) -> bool:
        """Block until a client or frame is ready, or the time is up. Return True if a client is ready."""

    def run_callback(self, func: Callable[[], object]) -> object:
        """Run a function after the current callback has returned."""

    def timer(self, after: float, repeat: float = ...) -> Timer:
        """Return a timer that is not yet started."""

    def io(self, fd: int, events: int) -> Watcher:
        """Return a watcher for the poll set `fd`."""

class Watcher:
    """A level-triggered read watcher, as in gevent."""

    def start(self, callback: Callable[[], object]) -> None: ...
    def stop(self) -> None: ...
    def close(self) -> None: ...

class Timer:
    """A timer on the virtual clock, with gevent's interface."""

    active: bool

    def start(self, callback: Callable[[], object], *, update: bool = ...) -> None: ...
    def stop(self) -> None: ...
    def close(self) -> None: ...
