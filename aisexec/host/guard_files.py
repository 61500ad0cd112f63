"""The name and the record file by which a node's guard is found on this machine, and the daemon's note."""

from __future__ import annotations

import os
from contextlib import suppress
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


def remove_guard_files(state_dir: str) -> None:
    """Remove the files of a temporary state directory that has no guard.

    They are named after its inode, so a new directory could take those of a deleted one for its own.
    """
    record = record_of(state_dir)
    for path in record.parent.glob(f"{record.stem}.*"):
        path.unlink(missing_ok=True)


class NoteFile:
    """Holds the latest note, or none. It is only ever in /run, because a disk could hold up the token."""

    def __init__(self, state_dir: str) -> None:
        self.path = Path(RUNTIME_DIRECTORY, f"{name_of(state_dir)}.note")
        self._unfinished = self.path.with_suffix(".new-note")

    def read(self) -> bytes:
        """Return the note, or b"" if there is none."""
        try:
            return self.path.read_bytes()
        except OSError:
            return b""

    def write(self, content: bytes) -> None:
        """Replace the note. If that fails, remove the outdated one."""
        try:
            self._unfinished.touch(0o600)
            self._unfinished.write_bytes(content)
            self._unfinished.replace(self.path)
        except OSError:
            self.remove()

    def remove(self) -> None:
        """Remove the note, if there is one."""
        for path in (self.path, self._unfinished):
            with suppress(OSError):
                path.unlink()
