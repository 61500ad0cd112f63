"""The interface that a service implements in order to keep durable state."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import ClassVar, Protocol

from aisexec_ipc.layout import Buffer


class IncompleteError(Exception):
    """A journal lacks some data, because it was compacted during a state transfer.

    The exception's text names the missing data.
    """


class Owner(Protocol):
    """A service with durable state. It owns all journal keys that start with its prefix."""

    prefix: ClassVar[bytes]

    @property
    def needs_journal(self) -> bool:
        """True if the service has durable state or is configured to have some."""

    @property
    def is_complete(self) -> bool:
        """True if no durable state of the service is still being transferred to this node."""

    def load(self, entries: Mapping[bytes, Buffer]) -> None:
        """Restore the service's state from its journal entries at start-up."""

    def value_of(self, key: bytes) -> Buffer | None:
        """Return the current value of a journal key, or None if the key does not exist."""

    def compare(self) -> Iterator[None]:
        """Bring the journal up to date with the service's state in memory, yielding between steps."""

    def finish_batch(self) -> None:
        """Write any deferred journal entries. Called just before a journal commit is built."""

    def pause_retention(self, since: float) -> None:
        """Extend the retention timers by the time for which durable state was unavailable, from `since`."""

    def on_resumed(self) -> None:
        """Called when durable state becomes writable after it was unavailable."""

    def on_committed(self) -> None:
        """Called when more changes have been committed."""
