"""Keeps a client's place in a list between two pages, so that a change hides no entry that stays.

A count of entries cannot mark that place, because it shifts whenever an earlier entry is removed.

Each request has the number of entries read so far, followed by a `Listing`. That is a number which the
library chooses, and reuses when an iteration ends or is abandoned. A request without one has the number 0.
For locks, queues and groups, the place is the names that existed at the first page and have not had their
turn. For messages it is a position in each priority, because messages only move to later positions. After a
merge, the priority is read again.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Hashable, Iterator
from itertools import islice
from typing import Any, Final, TypeVar

from aisexec_ipc.structure import NamedTuple

T = TypeVar("T")

LISTINGS_MAX: Final = 1024
"""Maximum number of lists that one connection reads at the same time."""


class Page(NamedTuple):
    """A client's request for the next page of a list."""

    listing: int
    """The client's number for this listing, at most LISTINGS_MAX; 0 from an older library."""
    subject: Hashable
    """Identifies the list."""
    skip: int
    """The entries that the client has. 0 begins a listing, and ends the last one of that number."""
    count_max: int
    bytes_max: float = math.inf
    """No further entry is added to a page once it has this many bytes."""


class Listings:
    """The unfinished listings of one connection."""

    def __init__(self) -> None:
        self._unfinished: dict[int, tuple[Page, Iterator[Any]]] = {}
        """For each listing, the request that continues it, and its remaining entries."""

    def read(self, page: Page, entries: Callable[[], Iterator[T]], pack: Callable[[T], bytes]) -> list[bytes]:
        """Return the packed entries of a page. An empty page ends the listing.

        `entries` begins a listing. Its iterator must bear any change of the list between two entries.
        """
        assert page.listing <= LISTINGS_MAX
        expected, rest = self._unfinished.pop(page.listing, (None, iter(())))
        if page != expected:  # `skip` is above 0 only if an older library reads two lists at the same time
            rest = islice(entries(), page.skip, None)
        packed: list[bytes] = []
        size = 0
        for entry in islice(rest, page.count_max):
            packed.append(pack(entry))
            size += len(packed[-1])
            if size >= page.bytes_max:
                break
        if packed:
            self._unfinished[page.listing] = page._replace(skip=page.skip + len(packed)), rest
        return packed
