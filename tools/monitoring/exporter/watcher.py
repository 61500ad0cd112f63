"""The single thread that polls the daemon. All HTTP requests are served from its latest reading."""

from __future__ import annotations

import json
import math
import threading
import time
from collections.abc import Iterator
from typing import Final

from prometheus_client.core import GaugeMetricFamily, Metric

from aisexec_tools.corosync import console
from aisexec_tools.monitoring.exporter import page_data
from aisexec_tools.monitoring.exporter.history import DAY, History
from aisexec_tools.monitoring.exporter.metrics import of_reading
from aisexec_tools.monitoring.exporter.reader import PERIOD, Figures, FiguresReader
from aisexec_tools.monitoring.exporter.statistics import PREFIX
from aisexec_tools.monitoring.top.kinds import Kind
from aisexec_tools.monitoring.top.state import Reader, Reading
from aisexec_tools.monitoring.top.timeline import Event, Timeline
from aisexec_tools.monitoring.top.watching import watch

INTERVAL: Final = 1.0
"""Seconds between readings. A membership change triggers one immediately."""

SILENCE_MAX: Final = 10.0
"""Seconds without a reading after which the daemon is reported as down, because it hangs or is paused."""

STALE_AFTER: Final = 5.0
"""Seconds without a reading after which the page says that it is stale."""


class Watcher:
    """Polls the daemon, records events, and serves as the Prometheus collector."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._recorded: Event | None = None
        """The last timeline event that was written to the history."""
        self._reading: Reading | None = None
        self._figures: Figures = {}
        self._reader: FiguresReader | None = None
        self._read_at = time.monotonic()
        self._failure = "waiting for the daemon's first response"
        """Why there is no reading. Empty if there is one."""
        self._changed = threading.Condition()
        self._shown: dict[str, str] = {}
        """The latest data for browsers, keyed by the name of the server-sent event."""
        self._watched_at = -math.inf
        """When a browser last took that data."""

    def start(self) -> None:
        """Start polling in a daemon thread."""
        threading.Thread(target=watch, args=(INTERVAL, self._take, None, self._open), daemon=True).start()

    def _open(self) -> Reader:
        self._reader = FiguresReader()
        return self._reader

    @property
    def _is_watched(self) -> bool:
        """True while the page is open. A scrape needs the lists no more often than the statistics."""
        return time.monotonic() < self._watched_at + PERIOD

    def _take(self, timeline: Timeline) -> None:
        if self._reader is not None:
            self._reader.idle_age = 0.0 if self._is_watched else PERIOD
        pending = self._record(timeline)
        since = time.time() - DAY
        events = [each for each in [*self._history.latest, *pending] if each.clock >= since]
        shown = {"events": page_data.of_events(events)}
        if timeline.now is not None:
            shown["picture"] = page_data.of_cluster(timeline, timeline.now)
            shown["health"] = page_data.of_health(timeline.now)
        with self._changed:
            self._figures = self._reader.figures if self._reader else {}
            self._reading = timeline.now
            self._read_at = time.monotonic()
            self._failure = timeline.failure
            # Without a reading, the last known state stays, and the page marks it as stale.
            self._shown = self._shown | shown
            self._changed.notify_all()

    def _record(self, timeline: Timeline) -> list[Event]:
        """Append the new events. Hold back and return a final retransmit event, whose count may grow."""
        events = list(timeline.events)
        pending = events[-1:] if events and events[-1].kind is Kind.RESENT else []
        complete = events[: len(events) - len(pending)]
        known = next((at for at, each in enumerate(complete) if each is self._recorded), -1)
        try:
            self._history.add(complete[known + 1 :])
        except OSError as error:
            console.print_error(f"aisexec-exporter: cannot write recent events to the history: {error}")
        if complete:
            self._recorded = complete[-1]
        return pending

    def changes(self, timeout: float) -> Iterator[dict[str, str]]:
        """Yield all page data first, then what has changed, at least every `timeout` seconds.

        The last item of each batch is `stale`: why the data is out of date, or "" if it is current.
        """
        seen: dict[str, str] = {}
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._shown is not seen, timeout)  # noqa: B023
                shown, stale = self._shown, self._failure
                self._watched_at = time.monotonic()
                if not stale and time.monotonic() - self._read_at > STALE_AFTER:
                    stale = "the daemon is not responding"
            changed = {name: text for name, text in shown.items() if seen.get(name) != text}
            yield changed | {"stale": json.dumps(stale)}
            seen = shown

    def collect(self) -> Iterator[Metric]:
        """Yield the metrics for a Prometheus scrape."""
        age = time.monotonic() - self._read_at
        yield GaugeMetricFamily(
            f"{PREFIX}reading_age_seconds", "Seconds since the exporter last polled the daemon", age
        )
        yield from of_reading(self._reading if age < SILENCE_MAX else None, self._figures)
