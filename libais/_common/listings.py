"""Reads a list page by page. The daemon keeps the place of each listing, under a number from this module."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import count
from typing import TypeVar

from aisexec_ipc._cleanup import Finally
from aisexec_ipc.layouts.calls import LISTING, Listing

T = TypeVar("T")


class Listings:
    """The listings of one handle. Any number of threads may use it."""

    def __init__(self) -> None:
        self._new = count(1)
        self._unused: list[int] = []
        """Numbers are used again, which lets the daemon forget a listing that was not read to its end."""

    def read(self, page: Callable[[int, bytes], Sequence[T]]) -> Iterator[T]:
        """Yield the entries of all pages. `page` gets their count so far, and the packed Listing."""
        try:
            number = self._unused.pop()
        except IndexError:
            number = next(self._new)
        # An abandoned generator would swallow a KeyboardInterrupt in a `finally` block.
        with Finally(self._unused.append, number):
            skip = 0
            while entries := page(skip, LISTING.pack(Listing(number))):
                yield from entries
                skip += len(entries)
