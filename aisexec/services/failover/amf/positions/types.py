"""What the modules of all databases have in common."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Enum, auto
from typing import Final

from aisexec.services.base.programs import Command
from aisexec_ipc.layout import U64
from aisexec_ipc.structure import NamedTuple

POSITION_MAX: Final = 1000
"""The most characters in a position. A longer one counts as unknown."""

DETAIL_MAX: Final = 200
"""The most characters in each other text of a `ServerState`."""

END: Final = "end-of-answer"
"""The last word of a query's output, so that one client can answer many queries."""


class Order(Enum):
    """How one position relates to another."""

    EQUAL = auto()
    AHEAD = auto()
    """It has all that the other has, and more."""
    BEHIND = auto()
    DIVERGED = auto()
    """Each has something that the other lacks."""
    INCOMPARABLE = auto()
    """The positions do not show it."""

    @property
    def has_all(self) -> bool:
        """True if the first position is known to have all that the second has."""
        return self in (Order.EQUAL, Order.AHEAD)


class ServerState(NamedTuple):
    """A server's answer to one query. The positions are at least as new as the other fields."""

    received: str = ""
    """It is never behind `applied`, and is the same text once the server has applied everything."""
    applied: str = ""
    run: str = ""
    """A text that stays the same until the server restarts."""
    is_writable: bool = False
    source: str = ""
    """The host from which the server is set to replicate, even if the link is down."""
    is_following: bool = False
    """True if the link to `source` is up. A server takes about a minute to notice that packets are lost."""
    link_error: str = ""
    is_applying: bool = False
    """True if the server is set to replicate, and applies what it receives."""
    error: str = ""
    """Why the server has stopped applying, if it says so."""
    is_semi_sync: bool = False
    """True if a primary is set to wait for a replica before it acknowledges a write."""
    is_waiting: bool = False
    """True if it does so now."""
    unwaited: U64 = 0
    """Counts the writes that it has acknowledged without waiting. An operator can reset the count."""
    is_durable: bool = True
    """False if a crash of all servers would lose writes that this one has acknowledged as a primary."""


class Database(NamedTuple):
    """The functions and traits of one database."""

    agent: str
    compare: Callable[[str, str], Order]
    """Returns how the first position relates to the second. A malformed one is INCOMPARABLE."""
    distance: Callable[[str, str], int | None]
    """Returns how much the first position lacks of the second, or None if the positions do not show it."""
    distance_unit: str
    """It is empty if the distance is only an estimate."""
    command: Callable[[Mapping[str, str]], Command]
    """Returns the query for an agent with these variables."""
    parse: Callable[[str], ServerState]
    """Reads the output of the query. Raises ValueError, with a text for the operator."""
    other_login: Callable[[Mapping[str, str]], Command] | None = None
    """Returns a costlier form of the query, for an account that the first form cannot use."""
    is_login_refused: Callable[[str], bool] = lambda output: False
    """Returns True if the output of a failed query calls for the other form."""
    is_busy: Callable[[str], bool] = lambda output: False
    """Returns True if the output of a query or of a check shows that the server turns clients away."""


def order_of(*, has_all: bool | None, other_has_all: bool | None) -> Order:
    """Return the order of two positions from whether each has all of the other. None means unknown."""
    if has_all is None or other_has_all is None:
        return Order.INCOMPARABLE
    if has_all:
        return Order.EQUAL if other_has_all else Order.AHEAD
    return Order.BEHIND if other_has_all else Order.DIVERGED


def by_distance(distance: Callable[[str, str], int | None], position: str, other: str) -> Order:
    """Return the order of two positions from how much each lacks of the other."""
    lacks, other_lacks = distance(position, other), distance(other, position)
    if lacks is None or other_lacks is None:
        return Order.INCOMPARABLE
    return order_of(has_all=not lacks, other_has_all=not other_lacks)


def detail(text: str) -> str:
    """Return a server's text in a form that fits into a message and into one line of the status."""
    return "".join(char if " " <= char <= "~" else "?" for char in text[:DETAIL_MAX])
