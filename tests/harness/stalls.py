"""Keeps a stall of the machine from failing a test of the tier `ci` or below."""

STALL = 0.5
"""The longest stall that these tests must survive, in seconds."""

is_strict = False
"""True in a run of the tier `all`, which checks upper bounds on real time as they are written."""


def bound(seconds: float) -> float:
    """Return an upper bound on real time. Below the tier `all`, it has room for a stall and its aftermath."""
    return seconds if is_strict else seconds + 2 * STALL


def lower_bound(seconds: float) -> float:
    """Return a lower bound on the time since an event that a stall can make a test see late."""
    return seconds if is_strict else seconds - STALL
