"""The locks that a connection has been granted."""

from __future__ import annotations

import contextlib
import select

from aisexec_ipc import deadline
from libais import lck
from libais._common.closing import Closing
from libais._common.sa_types import Name, decode
from libais._common.threads import threaded
from libais._common.timeouts import Countdown
from libais.connection.session import Session
from libais.errors import CsException, NotExistError, with_builtin
from libais.limits import ANSWER_MARGIN


class LockLostError(NotExistError):
    """Another program may hold the lock."""

    advice = "stop using what the lock protects, then acquire it again"


class Lock(Closing):
    """A granted lock.  It is never acquired again automatically, because others may hold it in between."""

    def __init__(self, session: Session, lock: lck.Lock) -> None:
        self.name = decode(lock.name)
        self.number = lock.number
        """The fencing token.  It is higher than that of every lock granted earlier, on any node."""
        self._session = session
        self._lock = lock

    @property
    def lost(self) -> bool:
        """True if another program may now hold the lock, or if the daemon has exited."""
        return self._lock.lost

    def check(self) -> None:
        """Raise LockLostError if the lock is lost or has been released."""
        if self._has_ended():
            raise with_builtin(LockLostError(f"lock {self.name!r} is no longer held"))

    def _has_ended(self) -> bool:
        return self._lock.released or self.lost

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lock is lost or released, and return True.  Return False after `timeout` seconds."""
        countdown = Countdown(timeout)
        while not self._has_ended():
            left = countdown.left
            if left == 0:
                return False
            pause = deadline.CHECK_INTERVAL if left is None else min(left, deadline.CHECK_INTERVAL)
            with contextlib.suppress(CsException):  # the handle is closed, so the lock is lost
                deadline.poll(self._session.waiter, self._lock.fileno(), select.POLLIN, pause)
        return True

    await_lost = threaded(wait_lost)

    def close(self) -> None:
        """Release the lock.  If the daemon hangs, this returns, and the release follows when it resumes."""
        with contextlib.suppress(deadline.Expired), deadline.Deadline(ANSWER_MARGIN):
            self._lock.release()

    release = close
    arelease = Closing.aclose

    def __repr__(self) -> str:
        return f"<libais lock {self.name!r} {'ended' if self._has_ended() else self.number}>"


class Leadership(Lock):
    """The lock that a leader holds."""

    _lock: lck.Leadership

    def say(self, value: Name, timeout: float | None = None) -> None:
        """Publish a new value, which `who_leads` then returns.  Raises LockLostError."""

        def publish(_: lck.Handle) -> None:
            self.check()
            self._lock.say(value)

        self._session.locks.call(f"leader {self.name!r}", publish, timeout)

    asay = threaded(say)
