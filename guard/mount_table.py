"""Read from /proc which file systems are mounted and which processes use them."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

USERS_MAX: Final = 5
"""The most processes that are listed as users of a file system."""

_ESCAPED: Final = re.compile(r"\\([0-7]{3})")


class Entry(NamedTuple):
    """A line of /proc/self/mountinfo."""

    number: str
    """The device's major and minor number, such as 8:1."""
    directory: str
    source: str


def entries(process: str = "self") -> list[Entry]:
    """Return the mounts that a process sees, in the order in which they were mounted."""
    found = []
    for line in Path(f"/proc/{process}/mountinfo").read_text("utf-8", "surrogateescape").splitlines():
        fields = line.split(" ")
        source = fields[fields.index("-") + 2]
        found.append(Entry(fields[2], _plain(fields[4]), _plain(source)))
    return found


def entry_at(directory: str) -> Entry | None:
    """Return the topmost mount on a directory, or None."""
    return next((one for one in reversed(entries()) if one.directory == directory), None)


def _plain(field: str) -> str:
    return _ESCAPED.sub(lambda match: chr(int(match[1], 8)), field)


def users(directory: str) -> list[tuple[int, str]]:
    """Return the pid and name of up to USERS_MAX processes that have files open under a directory."""
    inside = f"{directory}/"
    return _some(lambda pid: any(f"{path}/".startswith(inside) for path in _open(pid)))


def holders(number: str) -> list[tuple[int, str]]:
    """Return the pid and name of up to USERS_MAX processes that mount a device only in another namespace."""
    own = entries()
    if not number or any(one.number == number for one in own):
        return []
    return _some(lambda pid: any(one.number == number for one in entries(pid)))


def _some(which: Callable[[str], bool]) -> list[tuple[int, str]]:
    found = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):
            if which(pid):
                found.append((int(pid), Path(f"/proc/{pid}/comm").read_text("utf-8", "replace").strip()))
        if len(found) == USERS_MAX:
            break
    return found


def _open(pid: str) -> Iterator[str]:
    """Yield the paths that a process uses: its directories, executable, open files and mapped files."""
    for name in ("cwd", "root", "exe"):
        with suppress(OSError):
            yield os.readlink(f"/proc/{pid}/{name}")
    for directory in ("fd", "map_files"):
        with suppress(OSError):
            for name in os.listdir(f"/proc/{pid}/{directory}"):
                with suppress(OSError):
                    yield os.readlink(f"/proc/{pid}/{directory}/{name}")
