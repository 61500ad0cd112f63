"""Flattens the executive's statistics into keys and numbers, named as in corosync's cmap where possible."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from typing import Any

from aisexec_ipc._histogram import Histogram

Item = tuple[str, int]


def flatten(prefix: str, stats: Any) -> Iterator[Item]:
    """Yield a key and a number for each field of a statistics dataclass, in order.

    A Counter yields a key for each kind. A histogram yields name_below_N, the count of values between N/2 and
    N, for each power of two, and name_sum.
    """
    assert is_dataclass(stats)
    for field in fields(stats):
        value = getattr(stats, field.name)
        if isinstance(value, Counter):
            yield from ((f"{prefix}.{field.name}.{_word(kind)}", n) for kind, n in sorted(value.items()))
        elif isinstance(value, Histogram):
            yield from ((f"{prefix}.{field.name}_below_{limit}", n) for limit, n in value.items())
            yield f"{prefix}.{field.name}_sum", value.total
        elif isinstance(value, int):
            yield f"{prefix}.{field.name}", value
        elif isinstance(value, tuple):  # a set of current conditions
            yield from ((f"{prefix}.{field.name}.{'_'.join(map(str, entry))}", 1) for entry in value)


def _word(kind: object) -> str:
    """Return the kind in lower case with underscores, because keys cannot contain spaces."""
    return str(kind).replace(" ", "_").lower()
