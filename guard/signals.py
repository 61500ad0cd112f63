"""Signals, as events of the loop."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterable

from aisexec_guard.loop import Loop


def catch_signals(loop: Loop, numbers: Iterable[int], arrived: Callable[[bytes], object]) -> None:
    """arrived: called with the numbers of those that have come."""
    reader, writer = os.pipe()
    os.set_blocking(reader, False)
    os.set_blocking(writer, False)
    for number in numbers:
        signal.signal(number, lambda *_: None)
    signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
    loop.watch(reader, lambda: arrived(os.read(reader, 4096)))
