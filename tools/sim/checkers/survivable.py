"""Finds the disturbances of a run that the manual says a service survives, with the files of `aisctl init`.

* Nodes are cut off or paused for a short time. Two nodes may lose their switch for any time, unless they can
  still reach their fence devices, or its ports return far apart.
* A daemon restarts or crashes, and is back well within its lease. Only its own clients lose their locks.
* A node without services shuts down, loses its power or is cut off, for any time. It may be fenced.
* At any time, the configuration is reloaded, a wall clock is stepped, or a data service synchronises slowly.
  A fence waits for the synchronisation, so that can make the active node lose the fence race of a pair.

The first three kinds count only one at a time, with a pause between them. The figures are those of the
manual, and do not come from the daemon's code.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import Final, NamedTuple

from aisexec_tools.sim.checkers.short_outages import RETURN_TIME
from aisexec_tools.sim.cluster.history import History, Notified, Started
from aisexec_tools.sim.edits.editions import FILE_VERBS

START_TIME: Final = 5.0
"""The seconds in which a new cluster starts its services."""

OUTAGE_MAX: Final = 4.0
PAIR_OUTAGE_MAX: Final = 6.0
"""The seconds for which a node may be cut off or paused, in a larger cluster and as one of two nodes."""

RESTART_MAX: Final = 4.0
"""The seconds for which a daemon may be away. It needs the rest of its lease to rejoin."""

FLAPPING_TIME: Final = 10.0
"""A link that fails again within this many seconds is flapping, and its services may move."""

SYNC_END_TIME: Final = 0.2
"""The seconds in which the remaining services synchronise, once the slow one has finished."""

DATA_SERVICES: Final = ("ckpt", "clm", "evt", "lck", "msg", "amf")
"""The services that synchronise after the ledger."""

_WORK: Final = frozenset({"use", "lck.open", "lck.lock", "kv.put", *FILE_VERBS})

_Step = tuple[float, str, tuple[str, ...]]


class Disturbance(NamedTuple):
    begin: float
    end: float
    step: str
    """The step that began it."""
    nodeid: int = 0
    """The node that may suffer `costs`."""
    costs: tuple[str, ...] = ()
    """The events that are no needless loss on that node."""

    def __str__(self) -> str:
        return f"'{self.step}' from {self.begin:.3f} to {self.end:.3f}"

    def excuses(self, record: Notified) -> bool:
        is_own = record.incarnation[0] == self.nodeid and record.event in self.costs
        return is_own and record.at <= self.end + RETURN_TIME


def survivable(history: History) -> tuple[list[Disturbance], float]:
    """Return the survivable disturbances, and the time of the first step that is something else, or inf."""
    found: list[Disturbance] = []
    steps = [step for step in history.steps if step[1] not in _WORK]
    calm_at = START_TIME
    link_calm_at = 0.0
    for place, (at, verb, arguments) in enumerate(steps):
        if at >= START_TIME and _is_always_survivable(verb, arguments):
            found.append(Disturbance(at, at, " ".join((verb, *arguments))))
            continue
        if any(at <= one.end and _belongs_to(one, verb, arguments) for one in found):
            continue
        disturbance = _disturbance(history, steps[place:])
        if disturbance is None or at < (max(calm_at, link_calm_at) if verb == "cable" else calm_at):
            return found, at
        found.append(disturbance)
        calm_at = disturbance.end + RETURN_TIME
        if verb == "cable":
            link_calm_at = disturbance.end + FLAPPING_TIME
        if (fenced_at := _fenced_on_return(history, disturbance)) < inf:
            return found, fenced_at
    return found, inf


def _is_always_survivable(verb: str, arguments: tuple[str, ...]) -> bool:
    return verb in ("reload", "clock") or (verb == "slow-sync" and arguments[1] in DATA_SERVICES)


def _belongs_to(disturbance: Disturbance, verb: str, arguments: tuple[str, ...]) -> bool:
    """Return True if a step is part of a disturbance that has begun with an earlier step."""
    is_same_node = arguments[:1] == (str(disturbance.nodeid),)
    if verb == "cable":
        return disturbance.step.startswith("cable") and (is_same_node or not disturbance.nodeid)
    return verb == "start" and is_same_node


def _disturbance(history: History, steps: Sequence[_Step]) -> Disturbance | None:
    """Return the disturbance that the first of the steps begins, if it is survivable."""
    at, verb, arguments = steps[0]
    if verb not in ("cable", "pause", "restart", "crash", "leave", "unplug") or "in" in arguments:
        return None
    nodeid, text = int(arguments[0]), " ".join((verb, *arguments))
    outage_max = PAIR_OUTAGE_MAX if history.votes.two_node else OUTAGE_MAX
    starts = (step[0] for step in steps if step[1:] == ("start", arguments[:1]))
    # A clean exit may have to wait, for example for a synchronisation, so the plan does not tell its end.
    end = _next_start(history, nodeid, at) if verb in ("restart", "leave") else next(starts, inf)
    match verb:
        case "pause":
            seconds = float(arguments[1])
            return Disturbance(at, at + seconds, text) if seconds <= outage_max else None
        case "restart":
            is_short = float(arguments[1]) <= RESTART_MAX
            return Disturbance(at, end, text, nodeid, ("lost",)) if is_short else None
        case "crash" if end - at <= RESTART_MAX:
            return Disturbance(at, end, text, nodeid, ("lost",))
        case "cable":
            nodes, back_at = _outage(steps)
            is_switch_of_pair = history.votes.two_node and nodes == history.weights.keys()
            can_fence = history.has_fence and not history.shares_fence_network
            is_harmless = is_switch_of_pair and not can_fence and _spread(steps, back_at) <= OUTAGE_MAX
            if round(back_at - at, 6) <= outage_max or is_harmless:
                return Disturbance(at, back_at, text)
            is_race = history.votes.two_node and can_fence
            if nodes != {nodeid} or end < back_at or (is_race and _has_slow_sync(history, at, back_at)):
                return None
    return Disturbance(at, end, text, nodeid, ("lost", "off")) if _is_idle(history, nodeid, at) else None


def _outage(steps: Sequence[_Step]) -> tuple[set[int], float]:
    """Return the nodes whose cables are pulled with the first step, and the time when all are back."""
    nodes: set[int] = set()
    out: set[int] = set()
    for at, _, (node, state) in (step for step in steps if step[1] == "cable"):
        if state == "in":
            out.discard(int(node))
        elif at > steps[0][0]:
            return nodes | {int(node)}, inf  # a second outage overlaps the first
        else:
            out.add(int(node))
            nodes.add(int(node))
        if not out:
            return nodes, at
    return nodes, inf


def _spread(steps: Sequence[_Step], back_at: float) -> float:
    """Return the seconds from the return of the first cable to that of the last."""
    returns = (at for at, verb, arguments in steps if verb == "cable" and "in" in arguments)
    return back_at - next(returns, -inf)


def _has_slow_sync(history: History, begin: float, end: float) -> bool:
    holds = ((at, float(arguments[2])) for at, verb, arguments in history.steps if verb == "slow-sync")
    return any(at < end and begin < at + seconds + SYNC_END_TIME for at, seconds in holds)


def _next_start(history: History, nodeid: int, at: float) -> float:
    starts = (one for one in history.records if isinstance(one, Started) and one.incarnation[0] == nodeid)
    return next((one.at for one in starts if one.at > at), inf)


def _events(history: History, nodeid: int, *kinds: str) -> list[Notified]:
    events = (record for record in history.records if isinstance(record, Notified) and not record.pid)
    return [event for event in events if event.incarnation[0] == nodeid and event.event in kinds]


def _is_idle(history: History, nodeid: int, at: float) -> bool:
    """Return True if a node runs no step of a service just before that time."""
    latest = {one.content[0]: one.event for one in _events(history, nodeid, "runs", "ended") if one.at < at}
    return not any(event == "runs" and name.startswith("safComp=") for name, event in latest.items())


def _fenced_on_return(history: History, disturbance: Disturbance) -> float:
    """Return when a fence that was under way has hit the returning node, which then stays off; or inf."""
    offs = (one for one in _events(history, disturbance.nodeid, "off") if disturbance.excuses(one))
    return next((one.at for one in offs if one.at > disturbance.end), inf)
