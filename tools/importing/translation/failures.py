"""Convert `migration-threshold` and `failure-timeout` to the options of the same names."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from aisexec.config.amf.failures import FAILURE_TIMEOUT_MAX
from aisexec_tools.importing.translation import values
from aisexec_tools.importing.translation.draft import Line
from aisexec_tools.importing.translation.settings import Settings

FAILURE_META: Final = ("migration-threshold", "failure-timeout")


def failure_lines(metas: Sequence[Settings], is_promotable: bool) -> list[Line]:
    """Return a service's lines for the meta attributes of its steps. The values that move it soonest win."""
    thresholds, timeouts = [], []
    for meta in metas:
        threshold = meta.parsed("migration-threshold", _threshold, None)
        if threshold is not None:
            thresholds.append(threshold)
            if differences := _differences(threshold, len(metas), is_promotable):
                meta.differ("migration-threshold", "; ".join(differences))
        timeout = meta.parsed("failure-timeout", values.milliseconds, None)
        if timeout is not None:
            timeouts.append(timeout if timeout <= 1000 * FAILURE_TIMEOUT_MAX else 0)
            if timeout or len(metas) > 1:
                reason = "the whole service has one count, and its expiry does not move the service back"
                meta.differ("failure-timeout", reason)
    lines = [("migration_threshold", str(min(filter(None, thresholds), default=0)))] if thresholds else []
    if timeouts:
        lines.append(("failure_timeout", values.duration(max(timeouts)) if all(timeouts) else "0"))
    return lines


def _threshold(text: str) -> int | None:
    """Parse a threshold. Both 0 and INFINITY mean that failures do not move the resource."""
    score = values.score(text)
    return None if score is None or score < 0 else score % values.INFINITY


def _differences(threshold: int, steps: int, is_promotable: bool) -> list[str]:
    cases = (
        (threshold > 0, "a node that has reached it is used if no other is left"),
        (steps > 1, "the failures of all steps of the service count together"),
        (is_promotable, "a primary fails over at its first failure"),
    )
    return [text for applies, text in cases if applies]
