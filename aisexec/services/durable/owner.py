"""The interface that a service implements in order to keep durable state."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from typing import ClassVar, Final, Protocol, TypeAlias

from aisexec.journal.joined import Content
from aisexec.journal.limits import RECORDS_PER_SLICE
from aisexec.journal.recovery import Value

SLICE_BYTES: Final = 4 * 1024 * 1024

Install: TypeAlias = Callable[[], None]
"""Makes a loaded state the owner's durable state, in one short step."""
Loading: TypeAlias = Generator[None, None, Install]


class IncompleteError(Exception):
    """A journal lacks some data, because a release before 1.7.0 compacted it during a state transfer.

    The exception's text names the missing data.
    """


class Slices:
    """Divides the loading of entries into slices of a few milliseconds."""

    def __init__(self) -> None:
        self._bytes = 0

    def is_over(self, size: int) -> bool:
        """Count an entry of this size. Return True if it ends a slice."""
        self._bytes += size + SLICE_BYTES // RECORDS_PER_SLICE
        if self._bytes < SLICE_BYTES:
            return False
        self._bytes = 0
        return True


class Owner(Protocol):
    """A service with durable state. It owns all journal keys that start with its prefix."""

    prefix: ClassVar[bytes]
    merges: ClassVar[bool]
    """True if the service merges its durable state with volatile state when it synchronises."""
    counted: ClassVar[str]
    """What `count` counts: "keys", "checkpoints" or "messages"."""

    @property
    def count(self) -> int:
        """The size of the durable state in memory, as it is shown to operators."""

    @property
    def needs_journal(self) -> bool:
        """True if the service has durable state or is configured to have some."""

    @property
    def is_complete(self) -> bool:
        """True if no durable state of the service is still being transferred to this node."""

    def load(self, entries: dict[bytes, Value]) -> Loading:
        """Build the state in these entries beside the present one, in short steps. Raises IncompleteError.

        The owner removes each entry that it has converted, so that no value is in memory twice. The result
        is called, if at all, before the service's first ring or at the start of a sync. It replaces the
        service's durable state, and keeps its volatile state.
        """

    def value_of(self, key: bytes) -> Content | None:
        """Return the current value of a journal key, or None if the key does not exist."""

    def compare(self) -> Iterator[None]:
        """Bring the journal up to date with the service's state in memory.

        A step handles a few hundred entries. The state may change between two steps, and the writer may
        abandon the comparison there. The writes reach the disk as one transaction.
        """

    def finish_batch(self) -> None:
        """Write any deferred journal entries. Called just before a journal commit is built."""

    def pause_retention(self, since: float) -> None:
        """Extend the retention timers by the time for which durable state was unavailable, from `since`."""

    def on_resumed(self) -> None:
        """Called when durable state becomes writable after it was unavailable."""

    def on_committed(self) -> None:
        """Called when more changes have been committed."""

    def on_commit_overdue(self) -> None:
        """Answer the changes that wait for a commit with TIMEOUT, because too few disks work."""
