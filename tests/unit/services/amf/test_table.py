"""The order in which units get their work."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.services.amf.model import Redundancy
from aisexec.services.amf.table import Table
from aisexec_ipc.layouts.amf import HaState
from tests.harness.failover import described

SERVICE = "service a {\n    run = /bin/true\n    copies = 2\n}\n"


@pytest.mark.parametrize("ready", [0, 1, 2])
def test_standbys_come_when_all_that_are_to_be_active_are(ready):
    """Nodes of version 0.1.0 count on that: they would give orders other numbers."""
    cluster = described(SERVICE, 3)
    group = replace(cluster.groups[0], redundancy=Redundancy.TWO_N, active=2, standby=1)
    table = Table(replace(cluster, groups=(group,)), present=frozenset({1, 2, 3}), decides=True)
    for nodeid in (1, 2, 3):
        table.clean(nodeid, 0, "it has begun")
    table.decide()
    orders = {unit: given.order for unit, given in table.given[0].items()}
    assert len(orders) == 2
    for unit in list(orders)[:ready]:
        table.done(unit, 0, orders[unit], cluster.units[unit].nodeid, 0)
        table.decide()
    roles = [given.role for given in table.given[0].values()]
    assert roles.count(HaState.STANDBY) == (ready == 2)
