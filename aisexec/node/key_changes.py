"""Tells the driver when a client changes the cmap keys of Totem or the log, but not when a reload does."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from aisexec.icmap import Change, Icmap, i32, u8
from aisexec.node.effects import ExecutiveEffect, LoggingKeysChanged, TotemKeysChanged
from aisexec.services.configuration.reload import clear_error
from aisexec_ipc.errors import CsError


class KeyChanges:
    """Tracks the `totem.` and `logging.` keys, and keeps the keys that show a reload's progress."""

    def __init__(self, keys: Icmap, emit: Callable[[ExecutiveEffect], None]) -> None:
        self._keys = keys
        self._emit = emit
        keys.track("totem.", self._on_totem_key, prefix=True)
        keys.track("logging.", self._on_logging_key, prefix=True)

    @contextmanager
    def reloading(self) -> Iterator[None]:
        """Mark a reload as in progress while the block runs, and then publish whether it has succeeded."""
        keys = self._keys
        try:
            keys.set("config.totemconfig_reload_in_progress", u8(1))
            keys.set("config.reload_in_progress", u8(1))
            clear_error(keys)
            yield
            keys.set("config.reload_status", i32(CsError.OK))
        except Exception:
            keys.set("config.reload_status", i32(CsError.LIBRARY))
            raise
        finally:
            # While these keys are set, all key changes are ignored, including those of clients.
            try:
                keys.set("config.totemconfig_reload_in_progress", u8(0))
            finally:
                keys.set("config.reload_in_progress", u8(0))

    def _on_totem_key(self, change: Change) -> None:
        if not self._keys.number("config.reload_in_progress"):
            self._emit(TotemKeysChanged())

    def _on_logging_key(self, change: Change) -> None:
        if not self._keys.number("config.reload_in_progress"):
            self._emit(LoggingKeysChanged())
