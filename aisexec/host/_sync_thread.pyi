from aisexec.turn._environment import Environment

class SyncThread:
    """A thread that writes and syncs one journal commit at a time, at a priority just below the event loop's.

    When a write has finished, the thread sets `environment.journal_done` and signals the eventfd `done`. The
    caller then calls finish().
    """

    busy: bool

    def __init__(self, done: int, environment: Environment) -> None: ...
    def start(self, file: int, offset: int, data: bytes, confirmation: bytes) -> None:
        """Start writing and syncing `data`, and then writing `confirmation` after it."""

    def finish(self) -> int:
        """Acknowledge the finished write. Return 0, or its errno."""

    def close(self) -> None:
        """Stop the thread. A thread that is still writing ends with the process."""
