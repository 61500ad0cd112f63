"""Finds the broken links between nodes, for the statistics and the log.

A broken link has a direction: a sender, and a receiver that does not get its frames. The data comes from the
JOINs of a probe round (probe_round.py), in which each node lists the nodes that it receives from directly.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from aisexec.totem.limits import (
    BROKEN_PAIR_LOG_INTERVAL,
    BROKEN_PAIRS_FOUND_MAX,
    BROKEN_PAIRS_LOGGED,
    BROKEN_PAIRS_MAX,
)
from aisexec.totem.stats import Stats

Direction = tuple[int, int]
"""One direction of a link, as (sender, receiver)."""


class LinkStates(NamedTuple):
    """The link states that one probe round has found."""

    broken: list[Direction]
    works: frozenset[Direction]
    """The directions that are known to work. Directions in neither field were not tested."""


def compare(rows: Mapping[int, Collection[int]], unanswered: Iterable[Direction]) -> LinkStates:
    """Derive link states from `rows`, which maps each node to the nodes that it receives from.

    `unanswered` lists directions known to be broken because a node sends but never answers. A node that no
    other node receives from is unknown to all of them, so it is not reported.
    """
    talking = set(rows).union(*rows.values())
    works = frozenset((sender, receiver) for receiver, row in rows.items() for sender in row)
    silent = {(sender, receiver) for receiver in rows for sender in talking if sender != receiver}
    broken = sorted((silent - works).union(unanswered))
    return LinkStates(broken[:BROKEN_PAIRS_FOUND_MAX], works)


class BrokenLinks:
    """Tracks which links are broken and which of them have been logged."""

    def __init__(self, stats: Stats) -> None:
        self._stats = stats
        self._logged: dict[Direction, float] = {}
        self._before: frozenset[Direction] = frozenset()
        """The broken directions of the last probe round. One round alone may only show a slow node."""

    def report(self, link_states: LinkStates, now: float) -> str | None:
        """Update the statistics. Return a description of the broken links not logged recently, or None."""
        found = [way for way in link_states.broken if way in self._before]
        self._before = frozenset(link_states.broken)
        new = [
            way for way in found if now - self._logged.get(way, float("-inf")) >= BROKEN_PAIR_LOG_INTERVAL
        ]
        self._stats.broken_pairs_seen += sum(way not in self._stats.broken_pairs for way in found)
        self._stats.broken_pairs = tuple(found[:BROKEN_PAIRS_MAX])
        if not new:
            return None
        for way in list(self._logged):
            if way not in found:
                del self._logged[way]  # so that it is logged if it breaks again
        self._logged.update((way, now) for way in new)
        return _text(new, found, link_states.works)

    @property
    def any_broken(self) -> bool:
        """True if the last probe round found a broken link."""
        return bool(self._before)

    def forget(self) -> bool:
        """Forget all broken links. Return True if the statistics listed any."""
        was = bool(self._stats.broken_pairs)
        self._stats.broken_pairs = ()
        self._before = frozenset()
        self._logged.clear()
        return was


def _text(new: list[Direction], broken: Collection[Direction], works: Collection[Direction]) -> str:
    sentences: list[str] = []
    seen: set[Direction] = set()
    for way in new:
        if way in seen:
            continue
        sender, receiver = way
        back = (receiver, sender)
        seen |= {way, back}
        if back in broken:
            sentences.append(f"nodes {sender} and {receiver} cannot reach each other")
        elif back in works:
            sentences.append(f"node {sender} cannot reach node {receiver} (the reverse direction works)")
        else:
            sentences.append(f"node {sender} cannot reach node {receiver}")
    text = "; ".join(sentences[:BROKEN_PAIRS_LOGGED])
    if len(sentences) > BROKEN_PAIRS_LOGGED:
        text += f"; and {len(sentences) - BROKEN_PAIRS_LOGGED} more"
    return text
