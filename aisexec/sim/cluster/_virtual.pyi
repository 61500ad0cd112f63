from collections.abc import Callable, Sequence
from typing import Protocol

from aisexec.net._transport import FrameTransport
from aisexec.sim.cluster._process import Process
from aisexec.turn._environment import Environment

class _Network(Protocol):
    def unicast(self, source: int, target: int, frame: bytes) -> None: ...
    def broadcast(self, source: int, frame: bytes) -> None: ...

class Virtual(Environment):
    """What a turn needs of its machine, on the virtual clock."""

    def __init__(self, process: Process) -> None: ...

class VirtualTransport(FrameTransport):
    """Frames go to the virtual network at once; what comes is opened by the node, which may seal them."""

    def __init__(
        self,
        network: _Network,
        nodeid: int,
        process: Process,
        opened: Callable[[Sequence[tuple[bytes, str]]], list[tuple[bytes, str]]],
        ready: Callable[[], object],
        left: Callable[[float], object],
    ) -> None:
        """ready: something can be received; left: the token has, after so many seconds of waiting."""
