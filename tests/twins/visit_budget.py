"""The plain-Python twin of the rule in aisexec/totem/_visit_budget.pyx."""

from __future__ import annotations

from aisexec.totem.limits import VISIT_BYTES_MIN, VISIT_STEP, VISIT_TIME_SHARE


def next_limit(limit: int, sent: int, rotations: list[float], timeout: float) -> int:
    """Return the limit after a visit of `sent` bytes, which the last of the ring's `rotations` followed."""
    wanted = max(0.0, timeout - min(rotations)) * VISIT_TIME_SHARE
    taken = rotations[-1] - min(rotations)
    factor = min(max(wanted / taken, 1 / VISIT_STEP), VISIT_STEP) if taken else VISIT_STEP
    if taken <= wanted:
        return max(limit, int(sent * factor))
    return limit if sent <= VISIT_BYTES_MIN else max(VISIT_BYTES_MIN, int(sent * factor))
