"""Names the disk in the log when the daemon's start, which cannot do without the state directory, hangs."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from aisexec.host.realtime import THREAD_STACK_SIZE
from aisexec.totem.types import LOG_ERR

WAIT_MAX: Final = 10.0
"""The seconds after which the wait is logged."""


@contextmanager
def logging_disk_wait(state_dir: str, log: Callable[[int, str], None]) -> Iterator[None]:
    """Log a line if the block, which only uses the state directory, takes longer than WAIT_MAX."""
    text = f"The start has been waiting {WAIT_MAX:g} s for the disk of {state_dir}. Repair the disk"
    timer = threading.Timer(WAIT_MAX, log, (LOG_ERR, text))
    before = threading.stack_size(THREAD_STACK_SIZE)  # libc keeps the stack, which is later locked in memory
    timer.start()
    threading.stack_size(before)
    try:
        yield
    finally:
        timer.cancel()
        timer.join()
