"""Compares 32-bit sequence numbers that wrap around (docs/protocol/totem.md 2.2).

Numbers are compared directly unless one lies in the upper half. Then both are shifted down by `WINDOW`, so
that 0xffffffff ranks before 0 (the start values rely on this) and numbers just after a wrap rank above those
just before it.
"""

from typing import Final

MASK: Final = 0xFFFFFFFF
HALF: Final = 0x80000000
WINDOW: Final = 0x10000

BEFORE_FIRST: Final = MASK
"""The number before 0: the aru of a ring's first token, and my_token_seq before any token is accepted."""


def lt(a: int, b: int) -> bool:
    """Return whether sequence number `a` comes before `b`."""
    if a > HALF or b > HALF:
        return (a - WINDOW) & MASK < (b - WINDOW) & MASK
    return a < b


def lte(a: int, b: int) -> bool:
    """Return whether sequence number `a` comes before `b` or equals it."""
    if a > HALF or b > HALF:
        return (a - WINDOW) & MASK <= (b - WINDOW) & MASK
    return a <= b


def earlier(a: int, b: int) -> int:
    return a if lte(a, b) else b


def later(a: int, b: int) -> int:
    return b if lte(a, b) else a


def following(a: int) -> int:
    """Return the sequence number after `a`."""
    return (a + 1) & MASK


def distance(a: int, b: int) -> int:
    """Return the number of steps from `a` to `b`, or 0 if `b` is not after `a`."""
    return (b - a) & MASK if lt(a, b) else 0
