"""What PAF needs from the table: persistent scores, and notifications that describe whole transitions."""

from __future__ import annotations

import pytest

from aisexec.config.types.cluster import META
from aisexec.services.failover.amf.drivers.replicas import Notification, notification_variables
from aisexec.services.failover.amf.table.attributes import AttributeKey
from aisexec.services.failover.amf.table.records import ACTIVE, QUIESCED, STANDBY, Assignment
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.failover.amf.table.updates import put_attribute
from tests.harness.shared.unit.config_amf import cluster


@pytest.fixture
def table(tmp_path):
    return Table(cluster(tmp_path, "service db {\nagent = ocf:heartbeat:pgsqlms\nstandby = all\n}\n"))


def test_persistent_score_counts_unless_a_transient_one_hides_it(table):
    unit = table.cluster.units[0]
    table.dirty_groups.clear()
    put_attribute(table, AttributeKey(unit.nodeid, "master-db.pgsqlms", True), "1000", 1, if_newer=False)
    assert (table.score(unit), list(table.dirty_groups)) == (1000, [0])
    put_attribute(table, AttributeKey(unit.nodeid, "master-db.pgsqlms"), "-1", 2, if_newer=False)
    assert table.score(unit) is None


@pytest.mark.parametrize(
    ("role", "actor", "operation", "has_failed", "expected"),
    [
        (QUIESCED, 0, "demote", False, {"demote": "alpha", "promote": " "}),
        (ACTIVE, 0, "demote", True, {"demote": "alpha", "promote": "alpha", "master": "alpha"}),
        (STANDBY, 0, "stop", True, {"stop": "alpha", "start": "alpha", "slave": "alpha beta"}),
        (STANDBY, 1, "stop", True, {"stop": "beta", "start": " "}),
        (QUIESCED, 1, "promote", False, {"promote": "beta", "demote": "alpha", "master": "alpha"}),
    ],
)
def test_notification_shows_a_recovery_or_switchover(table, role, actor, operation, has_failed, expected):
    table.assignments[0] = {0: Assignment(role, 1, done=True), 1: Assignment(STANDBY, 2, done=True)}
    unit = table.cluster.units[0]
    notification = Notification(table.cluster.units[actor].node, operation, is_after=False)
    found = notification_variables(table, unit, unit.replica, notification, has_failed=has_failed)
    assert {name: found[f"{META}notify_{name}_uname"] for name in expected} == expected
