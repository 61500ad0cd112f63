"""Polls for a condition, so that tests need no fixed sleeps."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

POLL = 0.02
"""The default polling interval, in seconds."""


def wait_until(
    condition: Callable[[], T], timeout: float, what: str | Callable[[], str], poll: float = POLL
) -> T:
    """Return the first true value of `condition`. After `timeout` seconds, fail with `what`."""
    end = time.monotonic() + timeout
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() >= end:
            text = what if isinstance(what, str) else what()
            raise AssertionError(f"not within {timeout:g} s: {text}")
        time.sleep(poll)
