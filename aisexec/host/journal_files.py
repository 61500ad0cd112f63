"""The files of a journal: a folder of their own in the state directory, which only the executive may read."""

from __future__ import annotations

import errno
import os
from contextlib import suppress
from typing import Final

from aisexec.exit_codes import ExitCode
from aisexec.host.state import JOURNAL_FOLDER, StateError
from aisexec.journal.records import FormatError, segment_header
from aisexec.journal.steps import DropSegments, NewSegment, Stored

SPARE: Final = "spare"
"""A segment that is not needed any more: to write over it is quicker than to fill a new one with zeros."""

NEW: Final = "new"
"""A segment that is being made."""

ZEROS: Final = bytes(1024 * 1024)

_FLAGS: Final = os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK
_FILE_MODE: Final = 0o600
_FOLDER_MODE: Final = 0o700


class JournalFiles:
    """Carries out all steps but commits.  Called in a thread; raises OSError."""

    def __init__(self, state_dir: str) -> None:
        self.path = os.path.join(state_dir, JOURNAL_FOLDER)
        self._open: tuple[int, int] | None = None

    def read(self) -> Stored:
        """What is there; empty without a folder.  Raises StateError."""
        segments: dict[int, bytes] = {}
        salt = int.from_bytes(os.urandom(8), "little")
        path = self.path
        try:
            if not os.path.isdir(path):
                return Stored(segments, salt)
            for name in os.listdir(path):
                if name.isdecimal():
                    path = os.path.join(self.path, name)
                    segments[int(name)] = _read_synced(path)
                    segment_header(segments[int(name)])
        except OSError as error:
            raise StateError(
                f"Cannot read {path}: {error.strerror} ({error.errno}). It holds this node's durable state"
                " and has to be readable by the user that the executive runs as.",
                ExitCode.DIR_NOT_PRESENT,
            ) from None
        except FormatError as error:
            raise StateError(
                f"{path} was written by a newer version of aisexec ({error}). Install that again; or move"
                f" {self.path} away, and this node takes the durable state from the others.",
                ExitCode.DIR_NOT_PRESENT,
            ) from None
        return Stored(segments, salt)

    def new_segment(self, step: NewSegment) -> None:
        """Written in full, synced, and only then given its name."""
        self._make_folder()
        new, spare = os.path.join(self.path, NEW), os.path.join(self.path, SPARE)
        if _size(spare) >= step.size:
            os.rename(spare, new)
        else:
            _remove(spare)  # its room may be needed
            _remove(new)
        file = os.open(new, os.O_RDWR | os.O_CREAT | _FLAGS, _FILE_MODE)
        try:
            _fill(file, step.size)
            _write(file, step.header, 0)
            os.fsync(file)
            os.rename(new, self._name(step.number))
            _sync_folder(self.path)
        except OSError:
            _remove(new)
            raise
        finally:
            os.close(file)

    def drop(self, step: DropSegments) -> None:
        """One is kept as a spare."""
        spare = os.path.join(self.path, SPARE)
        for number in step.numbers:
            name = self._name(number)
            if _size(name) > _size(spare):
                os.rename(name, spare)
            else:
                _remove(name)

    def segment(self, number: int) -> int:
        """A descriptor, for commits to it."""
        if self._open is None or self._open[0] != number:
            self.close()
            self._open = number, os.open(self._name(number), os.O_WRONLY | _FLAGS)
        return self._open[1]

    def close(self) -> None:
        """The segment that is open."""
        if self._open is not None:
            os.close(self._open[1])
            self._open = None

    def _name(self, number: int) -> str:
        return os.path.join(self.path, str(number))

    def _make_folder(self) -> None:
        if not os.path.isdir(self.path):
            os.mkdir(self.path, _FOLDER_MODE)
            _sync_folder(os.path.dirname(self.path))


def _read_synced(path: str) -> bytes:
    """What is only in memory yet, after the end of a process, would be lost with the next power cut."""
    file = os.open(path, os.O_RDONLY | _FLAGS)
    try:
        os.fsync(file)
        parts = []
        while part := os.read(file, len(ZEROS)):
            parts.append(part)
        return b"".join(parts)
    finally:
        os.close(file)


def _fill(file: int, size: int) -> None:
    """With zeros, from its end on: blocks that are only reserved would cost a change of metadata each."""
    end = os.fstat(file).st_size
    while end < size:
        end += _write(file, ZEROS[: size - end], end)


def _write(file: int, data: bytes, offset: int) -> int:
    rest = memoryview(data)
    while rest:
        written = os.pwrite(file, rest, offset)
        if not written:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        rest, offset = rest[written:], offset + written
    return len(data)


def _size(path: str) -> int:
    """-1: it is not there."""
    try:
        return os.stat(path, follow_symlinks=False).st_size
    except FileNotFoundError:
        return -1


def _remove(path: str) -> None:
    with suppress(FileNotFoundError):
        os.unlink(path)


def _sync_folder(path: str) -> None:
    folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)
