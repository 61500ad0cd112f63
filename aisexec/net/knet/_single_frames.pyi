from collections.abc import Callable

from aisexec.net._datagrams import Source
from aisexec.net._transport import FrameTransport
from aisexec.net.knet._outgoing import Batch
from aisexec.net.knet.core import Core, Received
from aisexec.net.knet.link import Link

class SingleFrames(FrameTransport):
    """The path of a single call: one message, the token, or both, over links that work.

    Each method leaves every other case to its namesake with the suffix `_any`, which the subclass defines.
    Those are the plain twins: they give the same datagrams, frames and counters.
    """

    clock: Callable[[], float]
    buffer: bytearray
    only_socket: tuple[int, Source] | None
    """The number and the source of the only link, or None if the subclass has to receive."""
    routes: dict[Link, tuple[int, bytes]]
    """The socket and the address of each link that may be used here. The subclass sends over any other."""
    timer_at: float
    """The time for which the subclass has set the core's timer."""

    @property
    def core(self) -> Core: ...
    def use_core(self, core: Core) -> None:
        """Set the core. This must precede every other call."""
    def receive_any(self, until_token: bool, wait: bool) -> list[Received]: ...
    def broadcast_any(self, frames: list[bytes]) -> None: ...
    def unicast_any(self, nodeid: int, frames: list[bytes]) -> None: ...
    def broadcast_and_pass_any(self, frames: list[bytes], nodeid: int, token: bytes) -> None: ...
    def send_rest(self, link: Link, batches: list[Batch]) -> None:
        """Send these batches with error handling."""
    def flush(self) -> None:
        """Send the core's control packets, write its log records and set its timer."""
