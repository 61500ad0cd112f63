"""The name and the record file by which a node's guard is found on this machine."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

RUNTIME_DIRECTORY: Final = "/run"


def name_of(state_dir: str) -> str:
    """Return the guard's name, which is unique on this machine as it derives from the state directory."""
    status = os.stat(state_dir)
    return f"aisexec-{status.st_dev:x}-{status.st_ino:x}"


def record_of(state_dir: str) -> Path:
    """Return the path of the guard's record: in /run if it is writable, otherwise in the state directory."""
    place = RUNTIME_DIRECTORY if os.access(RUNTIME_DIRECTORY, os.W_OK) else state_dir
    return Path(place, f"{name_of(state_dir)}.json")
