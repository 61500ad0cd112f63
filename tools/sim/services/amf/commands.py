"""Checks that an administrative command that was accepted with quorum survives until another one reverses it.

A command counts once every member of its ring has received it. It must then be in force at the end, if the
cluster has quorum and one of those members runs with the disk that it had.

Conversely, every lock and every maintenance must have been commanded.
"""

from __future__ import annotations

import re
from typing import Final

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import NO_OP
from aisexec_tools.sim.checkers.calls import Call, programs, snapshots_of
from aisexec_tools.sim.checkers.index import Tenure, index, name
from aisexec_tools.sim.checkers.standing import has_rival, is_majority, may_have_quorum, must_have_quorum
from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.services.amf.cluster import EDITED

PROPERTY = "admin commands"

EFFECTS: Final = {
    "lock": ("locked", True),
    "shutdown": ("locked", True),
    "unlock": ("locked", False),
    "maintenance_on": ("maintenance", True),
    "maintenance_off": ("maintenance", False),
}
"""For each operation, the setting that it changes and the value that it gives it."""

NEUTRAL: Final = ("gone", "restart", "si_swap")
"""The operations that change no setting."""

ENTITY: Final = re.compile(r"cluster|(\w+/)?node\d+|safSi=\w+,safApp=\w+")
"""The names under which snapshots list entities."""

SPREADING: Final = 0.5
"""Seconds for which a ring must last after a command, so that all members have received and stored it."""


def check(history: History) -> None:
    if history.corrupted or history.settled_at is None or not history.has_exclusive_takeover:
        return
    calls = [call for program in programs(history, "amf") for call in program.calls.values()]
    _check_commanded(history, [call for call in calls if call.request == "amf.order"])
    orders = [call for call in calls if call.request == "amf.order" and call.about[0] in EFFECTS]
    orders = [call for call in orders if _may_take_effect(call)]
    if not must_have_quorum(history) or not all(ENTITY.fullmatch(call.about[1]) for call in orders):
        return  # another name may denote the same entity
    for call in orders:
        (setting, value), entity = EFFECTS[call.about[0]], call.about[1]
        if any(edited in entity for edited in EDITED) or not _must_survive(history, call):
            continue
        if any(_may_reverse(history, other, call) for other in orders):
            continue
        for record in snapshots_of(history, "amf", "rest"):
            if record.content.digest and ((setting, entity) in record.content.settings) is not value:
                text = (
                    f"{name(call.called.incarnation)} accepted `{call.about[0]} {entity}` with quorum at"
                    f" {call.until:.6f}, but it is not in force on {name(record.incarnation)} at the end"
                )
                raise Violation(PROPERTY, text, (call.called, record))


def _check_commanded(history: History, orders: list[Call]) -> None:
    """Check that an operator has asked for each setting, because other checkers accept it as an excuse."""
    orders = [call for call in orders if call.about[0] not in NEUTRAL]
    if not all(call.about[0] in EFFECTS and ENTITY.fullmatch(call.about[1]) for call in orders):
        return
    asked = {(EFFECTS[call.about[0]], call.about[1]) for call in orders}
    for record in snapshots_of(history, "amf", "rest"):
        for setting, entity in sorted(record.content.settings):
            if ((setting, True), entity) not in asked:
                text = (
                    f"{name(record.incarnation)} has the setting {setting!r} for {entity} without a command"
                )
                raise Violation(PROPERTY, text, (record,))


def _may_take_effect(call: Call) -> bool:
    """Return False if a command was refused. One that confirms a setting still overrules an earlier one."""
    return call.done or call.answer is None or call.answer.error in (CsError.TIMEOUT, NO_OP)


def _tenures(history: History, call: Call) -> list[Tenure]:
    """Return the rings of the call's node from the call until its response."""
    tenures = index(history).tenures[call.called.incarnation]
    return [one for one in tenures if one.at <= call.until and call.called.at < one.left_at]


def _must_survive(history: History, call: Call) -> bool:
    tenure, indexed = _tenures(history, call)[-1], index(history)
    if not call.done or tenure.ring is None or not _is_the_only_quorum(history, tenure):
        return False
    sent = {(tenure.incarnation[0], one.message) for one in tenure.submitted if one.at >= call.called.at}
    members = indexed.rings[tenure.ring]
    for member in members:
        received = (one.at for one in member.records if (one.sender, one.message) in sent)
        first = next((at for at in received if at >= call.called.at), float("inf"))
        if min(member.left_at, indexed.until(member.incarnation)) <= max(first, call.until) + SPREADING:
            return False
    witnesses = set(tenure.members) - history.corosync - history.disks_lost
    return len(members) == len(tenure.members) and not witnesses.isdisjoint(history.alive)


def _is_the_only_quorum(history: History, tenure: Tenure) -> bool:
    """Return True if the ring had quorum, and no other ring had it meanwhile, as `two_node` allows."""
    if tenure.verdict is None or not tenure.verdict.quorate:
        return False
    end = min(tenure.left_at, index(history).until(tenure.incarnation))
    return history.one_quorum or is_majority(history, tenure.members) or not has_rival(history, tenure, end)


def _may_reverse(history: History, other: Call, call: Call) -> bool:
    """Return True if `other` is the opposite command, was not clearly earlier, and may have had quorum."""
    setting, value = EFFECTS[call.about[0]]
    if other.about[1] != call.about[1] or EFFECTS[other.about[0]] != (setting, not value):
        return False
    if other.until < call.called.at - SPREADING:
        return False
    # A command that is accepted while a ring breaks up is delivered in the next one.
    tenures = index(history).tenures[other.called.incarnation]
    following = [one for one in tenures if other.until < one.at < other.until + history.takeover_time]
    return any(may_have_quorum(history, one) for one in (*_tenures(history, other), *following[:1]))
