"""Recognise durations that were probably meant as milliseconds, which corosync.conf counts."""

from __future__ import annotations

from typing import Final

from aisexec.config.amf.grammar import Item
from aisexec.config.problems import Problems

_LONG_KEYS: Final = ("failback", "failure_timeout")
"""The keys for which many hours are sensible."""

_SUSPECT_FROM: Final = {"every": 500, **dict.fromkeys(("start", "stop", "timeouts", *_LONG_KEYS), 5000)}
"""The least number that is likelier as milliseconds than as seconds. A database may need an hour to start."""

_OTHERS_SUSPECT_FROM: Final = 1000


def warn_of_milliseconds(item: Item, number: float, problems: Problems) -> None:
    """Warn if a duration without a unit is large and a round number of milliseconds: 5000, but not 3600."""
    if number < _SUSPECT_FROM.get(item.key, _OTHERS_SUSPECT_FROM) or number % 500:
        return
    if item.key in _LONG_KEYS and number % 3600 == 0:
        return
    length = f"{number / 60:.0f} minutes" if number < 2 * 3600 else f"{number / 3600:.0f} hours"
    what = f"{item.key}: {item.value} means {length}, because a number without a unit is in seconds"
    problems.warning(item.where, what, f"write {item.value}ms, or {item.value}s if you mean that")
