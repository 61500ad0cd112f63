"""The lines of `aisctl service why` about links, node checks and missing systemd units."""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.config.types.cluster import Instance
from aisexec.services.failover.amf.health.targets import repair_shortfall
from aisexec.services.failover.amf.messages import FIT, Shortfall
from aisexec.services.failover.amf.table.fitness import assess, shortfalls
from aisexec.services.failover.amf.table.state import Table


def why_unfit(table: Table, instance: Instance) -> Iterator[str]:
    """Yield lines that explain how the fitness of nodes affects a service, with the operator's next step."""
    units = [table.cluster.units[number] for number in table.cluster.groups[instance.group].units]
    units = [unit for unit in units if unit.nodeid in table.present]
    for unit in units:
        reason = next(shortfalls(table, unit), "")
        if reason and unit.number in table.actives(instance.number) and not assess(table, unit).is_untested:
            is_decided = all(assess(table, one).is_current for one in units)
            until = "because no other node is fitter" if is_decided else "while the nodes check again"
            if table.is_in_maintenance(unit.nodeid):
                until = "during maintenance"
            yield f"It stays on {unit.label} {until}, although: {reason}"
    for shortfall in (Shortfall.CHECK, Shortfall.REQUIRED_CHECK, Shortfall.LINK, Shortfall.NOT_INSTALLED):
        names = [unit.label for unit in units if table.fitness.get(unit.number, FIT).shortfall is shortfall]
        if names:
            yield f"{repair_shortfall(shortfall, *names).text} The cluster notices the repair by itself."
