"""What a node knows of application failover, as checkers compare it."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple

from aisexec.services.amf.engine import Amf
from aisexec.services.amf.facts import facts
from aisexec.services.amf.messages import Entry, Fact
from aisexec.services.amf.model import Unit
from aisexec.services.amf.table import Phase, Table
from aisexec_ipc.layouts.amf import HaState


class AmfHeld(NamedTuple):
    """`facts` decide who gets what; those with times of their own are left out."""

    facts: tuple[Entry, ...]
    present: frozenset[int]
    decides: bool
    """Everything: nobody else may have something."""
    active: Mapping[str, int]
    """For each service how many units are active."""
    failed: Mapping[str, int]
    """And how many have failed for good."""
    usable: Mapping[str, int] = MappingProxyType({})
    """How many could be active: on nodes that are there, and not because of failures or operators."""
    standby: Mapping[str, int] = MappingProxyType({})
    ordered: bool = False
    """Operators have forbidden something."""
    gathers: bool = False
    """The start of the cluster waits for nodes."""
    stranded: frozenset[str] = frozenset()
    """Services that may run on a node that was lost in maintenance, until an operator says that it is off."""
    digest: int = 1
    """Of its amf.conf; 0: most others have another one, and it takes no part."""


def hold(engine: Amf, pids: Mapping[int, int]) -> AmfHeld:
    """See SimulatedService."""
    table, cluster = engine.table, engine.table.cluster
    telling = (entry for entry in facts(table) if entry.fact not in (Fact.WAS, Fact.EVENT))
    known = tuple(entry._replace(since=0) for entry in telling)
    return AmfHeld(
        known,
        table.present,
        table.decides and table.kept is None and not table.strangers,
        {instance.label: len(table.actives(instance.number)) for instance in cluster.instances},
        {group.label: sum(bool(table.units[n].fault) for n in group.units) for group in cluster.groups},
        {
            group.label: sum(_is_usable(table, cluster.units[number]) for number in group.units)
            for group in cluster.groups
        },
        {
            instance.label: sum(one.role is HaState.STANDBY for one in table.given[instance.number].values())
            for instance in cluster.instances
        },
        bool(table.admin or table.maintenance),
        table.phase is Phase.GATHERING,
        frozenset(instance.label for instance in cluster.instances if _is_stranded(table, instance.number)),
        cluster.digest if engine.takes_part else 0,
    )


def _is_stranded(table: Table, instance: int) -> bool:
    unleased = table.unleased
    if table.phase is Phase.GATHERING:  # nobody knows what they have
        return bool(unleased)
    units = (table.cluster.units[unit] for unit, given in table.given[instance].items() if given.hot)
    return any(unit.nodeid in unleased for unit in units)


def _is_usable(table: Table, unit: Unit) -> bool:
    return unit.nodeid in table.present and not table.units[unit.number].fault
