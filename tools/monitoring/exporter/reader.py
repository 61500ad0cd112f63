"""Read the numeric statistics keys in addition to what aisexec-top reads."""

from __future__ import annotations

from typing import Final

from aisexec_tools.monitoring.exporter.statistics import STATISTICS
from aisexec_tools.monitoring.top.state import Paced, Reader, Reading, value_of

PERIOD: Final = 5.0
"""Minimum number of seconds between two reads of all keys. Each key costs one request to the daemon."""

FIGURES_MAX: Final = 5000
"""Keys beyond this number are skipped."""

CLIENTS: Final = "stats.ipcs.service"
"""Prefix of the per-connection keys, of which each connection has thirteen."""

Figures = dict[str, float]


class FiguresReader(Reader):
    """A Reader that also keeps the values of the exported statistics keys in `figures`."""

    def __init__(self) -> None:
        super().__init__()
        self.figures: Figures = {}
        self._figures = Paced(self._read_figures, PERIOD)

    def read(self) -> Reading:
        """Take a reading, and refresh `figures` if that is due."""
        reading = super().read()
        self.figures = self._figures.get()
        return reading

    def _read_figures(self) -> Figures:
        found: Figures = {}
        for prefix in PREFIXES:
            for entry in list(self.statistics.iteration(prefix)):
                value = value_of(self.statistics, entry.key, "")
                if isinstance(value, int | float) and len(found) < FIGURES_MAX:
                    found[entry.key] = value
        return found


def _prefixes() -> list[str]:
    """Return the prefixes that cover all exported keys but not the per-connection keys."""
    keys = (each.key for each in STATISTICS if each.metric)
    heads = {".".join(key.split(".")[: 3 if key.startswith("stats.ipcs.") else 2]) + "." for key in keys}
    return sorted(heads)


PREFIXES: Final = _prefixes()
