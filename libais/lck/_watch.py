"""A descriptor that stays readable after another caller has read the notice of a lost lock."""

from __future__ import annotations

import os
import select
import sys
import weakref
from typing import Final

READER_DELAY: Final = 0.02
"""The seconds for which a lock request leaves its notice to a thread that watches the handle's events."""


class Watch:
    """Readable while a connection's socket is, and for good after `set`.  It closes when it is collected."""

    def __init__(self, socket: int) -> None:
        # gevent's monkey patching removes epoll from the module.
        epoll = getattr(select, "epoll", None)
        self._epoll = (epoll or sys.modules["gevent.monkey"].get_original("select", "epoll"))()
        self._flag = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        self._closing = weakref.finalize(self, os.close, self._flag)
        self._closing.atexit = False
        self.is_set = False
        self._pid = os.getpid()
        for descriptor in socket, self._flag:
            self._epoll.register(descriptor, select.EPOLLIN)

    def fileno(self) -> int:
        """Return the descriptor for select or poll."""
        return int(self._epoll.fileno())

    def set(self) -> None:
        """Make the descriptor readable.  A forked child does not, because it shares it with its parent."""
        self.is_set = True
        if os.getpid() == self._pid and self._closing.alive:  # a postponed call can outlast the collection
            os.eventfd_write(self._flag, 1)
