"""Warns of leases that can expire while the store pauses after the loss of another node."""

from __future__ import annotations

import math
import warnings
from typing import Final

from aisexec_ipc import deadline
from aisexec_ipc.addresses import using_directory
from aisexec_ipc.state_keys import STORE_PAUSE_KEY
from libais import cmap
from libais.connection.kv_background import TICK
from libais.connection.kv_leases import RENEWALS_PER_TTL
from libais.connection.session import Session
from libais.errors import AccessError, CsException, NotExistError
from libais.kv import ShortLeaseWarning
from libais.limits import QUORUM_QUERY_TIMEOUT, SHORT_MESSAGE_SIZE

TTL_MIN: Final = 2
"""The store grants no shorter lease."""


def safe_ttl(pause: float) -> int:
    """Return the shortest ttl that outlasts a pause which begins just before a renewal is sent."""
    return math.ceil((pause + TICK) * RENEWALS_PER_TTL / (RENEWALS_PER_TTL - 1))


class _Map(cmap.Handle):
    _message_size = SHORT_MESSAGE_SIZE


class TtlCheck:
    """Asks the daemon once for the longest pause, and warns once of each ttl that is too short for it."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._pause: float | None = None
        """In seconds.  It is 0 if the daemon does not tell, and None until it has answered."""
        self._warned: set[int] = set()
        """It holds only numbers below the safe ttl."""

    def check(self, ttl: int) -> None:
        """Warn in the name of the caller's caller if a renewed lease of `ttl` seconds can be lost."""
        if self._pause is None:
            self._pause = self._ask()
        ttl = max(ttl, TTL_MIN)
        if self._pause and ttl < (safe := safe_ttl(self._pause)) and ttl not in self._warned:
            text = (
                f"a lease of {ttl} s can be lost when another node fails, because the store then pauses for"
                f" up to {self._pause:.1f} s: use a ttl of at least {safe} s"
            )
            warnings.warn(text, ShortLeaseWarning, stacklevel=3)
            self._warned.add(ttl)

    def _ask(self) -> float | None:
        limit = deadline.Deadline(QUORUM_QUERY_TIMEOUT)
        try:
            with using_directory(self._session.directory), limit, _Map(waiter=self._session.waiter) as keys:
                return keys.get_uint32(STORE_PAUSE_KEY) / 1000
        except (NotExistError, AccessError):
            return 0.0
        except CsException:
            return None
        except deadline.Expired as expired:
            if expired.deadline is not limit:
                raise
            return None
