from collections.abc import Callable, Sequence

from aisexec.totem._state import CoreState
from aisexec_ipc.layout import Buffer

class Packer:
    """The staging buffer in which a sender packs messages into packets.

    `enqueue` receives each finished packet and its guarantee; if it is a core, packets go to its send queue.
    `net_mtu` is the maximum packet size; outside NET_MTU_MIN to NET_MTU_MAX it raises ValueError. Compiled
    code adds messages without creating objects (`add_vector` in _packing.pxd).
    """

    def __init__(self, net_mtu: int, enqueue: Callable[[bytes, int], object] | CoreState) -> None: ...
    tentative: bool
    """True if the last staged message may still be cancelled, so it does not request a held token yet."""

    @property
    def staged(self) -> bool:
        """True if the buffer holds data that waits for the token or for more messages."""

    @property
    def firm(self) -> bool:
        """True if the buffer holds data and the last message is not tentative."""

    def may_cancel(self) -> bool:
        """Return whether the last message is tentative, or a message was cancelled since the last call."""

    def add(self, parts: Sequence[Buffer], guarantee: int) -> None:
        """Stage one message. Part boundaries affect packing, because corosync never splits a part that fits.

        Each part is bytes or a view of bytes. A packet for a core is a `Queued`, which may refer to the last
        long part instead of copying it. Raise ValueError for more than PARTS_MAX parts.
        """

    def cancel(self, message: bytes) -> bool:
        """Remove `message` from the buffer. Return False unless it was staged last and is unfragmented."""

    def flush(self) -> None:
        """Enqueue the staged data as a packet, so that it is sent with the next token."""

NET_MTU_MIN: int
NET_MTU_MAX: int
PARTS_MAX: int
