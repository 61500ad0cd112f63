"""The lines of `aisctl service why` about followers, separation and failback."""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.health.ignored_rules import ignored_rules
from aisexec.services.failover.amf.health.service_facts import see_why
from aisexec.services.failover.amf.health.service_stopped import switch_on
from aisexec.services.failover.amf.health.targets import clear_unit
from aisexec.services.failover.amf.table.preferences import follower_problems, has_preferences, merit
from aisexec.services.failover.amf.table.records import ACTIVE, Failback
from aisexec.services.failover.amf.table.state import Table


def why_placed(table: Table, group: Group) -> Iterator[str]:
    """Yield the reasons why a service does or does not move by itself, with the operator's next step."""
    if not group.enabled:
        yield f"It is disabled. {switch_on(table, group, group.label, 'to start it').text}"
        return
    units = [table.cluster.units[number] for number in group.units]
    for unit in units:
        state = table.units[unit.number]
        if state.has_failed and not _is_planned(table, unit):
            yield f"It has failed on {unit.label} and avoids that node. {clear_unit(table, unit).text}"
        if state.failback is not Failback.NONE:
            yield f"It fails back to {unit.label} once that node has been usable for {group.failback:g} s."
    if group.optional:
        yield "It is optional: if it cannot run, the services that it runs with stay where they are."
    yield from ignored_rules(table, [group])
    if has_preferences(table, group):
        for unit in units:
            yield from _why_unit(table, group, unit)


def _is_planned(table: Table, unit: Unit) -> bool:
    instances = table.cluster.groups[unit.group].instances
    return any(table.plan[instance].get(unit.number) is ACTIVE for instance in instances)


def _why_unit(table: Table, group: Group, unit: Unit) -> Iterator[str]:
    is_planned = _is_planned(table, unit)
    if not (is_planned or table.is_in_service(unit)):
        return
    for follower, problem in follower_problems(table, unit):
        if problem and (table.pulling(group.number) or not is_planned):
            effect = "No usable node is better" if is_planned else f"It avoids {unit.label}"
            what = f"{follower.label} runs with it and cannot run on {unit.label} ({problem})"
            yield f"{what}. {effect}; {see_why(follower.label).clause}"
    names = ", ".join(table.cluster.groups[one].label for one in sorted(merit(table, unit).obstructs))
    is_chosen = table.units[unit.number].is_chosen
    if names and not is_planned:
        yield f"It avoids {unit.label}, to stay apart from {names}."
    elif names and not is_chosen:
        yield f"It should stay apart from {names}, but no other node is better than {unit.label}."
    if is_chosen and (names or (group.failback is not None and unit.number != group.units[0])):
        text = f"An operator has moved it to {unit.label}, which overrules failback and prefer_apart"
        yield f"{text}. A move to another node undoes that."
