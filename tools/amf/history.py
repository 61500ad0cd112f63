"""Format the history of services as a table."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final

from aisexec_tools.common.repeated import collapse_repeats
from libais.amf_admin import Row

HISTORY_HEAD: Final = ("TIME", "SERVICE", "NODE", "WHAT")


def history_table(events: Sequence[Row], now: float) -> list[tuple[str, str, str, str]]:
    """Return the rows for the daemon's events, oldest first, with repeats collapsed."""
    collapsed = collapse_repeats(
        reversed(events), lambda row: f"{row.label} {row.of} {row.note}", lambda row: row.since / 1e9
    )
    return [
        (
            time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(row.since / 1e9)),
            row.label,
            row.of,
            row.note + times.words(now),
        )
        for row, times in collapsed
    ]
