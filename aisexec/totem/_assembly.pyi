"""Reassembles each sender's messages from packets (totempg; docs/protocol/totem.md 7.5, 7.6)."""

from collections.abc import Callable

from aisexec_ipc.layout import Buffer

class PacketError(ValueError):
    """The piece count and lengths in a packet do not match the packet's size."""

class Sink:
    """Base class of compiled receivers, which consume messages before Python objects are made of them.

    A message of at least UNJOINED_SIZE_MIN bytes that came in long pieces is offered as views of its frames.
    """

class Assembly:
    """A set of reassembly buffers, one for each sender.

    A leading fragment without its beginning belongs to a message that was sent before this node joined. Only
    that fragment is discarded; corosync also discards the complete messages that follow it.
    """

    stop: bool
    """A delivery callback sets this flag to make frames() return after the current frame."""
    sink: Sink | None

    def __init__(
        self,
        deliver: Callable[[int, bytes], object],
        on_malformed: Callable[[int, str], object] | None = None,
        sink: Sink | None = None,
    ) -> None:
        """`deliver` gets messages that `sink` declines; frames() reports bad packets to `on_malformed`."""

    @property
    def open_sizes(self) -> dict[int, int]:
        """The bytes received so far of each sender's incomplete message."""

    def forget(self, nodeid: int) -> None:
        """Discard the incomplete message of a node that has left."""

    def packet(self, nodeid: int, payload: Buffer) -> None:
        """Process the next packet from `nodeid`, in total order. Raise PacketError if it is malformed."""

    def frames(self, frames: list[bytes], start: int = 0) -> int:
        """Process the packets in mcast frames from `start` on. Return the first unprocessed index."""
