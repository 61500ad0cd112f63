"""Manages the journal's files, in a folder of the state directory that only the daemon's user may read."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from aisexec.exit_codes import ExitCode
from aisexec.host.state import JOURNAL_FOLDER, StateError, sync_directory
from aisexec.journal.limits import DAMAGED_COPIES_MAX
from aisexec.journal.records import SECTOR, FormatError, segment_header
from aisexec.journal.steps import DropSegments, KeepReason, KeepSegments, NewSegment, ReadSegment, Stored

SPARE: Final = "spare"
"""File name of an obsolete segment kept for reuse: overwriting it is faster than allocating a new file."""

NEW: Final = "new"
"""File name of a segment while it is being created."""

CHUNK_BYTES: Final = 1024 * 1024
"""Size of one write of a whole segment."""

BLOCK_BYTES: Final = 4096
"""Size of the reads that locate an I/O error."""

DAMAGE_ERRORS: Final = frozenset({errno.EIO, errno.EBADMSG, errno.EUCLEAN, errno.ENODATA, errno.EILSEQ})
"""The errors with which disks and file systems report lost data. Others, such as EACCES, lose nothing."""

_FLAGS: Final = os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK
_FILE_MODE: Final = 0o600
_FOLDER_MODE: Final = 0o700


class JournalFiles:
    """Performs every journal step except commits. The steps run in a thread and raise OSError."""

    def __init__(self, state_dir: str) -> None:
        self.path = os.path.join(state_dir, JOURNAL_FOLDER)
        self._open: tuple[int, int] | None = None
        self.sizes: dict[int, int] = {}
        self.salt = 0
        """With `sizes` and `fill`, this implements `aisexec.journal.steps.Files` after `open`."""

    def open(self) -> JournalFiles:
        """List the segments and check that this release may read them. Raises StateError."""
        self.sizes, self.salt = {}, int.from_bytes(os.urandom(8), "little")
        with _refusing(self.path, self.path):
            names = os.listdir(self.path) if os.path.isdir(self.path) else ()
        for number in map(int, filter(str.isdecimal, names)):
            with _refusing(self._name(number), self.path):
                self.sizes[number] = os.lstat(self._name(number)).st_size
                segment_header(_read_until_error(self._name(number), 0, SECTOR, syncs=False)[0])
        return self

    def read_part(self, step: ReadSegment) -> None:
        """Read a part of a segment. The DAMAGE_ERRORS are left to recovery."""
        path = self._name(step.segment)
        step.data, step.error = _read_until_error(path, step.offset, step.size, syncs=not step.offset)

    def fill(self, step: ReadSegment) -> None:
        """Like `read_part`, but raise StateError."""
        with _refusing(self._name(step.segment), self.path):
            self.read_part(step)

    def read(self) -> Stored:
        """Return all segments at once, for a reader beside a running daemon. Raises StateError."""
        steps = [ReadSegment(number, 0, size) for number, size in self.open().sizes.items()]
        for step in steps:
            self.fill(step)
        errors = {step.segment: step.error for step in steps if step.error}
        return Stored({step.segment: step.data for step in steps}, self.salt, errors)

    def new_segment(self, step: NewSegment) -> None:
        """Create a segment atomically: write it in full, sync it, and only then give it its name."""
        self._make_folder()
        new, spare = os.path.join(self.path, NEW), os.path.join(self.path, SPARE)
        if _size(spare) >= step.size:
            os.rename(spare, new)
        else:
            _remove(spare)  # the new segment may need its disk space
            _remove(new)
        file = os.open(new, os.O_RDWR | os.O_CREAT | _FLAGS, _FILE_MODE)
        try:
            _write(file, step.header, 0)
            _fill(file, step)
            os.fsync(file)
            os.rename(new, self._name(step.number))
            sync_directory(self.path)
        except OSError:
            _remove(new)
            raise
        finally:
            os.close(file)

    def drop(self, step: DropSegments) -> None:
        """Delete segments, but keep the largest one as the spare."""
        spare = os.path.join(self.path, SPARE)
        for number in sorted(step.numbers, reverse=True):
            name = self._name(number)
            if _size(name) > _size(spare) and os.lstat(name).st_nlink == 1:  # see `keep`
                os.rename(name, spare)
            else:
                _remove(name)
        with suppress(FileNotFoundError):
            sync_directory(self.path)  # an abandoned segment must not return after a later commit

    def keep(self, step: KeepSegments) -> None:
        """Link segments into a folder. The journal never writes to them again."""
        folder = os.path.join(self.path, step.folder)
        os.makedirs(folder, _FOLDER_MODE, exist_ok=True)
        for number in step.numbers:
            kept = os.path.join(folder, str(number))
            _remove(kept)  # an earlier attempt may have been interrupted
            try:
                os.link(self._name(number), kept)
            except FileNotFoundError:
                continue  # the loss of this file may be the damage
            except OSError:  # some file systems have no hard links
                _copy(self._name(number), kept)
        sync_directory(folder)
        if step.reason is not KeepReason.INCOMPLETE:
            self._number_copy(step.reason)
        sync_directory(self.path)

    def _number_copy(self, name: KeepReason) -> None:
        """Give a finished folder the next number. The oldest copies stay, as later ones may have no data."""
        folder = os.path.join(self.path, name)
        parts = (entry.partition("-") for entry in os.listdir(self.path))
        suffixes = sorted((end for start, _, end in parts if start == name and end.isdecimal()), key=int)
        os.rename(folder, f"{folder}-{max(map(int, suffixes), default=0) + 1}")
        if name is not KeepReason.DAMAGED:
            return  # each of these folders follows an operator's restore, and may have the only copy
        for suffix in suffixes[DAMAGED_COPIES_MAX - 1 :]:
            import shutil  # It would slow down every start of the daemon.

            shutil.rmtree(f"{folder}-{suffix}", ignore_errors=True)  # a failure must not block the recovery

    def segment(self, number: int) -> int:
        """Return a file descriptor for writing commits to the segment."""
        if self._open is None or self._open[0] != number:
            self.close()
            self._open = number, os.open(self._name(number), os.O_WRONLY | _FLAGS)
        return self._open[1]

    def close(self) -> None:
        """Close the open segment, if there is one."""
        if self._open is not None:
            os.close(self._open[1])
            self._open = None

    def _name(self, number: int) -> str:
        return os.path.join(self.path, str(number))

    def _make_folder(self) -> None:
        if not os.path.isdir(self.path):
            os.mkdir(self.path, _FOLDER_MODE)
            sync_directory(os.path.dirname(self.path))


@contextmanager
def _refusing(path: str, folder: str) -> Iterator[None]:
    """Turn a failure to read `path` into a StateError."""
    try:
        yield
    except OSError as error:
        raise StateError(
            f"Cannot read {path}: {error.strerror} ({error.errno}). It holds this node's durable state"
            " and must be readable by the user that the daemon runs as.",
            ExitCode.DIR_NOT_PRESENT,
        ) from None
    except FormatError as error:
        raise StateError(
            f"{path} was written by a newer version of aisexec ({error}). Reinstall that version, or move"
            f" {folder} aside so that this node fetches the durable state from the other nodes.",
            ExitCode.DIR_NOT_PRESENT,
        ) from None


def _read_until_error(path: str, offset: int, size: int, *, syncs: bool) -> tuple[bytes, str]:
    """Return a part of a file up to the first of the DAMAGE_ERRORS, and that error's text or ""."""
    parts: list[bytes] = []
    try:
        for part in _read(path, offset, offset + size, syncs=syncs):
            parts.append(part)
    except OSError as error:
        if error.errno not in DAMAGE_ERRORS:
            raise
        return b"".join(parts), f"{error.strerror} ({error.errno})"
    return b"".join(parts), ""


def _read(path: str, offset: int, end: int, *, syncs: bool) -> Iterator[bytes]:
    file = os.open(path, os.O_RDONLY | _FLAGS)
    try:
        if syncs:
            os.fsync(file)
        part = b""
        with suppress(OSError):  # the small reads below get as far as possible, and then raise it again
            part = os.pread(file, end - offset, offset)
        yield part
        while (offset := offset + len(part)) < end:
            if not (part := os.pread(file, min(BLOCK_BYTES - offset % BLOCK_BYTES, end - offset), offset)):
                return
            yield part
    finally:
        os.close(file)


def _fill(file: int, step: NewSegment) -> None:
    """Write the blank sectors of a new segment, also over the old content of a reused file."""
    chunk = step.blank * (CHUNK_BYTES // len(step.blank))
    for offset in range(len(step.header), step.size, len(chunk)):
        _write(file, chunk[: step.size - offset], offset)


def _write(file: int, data: bytes, offset: int) -> None:
    rest = memoryview(data)
    while rest:
        written = os.pwrite(file, rest, offset)
        if not written:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        rest, offset = rest[written:], offset + written


def _copy(source: str, target: str) -> None:
    file = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL | _FLAGS, _FILE_MODE)
    try:
        _write(file, _read_until_error(source, 0, _size(source), syncs=False)[0], 0)
        os.fsync(file)
    finally:
        os.close(file)


def _size(path: str) -> int:
    """Return the size of a file, or -1 if it does not exist."""
    try:
        return os.stat(path, follow_symlinks=False).st_size
    except FileNotFoundError:
        return -1


def _remove(path: str) -> None:
    with suppress(FileNotFoundError):
        os.unlink(path)
