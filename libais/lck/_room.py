"""Lets a request wait at the limit of open names, if its caller holds no other lock.

A holder must not wait, because the room that it needs may be taken by holders that wait for it.  Only the
daemon knows the limits, and other programs can make room, so the waiting requests ask again.  They take
turns, and one that is refused keeps the turn for a pause.  Any number of them thus cost as much as one.
"""

from __future__ import annotations

import math
import time
from typing import Final

from aisexec_ipc import deadline
from libais._common.held_locks import held_locks
from libais._common.sa_types import decode
from libais.errors import NoResourcesError, TimedOutError
from libais.lck._codec import LOCK_CALL
from libais.lck._locks import Lock

NO_ROOM: Final = "too many lock names are open (limits: lck.opens and lck.resources)"

ROOM_PAUSE: Final = 0.02
"""The seconds between a refusal and the next request's turn."""

QUIET_WAIT: Final = 2.0
"""The seconds of nothing but refusals after which the library logs why the requests wait."""

SLEEP_MAX: Final = 3600.0
"""The seconds for which a caller without a timeout sleeps at a time."""


class NoRoomError(NoResourcesError):
    """The daemon opens no further resource, although the handle has closed its idle ones."""


class NoRoomInTimeError(NoResourcesError, TimedOutError):
    """A request has waited for room until its timeout.  It is no LockedError, since the lock may be free."""

    advice = NO_ROOM


class Shortage:
    """Explains a handle's wait for room, which never ends in a program that leaks its locks."""

    def __init__(self) -> None:
        self._refused_at = -math.inf
        self._explains_at = math.inf

    def note_room(self) -> None:
        """Record that a waiting request has found room."""
        self._refused_at = -math.inf

    def note_refusal(self, lock: Lock) -> None:
        """Record that a waiting request has found no room, and log a lasting shortage once."""
        now = time.monotonic()
        if now - self._refused_at > QUIET_WAIT:
            self._explains_at = now + QUIET_WAIT
        self._refused_at = now
        if now >= self._explains_at:
            import logging  # imported late, because it slows down short commands

            self._explains_at = math.inf
            text = "lock %r waits for another lock's release: %s, and this connection holds %d locks"
            logging.getLogger("libais").warning(text, decode(lock.name), NO_ROOM, len(lock._handle._held()))


def time_for_room(lock: Lock, end: float | None) -> float:
    """Return the seconds for which a refused request may now sleep.  Raise its error if it must not wait.

    Ask before each turn, because an owner with several requests can become a holder while they wait.
    """
    what = f"{LOCK_CALL}: cannot lock {decode(lock.name)!r}"
    if held_locks.of_caller() or held_locks.is_holder(lock._owner):
        raise NoResourcesError(what, advice=f"{NO_ROOM}, and a caller that holds a lock cannot wait for room")
    left = math.inf if end is None else end - time.monotonic()
    if left <= 0:
        raise NoRoomInTimeError(what)
    return min(left, deadline.seconds_left(), SLEEP_MAX)
