"""The names that systemd gives units and their cgroups; see systemd.unit(5) and systemd.slice(5)."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from aisexec_guard.protocol import KILL_UNIT

_SUFFIX: Final = re.compile(r"\.(service|socket|device|mount|automount|swap|target|path|timer|slice|scope)$")
_LIKE_CGROUP_FILE: Final = re.compile(
    r"[_.]|cgroup\.|(cpu|cpuacct|cpuset|io|blkio|memory|devices|pids"
    r"|bpf-(firewall|devices|foreign|socket-bind|restrict-network-interfaces))\.[^.]*$"
)
"""The names that systemd prefixes with an underscore, because a cgroup's own files could have them."""
_NOT_PLAIN: Final = re.compile(rb"^\.|[^A-Za-z0-9:_./]")


class UnitCommand(NamedTuple):
    """A parsed systemctl command."""

    verb: str
    unit: str


def full_name(unit: str) -> str:
    """Append .service to a unit name that has no type suffix, as systemctl does."""
    return unit if _SUFFIX.search(unit) else f"{unit}.service"


def parse_command(argv: Sequence[str]) -> UnitCommand | None:
    """Parse a plain `systemctl start`, `stop` or `is-active --quiet` of one unit."""
    match argv:
        case ["systemctl", "start" | "stop" as verb, unit] | [
            "systemctl",
            "is-active" as verb,
            "--quiet",
            unit,
        ]:
            return None if "/" in unit else UnitCommand(verb, full_name(unit))
    return None


def unit_stopped_by(ending: Sequence[str]) -> str:
    """Return the unit that a cleanup command kills, or "" if it is another command."""
    return ending[-1] if tuple(ending[-len(KILL_UNIT) - 1 : -1]) == KILL_UNIT else ""


def cgroup_of(unit: str, slice_name: str, root: str) -> str:
    """Return the cgroup that a unit gets when it starts. `root` is the cgroup of the root slice."""
    words = [] if slice_name == "-.slice" else slice_name.removesuffix(".slice").split("-")
    # Each dash in the name of a slice is a level: a-b.slice lies in a.slice.
    slices = ["-".join(words[: count + 1]) + ".slice" for count in range(len(words))]
    escaped = [f"_{name}" if _LIKE_CGROUP_FILE.match(name) else name for name in (*slices, unit)]
    return "/".join([root.rstrip("/"), *escaped])


def mount_unit(directory: str) -> str:
    """Return the unit's name for a mount point without symbolic links, as `systemd-escape --path` does."""
    path = directory.encode(errors="surrogateescape").strip(b"/")
    name = _NOT_PLAIN.sub(lambda match: b"\\x%02x" % match[0][0], path)
    return f"{name.decode().replace('/', '-') or '-'}.mount"


def mount_point(unit: str) -> str:
    """Return the directory of a mount or automount unit. systemd requires the unit's name to spell it."""
    path = unit.rpartition(".")[0].encode(errors="surrogateescape").replace(b"-", b"/").strip(b"/")
    path = re.sub(rb"\\x([0-9a-f]{2})", lambda match: bytes([int(match[1], 16)]), path)
    return "/" + path.decode(errors="surrogateescape")
