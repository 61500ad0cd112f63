"""Removes the ring directories and System V semaphores that a killed daemon has left behind.

A directory's name contains its daemon's pid.  It is removed only if it holds nothing but ring files, and that
process is dead or has our own pid, as is common after a restart in a container.  So call `sweep` before the
server starts.  A daemon in another pid namespace would look dead, so containers must not share /dev/shm.
"""

from __future__ import annotations

import os
import re
import stat

from aisexec_ipc import semaphores
from aisexec_ipc._ring import recorded_semaphore_id
from aisexec_ipc.ringset import HEADER_SUFFIX, remove_directory
from aisexec_ipc.server.log import INFO, WARNING, Log

RING_DIRECTORY = re.compile(r"qb-(\d{1,10})-(\d{1,10})-(\d{1,10})-[A-Za-z0-9_]{6,8}")
RING_FILE_PREFIX = "qb-"


def _is_dead(pid: int) -> bool:
    if pid == os.getpid():
        return True
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return True
    except (PermissionError, OverflowError):
        return False
    return False


def _release_rings(path: str, own_semaphores: set[int]) -> list[str] | None:
    """Remove the semaphores of the rings in a directory, and return the names of its files.

    Returns None and removes nothing if the directory holds other files.  Only `own_semaphores` are removed,
    because a client can write any id into a ring header.
    """
    directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        names = os.listdir(directory)
        for name in names:
            mode = os.stat(name, dir_fd=directory, follow_symlinks=False).st_mode
            if not name.startswith(RING_FILE_PREFIX) or not stat.S_ISREG(mode):
                return None
        for name in names:
            if name.endswith(HEADER_SUFFIX):
                flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK
                fd = os.open(name, flags, dir_fd=directory)
                try:
                    semaphore_id = recorded_semaphore_id(fd)
                finally:
                    os.close(fd)
                if semaphore_id is not None and semaphore_id in own_semaphores:
                    semaphores.remove(semaphore_id)
        return names
    finally:
        os.close(directory)


def sweep(log: Log, run_dir: str = "/dev/shm") -> int:
    """Remove the directories of dead daemons and return their number.  Failures are logged, not raised."""
    removed = 0
    try:
        names = os.listdir(run_dir)
    except OSError as error:
        log(WARNING, f"Cannot look for stale rings in {run_dir}: {error.strerror}")
        return 0
    own_semaphores = semaphores.own_private_ids()
    for name in names:
        match = RING_DIRECTORY.fullmatch(name)
        if match is None or not _is_dead(int(match[1])):
            continue
        path = f"{run_dir}/{name}"
        try:
            files = _release_rings(path, own_semaphores)
            if files is None:
                log(WARNING, f"Keeping {path} of dead process {match[1]}: it holds files other than rings")
                continue
            remove_directory(path, files)
            removed += 1
        except OSError as error:
            log(WARNING, f"Cannot remove stale {path}: {error.strerror}")
    if removed:
        log(INFO, f"Removed {removed} stale ring directories in {run_dir}")
    return removed
