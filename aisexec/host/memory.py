"""Finds out whether this process can get more memory."""

from __future__ import annotations

import mmap
import threading
from collections.abc import Callable
from typing import Final

THREAD_BYTES: Final = 1 << 20
"""The memory that must be free for a thread to start."""


def start_thread(name: str, target: Callable[[], object]) -> threading.Thread:
    """Start a daemon thread. Raise MemoryError or RuntimeError if that is impossible."""
    # Thread.start() waits forever for a thread that has no memory for its first Python frame.
    if not is_free(THREAD_BYTES):
        raise MemoryError
    thread = threading.Thread(target=target, name=name, daemon=True)
    thread.start()
    return thread


def allocate(size: int) -> mmap.mmap:
    """Return memory that counts against every limit of allocations, but is not resident."""
    return mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE)


def is_free(size: int) -> bool:
    """Return True if `size` more bytes can be allocated now."""
    try:
        allocate(size).close()
    except (OSError, MemoryError):
        return False
    return True
