"""Keeps the guard running on time on a machine that is overloaded or short of memory."""

from __future__ import annotations

import os
import resource
from contextlib import suppress
from typing import Final

from aisexec_guard._linux import MCL_CURRENT, MCL_FUTURE, mlockall

NICE_MAX_PRIORITY: Final = -20


def lock_memory() -> None:
    """Lock all memory, so that the lease's expiry needs no disk. Do nothing if a limit applies."""
    with suppress(OSError, ValueError):
        most = resource.getrlimit(resource.RLIMIT_MEMLOCK)[1]
        # Under a limit, locking would succeed now and make a later allocation fail. With a limit of 0, it
        # succeeds only for a process that is exempt from the limit.
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (most if most == resource.RLIM_INFINITY else 0, most))
        mlockall(MCL_CURRENT | MCL_FUTURE)


def copy_priority(pid: int) -> None:
    """Take the scheduling of another process. Children start with the normal one."""
    with suppress(OSError):
        policy, nice = os.sched_getscheduler(pid), os.getpriority(os.PRIO_PROCESS, pid)
        try:
            os.sched_setscheduler(0, policy | os.SCHED_RESET_ON_FORK, os.sched_getparam(pid))
        except PermissionError:  # with CONFIG_RT_GROUP_SCHED, only the root cgroup has real time
            os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
            nice = NICE_MAX_PRIORITY
        os.setpriority(os.PRIO_PROCESS, 0, nice)
