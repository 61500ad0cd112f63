"""Read the health, AMF services, contended locks and non-empty queues that aisexec-top shows."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from itertools import groupby, islice
from typing import Final, NamedTuple, TypeVar

from aisexec_tools.common.health import ClusterHealth, read_health
from libais import amf_admin, lck, msg
from libais.errors import AccessError, LibraryError, NotSupportedError, TryAgainError, VersionError

EXAMINED_MAX: Final = 10_000
"""Maximum number of locks, and of queues, examined in one reading."""
SHOWN_MAX: Final = 50
"""Maximum number of lock names, and of queues, shown."""

H = TypeVar("H", lck.Handle, msg.Handle, amf_admin.Handle)


class ServiceSnapshot(NamedTuple):
    """A snapshot of locks, queues and AMF. A field is empty if its service is absent or has no data."""

    locks: tuple[lck.Taken, ...] = ()
    """Holders and waiters of every lock name that has a waiter."""
    queues: tuple[msg.Listed, ...] = ()
    """Non-empty queues, the one with the oldest message first."""
    services: tuple[amf_admin.Row, ...] = ()
    """All rows of AMF's entity list."""
    changes: tuple[amf_admin.Row, ...] = ()
    """AMF's event history, newest first."""


NOTHING: Final = ServiceSnapshot()


class Services:
    """Reads the lock, queue and AMF services, connecting to each only once its counters are non-zero."""

    def __init__(self, stack: ExitStack, count: Callable[[str], int]) -> None:
        """`stack` closes the handles opened here. `count` returns a statistic's value, or 0 if missing."""
        self._stack = stack
        self._count = count
        self._handles: dict[type, lck.Handle | msg.Handle | amf_admin.Handle | None] = {}

    def read(self) -> ServiceSnapshot:
        """Return a snapshot without `changes`. It is empty if a service answers TRY_AGAIN."""
        locks = self._open(lck.Handle) if self._count("stats.lck.waiting") else None
        queues = self._open(msg.Handle) if self._count("stats.msg.messages") else None
        amf = self._open(amf_admin.Handle) if self._count("stats.amf.services") else None
        try:
            return ServiceSnapshot(
                tuple(_contended(locks.taken())) if locks else (),
                tuple(_filled(queues.queues())) if queues else (),
                tuple(amf.entities()) if amf else (),
            )
        except TryAgainError:
            return NOTHING

    def history(self) -> tuple[amf_admin.Row, ...]:
        """Return AMF's event history, which is empty if AMF answers TRY_AGAIN."""
        amf = self._open(amf_admin.Handle) if self._count("stats.amf.services") else None
        try:
            return tuple(amf.history()) if amf else ()
        except TryAgainError:
            return ()

    def health(self) -> ClusterHealth:
        """Return the health model's result. Raise HealthUnavailable."""
        # Without a lasting connection, read_health makes its own and says why that fails.
        return read_health(self._open(amf_admin.Handle))

    def _open(self, kind: type[H]) -> H | None:
        if kind not in self._handles:
            try:
                self._handles[kind] = self._stack.enter_context(kind(retry_for=0.0))
            except TryAgainError:
                return None
            except (AccessError, LibraryError, NotSupportedError, VersionError):
                self._handles[kind] = None
        handle = self._handles[kind]
        return handle if isinstance(handle, kind) else None


def _contended(taken: Iterator[lck.Taken]) -> Iterator[lck.Taken]:
    """Yield the holders and waiters of lock names that have at least one waiter."""
    shown = 0
    for _, group in groupby(islice(taken, EXAMINED_MAX), key=lambda lock: lock.name):
        locks = list(group)
        if any(lock.waits for lock in locks) and shown < SHOWN_MAX:
            shown += 1
            yield from locks[:SHOWN_MAX]


def _filled(queues: Iterator[msg.Listed]) -> list[msg.Listed]:
    filled = (queue for queue in islice(queues, EXAMINED_MAX) if queue.oldest is not None)
    return sorted(filled, key=lambda queue: queue.oldest or 0.0)[:SHOWN_MAX]
