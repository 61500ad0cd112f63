"""The message of the alert service, and its entries."""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import EventKind
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 24


class Event(NamedTuple):
    """Something that operators are alerted to."""

    id: str
    """The same on every node that notices this change, so that a receiver can drop a repeat."""
    kind: EventKind
    time: int
    """Nanoseconds since 1970, by the clock of the node that noticed the change."""
    text: str
    """One line of printable characters."""
    service: str = ""
    node: str = ""
    nodeid: int = 0


class Reported(NamedTuple):
    """The state of a subject that operators have been told last. Of two entries, the greater one wins."""

    subject: str
    version: int
    """The time of the report. It is negated for a first, silent one, so that the oldest of those wins."""
    state: str


class Pending(NamedTuple):
    """An event that has yet to be delivered to these destinations."""

    event: Event
    destinations: tuple[str, ...]
    is_claimed: bool
    """True if the sender of the message is delivering it."""


class Finished(NamedTuple):
    """A delivery that has succeeded or failed, and is not taken over."""

    event: str
    destination: str
    is_delivered: bool


class Complete(NamedTuple):
    """The sender has sent all that it knew when this ring formed."""

    ring_seq: int


Entry = Reported | Pending | Finished | Complete
"""A message is a list of entries. Applying an entry twice changes nothing."""
