"""The order in which the scheduler issues assignments."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.cluster import Redundancy
from aisexec.services.failover.amf.table import updates
from aisexec.services.failover.amf.table.assignments import confirm
from aisexec.services.failover.amf.table.scheduler import schedule
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import HaState
from tests.harness.failover import described

SERVICE = "service a {\n    run = /bin/true\n    copies = 2\n}\n"


@pytest.mark.parametrize("ready", [0, 1, 2])
def test_standby_is_assigned_after_all_active_units_have_confirmed(ready):
    """Every release must keep this order, or a mixed cluster would number its assignments differently."""
    cluster = described(SERVICE, 3)
    group = replace(cluster.groups[0], redundancy=Redundancy.TWO_N, active=2, standby=1)
    table = Table(replace(cluster, groups=(group,)), present=frozenset({1, 2, 3}), may_assign=True)
    for nodeid in (1, 2, 3):
        updates.set_node_idle(table, nodeid, 0, "started")
    schedule(table)
    serials = {unit: assignment.serial for unit, assignment in table.assignments[0].items()}
    assert len(serials) == 2
    for unit in list(serials)[:ready]:
        confirm(table, unit, 0, serials[unit], cluster.units[unit].nodeid, 0)
        schedule(table)
    roles = [assignment.role for assignment in table.assignments[0].values()]
    assert roles.count(HaState.STANDBY) == (ready == 2)
