"""Fakes the machine's uptime for a program by means of a time namespace."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path


def machine_up_for(seconds: float) -> list[str]:
    """Return the command prefix that fakes this uptime, or [] if time namespaces are unavailable."""
    path = Path("/proc/self/timens_offsets")
    if not path.exists():
        return []
    offsets = {line.split()[0]: int(line.split()[1]) for line in path.read_text().splitlines()}
    real = time.clock_gettime(time.CLOCK_BOOTTIME) - offsets["boottime"]
    head = ["unshare", "--time", "--boottime", str(round(seconds - real))]
    works = subprocess.run([*head, "true"], check=False, capture_output=True).returncode == 0
    return head if works else []
