"""Selects the node attributes that the status shows for a replicated service, as `crm_mon -A` does."""

from __future__ import annotations

from collections import defaultdict
from functools import cached_property

from aisexec.config.types.cluster import Instance
from aisexec.config.types.secret_names import SECRET_NAME
from aisexec.services.failover.amf.limits import SHOWN_ATTRIBUTE_TEXT_MAX, SHOWN_ATTRIBUTES_MAX
from aisexec.services.failover.amf.names import resource_name
from aisexec.services.failover.amf.table.state import Table
from aisexec_guard.protocol import NOT_SHOWN


class AgentAttributes:
    """The attributes of one moment.

    An attribute belongs to the replica whose resource name is part of its name. The others could be any
    agent's, so each replica shows them after its own.
    """

    def __init__(self, table: Table) -> None:
        self._table = table

    def of(self, instance: Instance) -> dict[str, dict[str, str]]:
        """Return the attributes of a service's replicas, by node and name."""
        cluster = self._table.cluster
        found = {}
        for unit in (cluster.units[number] for number in cluster.groups[instance.group].units):
            if unit.replica is not None and unit.nodeid in self._table.present:
                own = self._by_owner[unit.nodeid, resource_name(unit.replica.name)]
                pairs = [*own.items(), *self._by_owner[unit.nodeid, ""].items()][:SHOWN_ATTRIBUTES_MAX]
                found[unit.label] = dict(pairs)
        return {node: pairs for node, pairs in found.items() if pairs}

    @cached_property
    def _by_owner(self) -> defaultdict[tuple[int, str], dict[str, str]]:
        """The values by node and resource name. As for a score, a transient value hides a persistent one."""
        table = self._table
        size = SHOWN_ATTRIBUTE_TEXT_MAX
        names = {resource_name(unit.replica.name) for unit in table.cluster.units if unit.replica is not None}
        resources = sorted(names, key=len, reverse=True)
        found: defaultdict[tuple[int, str], dict[str, str]] = defaultdict(dict)
        for key, (value, _) in sorted(table.attributes.items()):
            if key.nodeid and value is not None:
                owner = next((one for one in resources if one in key.name), "")
                is_secret = SECRET_NAME.fullmatch(key.name.replace(owner, ""))
                found[key.nodeid, owner].setdefault(key.name[:size], NOT_SHOWN if is_secret else value[:size])
        return found
