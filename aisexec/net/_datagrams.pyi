from collections.abc import Callable

from aisexec.net._sealing import BatchSealer
from aisexec.net._transport import FrameTransport, Received
from aisexec.net.base import NetStats
from aisexec.net.loss import TestLoss

SOL_UDP: int
UDP_SEGMENT: int
UDP_GRO: int

SEGMENTS_MAX: int
"""Maximum number of datagrams per send call. This is the limit before Linux 6.9, which raised it to 128."""

CALL_BYTES_MAX: int
"""The maximum number of bytes in one send call."""

def receive(
    fd: int,
    buffer: bytearray,
    names: dict[bytes, str],
    check_sender: Callable[[bytes, int], str | None],
    *,
    frames_max: int,
    bytes_max: int,
) -> tuple[list[tuple[bytes, str]], int, int]:
    """Read from a socket until it is empty or a limit is reached.

    Return the (frame, sender name) pairs, their total size, and the errno of a failed read or 0.

    `names` caches sender names by `struct sockaddr`. `check_sender` is called with the address and the frame
    size if the sender is not in `names` or the frame fills the buffer. It returns the sender's name, or None
    to drop the datagram.
    """

def runs(frames: list[bytes]) -> list[int]:
    """Return how many frames `send` passes per system call: equal sizes, then at most one shorter frame."""

def send(
    fd: int, frames: list[bytes], start: int, address: bytes, in_runs: bool
) -> tuple[int, int, int, int]:
    """Send frames[start:] to a `struct sockaddr`, in GSO batches if `in_runs` is set, otherwise one by one.

    Return the index of the first unsent frame, the bytes sent, and the errno and frame count of the call that
    failed (0 and 0 if none did).
    """

def send_batches(fd: int, batches: list[tuple[bytes, int]], address: bytes) -> tuple[int, int, int, int]:
    """Send prebuilt GSO batches, each a (buffer, datagram size) pair that fits in one system call.

    Short batches are combined where possible. Return the numbers of batches, datagrams and bytes sent, and
    the errno of the call that failed or 0.
    """

class Source:
    """A socket from which frames are read, with its cache of accepted senders."""

    names: dict[bytes, str]
    """The names of accepted senders, by `struct sockaddr`."""

    def __init__(self, fd: int, check_sender: Callable[[bytes, int], str | None]) -> None:
        """`check_sender` is described at `receive`. It may add to `names`."""

class Datagrams(FrameTransport):
    """The compiled send and receive path of the UDP transports, with or without encryption.

    Rare cases are left to methods that the Python subclass implements.
    """

    tokens: Source | None
    """The socket on which tokens arrive, or None if the transport is closed."""
    messages: Source | None
    """The socket on which messages arrive, if it differs from the one for tokens."""
    sender: int
    """The descriptor from which everything is sent, or -1 if the transport is closed."""
    addresses: dict[int, bytes]
    """The `struct sockaddr` of each other node, by nodeid."""
    orders: dict[int, list[bytes]]
    """A cache of `addresses` in ring order, by the token's next hop. Clear it when `addresses` changes."""
    broadcast_address: bytes | None
    """The multicast or broadcast address that reaches all nodes, if there is one."""
    accepts_gso: bool
    """True while no destination is known to reject GSO batches."""
    sealing: BatchSealer | None
    nodeid: int
    test_loss: TestLoss | None
    stats: NetStats

    def receive_failed(self, number: int) -> None:
        """Handle a read that failed with errno `number`."""
    def apply_test_loss(self, frames: list[Received]) -> list[Received]:
        """Return the frames that `test_loss` does not drop."""
    def send_as_is(self, nodeid: int, datagram: bytes) -> None:
        """Send a datagram that is already sealed."""
    def unicast_elsewhere(self, nodeid: int, frames: list[bytes]) -> None:
        """Handle frames addressed to this node itself or to a node without an address."""
    def send_slow_path(self, datagrams: list[bytes], address: bytes) -> None:
        """Send datagrams with error handling and GSO fallback, if the fast path failed or cannot be used."""

def in_order(messages: list[Received], tokens: list[Received]) -> list[Received]:
    """Return the received frames in processing order: messages, then tokens, then JOINs.

    A JOIN would break up the ring before a token in the same batch was used. corosync drops such a JOIN; here
    it is handled last.
    """
