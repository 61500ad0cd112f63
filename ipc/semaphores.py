"""Creates and removes the rings' System V semaphores (`system.ipc_semaphores: sysv`) through sysv_ipc.

Posting and waiting are compiled (semaphore.c).  The default semaphore is not made here: libqb expects an
unnamed sem_t inside the ring's header, and posix_ipc has named semaphores only.
"""

from __future__ import annotations

import errno
import os
from contextlib import suppress

import sysv_ipc

KERNEL_TABLE = "/proc/sysvipc/sem"


def create(uid: int = -1, gid: int = -1) -> int:
    """Create a private semaphore with value 0 and mode 0600, owned by uid:gid (-1: unchanged).

    Returns its id.  Raises OSError, with ENOSPC at the limit kernel.sem.
    """
    try:
        semaphore = sysv_ipc.Semaphore(sysv_ipc.IPC_PRIVATE, sysv_ipc.IPC_CREX, mode=0o600, initial_value=0)
        try:
            if uid != -1:
                semaphore.uid = uid
            if gid != -1:
                semaphore.gid = gid
        except BaseException:
            remove(semaphore.id)
            raise
    except sysv_ipc.Error as error:
        number = errno.EACCES if isinstance(error, sysv_ipc.PermissionsError) else errno.EINVAL
        raise OSError(number, f"System V semaphore: {error}") from None
    except MemoryError:
        raise OSError(errno.ENOMEM, "System V semaphore: out of kernel memory") from None
    return int(semaphore.id)


def remove(semaphore_id: int) -> None:
    """Remove a semaphore, which wakes its waiters.  Errors are ignored: its client may have removed it."""
    with suppress(sysv_ipc.Error, OSError):
        sysv_ipc.remove_semaphore(semaphore_id)


def own_private_ids() -> set[int]:
    """Return the ids of the semaphores that `create` could have made: private, single, and this user's.

    sysv_ipc opens a semaphore by its key and a private one has none, so this reads the kernel's table.
    """
    expected = {"key": sysv_ipc.IPC_PRIVATE, "nsems": 1, "cuid": os.geteuid()}
    with suppress(OSError), open(KERNEL_TABLE) as table:
        columns = table.readline().split()
        rows = (dict(zip(columns, map(int, line.split()), strict=True)) for line in table)
        return {row["semid"] for row in rows if expected.items() <= row.items()}
    return set()
