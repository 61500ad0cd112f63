"""Keeps asking the fence devices about the nodes that may be booting. A node that is off is not booting."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.fencing.boot_wait import BootWait
from aisexec.services.fencing.fencer import Fencing
from aisexec.services.fencing.power_query import PowerQuery
from aisexec.totem.types import LOG_NOTICE

BOOT_POLL_INTERVAL: Final = 5.0
"""The seconds between a device's answer and the next query."""


class BootPolls:
    """Runs on the member that would fence the nodes."""

    def __init__(self, context: Context, fencing: Fencing, wait: BootWait) -> None:
        self._context = context
        self._fencing = fencing
        self._wait = wait
        self._pending: dict[int, PowerQuery | Alarm] = {}

    def follow(self, names: Mapping[int, str]) -> None:
        """Poll the devices of these nodes, and of no others."""
        for nodeid in sorted(self._pending.keys() - names.keys()):
            self._pending.pop(nodeid).cancel()
        for nodeid in sorted(names.keys() - self._pending.keys()):
            self._ask_later(0.0, nodeid, names[nodeid])

    def _ask_later(self, delay: float, nodeid: int, name: str) -> None:
        self._pending[nodeid] = self._context.call_later(delay, partial(self._ask, nodeid, name))

    def _ask(self, nodeid: int, name: str) -> None:
        on_answer = partial(self._on_answer, nodeid, name)
        is_fencing = bool(self._fencing.progress(nodeid))
        if not is_fencing and (query := self._fencing.ask_is_off(nodeid, name, on_answer)):
            self._pending[nodeid] = query
        else:  # a requested fence may fail, and a reload may add a device that has a status
            self._ask_later(BOOT_POLL_INTERVAL, nodeid, name)

    def _on_answer(self, nodeid: int, name: str, is_off: bool) -> None:
        self._ask_later(BOOT_POLL_INTERVAL, nodeid, name)
        if is_off:
            self._context.log(LOG_NOTICE, f"The fence device reports that {name} is powered off")
            self._wait.end(nodeid)
