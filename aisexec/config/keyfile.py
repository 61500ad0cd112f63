"""Read the shared key file, and check its size, content and permissions."""

from __future__ import annotations

import codecs
import os
import re
import stat

from aisexec.config.limits import KEY_SIZE_MAX, KEY_SIZE_MIN

FORBIDDEN_MODE = 0o077
"""The group and other permission bits, none of which a key file should have."""


KEY_SIZE_STEP = 64
"""Generated keys are a multiple of this size, so an extra trailing line break was probably added later."""

_HEXADECIMAL = re.compile(rb"(?:0x)?[0-9a-fA-F:\s]+")


class KeyFileError(Exception):
    """The key file is unusable. `what` describes the problem and `write` the fix."""

    def __init__(self, what: str, write: str) -> None:
        super().__init__(what)
        self.what = what
        self.write = write


def read_key(path: str) -> bytearray:
    """Return up to KEY_SIZE_MAX bytes of the key file in a buffer that can be wiped. Raise KeyFileError on
    failure.
    """
    try:
        # O_NONBLOCK keeps a FIFO at this path from blocking the start.
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
    except PermissionError as error:
        raise KeyFileError(
            f"could not open key file {path}: {error.strerror}",
            f"run as root, or let user {os.geteuid()} read the file and enter its directory",
        ) from None
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or str(error)
        raise KeyFileError(
            f"could not open key file {path}: {reason}",
            f"make one with 'corosync-keygen -k {path}' and copy the same file to all nodes",
        ) from None
    try:
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise KeyFileError(f"{path} is not a file", "use the file that corosync-keygen created")
        key = bytearray(KEY_SIZE_MAX)
        del key[os.readv(descriptor, [key]) :]
    except OSError as error:
        raise KeyFileError(f"could not read key file {path}: {error.strerror}", "make it readable") from None
    finally:
        os.close(descriptor)
    if len(key) < KEY_SIZE_MIN:
        raise KeyFileError(
            f"could only read {len(key) * 8} bits of minimum {KEY_SIZE_MIN * 8} bits from {path}",
            f"make a new key with 'corosync-keygen -k {path}' and copy it to all nodes",
        )
    return key


def looks_edited(key: bytes | bytearray) -> str:
    """Describe traces that an editor, shell or terminal has left in the key, or return ""."""
    if key.startswith((codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "begins with a byte order mark, which becomes part of the key"
    blanks = b" \t\n\r\x0b\f" if key.isascii() else b"\r\n"
    text = key if key[-1] not in blanks else key.rstrip(blanks)
    if _HEXADECIMAL.fullmatch(key) is not None:
        return "is hexadecimal text, which is used literally and not decoded"
    if text != key and (text.isascii() or len(text) % KEY_SIZE_STEP == 0):
        return "ends in a line break or spaces, which become part of the key"
    return ""


def exposure(path: str) -> tuple[str, str] | None:
    """Return (problem, fix) if others can read or change the key file or it is too long, otherwise None."""
    try:
        status = os.stat(path)
    except (OSError, ValueError):
        return None
    if status.st_uid not in (0, os.geteuid()):
        return f"belongs to user {status.st_uid}, who could change it", f"'chown root: {path}'"
    if status.st_mode & FORBIDDEN_MODE:
        return (
            f"is accessible to other users (mode {stat.S_IMODE(status.st_mode):04o})",
            f"'chmod 0400 {path}', and generate a new key if others may have read it",
        )
    if status.st_size > KEY_SIZE_MAX:
        return (
            f"has {status.st_size} bytes, of which only the first {KEY_SIZE_MAX} are used",
            f"copy the same file to all nodes, or generate a standard key with 'corosync-keygen -k {path}'",
        )
    return None
