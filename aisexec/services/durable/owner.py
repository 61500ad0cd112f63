"""What a service has to have that keeps durable state."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import ClassVar, Protocol

from aisexec_ipc.layout import Buffer


class IncompleteError(Exception):
    """A journal was copied while something was on its way to this node; says what."""


class Owner(Protocol):
    """Of all keys with its prefix."""

    prefix: ClassVar[bytes]

    @property
    def wants(self) -> bool:
        """It has durable state, or is configured to have some."""

    @property
    def whole(self) -> bool:
        """Nothing of it is on its way here."""

    def load(self, entries: Mapping[bytes, Buffer]) -> None:
        """What the disk held when the node started."""

    def value_of(self, key: bytes) -> Buffer | None:
        """As it is now."""

    def compare(self) -> Iterator[None]:
        """Tell the journal all that differs from what it was told last, in steps."""

    def finish_batch(self) -> None:
        """Tell the journal what was put off since this was last called: a commit is about to end."""

    def waited(self, since: float) -> None:
        """Nobody could use durable state from then until now: retention has not run."""

    def went_on(self) -> None:
        """Durable state changes from here on, after a time in which it did not."""

    def stored(self) -> None:
        """More changes are there for good."""
