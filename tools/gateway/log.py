"""The gateway's log, which goes to standard error."""

from __future__ import annotations

import sys
import time
from contextlib import suppress
from typing import Final

PROGRAM: Final = "aisexec-gateway"
REPEAT_INTERVAL: Final = 10.0

_last_logged: dict[str, float] = {}


def log(text: str) -> None:
    """Write one line."""
    with suppress(OSError):
        print(f"{PROGRAM}: {text}", file=sys.stderr, flush=True)


def log_rarely(topic: str, text: str) -> None:
    """Write a line that clients can provoke, unless one with this constant `topic` was written just now."""
    now = time.monotonic()
    if now - _last_logged.get(topic, -REPEAT_INTERVAL) >= REPEAT_INTERVAL:
        _last_logged[topic] = now
        log(f"{topic}: {text}")
