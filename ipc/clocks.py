"""Relates a process's monotonic clock to that of the machine, which all its containers have in common."""

from __future__ import annotations

import functools
import os


def monotonic_offset(proc: str = "/proc") -> float | None:
    """Return the seconds that this process's time namespace adds to CLOCK_MONOTONIC, or None if unknown."""
    try:
        if _has_libfaketime(proc):
            return None
        # The file describes the namespace of future children, which differs after unshare(2).
        if os.readlink(f"{proc}/self/ns/time") != os.readlink(f"{proc}/self/ns/time_for_children"):
            return None
        with open(f"{proc}/self/timens_offsets", "rb") as file:
            _, seconds, nanoseconds = file.readline().split()
        return int(seconds) + int(nanoseconds) / 1e9
    except FileNotFoundError:
        return 0.0 if os.path.exists(f"{proc}/self") else None  # the kernel has no time namespaces
    except OSError as error:
        if error.errno is None:  # a signal handler's TimeoutError is an OSError, too
            raise
        return None


@functools.cache
def _has_libfaketime(proc: str) -> bool:
    """Return True if that library is loaded. It gives each process a monotonic clock of its own."""
    with open(f"{proc}/self/maps", "rb") as file:
        return b"/libfaketime" in file.read()
