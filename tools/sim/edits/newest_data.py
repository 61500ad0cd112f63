"""Checks that a promoted replica has all writes to its data, whatever the services were called.

A primary writes to its node's disk when it is promoted. A replica of the same data copies that disk if it
runs beside the primary.
"""

from __future__ import annotations

from typing import Final

from aisexec_tools.sim.cluster.history import History, Violation

PROPERTY = "newest data"

NOTICE_TIME: Final = 3.0
"""The seconds for which a replica and a primary may count as connected after one of them has stopped."""


def check(history: History) -> None:
    seen = history.edits
    for place, new in enumerate(seen.primaries):
        old = next((held for held in reversed(seen.primaries[:place]) if held.resource == new.resource), None)
        if old is None:
            continue
        since, until = old.since - NOTICE_TIME, min(old.until + NOTICE_TIME, new.since)
        own = (held for held in seen.replicas if (held.nodeid, held.resource) == (new.nodeid, new.resource))
        if not any(held.since <= until and since < held.until for held in own):
            text = f"{new} was promoted at {new.since:.3f} without the writes of {old} at {old.since:.3f}"
            raise Violation(PROPERTY, text)
