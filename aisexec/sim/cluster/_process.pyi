"""The process of a simulated executive: its event loop, and what it waits for in the middle of a turn.

While it waits the rest of the cluster goes on: frames come into its sockets and programs speak.
"""

from collections.abc import Callable
from typing import Protocol

from aisexec.sim.cluster.sockets import Sockets

class _Network(Protocol):
    """An Agenda that can do this, too."""

    def park(self, process: Process) -> None:
        """Let everything else go on until the process is among the woken ones."""

class Process:
    """Of one life of a node.  Has what is used of a gevent loop: timer(), io(), run_callback()."""

    frames: list[tuple[bytes, str]]
    """In its sockets."""
    sockets: Sockets
    pace: float
    """Seconds between two looks at sockets and timers; 0 is at once."""
    stands_still: bool
    ended: bool
    waited: float
    """Seconds in the middle of turns, since somebody has set this to 0."""

    def __init__(self, network: _Network, clock: tuple[float, float], receive: Callable[[], object]) -> None:
        """clock: what it shows at the network's time 0, and how many seconds it counts in one.

        receive: called when `frames` wait.
        """

    def now(self) -> float:
        """On its own clock."""

    def do(self, callback: Callable[[], object]) -> None:
        """As soon as it runs."""

    def arrive(self, frame: bytes, sender: str) -> None:
        """From the network."""

    def stand_still(self) -> None:
        """It gets no processor; its sockets fill."""

    def resume(self) -> None:
        """It has one again."""

    def end(self) -> None:
        """It dies at once."""

    def go_on(self) -> None:
        """Something has happened."""

    def pause(self, seconds: float) -> None:
        """See Environment."""

    def wait(self, clients: int, frames: bool, seconds: float) -> bool:
        """See Environment."""

    def run_callback(self, func: Callable[[], object]) -> object:
        """As soon as what goes on now is over."""

    def timer(self, after: float, repeat: float = ...) -> Timer:
        """Not started yet."""

    def io(self, fd: int, events: int) -> Watcher:
        """Of a set of sockets."""

class Watcher:
    """Of what can be read: it is called as long as something is there."""

    def start(self, callback: Callable[[], object]) -> None: ...
    def stop(self) -> None: ...
    def close(self) -> None: ...

class Timer:
    """See gevent."""

    active: bool

    def start(self, callback: Callable[[], object], *, update: bool = ...) -> None: ...
    def stop(self) -> None: ...
    def close(self) -> None: ...
