"""Events that wait for room in a client's ring, copied one behind the other into blocks of memory.

A client that lags behind gets most of its events from here: an object for each would cost more than the rest
of their way.
"""

from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc._ring import Ring

class EventQueue:
    """First in, first out."""

    def __len__(self) -> int:
        """Events."""

    def append(self, event: bytes) -> None: ...
    def extend(self, batch: EventBatch, first: int, last: int) -> None:
        """The events first..last-1 of a batch."""

    def write(self, ring: Ring) -> tuple[int, int]:
        """Write from the front as long as there is room in the ring; how many, and their bytes.

        Raises RingError, after which the queue is not to be used.
        """

    def clear(self) -> None: ...
