"""Names the process "corosync", which is what killall, pidof, ps and monitoring tools look for."""

from __future__ import annotations

import ctypes
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

NAME: Final = "corosync"

_ARG_START: Final = 45
"""The index of arg_start among the fields of /proc/PID/stat that follow the process name."""


def set_process_name(arguments: Sequence[str]) -> None:
    """Set the process name to "corosync". In the command line, the original command follows it."""
    with suppress(OSError):
        Path("/proc/self/comm").write_text(NAME)
        _show(b"".join(os.fsencode(word) + b"\0" for word in (NAME, *arguments)))


def _show(line: bytes) -> None:
    """Overwrite the argument area that the kernel reports as the command line. Python has its own copy."""
    fields = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
    # Emulators omit these fields, and the kernel shows 0 to readers without permission.
    start, end = [*map(int, fields[_ARG_START : _ARG_START + 2]), 0, 0][:2]
    if start:
        ctypes.memmove(start, line[: end - start - 1].ljust(end - start, b"\0"), end - start)
