"""What must hold after each act. The functions get plain values, so that planted faults can test them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from tests.drop_in.year.client import Pause

EXPLAINED_FROM = 5.0
"""The history must have the cause of a pause that is longer than this many seconds."""

CAUSE_LEAD = 15.0
"""How many seconds an entry may precede the pause that it explains. A command acts after it is recorded."""


class Seen(NamedTuple):
    """What runs on a machine, found without asking the cluster."""

    has_daemon: bool
    has_address: bool
    role: str
    """The role of PostgreSQL, or "" if it does not run. Only a synchronous "replica" can take over."""


def check_rows(acknowledged: Iterable[int], stored: Iterable[int]) -> None:
    lost = sorted(set(acknowledged) - set(stored))
    assert not lost, f"{len(lost)} acknowledged rows are lost, from {lost[0]} to {lost[-1]}"


def check_pauses(pauses: Sequence[Pause], stops: list[Pause], limit: float) -> float:
    """Return the longest pause, without the time in which the operator wanted no writes."""
    longest = max(one.without(stops) for one in pauses)
    assert longest <= limit, f"writes paused for {longest:.1f} s, and the limit is {limit:g} s"
    return longest


def disagreement(status: Mapping[str, Any], machines: Mapping[str, Seen]) -> str:
    """Return how `aisctl status --json` differs from the running machines, or "" if it does not."""
    (service,) = (one for one in status["services"] if one["name"] == "db")
    members = [one["name"] for one in status["nodes"] if one["state"] not in ("lost", "off", "unknown")]
    claims = {
        "members": (members, lambda seen: seen.has_daemon),
        "primaries": (service["active"], lambda seen: seen.role == "primary"),
        "nodes with the address": (service["active"], lambda seen: seen.has_address),
        "replicas": (service["standby"], lambda seen: seen.role == "replica"),
    }
    for what, (claimed, is_one) in claims.items():
        if sorted(claimed) != (found := sorted(name for name, seen in machines.items() if is_one(seen))):
            return f"{status['here']} says that the {what} are {claimed}, but they are {found}"
    states = ("healthy", "degraded") if service["standby"] else ("degraded",)
    if service["state"] not in (states if service["active"] else ("stopped", "failed")):
        return f"{status['here']} says that db is {service['state']} with {dict(machines)}"
    return ""


def check_history(pauses: Sequence[Pause], events: Sequence[Mapping[str, Any]], cause: str) -> None:
    """Assert that an entry of `aisctl service history --json` matches `cause` at each long pause."""
    for pause in pauses:
        if pause.seconds > EXPLAINED_FROM:
            texts = [one["text"] for one in events if pause.start - CAUSE_LEAD <= one["time"] <= pause.end]
            is_explained = bool(cause) and any(re.search(cause, text) for text in texts)
            assert is_explained, f"no entry matches {cause!r} at a pause of {pause.seconds:.1f} s: {texts}"
