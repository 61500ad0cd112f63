"""The exceptions and value types of the lock service."""

from __future__ import annotations

from typing import NamedTuple

from aisexec_ipc.layouts.lck import LckMode
from libais.errors import ExistError, TimedOutError

Mode = LckMode


class LockedError(TimedOutError):
    """The lock did not become free within the timeout. Another owner holds it, or an absent node may."""

    advice = "`aisctl lock list` shows the holder"


class DeadlockError(ExistError):
    """The lock's holder is this thread, or waits directly or indirectly for a lock that this thread holds."""

    advice = (
        "release this thread's lock first, or acquire locks in the same order everywhere; "
        "acquire a lock that another thread will release in a thread of its own"
    )


class Taken(NamedTuple):
    """A lock that a program in the cluster holds or waits for, as listed by `Handle.taken`."""

    name: bytes
    node: int
    pid: int
    mode: Mode
    waits: bool
    left_behind: bool
    """True for an orphan lock, whose program has exited.  `Handle.purge` releases it."""
    since: float
    """When the lock was granted or requested, in seconds since the epoch by its node's clock."""
    number: int
