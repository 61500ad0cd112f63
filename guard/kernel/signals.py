"""Deliver signals through the event loop."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterable

from aisexec_guard.loop import Loop


def catch_signals(loop: Loop, numbers: Iterable[int], on_signals: Callable[[bytes], object]) -> None:
    """Catch the given signals, and have the loop call `on_signals` with the numbers that were received."""
    reader, writer = os.pipe()
    os.set_blocking(reader, False)
    os.set_blocking(writer, False)
    for number in numbers:
        signal.signal(number, lambda *_: None)
    signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
    loop.watch(reader, lambda: on_signals(os.read(reader, 4096)))
