"""Raises the daemon's priority before its imports, so that it restarts within its lease on a busy machine.

The start takes a second of CPU time, which a few busy programs can stretch beyond the lease. It uses no
real-time priority: that would starve the services meanwhile, and the configuration may forbid it.

A nice value ranks a process only within its scheduling group, which is its cgroup if the cpu controller is on
there, and otherwise its session's autogroup (sched(7)). The start therefore raises these groups' weights too.
"""

from __future__ import annotations

import os
from contextlib import suppress

NICE_MAX_PRIORITY = -20

PROC = "/proc/self"
CGROUPS = "/sys/fs/cgroup"

CGROUP_WEIGHTS = {"": ("", "cpu.weight", "100", "8667"), "cpu": ("/cpu", "cpu.shares", "1024", "88750")}
"""For cgroup v2 and v1: the hierarchy's directory, the weight's file, its default and its raised value.

The raised weight is just below that of one process at nice -20. Services in the daemon's cgroup therefore get
no more than ordinary processes while the daemon computes. No operator is likely to choose these numbers, so
they also identify a weight that a killed daemon has left.
"""

_raised: list[tuple[str, str, str]] = []
"""The file of each raised weight, with its raised and its previous value."""


def raise_priority() -> int:
    """Take the highest ordinary priority if that is permitted, and return the previous nice value."""
    previous = os.getpriority(os.PRIO_PROCESS, 0)
    with suppress(OSError):  # `apply_scheduling` warns if the configured priority is refused, too
        os.setpriority(os.PRIO_PROCESS, 0, NICE_MAX_PRIORITY)
    return previous


def raise_weights(unit: str, *, keeps_session: bool = True) -> None:
    """Raise the autogroup of this process if it leads its session, and its cgroup if that is `unit`'s.

    Any other group belongs to a shell or a container. Children that start a session get a normal autogroup.
    """
    if keeps_session and os.getsid(0) == os.getpid():
        with suppress(OSError):
            path = f"{PROC}/autogroup"
            _raise(path, str(NICE_MAX_PRIORITY), _read(path))
    # At a lower priority, this process would share the cgroup's gain with the services.
    if unit and os.getpriority(os.PRIO_PROCESS, 0) == NICE_MAX_PRIORITY:
        with suppress(OSError):  # the file is missing if the cpu controller is off
            _raise_cgroup(unit)


def _raise_cgroup(unit: str) -> None:
    with open(f"{PROC}/cgroup", "rb") as file:
        lines = [os.fsdecode(line).split(":", 2) for line in file.read().splitlines()]
    cgroups = {name: cgroup for _, names, cgroup in lines for name in names.split(",")}
    controller = "cpu" if "cpu" in cgroups else ""
    cgroup = cgroups.get(controller, "")
    hierarchy, name, default, raised = CGROUP_WEIGHTS[controller]
    path = f"{CGROUPS}{hierarchy}{cgroup}/{name}"
    if os.path.basename(cgroup) == unit and _read(path) in (default, raised):  # else it is the operator's
        _raise(path, raised, default)


def _raise(path: str, raised: str, previous: str) -> None:
    _raised.append((path, raised, previous))  # first, because a signal's handler may restore at any time
    _write(path, raised)


def restore_weights() -> None:
    """Undo `raise_weights`, except for a weight that an operator or systemd has changed since."""
    for path, raised, previous in _raised:
        with suppress(OSError):
            if _read(path) == raised:
                _write(path, previous)
    _raised.clear()


def _read(path: str) -> str:
    """Return a file's last word, which is the nice value in "/autogroup-7 nice 0"."""
    with open(path, "rb") as file:
        return file.read().decode().strip().rpartition(" ")[2]


def _write(path: str, value: str) -> None:
    with open(path, "wb") as file:
        file.write(value.encode())
