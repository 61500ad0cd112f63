"""Numbers the threads, greenlets and tasks that own locks, so that the daemon can detect deadlocks.

A task's lock request or release can hold up the event loop for about 2 ms.
"""

from __future__ import annotations

import itertools
import os
import sys
import threading
import weakref
from typing import Any, Final

from aisexec_ipc.waiting import GeventWaiter, Waiter
from libais._common.lazy_asyncio import running_task

_threads = itertools.count(1)


class _Thread(threading.local):
    """Gives each thread a unique number.  The system's thread ids are unsuitable, because they are reused."""

    def __init__(self) -> None:
        self.number = next(_threads)


_thread = _Thread()
_tasks: weakref.WeakKeyDictionary[object, int] = weakref.WeakKeyDictionary()
_MAIN_GREENLET: Final = next(_threads)
"""The owner id of the greenlet that runs the finalizers at exit."""


def current_owner(waiter: Waiter) -> int:
    """Return the owner id of the current asyncio task, greenlet or thread, which deadlock detection uses."""
    task: Any = running_task()
    if task is None and isinstance(waiter, GeventWaiter):
        if sys.is_finalizing():  # imports and `getcurrent` no longer work
            return _MAIN_GREENLET
        from gevent import getcurrent

        # `_thread` cannot tell greenlets apart if gevent patches the process after this import, or never.
        task = getcurrent()
        if task.parent is None and task not in _tasks and threading.get_native_id() == os.getpid():
            _tasks[task] = _MAIN_GREENLET
    return _thread.number if task is None else _tasks.setdefault(task, next(_threads))
