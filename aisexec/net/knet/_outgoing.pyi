from aisexec.net.knet._seal import Seal

Batch = tuple[bytes, int]
"""A GSO batch: consecutive datagrams in one buffer, and the size of each (the last may be shorter)."""

class Outgoing:
    """Numbers this node's frames, fragments them into packets and seals the packets."""

    seq: int
    """The sequence number of the last frame, or 0 before the first."""
    count: int
    """The number of datagrams built so far."""
    size: int
    """The total size in bytes of the datagrams built so far."""

    def __init__(self, nodeid: int, cycle: int = 0) -> None:
        """`cycle` is the value of that header field until `seq` first wraps."""
    def batches(
        self, frames: list[bytes], target: int, payload: int, seal: Seal, compression: int = 0
    ) -> list[Batch]:
        """Return the datagrams for the frames as GSO batches, each of which fits in one system call.

        `target` is a nodeid, or 0 for all nodes. Each datagram carries at most `payload` bytes of a frame.
        `compression` is the model with which the frames were compressed; uncompressed frames get the target
        written into their Totem header, where receivers check it. Raise ValueError if a frame needs too many
        datagrams.
        """
