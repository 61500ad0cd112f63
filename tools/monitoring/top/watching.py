"""Poll the daemon at a fixed interval and at every membership change."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from aisexec_tools.common.health import is_refusal
from aisexec_tools.monitoring.top.state import Reader
from aisexec_tools.monitoring.top.timeline import Timeline
from libais.errors import CsException, LibraryError

RECONNECT: Final = 1.0
"""Minimum number of seconds between attempts to reconnect to the daemon."""
Show = Callable[[Timeline], object]


def sample(interval: float) -> Timeline:
    """Take readings `interval` seconds apart, so that rates are known. Raise CsException without a daemon."""
    timeline = Timeline()
    with Reader() as reader:
        timeline.take(reader.read())
        _follow(reader, timeline, time.monotonic() + interval)
    return timeline


def watch(
    interval: float, show: Show, count: int | None, open_reader: Callable[[], Reader] = Reader
) -> None:
    """Call `show` every `interval` seconds, also while the daemon is down, and return after `count` calls."""
    timeline = Timeline()
    shown = 0
    while count is None or shown < count:
        try:
            with open_reader() as reader:
                timeline.take(reader.read())
                while count is None or shown < count:
                    show(timeline)
                    shown += 1
                    if shown != count:
                        _follow(reader, timeline, time.monotonic() + interval)
        except CsException as error:
            if timeline.now is not None or not timeline.events:
                is_down = isinstance(error, LibraryError) and not is_refusal(error)
                timeline.lost(time.time(), "" if is_down else str(error))
            show(timeline)
            shown += 1
            if shown != count:
                time.sleep(max(interval, RECONNECT))


def _follow(reader: Reader, timeline: Timeline, until: float) -> None:
    """Take a reading at time `until`, and at each earlier membership change, so each gets its own reason."""
    while (left := until - time.monotonic()) > 0:
        if any(True for _ in reader.changes(left)) and until > time.monotonic():
            timeline.take(reader.read(), periodic=False)
    timeline.take(reader.read())


