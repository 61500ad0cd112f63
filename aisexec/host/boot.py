"""Waits for the network while the machine is still booting."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Iterable
from typing import Final

from aisexec.host.systemd import Notifier

BOOT_TIME: Final = 300.0
"""For this many seconds after boot, a missing address or name server may still appear."""
PAUSE: Final = 1.0
"""The seconds between checks of the network."""


def uptime() -> float:
    """Return the seconds since the machine booted."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Boot:
    """Waits for the network during boot, and reports that once on standard error and to systemd."""

    def __init__(
        self, uptime: Callable[[], float] = uptime, sleep: Callable[[float], None] = time.sleep
    ) -> None:
        self._uptime = uptime
        self._sleep = sleep
        self._notifier = Notifier(dict(os.environ))
        self._reported = False

    def wait(self, reasons: Iterable[str]) -> bool:
        """Sleep briefly in case the network resolves `reasons`. Return False at once if boot time is over."""
        left = BOOT_TIME - self._uptime()
        if left <= 0:
            return False
        if not self._reported:
            self._reported = True
            text = f"waiting up to {left:.0f} s for the network, because this machine is still booting"
            print(*reasons, f"aisexec: {text}", sep="\n", file=sys.stderr, flush=True)
            self._notifier.starting(text, left + PAUSE)
        self._sleep(PAUSE)
        return True
