"""Replaces configuration files atomically, and keeps what they replace."""

from __future__ import annotations

import os
import stat
import time
from collections.abc import Iterable
from contextlib import suppress
from itertools import count
from typing import Final

from aisexec.config.secrets import file_has_password

NEW_FILE_MODE: Final = 0o600
"""The mode of a file that did not exist. Only root may read it, because it may contain passwords."""


def rehearse(path: str, content: bytes | None) -> None:
    """Raise OSError if the file's directory is read-only or has no room for this content."""
    os.unlink(_stage(os.path.realpath(path), content or b""))


def install(path: str, content: bytes | None, previous: bytes | None, *, is_private: bool = False) -> None:
    """Replace the file, or remove it if `content` is None. Its mode, its owner and a link to it stay.

    The old file is kept as PATH.previous if it holds `previous`. Any other content may be the only copy of
    an operator's work, so it gets a name that is never reused. Other users lose their access to a file that
    `is_private` or has a password. May raise OSError.
    """
    target = os.path.realpath(path)
    old = _read(target)
    if old == content:
        if content is not None and (is_private or file_has_password(content)):  # it was edited in its place
            with suppress(OSError):
                os.chmod(target, stat.S_IMODE(os.stat(target).st_mode) & ~stat.S_IRWXO)
        return
    staged = None if content is None else _stage(target, content, is_private=is_private)
    try:
        if old is not None:
            kept = f"{target}.previous" if old == previous else _unused_name(target)
            os.replace(_stage(target, old, "old", is_private=is_private), kept)
        if staged is None:
            os.unlink(target)
        else:
            os.replace(staged, target)
    except OSError:
        if staged is not None:
            with suppress(OSError):
                os.unlink(staged)
        raise
    folder = os.open(os.path.dirname(target), os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


def is_other_than(path: str, contents: Iterable[bytes | None]) -> bool:
    """Return True if the file can be read and has none of these contents."""
    try:
        return _read(path) not in (None, *contents)
    except OSError:
        return False


def _read(path: str) -> bytes | None:
    try:
        with open(path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK)) as file:
            return file.read()
    except FileNotFoundError:
        return None


def _unused_name(path: str) -> str:
    stem = f"{path}.saved-{time.strftime('%Y%m%d-%H%M%S')}"
    return next(name for n in count() if not os.path.lexists(name := f"{stem}.{n}" if n else stem))


def _stage(target: str, content: bytes, suffix: str = "new", *, is_private: bool = False) -> str:
    """Write and sync a hidden file beside the target, with the target's mode and owner. Return its path."""
    staged = os.path.join(os.path.dirname(target), f".{os.path.basename(target)}.{suffix}")
    with suppress(FileNotFoundError):
        os.unlink(staged)
    try:
        with open(staged, "xb", opener=lambda name, flags: os.open(name, flags, NEW_FILE_MODE)) as file:
            with suppress(FileNotFoundError):
                old = os.stat(target)
                os.fchown(file.fileno(), old.st_uid, old.st_gid)
                hidden = stat.S_IRWXO if is_private or file_has_password(content) else 0
                os.fchmod(file.fileno(), stat.S_IMODE(old.st_mode) & ~hidden)
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
    except OSError:
        with suppress(OSError):
            os.unlink(staged)
        raise
    return staged
