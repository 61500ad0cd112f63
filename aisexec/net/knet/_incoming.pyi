"""Receives other nodes' frames: decrypts packets, drops duplicates and reassembles fragments."""

from collections.abc import Callable

from aisexec.net._datagrams import Source
from aisexec.net.knet._seal import Seal

Received = tuple[bytes, str]

class Incoming:
    """The duplicate detection and reassembly state for one sending node."""

    nodeid: int
    heard: bool
    """True if frames have arrived since the last call of follow()."""
    joining: dict[int, object]
    """The frames that are being reassembled."""

    def __init__(self, nodeid: int) -> None: ...
    def listen(self, link: int, address: str | None) -> None:
        """Accept frames on a link from `address`, from all if that is "", or from none if it is None."""
    def counted(self, link: int) -> tuple[int, int]:
        """Return the number of data packets received on a link, and their total size."""
    def reset(self) -> None:
        """Forget the node's sequence numbers and fragments, because all links to it are down."""
    def begin(self) -> None:
        """Record that the node's ping says it has not sent a frame yet.

        The next frame shows whether the node has restarted, or a frame overtook the ping on another link.
        """
    def follow(self, seq: int) -> None:
        """Resynchronise to the node's sequence number `seq` if no frame has arrived since the last call."""
    def take(self, seq: int, pieces: int, piece: int, payload: bytes, cycle: int = 0) -> bytes | None:
        """Add a fragment, and return the frame if it is now complete and not a duplicate.

        `piece` is between 1 and `pieces`; an unfragmented frame may have piece 0. A fragment replaces
        those that have its `seq` but another `cycle`, because they belong to another frame.
        """

Other = tuple[bytes, str, int]
"""A packet that the fast path did not take, as (packet, sender, index of the seal that opened it).

Such a packet is not data or is not from an accepted address. If there are several seals, each accepted data
packet also yields an entry, with b"". Index -1 marks a datagram that no seal opens.
"""

class Receiver:
    """Turns the datagrams from all other nodes into frames."""

    count: int
    """The number of datagrams received so far."""
    size: int
    """The total size in bytes of the datagrams received so far."""
    elapsed: int
    """The total time spent processing received datagrams, in the stopwatch's unit."""
    errnum: int
    """The errno that ended the last receive(), or 0."""

    def __init__(
        self,
        nodeid: int,
        nodes: dict[int, Incoming],
        decompress: Callable[[int, bytes], bytes | None],
        stopwatch: Callable[[], int],
    ) -> None:
        """Frames not for `nodeid` are dropped. `decompress` takes a model's number and the data."""
    def receive(
        self,
        source: Source,
        buffer: bytearray,
        link: int,
        seals: tuple[Seal, ...],
        others: list[Other],
        *,
        until_token: bool,
        wait: bool = False,
    ) -> list[Received]:
        """Read a link's socket and return the completed frames with their senders, in order.

        `seals` are tried in turn. `until_token` stops reading at a token. `wait` blocks for the first
        datagram, up to the socket's timeout.
        """
    def read(
        self,
        data: bytes | bytearray,
        total: int,
        size: int,
        sender: str,
        link: int,
        seals: tuple[Seal, ...],
        others: list[Other],
    ) -> list[Received]:
        """Like receive(), but for `total` bytes of datagrams of `size` bytes (the last may be shorter)."""
