"""A database administrator's ordinary acts on the recipes, each followed by a move and by a crash.

The acts of a database share one cluster, under a writer. See "The routine" in tests/README.md.
"""

import pytest

from tests.drop_in.mariadb import Database, DatabaseWithReplicaAccounts
from tests.drop_in.redis_replicas import Redis
from tests.drop_in.replicated import SharedCluster
from tests.drop_in.routine import mariadb_acts as mariadb
from tests.drop_in.routine import redis_acts as redis
from tests.drop_in.routine.judge import Act, Judge
from tests.drop_in.year.servers import PAIR, SPARE

pytestmark = pytest.mark.timeout(1800)

ACTS = {
    Database: (
        Act(mariadb.dump_and_load),
        Act(mariadb.dump_on_a_replica),
        Act(mariadb.maintain_tables),
        Act(mariadb.purge_binary_logs, crash="cut_power"),
        Act(mariadb.leave_a_long_script_running),
        Act(mariadb.alter_a_large_table, interrupts=True),
        Act(mariadb.pause_replication),
        Act(mariadb.end_idle_sessions),
        Act(mariadb.lock_the_primary_for_a_snapshot),
        Act(mariadb.upgrade_the_package),
        Act(mariadb.change_the_password, interrupts=True),
        Act(mariadb.rewrite_the_configuration, interrupts=True, crash="cut_power"),
        Act(mariadb.restart_the_service, interrupts=True, crash="cut_power"),
        Act(mariadb.fill_the_pool),
        Act(mariadb.limit_all_selects),
        Act(mariadb.change_the_password_in_maintenance, interrupts=True),
        Act(mariadb.flush_privileges_on_a_replica, diverges=True, crash="cut_power"),
        Act(mariadb.load_a_dump_of_another_cluster, crash="cut_power"),
        Act(mariadb.copy_a_large_database),
    ),
    DatabaseWithReplicaAccounts: (
        Act(mariadb.change_the_password, interrupts=True),
        Act(mariadb.change_the_password_in_maintenance, interrupts=True),
    ),
    Redis: (
        Act(redis.dump_and_load),
        Act(redis.compact_the_files, crash="cut_power"),
        Act(redis.end_all_sessions),
        Act(redis.restart_the_service, interrupts=True),
        Act(redis.change_the_password, crash="cut_power"),
        Act(redis.run_a_long_script),
        Act(redis.fill_the_pool),
        Act(redis.rewrite_the_configuration, crash="cut_power"),
    ),
}


def each_act(database_class):
    return pytest.mark.parametrize("act", ACTS[database_class], ids=lambda act: act.play.__name__)


class TestMariaDB(SharedCluster):
    database_class = Database
    nodes = (*PAIR, SPARE)

    @each_act(Database)
    def test_act(self, database, act):
        Judge(database).play(act)


class TestEarlierAccounts(SharedCluster):
    database_class = DatabaseWithReplicaAccounts
    nodes = PAIR

    @each_act(DatabaseWithReplicaAccounts)
    def test_act(self, database, act):
        Judge(database).play(act)


class TestRedis(SharedCluster):
    database_class = Redis
    nodes = PAIR

    @each_act(Redis)
    def test_act(self, database, act):
        Judge(database).play(act)
