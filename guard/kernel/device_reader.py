"""Reads one block of a device, past the page cache. The read can hang, so only a helper calls this module."""

from __future__ import annotations

import mmap
import os
from typing import Final

from aisexec_guard.core.effects import ReadDevice
from aisexec_guard.core.mount_table import find
from aisexec_guard.kernel.device_errors import is_device_error
from aisexec_guard.kernel.mount_copies import mount_table
from aisexec_guard.kernel.namespaces import closing_fd

SECOND_OFFSET: Final = 1 << 20
"""The block that is read if the first one fails. A mounted file system can work despite a bad sector."""
DEVICES: Final = "/sys/dev/block"
BTRFS: Final = "/sys/fs/btrfs"


def read_device(effect: ReadDevice) -> dict[str, str]:
    error = _read(effect.node, effect.number, 0)
    is_dead = error and _read(effect.node, effect.number, SECOND_OFFSET)
    return {"error": error if is_dead and _is_needed(effect) else ""}


def _read(node: str, number: str, offset: int) -> str:
    try:
        with closing_fd(os.open(node, os.O_RDONLY | os.O_DIRECT)) as device:
            aligned = mmap.mmap(-1, mmap.PAGESIZE)
            return "" if os.preadv(device, [aligned], offset) else "the device has the size 0"
    except FileNotFoundError:  # a device that was only renamed keeps its number
        is_removed = os.path.isdir(DEVICES) and not os.path.exists(f"{DEVICES}/{number}")
        return "the device was removed" if is_removed and not number.startswith("0:") else ""
    except OSError as error:
        return str(error.strerror) if is_device_error(error) else ""


def _is_needed(effect: ReadDevice) -> bool:
    """Return False if the file system may work without the device, as btrfs does with a mirror."""
    entry = find(mount_table(), effect.identity)
    if entry is None or entry.type != "btrfs":
        return True
    lists = filter(os.path.isdir, (f"{BTRFS}/{name}/devices" for name in os.listdir(BTRFS)))
    return [os.path.basename(effect.node)] in map(os.listdir, lists)
