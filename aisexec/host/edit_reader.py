"""Looks for edited configuration files in a thread, because a slow disk must not hold up the token."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

from aisexec.config.edits import edited_files
from aisexec.config.types.options import ExecutiveOptions
from aisexec.host.background_read import BackgroundRead

READ_INTERVAL: Final = 5.0


class EditReader:
    """Keeps the names of the files that the last read has found edited."""

    def __init__(self) -> None:
        self._background = BackgroundRead("edits", READ_INTERVAL)
        self._loaded: object = None
        """The texts and the key with which `_found` compares the files."""
        self._found: list[str] = []

    def edited_files(self, options: ExecutiveOptions) -> Sequence[str]:
        """Return the result of the last read for these options. Start the next one if it is due."""
        loaded = options.files, options.key_file
        if loaded != self._loaded:
            self._loaded = loaded
            self._found = []  # a read that is in flight fills the previous list
            self._background.postpone()  # `aisctl config apply` loads files before it writes them
        if options.path:
            self._background.start_if_due(partial(_read, options, self._found))
        return tuple(self._found)


def _read(options: ExecutiveOptions, found: list[str]) -> None:
    found[:] = edited_files(options.path, options.files, options.key_file)
