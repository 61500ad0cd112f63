"""The event history: a file of bounded size with one JSON line per event."""

from __future__ import annotations

import json
import os
from collections import deque
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from aisexec_tools.monitoring.top.kinds import Kind
from aisexec_tools.monitoring.top.timeline import Event, trim_events

FILE: Final = "exporter-history"
"""Name of the history file in the state directory."""
BYTES_MAX: Final = 1 << 20
"""When the file exceeds this size, its older half is dropped."""
LINE_MAX: Final = 2000
"""Event texts are truncated to this many characters."""
KEPT_MAX: Final = 1000
"""Maximum number of events kept in memory for the status page."""
DAY: Final = 86400.0


def read(path: Path) -> Iterator[Event]:
    """Yield the file's events, oldest first, skipping malformed lines. Raise OSError if it is unreadable."""
    with path.open(encoding="utf-8", errors="replace") as file:
        for line in file:
            event = _parse(line)
            if event is not None:
                yield event


def _parse(line: str) -> Event | None:
    try:
        entry = json.loads(line)
        return Event(float(entry["time"]), str(entry["text"]), Kind[entry["kind"]])
    except (ValueError, KeyError, TypeError):  # truncated by a crash, or written by another version
        return None


class History:
    """The cluster's events as seen from this node, in memory and on disk."""

    def __init__(self, path: Path) -> None:
        """Load the history file, creating it if necessary. Raise OSError if it is not writable."""
        self._path = path
        path.touch(mode=0o640)
        with path.open("ab") as file:
            if file.tell() and not path.read_bytes().endswith(b"\n"):
                file.write(b"\n")
        self.latest: deque[Event] = deque(read(path))
        trim_events(self.latest, KEPT_MAX)

    def add(self, events: Iterable[Event]) -> None:
        """Append events. If the write fails, raise OSError but keep them in `latest`."""
        new = list(events)
        if not new:
            return
        self.latest.extend(new)
        trim_events(self.latest, KEPT_MAX)
        with self._path.open("a", encoding="utf-8") as file:
            file.writelines(map(_line, new))
            size = file.tell()
        if size > BYTES_MAX:
            self._shorten()

    def _shorten(self) -> None:
        lines = self._path.read_bytes()[-BYTES_MAX // 2 :].partition(b"\n")[2]
        other = self._path.with_name(f"{self._path.name}.new")
        other.write_bytes(lines)
        os.chmod(other, 0o640)
        other.replace(self._path)


def _line(event: Event) -> str:
    entry = {"time": event.clock, "kind": event.kind.name, "text": event.text[:LINE_MAX]}
    return json.dumps(entry) + "\n"
