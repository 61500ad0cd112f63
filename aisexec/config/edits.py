"""Finds the configuration files that have changed since the daemon loaded them."""

from __future__ import annotations

import zlib
from collections.abc import Mapping

from aisexec.config.files import read_file
from aisexec.config.keyfile import KeyFileError, read_key
from aisexec.config.load import as_text, file_paths
from aisexec.config.types.options import KeyFile


def edited_files(main_file: str, loaded: Mapping[str, str | None], key_file: KeyFile | None) -> list[str]:
    """Return the paths of the files that differ from the `loaded` texts, or from the loaded key."""
    edited = [path for name, path in file_paths(main_file).items() if _text(path) != loaded.get(name)]
    if key_file is not None and _key_checksum(key_file.path) != key_file.checksum:
        edited.append(key_file.path)
    return edited


def _text(path: str) -> str | None:
    try:
        return as_text(read_file(path))
    except (OSError, ValueError):
        return None


def _key_checksum(path: str) -> int | None:
    try:
        key = read_key(path)
    except KeyFileError:
        return None
    checksum = zlib.crc32(key)
    key[:] = bytes(len(key))
    return checksum
