"""Looks for edited configuration files in a thread, because a slow disk must not hold up the token."""

from __future__ import annotations

import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from aisexec.config.edits import edited_files
from aisexec.config.types.options import ExecutiveOptions

READ_INTERVAL: Final = 5.0


class EditReader:
    """At most one read is in flight."""

    def __init__(self) -> None:
        self._thread: threading.Thread | None = None
        self._next_read = 0.0
        self._loaded: object = None
        """The texts and the key with which `_found` compares the files."""
        self._found: list[str] = []

    def edited_files(self, options: ExecutiveOptions) -> Sequence[str]:
        """Return the result of the last read for these options. Start the next one if it is due."""
        now = time.monotonic()
        loaded = options.files, options.key_file
        if loaded != self._loaded:
            self._loaded = loaded
            self._found = []  # a read that is in flight fills the previous list
            self._next_read = now + READ_INTERVAL  # `aisctl config apply` loads files before it writes them
        if options.path and now >= self._next_read and not (self._thread and self._thread.is_alive()):
            self._next_read = now + READ_INTERVAL
            self._thread = threading.Thread(None, _read, "edits", (options, self._found), daemon=True)
            with suppress(RuntimeError):  # the machine is out of threads, and the next read tries again
                self._thread.start()
        return tuple(self._found)


def _read(options: ExecutiveOptions, found: list[str]) -> None:
    found[:] = edited_files(options.path, options.files, options.key_file)
