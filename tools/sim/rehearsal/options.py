"""The options and the exit statuses of `aisctl rehearse`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

OK, FOUND, USAGE, INCOMPLETE = 0, 1, 2, 3
"""Exit statuses."""

SECONDS: Final = 55.0
WATCHDOG: Final = 60.0
RANDOM_RUNS: Final = 20


class Options(NamedTuple):
    """The values of the command's options, which its help explains."""

    config: str | None
    amf: str | None
    together: Sequence[str]
    takes: Sequence[str]
    watchdog: float
    seeds: int
    seconds: float
    jobs: int
    all: bool
    json: bool
    picture: str | None
    trace: str | None
