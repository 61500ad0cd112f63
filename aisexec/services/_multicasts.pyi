"""Compiled delivery of multicasts to local clients, straight from the frame to the event."""

from collections.abc import Callable, Sequence

from aisexec.totem.assembly import Sink
from aisexec_ipc._event_batch import Batches, EventBatch

class Multicasts(Sink):
    """Delivers ordinary CPG and EVS multicasts. Malformed ones are left to the engine, which reports them."""

    batch: EventBatch | None
    """The open batch of events. It must be reset to None when anything else is sent to a client."""
    watch: Callable[[int, bytes], object] | None
    """An observer that is called with the sender and the bytes of each message taken."""
    taken: int
    """The number of CPG multicasts delivered so far."""
    evs_receivers: Callable[[bytes], tuple[int, ...]] | None
    """Returns the EVS clients in any of the concatenated group names. None disables the EVS fast path."""
    send_parts: Callable[..., object] | None
    """Sends a long event as `Context.event_to_all` does. With None, its parts are copied into a batch."""

    def __init__(
        self,
        batches: Batches,
        receivers: Callable[[int, bytes], Sequence[int]],
    ) -> None:
        """`receivers` returns the clients that get a node's messages to a group, or raises AnomalyError."""

    def forget(self) -> None:
        """Drop the cached receivers, because groups or their members have changed."""
