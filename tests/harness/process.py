"""Reads a process's state and resource use from /proc and /dev/shm."""

from __future__ import annotations

import os
import shutil
from pathlib import Path


def resident_bytes(pid: int) -> int:
    """Return the resident set size without shared memory, such as the clients' rings."""
    status = Path(f"/proc/{pid}/status").read_text()
    values = {line.split(":")[0]: line.split()[1] for line in status.splitlines() if line.startswith("Rss")}
    return (int(values["RssAnon"]) + int(values["RssFile"])) * 1024


def descriptors(pid: int) -> int:
    """Return the number of open file descriptors."""
    return len(os.listdir(f"/proc/{pid}/fd"))


def mappings(pid: int) -> int:
    """Return the number of memory mappings."""
    return Path(f"/proc/{pid}/maps").read_text().count("\n")


def state(pid: int) -> str:
    """Return the state letter of proc(5), such as R (running), T (stopped) or Z (zombie)."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]


def shared_memory_of(pid: int) -> list[str]:
    """Return the names in /dev/shm that belong to this server process by libqb's naming scheme."""
    return sorted(name for name in os.listdir("/dev/shm") if name.startswith(f"qb-{pid}-"))


def remove_shared_memory_of(pid: int) -> None:
    """Remove the shared memory that a killed daemon has left."""
    for name in shared_memory_of(pid):
        shutil.rmtree(f"/dev/shm/{name}", ignore_errors=True)
    for part in ("header", "data"):
        Path(f"/dev/shm/qb-corosync-{pid}-blackbox-{part}").unlink(missing_ok=True)
