from collections.abc import Callable, Sequence
from typing import Protocol

from aisexec.net._transport import FrameTransport
from aisexec.turn._environment import Environment
from aisexec_tools.sim.cluster._process import Process

class _Network(Protocol):
    def unicast(self, source: int, target: int, frame: bytes) -> None: ...
    def broadcast(self, source: int, frame: bytes) -> None: ...

class Virtual(Environment):
    """The operating system interface of a turn, implemented on the virtual clock."""

    def __init__(self, process: Process) -> None: ...

class VirtualTransport(FrameTransport):
    """A transport on the virtual network. The node unwraps received frames, which may be authenticated."""

    def __init__(
        self,
        network: _Network,
        nodeid: int,
        process: Process,
        opened: Callable[[Sequence[tuple[bytes, str]]], list[tuple[bytes, str]]],
        ready: Callable[[], object],
        left: Callable[[float], object],
    ) -> None:
        """Create a transport. `ready` is called when frames can be received.

        `left` is called when the token is forwarded, with the seconds that the node blocked while holding it.
        """
