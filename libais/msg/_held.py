"""The jobs that a program has got from a work queue and has not settled.  This module does no I/O."""

from __future__ import annotations

import gc
import math
import sys
import threading
import weakref
from collections.abc import Iterable
from typing import Any, Final

from aisexec_ipc._anchor import Anchor
from aisexec_ipc.layouts.msg_work import backoff_after
from aisexec_ipc.waiting import GeventWaiter, Waiter
from libais import limits
from libais._common.lazy_asyncio import running_task

STALL_TIME: Final = 30.0
"""Seconds for which a worker waits for its own jobs, before the oldest stops counting towards `prefetch`."""

Owner = weakref.ref[Any]
"""A thread, greenlet or task.  The reference is weak, because a task's result can be a job."""


class _Thread(threading.local):
    def __init__(self) -> None:
        self.anchor = Anchor()  # it ends with the thread
        self.owner: Owner = weakref.ref(self.anchor)


_thread: Final = _Thread()


def calling_owner(waiter: Waiter) -> Owner:
    """Return the current asyncio task, greenlet or thread."""
    task: Any = running_task()
    if task is None and isinstance(waiter, GeventWaiter):
        task = sys.modules["gevent"].getcurrent()
    return _thread.owner if task is None else weakref.ref(task)


def _has_ended(owner: Owner) -> bool:
    task = owner()
    if task is None:
        return True
    return bool(task.done() if hasattr(task, "done") else getattr(task, "dead", False))


class HeldJob(weakref.ref[Anchor]):
    """A weak reference to a job's anchor.  It is dead once the program can no longer settle the job."""

    owner: Owner
    """The caller of the `get` that has returned the job."""
    stalled_at = math.inf
    """The time at which the owner first waited for another job, or was found to have ended."""
    is_counted = True
    """False once the job no longer counts towards `prefetch`."""
    has_limit: bool | None = None
    """Whether the job times out outside `keep`.  None leaves that to the queue's `ack_timeout`."""
    deliveries = 1
    waited = 0.0
    """The seconds for which the owner has waited for further jobs, with no sign that this one runs."""
    noted_at = -math.inf
    """The time up to which `waited` is complete."""

    def belongs_to(self, caller: Owner) -> bool:
        """Any caller inherits the jobs of an ended owner, such as the task of an `asyncio.wait_for`."""
        return self.owner is caller or _has_ended(self.owner)

    def add_wait(self, began: float, now: float) -> float:
        """Count a wait of the owner.  Return the time at which the job is overdue if that wait continues."""
        self.waited += now - max(began, self.noted_at)
        self.noted_at = now
        return now + backoff_after(limits.JOB_RETURN_WAIT, math.inf, self.deliveries) - self.waited


class Collections:
    """Runs the garbage collector, which is idle in a waiting program, to find jobs in unreachable cycles.

    The intervals double, so that a long job causes few collections.
    """

    def __init__(self, now: float) -> None:
        """`now` is the time at which a `get` has begun to wait while the program holds jobs."""
        self._began = now
        self.due = now + STALL_TIME

    def run_if_due(self, now: float) -> None:
        if now >= self.due:
            self.due = now + (now - self._began)
            if gc.isenabled():
                gc.collect()


class HeldJobs(dict[int, HeldJob]):
    """The held jobs by tag, oldest first.  The channel's lock protects them."""

    def forget(self, tags: Iterable[int]) -> None:
        for tag in tags:
            self.pop(tag, None)

    def restart_waits_after(self, tag: int, now: float) -> None:
        """Give the later jobs their full time again.  They may have queued behind this one in a pool."""
        for later, job in self.items():
            if later > tag:
                job.waited = 0.0
                job.noted_at = now

    def dropped(self) -> list[int]:
        """Return the tags of the jobs that the program no longer references."""
        return [tag for tag, job in self.items() if job() is None]

    def counted(self) -> list[int]:
        """Return the tags of the jobs that count towards `prefetch`, oldest first."""
        return [tag for tag, job in self.items() if job.is_counted]

    def note_wait(self, caller: Owner, prefetch: int, now: float) -> float:
        """Note that a caller waits for a job.  Return when its stall will have lasted STALL_TIME, or inf.

        A caller stalls if `prefetch` is full, it has one of the jobs, and the owners of all others wait too.
        A stall outlasts a call, because a worker may poll with a short timeout.
        """
        counted = [job for job in self.values() if job.is_counted]
        own = [job for job in counted if job.belongs_to(caller)]
        for job in own:
            job.stalled_at = min(job.stalled_at, now)
        if not own or len(counted) < prefetch:
            return math.inf
        return max(job.stalled_at for job in counted) + STALL_TIME
