"""Polls for a condition, so that tests need no fixed sleeps."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

POLL = 0.02
LONGEST_POLL = 2.0
"""The limits of the default polling interval, in seconds."""


def wait_until(
    condition: Callable[[], T], timeout: float, what: str | Callable[[], str], poll: float | None = None
) -> T:
    """Return the first true value of `condition`. After `timeout` seconds, fail with `what`.

    A measurement should set `poll`, because the default interval grows if the condition is slow.
    """
    began = time.monotonic()
    while True:
        asked = time.monotonic()
        value = condition()
        if value:
            return value
        now = time.monotonic()
        if now >= began + timeout:
            text = what if isinstance(what, str) else what()
            raise AssertionError(f"not within {timeout:g} s: {text}")
        interval = _interval(now - asked, now - began) if poll is None else poll
        time.sleep(min(interval, began + timeout - now))


def _interval(condition_seconds: float, waited: float) -> float:
    """Return a pause that lengthens the wait by at most a fifth.

    Without it, a condition that runs a command would take a whole core from the cluster that it waits for.
    """
    return max(POLL, min(5 * condition_seconds, waited / 5, LONGEST_POLL))
