"""The interface that a service implements in order to keep durable state."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import ClassVar, Protocol

from aisexec_ipc.layout import Buffer


class IncompleteError(Exception):
    """A journal lacks data, because it was compacted during a state transfer. The message names the data."""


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
        """Write every difference between the service's state and the journal, yielding between steps."""

    def finish_batch(self) -> None:
        """Write the entries that are deferred to the end of a batch, because a commit is about to be built.
        """

    def pause_retention(self, since: float) -> None:
        """Exclude the time from `since` until now from retention timers: durable state was unavailable."""

    def on_resumed(self) -> None:
        """Called when durable state becomes writable after it was unavailable."""

    def on_committed(self) -> None:
        """Called when more changes have been committed."""
