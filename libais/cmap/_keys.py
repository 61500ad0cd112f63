"""Encodes and checks cmap key names."""

from __future__ import annotations

from aisexec_ipc.layouts.cmap import KEY_MAX
from libais.cmap._types import encode_text
from libais.errors import InvalidParamError, NameTooLongError


def checked_key(what: str, key: str | bytes) -> bytes:
    """Encode a key or prefix.  Raises NameTooLongError, or InvalidParamError if it contains a NUL.

    As with the C library, the daemon checks the allowed characters and the minimum length of three.
    """
    name = encode_text(key)
    if len(name) > KEY_MAX:
        raise NameTooLongError(f"{what}: key of {len(name)} bytes, at most {KEY_MAX} are possible")
    if b"\0" in name:
        raise InvalidParamError(f"{what}: a key cannot contain a NUL")
    return name
