Received = tuple[bytes, str]
"""A frame and its sender's address as text, for logs."""

class FrameCounts:
    """The counters of `base.NetStats` that every batch of frames updates."""

    received_frames: int
    received_bytes: int
    sent_frames: int
    sent_bytes: int
    continuous_send_failures: int

class FrameTransport:
    """The transport methods that a turn calls for each batch of frames. Compiled callers call them in C."""

    own_frames: list[Received]
    """The frames that this node has sent to itself and not yet received."""
    descriptor: int
    """A descriptor that is readable when frames have arrived, or -1 if there is none."""

    def receive(self, until_token: bool = False, wait: bool = False) -> list[Received]:
        """Return the frames that have arrived, in the order in which the core must handle them.

        `until_token` stops reading at a token: usually nothing follows it, and checking would cost a system
        call. `wait` blocks for the first frame for at most net.limits.TURN_WAIT.
        """
    def take_own(self) -> list[Received]:
        """Return and clear the frames that this node has sent to itself."""
    def broadcast(self, frames: list[bytes]) -> None:
        """Send the frames to all other nodes."""
    def unicast(self, nodeid: int, frames: list[bytes]) -> None:
        """Send the frames to one node. Frames to this node come back from take_own() or a later receive()."""
    def broadcast_and_pass(self, frames: list[bytes], nodeid: int, token: bytes) -> None:
        """Send `frames` to all other nodes, then the token to `nodeid`, which may be this node."""
