"""A queue for events that do not fit into a client's ring, stored contiguously in blocks of memory.

A lagging client gets most of its events from here, and a Python object per event would dominate their cost.
"""

from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc._ring import Ring
from aisexec_ipc.layout import Buffer

class EventQueue:
    """A first-in, first-out queue of events."""

    def __len__(self) -> int:
        """Return the number of queued events."""

    def append(self, *parts: Buffer) -> None:
        """Append the parts as one event."""

    def extend(self, batch: EventBatch, first: int, last: int) -> None:
        """Append the batch's events first..last-1."""

    def write(self, ring: Ring) -> tuple[int, int]:
        """Move events from the queue to the ring until it is full, and return their number and total size.

        Raises RingError, after which the queue must not be used.
        """

    def clear(self) -> None: ...
