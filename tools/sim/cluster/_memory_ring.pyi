from collections.abc import Callable

from aisexec_ipc._ring import Ring

class MemoryRing(Ring):
    """An in-memory replacement for the shared-memory ring between a daemon and a client.

    A read returns the same object that was written.
    """

    flow_level: int
    unread: int
    """Bytes that were read but still occupy space, to simulate a client that is busy in a callback."""

    def __init__(self, size: int, written: Callable[[], object] | None = None) -> None:
        """Create a ring of `size` bytes. `written` is called synchronously after each write."""
    def clear(self) -> None:
        """Discard all unread data."""
