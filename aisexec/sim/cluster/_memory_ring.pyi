from collections.abc import Callable

from aisexec_ipc._ring import Ring

class MemoryRing(Ring):
    """A ring between an executive and a simulated program, in the memory of one process.

    What is read is the very object that was written.
    """

    flow_level: int
    unread: int
    """Bytes that are as good as not read: there is no room for others in their place."""

    def __init__(self, size: int, written: Callable[[], object] | None = None) -> None:
        """written: called when there is something new, at once."""
    def clear(self) -> None:
        """Throw away what nobody has read."""
