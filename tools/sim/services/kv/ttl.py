"""Checker: a key with a ttl counts only the time in which the store takes writes, and its lease ends with it.

The checker "store leases" has the rules that hold for every lease. The workloads neither renew a key's own
lease nor attach other keys to it.
"""

from __future__ import annotations

from itertools import pairwise
from typing import Final

from aisexec_ipc import kv
from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.services.kv.calls import Call, Observed, carried_out, has_written, violation
from aisexec_tools.sim.services.kv.leases import takes_from_lease
from aisexec_tools.sim.services.kv.recorded import observed

PROPERTY = "store ttl"

GAP_MAX: Final = 0.5
"""Two writes of one view that are acknowledged within these seconds show that the store served between."""
OUTAGE_MARGIN: Final = 1.5
"""The seconds of an outage that may count, because an idle ring also holds its token."""


def check(history: History) -> None:
    judge(observed(history))


def judge(seen: Observed) -> None:
    """Raise Violation if a key with a ttl expires too early or too late, or if its lease outlives it."""
    served = seen.served
    writes = sorted(filter(has_written, served), key=lambda call: call.ended)
    for write in writes:
        if write.ttl:
            ((put, _),) = carried_out(write.request, write.result)
            assert isinstance(put, kv.Put)
            later = [call for call in served if call.header.revision >= write.header.revision]
            _check_lease_ends(write, put, later)
            _check_time(seen, write, put, later, writes)


def _is_replaced(write: Call, put: kv.Put, call: Call) -> bool:
    operations = (operation for operation, _ in carried_out(call.request, call.result))
    is_change = call is not write and has_written(call)
    return is_change and any(takes_from_lease(one, put.key) for one in operations)


def _check_lease_ends(write: Call, put: kv.Put, later: list[Call]) -> None:
    ends = [call for call in later if _is_replaced(write, put, call)]
    if not ends:
        return
    end = min(ends, key=lambda call: call.header.revision)
    for call in later:
        is_listed = isinstance(call.result, kv.Leases) and put.lease in call.result.leases
        if is_listed and call.header.revision >= end.header.revision:
            raise violation(PROPERTY, f"{call} finds the lease of the key that {end} has replaced", end, call)


def _check_time(seen: Observed, write: Call, put: kv.Put, later: list[Call], writes: list[Call]) -> None:
    ttl = max(write.ttl, kv.TTL_MIN)
    # A write without an answer may have replaced the key.
    is_alone = not any(call.is_unknown and kv.may_write(call.request) for call in seen.calls)
    is_alone &= not any(_is_replaced(write, put, call) for call in later)
    for call in later:
        if not isinstance(call.result, kv.Leases):
            continue
        if put.lease in call.result.leases:
            serving = _time_served(writes, write.ended, call.began)
            if seen.keeps_times and serving > ttl / (1 - seen.drift) + seen.slack:
                text = f"{call} finds the key of {write} after {serving:.3f} s of its {ttl} s"
                raise violation(PROPERTY, text, write, call)
        elif is_alone:
            outages = (min(end, call.ended) - max(begin, write.began) for begin, end in seen.outages)
            paused = sum(max(0.0, seconds - OUTAGE_MARGIN) for seconds in outages)
            if paused and call.ended - write.began - paused < ttl / (1 + seen.drift):
                text = f"{call} finds the key of {write} expired, despite a pause of {paused:.3f} s"
                raise violation(PROPERTY, text, write, call)


def _time_served(writes: list[Call], begin: float, end: float) -> float:
    """Return the seconds of a period for which the acknowledged writes show that the store has served."""
    within = [call for call in writes if begin <= call.ended <= end]
    gaps = (two.ended - one.ended for one, two in pairwise(within) if one.header.term == two.header.term)
    return sum(gap for gap in gaps if gap <= GAP_MAX)
