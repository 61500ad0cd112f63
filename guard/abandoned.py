"""Emergency cleanup for when both the guard and the executive have been killed.

The guard's parent runs the cleanup commands and unmounts the file systems before another node can take over.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import Final

from aisexec_guard.loop import now
from aisexec_guard.mount_table import entry_at
from aisexec_guard.mounts import RETRY_DELAY, SHUT_DOWN_DELAY, UNMOUNT, is_exclusive, shut_down_command
from aisexec_guard.record import Record

POLL_INTERVAL: Final = 0.02
"""Seconds between checks whether a command has exited."""


def clean_up_abandoned(path: Path) -> None:
    """Release what the record at `path` lists, in the same order as `Guard.stop_all`."""
    record = Record(path)  # holds the record's lock, so a new guard waits for this cleanup
    # A slow stop must not keep a file system writable beyond the lease.
    until = max(now(), record.lease) if record.mounts else inf
    running = _run_cleanups(record, [one for one in record.cleanups if one not in record.last], until)
    _release_mounts(record)
    _await_cleanups(record, running, inf)
    _run_cleanups(record, record.last, inf)


Running = dict[str, tuple[int, float]]
"""The process id and deadline of each cleanup command that has not succeeded, by component."""


def _run_cleanups(record: Record, components: Iterable[str], until: float) -> Running:
    running = {
        one: (_spawn(*record.cleanups[one]), now() + record.cleanup_timeout(one)) for one in components
    }
    return _await_cleanups(record, running, until)


def _await_cleanups(record: Record, running: Running, until: float) -> Running:
    """Wait for the commands, but not beyond `until`. Return those that have not succeeded."""
    for component, (pid, deadline) in running.items():
        if _has_succeeded(pid, min(deadline, until)):
            del record.cleanups[component]
    record.last = [one for one in record.last if one in record.cleanups]
    record.save()
    return {component: one for component, one in running.items() if component in record.cleanups}


def _release_mounts(record: Record) -> None:
    """Unmount in reverse order. Shut down and detach a file system that is still busy after the lease."""
    until = record.lease + SHUT_DOWN_DELAY
    while record.mounts:
        directory = record.mounts[-1].directory
        if (entry := entry_at(directory)) is None:
            record.mounts.pop()
            record.save()
        elif now() < until:
            if not _has_succeeded(_spawn(["/bin/sh", "-c", UNMOUNT, directory]), until):
                time.sleep(RETRY_DELAY)
        else:
            if is_exclusive(record.mounts[-1], entry):
                _has_succeeded(_spawn(shut_down_command(entry)), now() + 1.0)
            _has_succeeded(_spawn(["umount", "-l", directory]), now() + 1.0)


def _spawn(argv: list[str], env: Mapping[str, str] = os.environ) -> int:
    """Start a command and return its process id, or 0 if it cannot be started."""
    try:
        return os.posix_spawnp(argv[0], argv, {**os.environ, **env})
    except OSError:
        return 0


def _has_succeeded(pid: int, until: float) -> bool:
    """Wait for a child process, and return True if it exits with status 0 before the deadline."""
    with suppress(ChildProcessError):  # an earlier call has seen it fail
        while pid:
            ended, status = os.waitpid(pid, os.WNOHANG)
            if ended or now() >= until:
                return bool(ended) and status == 0
            time.sleep(POLL_INTERVAL)
    return False
