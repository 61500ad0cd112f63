"""A contiguous buffer for the events of one turn, until they are written to the clients' rings.

Compiled services append to it, and `Ring.write_batch` reads from it, without a Python object per event.
"""

class EventBatch:
    """A growing sequence of events, each with its receivers.  The producer must bound its size."""

    def add(self, receivers: tuple[int, ...], event: bytes) -> None:
        """Append an event for the clients with these ids."""

    def __len__(self) -> int:
        """Return the number of events."""

    @property
    def size(self) -> int:
        """The total size of the events in bytes."""

    def event(self, index: int) -> bytes:
        """Return the event at `index`.  Raises IndexError."""

    def size_of(self, first: int, last: int) -> int:
        """Return the total size of the events first..last-1.  Raises IndexError."""

    def runs(self) -> list[tuple[tuple[int, ...], int, int]]:
        """Return (receivers, first, last + 1) for each run of consecutive events with the same receivers."""

class Batches:
    """The interface through which compiled services obtain the current event batch."""

    def open_batch(self) -> EventBatch:
        """Return the open batch.  Any other output to clients closes it, which preserves the order."""
