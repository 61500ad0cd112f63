"""The table as entries for nodes that do not have it, and back."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from aisexec.services.amf.attributes import Attribute, Flag, Key
from aisexec.services.amf.messages import Entry, Fact
from aisexec.services.amf.table import Event, Given, NodeState, Phase, Table, UnitState
from aisexec_ipc.layouts.amf import Admin, HaState, Presence
from aisexec_ipc.layouts.amf import Entity as EntityKind

DONE, HOT = 1, 2
READY, UNLEASED = 1, 2


def facts(table: Table) -> Iterator[Entry]:
    """All that counts for decisions, in an order that keeps theirs; not what is so in the beginning."""
    yield Entry(Fact.CLUSTER, detail=table.phase, number=table.number, since=table.ordered_at)
    for nodeid, node in table.nodes.items():
        if node.ready or node.fault or node.unleased:
            unleased = UNLEASED * node.unleased
            detail = READY + unleased if node.ready else 0  # for the first release any detail means ready
            yield Entry(Fact.NODE, unit=nodeid, detail=detail, flags=unleased, text=node.fault)
    for number, unit in enumerate(table.units):
        if unit.since or unit.fault or unit.presence is not Presence.UNINSTANTIATED:
            yield Entry(Fact.UNIT, number, detail=unit.presence, since=unit.since, text=unit.fault)
        for place, nodeid in unit.at.items():
            yield Entry(Fact.AT, number, place, number=nodeid)
    for instance, units in enumerate(table.given):
        for number, given in units.items():
            flags = DONE * given.done + HOT * given.hot
            yield Entry(Fact.GIVEN, number, instance, given.role, flags, given.order, given.since)
    for instance, planned in table.plan.items():
        for number, role in planned.items():
            yield Entry(Fact.PLANNED, number, instance, role)
    for (entity, number), state in table.admin.items():
        yield Entry(Fact.ADMIN, number, entity, state)
    for nodeid in sorted(table.maintenance):
        yield Entry(Fact.MAINTENANCE, unit=nodeid)
    for instance, nodes in table.leftovers.items():
        for nodeid in sorted(nodes):
            yield Entry(Fact.LEFTOVER, nodeid, instance)
    for event in table.history:
        what, role = event.entity, event.role
        yield Entry(Fact.EVENT, event.unit, event.number, what, role, since=event.time, text=event.text)
    for instance, text in table.was.items():
        yield Entry(Fact.WAS, instance=instance, text=text)
    for key, one in table.attributes.items():
        flags = Flag.LASTING * key.lasting | Flag.GONE * (one.value is None)
        text = f"{key.name}\0{one.value or ''}"
        yield Entry(Fact.ATTRIBUTE, unit=key.nodeid, detail=flags, since=one.time, text=text)


def adopt(table: Table, entries: Iterable[Entry]) -> None:
    """Forget what was known.  ValueError or LookupError when it cannot be of the same configuration."""
    table.reset()
    table.history.clear()
    for entry in entries:
        unit, instance = entry.unit, entry.instance
        match entry.fact:
            case Fact.CLUSTER:
                table.phase, table.number = Phase(entry.detail), entry.number
                table.ordered_at = entry.since
            case Fact.NODE:
                ready, unleased = bool(entry.detail & READY), bool((entry.detail | entry.flags) & UNLEASED)
                table.nodes[unit] = NodeState(ready, entry.text, unleased)
            case Fact.UNIT:
                table.units[unit] = UnitState(Presence(entry.detail), entry.text, since=entry.since)
            case Fact.AT:
                table.units[unit].at[instance] = entry.number
            case Fact.GIVEN:
                done, hot = bool(entry.flags & DONE), bool(entry.flags & HOT)
                given = Given(HaState(entry.detail), entry.number, done, hot, entry.since)
                table.given[instance][unit] = table.given_to[unit][instance] = given
            case Fact.PLANNED:
                table.plan[instance][unit] = HaState(entry.detail)
            case Fact.ADMIN:
                table.admin[EntityKind(instance), unit] = Admin(entry.detail)
            case Fact.MAINTENANCE:
                table.maintenance.add(unit)
            case Fact.LEFTOVER:
                table.leftovers.setdefault(instance, set()).add(unit)
            case Fact.EVENT:
                what, role = EntityKind(entry.detail), HaState(entry.flags)
                table.history.append(Event(entry.since, what, instance, unit, entry.text, role))
            case Fact.WAS:
                table.was[instance] = entry.text
            case Fact.ATTRIBUTE:
                name, _, value = entry.text.partition("\0")
                key = Key(unit, name, bool(entry.detail & Flag.LASTING))
                gone = entry.detail & Flag.GONE
                table.attributes[key] = Attribute(None if gone else value, entry.since)
