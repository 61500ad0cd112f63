"""What the nodes of a ring have agreed on about durable state: the same on all, as it follows from what is
delivered to all in the same order.  Pure.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from aisexec.services.durable.messages import Told
from aisexec.services.durable.succession import (
    NOBODY,
    Electorate,
    Number,
    Standing,
    Verdict,
    View,
    decide,
    in_era,
    is_known,
    is_stored,
    needs_renewal,
    renewed,
    succeeding,
)


class Saved(NamedTuple):
    """What is on a node's disk."""

    number: Number
    position: int
    """Changes of durable state."""
    whole: bool
    """All other state, too."""


@dataclass(slots=True)
class Agreement:
    """In one ring, from the moment on when all have told what they bring along."""

    ring_seq: int
    present: frozenset[int]
    told: dict[int, Told]
    """By the nodes that may hold durable state."""
    position: int
    """Changes in this cluster so far."""
    renew: Callable[[View, bool], None]
    """Called when there is another view, and whether there was none before."""
    mute: frozenset[int] = NOBODY
    """These have state of the cluster, too, and know of no durable one: their version is older, or no quorum
    provider is configured there."""
    sources: frozenset[int] = NOBODY
    awaited: frozenset[int] = NOBODY
    """Without these the others do not go on."""
    view: View | None = None
    """None: nothing durable changes."""
    known: bool = False
    """Nobody can go on without this view any more."""
    saved: dict[int, Saved] | None = None
    stored: int = 0
    """Up to this one, nobody can go on without the changes."""
    has_room: bool = False
    """There are enough disks that take something."""

    @property
    def wanted(self) -> bool:
        """There is something durable, or is to be."""
        return any(one.wanted or one.standing.view is not None for one in self.told.values())

    @property
    def quorate(self) -> bool:
        """Somebody has quorum."""
        return any(one.quorate for one in self.told.values())

    @property
    def waits(self) -> bool:
        """For nodes that may have something newer."""
        return self.wanted and self.quorate and self.view is None and not self.mute

    @property
    def _configured(self) -> frozenset[Electorate]:
        return frozenset(one.electorate for one in self.told.values())

    def judge(self) -> Verdict:
        """Of what has been told."""
        standings = {nodeid: one.standing for nodeid, one in self.told.items()}
        verdict = decide(standings, self.present, self._configured)
        if not verdict.may_go_on and self._forced:
            return Verdict(verdict.sources or _newest(self.told), NOBODY, may_go_on=True)
        return verdict

    @property
    def _forced(self) -> bool:
        """An operator has given up who is missing."""
        return any(one.forced for one in self.told.values())

    def hear_told(self, nodeid: int, told: Told) -> None:
        """A node has told something new; what it has of the state is known better here than it was there."""
        known = self.told.get(nodeid)
        if known is not None:
            standing = known.standing._replace(unbroken=told.standing.unbroken, off=told.standing.off)
            self.told[nodeid] = told._replace(standing=standing)
            self._look_at_disks()
            self.consider()

    def consider(self) -> None:
        """May they go on now, or must they stop?"""
        if self.view is not None:
            if not self.quorate:
                self._stop(self.view)
            elif self.known and needs_renewal(self.view, self._configured):
                self._begin(renewed(self.view, self.view.members, self._configured))
            return
        verdict = self.judge()
        self.awaited = verdict.awaited
        if not (self.quorate and self.wanted and verdict.may_go_on) or self.mute:
            return
        standings = {nodeid: one.standing for nodeid, one in self.told.items()}
        verdict = verdict._replace(sources=self.sources & verdict.sources or verdict.sources)
        self.position += 1
        view = succeeding(self._next_number(), standings, verdict, self._configured)
        if self._forced:
            view = view._replace(former=view.former & self.present)
            self.told = {nodeid: one._replace(forced=False) for nodeid, one in self.told.items()}
        self._begin(view)

    def _next_number(self) -> Number:
        told = self.told.values()
        known = [one.standing.view.number for one in told if one.standing.view is not None]
        number = Number(
            max([self.ring_seq, *(one.ring_seq for one in known)]),
            max([*(one.time for one in told), *(one.time + 1 for one in known)]),
        )
        return in_era(number, self.ring_seq, begins=self._forced) if all(one.eras for one in told) else number

    def _stop(self, view: View) -> None:
        for nodeid, one in self.told.items():
            if nodeid in view.members or nodeid in self.knowing:
                standing = Standing(view, nodeid in view.members, self.position, off=one.standing.off)
                self.told[nodeid] = one._replace(standing=standing)
        self.sources, self.view, self.known = view.members, None, False
        self._look_at_disks()

    def _begin(self, view: View) -> None:
        resumes, self.view, self.known = self.view is None, view, False
        self.saved = self.saved or {}
        self._look_at_disks()
        self.renew(view, resumes)

    def hear_saved(self, nodeid: int, saved: Saved) -> None:
        """A disk has got further."""
        view = self.view
        if view is None or self.saved is None or nodeid not in self.told:
            return
        before, self.saved[nodeid] = self.saved.get(nodeid), saved
        if self.known and before is not None and before[::2] == saved[::2]:
            if saved.position > self.stored:  # as mostly, only that is new
                self._count()
            return
        if not self.known:
            self.known = is_known(view, self.knowing, frozenset(self.told))
        if not self.known:
            return
        joined = {n for n, one in self.saved.items() if one.whole and one.number == view.number}
        if not joined <= view.members or needs_renewal(view, self._configured):
            self._begin(renewed(view, view.members | joined, self._configured))
            return
        self._count()

    @property
    def knowing(self) -> frozenset[int]:
        """Whose disks say that there is this view."""
        if self.view is None or self.saved is None:
            return NOBODY
        return frozenset(n for n, one in self.saved.items() if one.number == self.view.number)

    @property
    def members_know(self) -> bool:
        """All who have the state, but for those whose disks take nothing."""
        able = NOBODY if self.view is None else self.view.members - self._failing
        return bool(able) and able <= self.knowing

    @property
    def _failing(self) -> frozenset[int]:
        return frozenset(nodeid for nodeid, one in self.told.items() if one.failing)

    def _count(self) -> None:
        """How far has it been stored?"""
        assert self.view is not None
        assert self.saved is not None
        stored, having = self.stored, NOBODY
        ahead = [(at, nodeid) for nodeid, (_, at, whole) in self.saved.items() if whole and at > stored]
        for position, nodeid in sorted(ahead, reverse=True):
            having |= {nodeid}
            if is_stored(self.view, having):
                self.stored = position
                return

    def _look_at_disks(self) -> None:
        view = self.view
        self.has_room = view is not None and (
            view.is_first or is_stored(view, view.members & self.told.keys() - self._failing)
        )


def _newest(told: dict[int, Told]) -> frozenset[int]:
    """Who knows most, if nobody knows enough: all that there is left."""
    def rank(nodeid: int) -> tuple[bool, tuple[int, ...], int]:
        standing = told[nodeid].standing
        return standing.whole, standing.view.number if standing.view else (), standing.position

    best = max(map(rank, told))
    return frozenset(nodeid for nodeid in told if rank(nodeid) == best)
