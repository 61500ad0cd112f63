"""Boundary values that break arithmetic, and functions that write them into the fields of a layout.

Fields and widths come from the product's `Layout` objects, and limits from its `limits` modules.
"""

from __future__ import annotations

import random
import struct
import sys
from collections.abc import Iterator, Sequence
from types import ModuleType
from typing import Any, Final, NamedTuple

from aisexec import limits as executive_limits
from aisexec.net import limits as net_limits
from aisexec.services.registry import SERVICES
from aisexec.totem import limits as totem_limits
from aisexec_ipc import limits as ipc_limits
from aisexec_ipc.layout import Array, Chars, Layout, Nested

_OF_SERVICES: Final = {f"{kind.__module__.rpartition('.')[0]}.limits" for kind in SERVICES}
_LIMITS: Final[tuple[ModuleType, ...]] = (
    totem_limits, executive_limits, ipc_limits, net_limits,
    *(sys.modules[name] for name in sorted(_OF_SERVICES) if name in sys.modules),
)  # fmt: skip
_EDGES: Final = (0, 1, 2, *(1 << bits for bits in (7, 8, 15, 16, 30, 31, 32, 62, 63, 64)))
_SIGNED: Final = "bhiq"


def _named_limits() -> set[int]:
    found = (value for module in _LIMITS for value in vars(module).values())
    return {value for value in found if type(value) is int}


_ALL: Final = sorted({value + off for value in {*_EDGES, *_named_limits()} for off in (-1, 0, 1)})


class Leaf(NamedTuple):
    """A primitive field of a message: its offset, struct code ("s" for bytes) and size in bytes."""

    offset: int
    code: str
    size: int


def bounds(code: str) -> tuple[int, int]:
    """Return the smallest and largest value of an integer struct code."""
    bits = 8 * struct.calcsize("<" + code)
    return (-(1 << bits - 1), (1 << bits - 1) - 1) if code in _SIGNED else (0, (1 << bits) - 1)


def hostile(code: str) -> list[int]:
    """Return the named limits, powers of two and their neighbours that fit an integer struct code."""
    low, high = bounds(code)
    return sorted({value for edge in _ALL for value in (edge, -edge) if low <= value <= high})


HOSTILE: Final = {code: hostile(code) for code in "BbHhIiQq"}


def leaves(layout: Layout[Any], base: int = 0) -> Iterator[Leaf]:
    """Yield all primitive fields of a layout. For an array, yield the first two elements and the last."""
    for field in layout.fields:
        at, kind = base + field.offset, field.kind
        if isinstance(kind, Nested):
            yield from leaves(kind.layout, at)
        elif isinstance(kind, Array):
            size = struct.calcsize("<" + kind.code)
            yield from (Leaf(at + i * size, kind.code, size) for i in {0, 1, kind.length - 1})
        elif isinstance(kind, Chars):
            yield Leaf(at, "s", kind.length)
        else:
            code = str(kind)[0]  # the rest of the code is padding
            yield Leaf(at, code, struct.calcsize("<" + code))


def write(data: bytearray, leaf: Leaf, value: int) -> None:
    """Write a value, clamped to the field's range. Ignore a field beyond the end of the data."""
    if leaf.offset + leaf.size <= len(data):
        low, high = bounds(leaf.code)
        struct.pack_into("<" + leaf.code, data, leaf.offset, max(low, min(high, value)))


def read(data: bytes | bytearray, leaf: Leaf) -> int:
    """Return a field's value, or 0 if it lies beyond the end of the data."""
    if leaf.offset + leaf.size > len(data):
        return 0
    return int(struct.unpack_from("<" + leaf.code, data, leaf.offset)[0])


def corrupt(data: bytes, fields: Sequence[Leaf], rng: random.Random) -> bytes:
    """Set one to three fields to boundary or nearby values, and sometimes truncate or extend the data."""
    corrupted = bytearray(data)
    for _ in range(rng.randint(1, 3)):
        if not fields:
            break
        leaf = rng.choice(fields)
        if leaf.code == "s":
            _corrupt_bytes(corrupted, leaf, rng)
        elif rng.random() < 0.3:
            write(corrupted, leaf, read(corrupted, leaf) + rng.choice((-2, -1, 1, 2, 100)))
        else:
            write(corrupted, leaf, rng.choice(HOSTILE[leaf.code]))
    match rng.randrange(10):
        case 0:
            del corrupted[rng.randrange(len(corrupted) + 1) :]
        case 1:
            corrupted += rng.randbytes(rng.randrange(64))
        case _:
            pass
    return bytes(corrupted)


def _corrupt_bytes(data: bytearray, leaf: Leaf, rng: random.Random) -> None:
    end = min(len(data), leaf.offset + leaf.size)
    if leaf.offset >= end:
        return
    match rng.randrange(3):
        case 0:
            data[leaf.offset : end] = bytes(end - leaf.offset)
        case 1:
            data[leaf.offset : end] = b"\xff" * (end - leaf.offset)
        case _:
            data[rng.randrange(leaf.offset, end)] = rng.randrange(256)
