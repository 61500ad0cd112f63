"""Parses the time spans that systemctl shows."""

from __future__ import annotations

import re
from typing import Final

_SECONDS: Final = {
    "us": 1e-6, "ms": 1e-3, "s": 1, "min": 60, "h": 3600, "d": 86_400, "w": 604_800, "month": 2_629_800,
    "y": 31_557_600,
}  # fmt: skip
_SPAN: Final = re.compile(rf"([0-9]{{1,9}}(?:\.[0-9]+)?)({'|'.join(_SECONDS)})")


def parse_time_span(text: str, infinity: float = float("inf")) -> float:
    """Return the seconds in a text such as "1min 30s", or 0 if it has none."""
    if text.strip() == "infinity":
        return infinity
    spans = map(_SPAN.fullmatch, text.split())
    return sum(float(span[1]) * _SECONDS[span[2]] for span in spans if span)
