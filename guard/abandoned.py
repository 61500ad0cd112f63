"""What is left when guard and executive were both killed: file systems, and what runs elsewhere.

Whoever waited for the guard ends it, before others may do the same: see guard.mounts.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from aisexec_guard.loop import now
from aisexec_guard.mount_table import entry_at
from aisexec_guard.mounts import SHUT_DOWN, SHUT_DOWN_DELAY, TRY_AGAIN, UNMOUNT, is_own
from aisexec_guard.record import Record

POLL: Final = 0.02
"""Seconds."""
ENDING_TIME: Final = 10.0
"""Seconds for ending commands."""


def end_abandoned(path: Path) -> None:
    """In the order of Guard.end."""
    record = Record(path)  # a new guard waits until we are ready
    _run_endings(record, [one for one in record.endings if one not in record.last])
    _release_mounts(record)
    _run_endings(record, record.last)


def _run_endings(record: Record, components: Iterable[str]) -> None:
    begun = {component: _begin(*record.endings[component]) for component in components}
    until = now() + ENDING_TIME
    for component, pid in begun.items():
        if _has_succeeded(pid, until):
            del record.endings[component]
    record.last = [one for one in record.last if one in record.endings]
    record.save()


def _release_mounts(record: Record) -> None:
    """The last one first."""
    until = record.lease + SHUT_DOWN_DELAY
    while record.mounts:
        directory = record.mounts[-1].directory
        if (entry := entry_at(directory)) is None:
            record.mounts.pop()
            record.save()
        elif now() < until:
            if not _has_succeeded(_begin(["/bin/sh", "-c", UNMOUNT, directory]), until):
                time.sleep(TRY_AGAIN)
        else:
            if is_own(record.mounts[-1], entry):
                _has_succeeded(_begin([sys.executable, "-I", "-S", "-c", SHUT_DOWN, directory]), now() + 1.0)
            _has_succeeded(_begin(["umount", "-l", directory]), now() + 1.0)


def _begin(argv: list[str], env: Mapping[str, str] = os.environ) -> int:
    """Its process id, 0 if it cannot be started."""
    try:
        return os.posix_spawnp(argv[0], argv, {**os.environ, **env})
    except OSError:
        return 0


def _has_succeeded(pid: int, until: float) -> bool:
    """By then."""
    while pid and now() < until:
        ended, status = os.waitpid(pid, os.WNOHANG)
        if ended:
            return status == 0
        time.sleep(POLL)
    return False
