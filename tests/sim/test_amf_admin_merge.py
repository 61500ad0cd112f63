"""Administrative settings from two histories, which are merged one by one."""

import json

import pytest

from aisexec.services.failover.amf.admin.operations import apply_command
from aisexec.services.failover.amf.messages import AdminCommand
from aisexec.services.failover.amf.names import find_entity
from aisexec.services.failover.amf.table.admin_state import has_news, pack_admin_state, restore_admin_state
from aisexec.services.failover.amf.table.reload import migrate
from aisexec.services.failover.amf.table.snapshot import restore, snapshot
from aisexec.services.failover.amf.table.stamps import STAMPS_MAX, Setting, Stamps
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Entity, Operation
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.world import draw_world
from tests.harness.failover import Failover, described
from tests.harness.shared.sim.amf_two_servers import KEYS, on_beta, partition
from tests.harness.shared.sim.configurations import DB, TWO

WEB = DB.replace("db", "web")


def table_after(*commands, content=b""):
    table = Table(described(DB + WEB, 2))
    restore_admin_state(table, content)
    for operation, name, time in commands:
        assert apply_command(table, AdminCommand(operation, find_entity(table.cluster, name), 0), time)
    return table


def locked(table):
    names = ("db", "web")
    return [name for name in names if find_entity(table.cluster, name) in table.admin]


def test_commands_from_both_partitions_survive_the_merge():
    cluster = Failover(DB + WEB, 2, KEYS, quorum=TWO).start()
    assert cluster.runs("db", "alpha")
    assert cluster.order(Operation.LOCK, "web") == "OK"
    partition(cluster)
    assert cluster.order(Operation.UNLOCK, "web") == "OK"
    assert cluster.order(Operation.LOCK, "db", at="beta") == "OK"
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cluster.heal()
    cluster.settle([1, 2])
    cluster.pass_time(1)
    for name in ("alpha", "beta"):
        table = cluster.engine(name).table
        assert (locked(table), table.maintenance) == (["db"], {1})


@pytest.mark.parametrize(
    ("earlier", "later", "name"),
    [
        (Operation.MAINTENANCE_ON, Operation.MAINTENANCE_OFF, "cluster"),
        (Operation.LOCK, Operation.UNLOCK, "db"),
    ],
)
def test_command_that_changes_nothing_overrules_an_earlier_one_on_an_absent_node(earlier, later, name):
    cluster = Failover(DB + WEB, 2, KEYS, quorum=TWO).start()
    assert cluster.runs("db", "alpha")
    partition(cluster)
    assert cluster.order(earlier, name, at="beta") == "OK"
    cluster.pass_time(1)
    assert cluster.order(later, name).endswith(("already off", "it is unlocked"))
    cluster.heal()
    cluster.settle([1, 2])
    cluster.pass_time(1)
    for table in (cluster.engine("alpha").table, cluster.engine("beta").table):
        assert (locked(table), table.maintenance) == ([], set())


def test_command_that_knew_of_another_wins_although_its_clock_is_behind():
    first = pack_admin_state(table_after((Operation.LOCK, "db", 1000)))
    later = table_after((Operation.UNLOCK, "db", 5), content=first)
    assert not has_news(later, first)
    table = table_after(content=first)
    assert restore_admin_state(table, pack_admin_state(later))
    assert locked(table) == []


def test_file_of_release_1_3_4_counts_as_one_command():
    old = json.dumps({"time": 50, "states": [["safSi=web,safApp=web", "LOCKED"]], "maintenance": ["2"]})
    for time, expected in ((40, ["web"]), (60, ["db", "web"])):
        table = table_after((Operation.LOCK, "db", time))
        assert restore_admin_state(table, old.encode())
        assert (locked(table), table.maintenance) == (expected, {2})


def test_newest_file_replaces_everything_if_a_member_has_no_ledger():
    table = table_after((Operation.LOCK, "db", 40))
    table.all_have_ledger = False
    assert not restore_admin_state(table, pack_admin_state(table_after((Operation.LOCK, "web", 30))))
    assert restore_admin_state(table, pack_admin_state(table_after((Operation.LOCK, "web", 50))))
    assert locked(table) == ["web"]


def test_command_does_not_overwrite_stored_settings_that_the_table_lacks():
    stored = pack_admin_state(table_after((Operation.LOCK, "web", 30)))
    content = pack_admin_state(table_after((Operation.LOCK, "db", 40)), stored)
    assert locked(table_after(content=content)) == ["db", "web"]


def test_stamps_survive_a_snapshot_and_a_reload():
    table = table_after((Operation.LOCK, "web", 7), (Operation.MAINTENANCE_ON, "beta", 9))
    copy = table_after()
    restore(copy, snapshot(table))
    assert copy.admin_stamps == table.admin_stamps
    new = migrate(table, described(WEB, 2), has_all_hellos=True)
    assert new.admin_stamps.of(Setting(False, *find_entity(new.cluster, "web"))) == 7


def test_oldest_stamps_raise_the_floor():
    many = {Setting(False, Entity.UNIT, number): number for number in range(1, STAMPS_MAX + 11)}
    stamps = Stamps().join(Stamps(0, many))
    assert (stamps.floor, len(stamps.recent)) == (10, STAMPS_MAX)


@pytest.mark.tier("all")
def test_nodes_that_get_quorum_in_turn_keep_both_commands():
    result = run(draw_world(700224))
    assert (result.violation, result.crash) == (None, "")


def test_mismatched_node_that_shuts_down_needs_no_gone():
    cluster = on_beta(own_files=True)
    cluster.reload(DB.replace("bin", "sbin"), "beta")
    assert cluster.runs("db", "alpha")
    assert cluster.order(Operation.LOCK, "db") == "OK"
    assert cluster.runs("db")
    cluster.node("beta").leave()
    cluster.settle([1])
    assert cluster.order(Operation.UNLOCK, "db") == "OK"
    assert cluster.runs("db", "alpha")
