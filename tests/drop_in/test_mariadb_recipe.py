"""Follows the recipe for replicated MariaDB on two and three servers, which then shut down and crash."""

import itertools
import re
import time

import pytest

from tests.drop_in.mariadb import BACKUP, Database, machines
from tests.drop_in.year.servers import PAIR, SPARE

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(1800)]
"""The timeout includes building the package and the machines."""

THREE = (*PAIR, SPARE)
FORGET_GTID = "reset master; set global gtid_slave_pos = '';"
LAG = 10
"""The acknowledged rows that one of two replicas has not received when the primary crashes."""


def cluster_of(nodes):
    """Return a fixture whose cluster is shared by the tests of a class."""

    @pytest.fixture(scope="class")
    @classmethod
    def database(cls, tmp_path_factory):
        with machines(tmp_path_factory.mktemp("mariadb"), nodes) as servers:
            database = Database(servers)
            database.create_table()
            yield database

    return database


def each_order(*roles):
    return pytest.mark.parametrize("order", list(itertools.permutations(roles)), ids="-".join)


with_and_without_writer = pytest.mark.parametrize("has_writer", [False, True], ids=["idle", "writer"])


def settle(database):
    """Start the writer, and wait until all replicas follow and the cluster is healthy."""
    database.start_writer()
    database.await_replication()
    database.wait(lambda: database.aisctl("status")[0] == 0)


def assert_no_row_is_lost(database, event):
    primary = database.primary()
    acknowledged = database.acknowledged()
    lost = acknowledged - database.rows(primary)
    print(time.strftime("%X"), f"{event}: {primary} lacks {len(lost)} of {len(acknowledged)} rows")
    assert not lost, database.evidence()


def shut_down_and_boot(database, names, has_writer):
    servers = database.servers
    if not has_writer:
        database.stop_writer()
        rows = database.rows(database.primary())
        database.wait(lambda: all(database.rows(name) == rows for name in names))
    first, *others = names
    servers.shut_down(first)
    if has_writer:
        database.await_writes(10)
    assert_no_row_is_lost(database, f"{first} is down")
    for name in others:
        servers.shut_down(name)
    for name in names:
        servers.switch_on(name)
    assert_no_row_is_lost(database, f"boot after {' '.join(names)}")


def crash_primary(database):
    """Of two replicas, the first lacks rows. It wins a tie, so an old score would be its own."""
    servers, primary = database.servers, database.primary()
    for lagging in database.replicas()[:-1]:
        servers[lagging].run("mariadb -e 'stop slave io_thread'")
        database.await_writes(LAG)
    servers.cut_power(primary)
    database.await_writes(10)
    assert_no_row_is_lost(database, f"crash of {primary}")
    servers.switch_on(primary)


def play(database, order, has_writer):
    settle(database)
    names = {f"replica{number}": name for number, name in enumerate(database.replicas(), 1)}
    names["primary"] = database.primary()
    shut_down_and_boot(database, [names[role] for role in order], has_writer)
    settle(database)
    crash_primary(database)
    settle(database)
    assert not database.servers.fenced


class TestTwoServers:
    database = cluster_of(PAIR)

    @with_and_without_writer
    @each_order("primary", "replica1")
    def test_comes_back_after_a_shutdown_and_a_crash(self, database, order, has_writer):
        """In the first case, both servers have the same rows, and the agent scores the stale one."""
        play(database, order, has_writer)

    def test_loses_no_row_if_both_servers_crash_together(self, database):
        for _ in range(3):
            settle(database)
            database.servers.cut_power(*PAIR)
            for name in PAIR:
                database.servers.switch_on(name)
            assert_no_row_is_lost(database, "crash of both")
        settle(database)


class TestThreeServers:
    database = cluster_of(THREE)

    @with_and_without_writer
    @each_order("primary", "replica1", "replica2")
    def test_comes_back_after_a_shutdown_and_a_crash(self, database, order, has_writer):
        play(database, order, has_writer)

    def test_replica_that_has_received_most_takes_over_although_it_has_applied_least(self, database):
        settle(database)
        database.servers[database.replicas()[-1]].run(BACKUP)
        database.await_writes(LAG)
        crash_primary(database)
        settle(database)

    def test_standby_of_the_primary_is_refused_if_too_few_replicas_would_elect(self, database):
        settle(database)
        primary, away = database.primary(), database.replicas()[-1]
        status, output = database.aisctl(f"node standby {away}")
        assert status == 0, output
        database.wait(lambda: "db: degraded" in database.aisctl("status")[1])

        status, output = database.aisctl(f"node standby {primary}")
        print(output)
        assert status != 0, output
        assert "aisctl service stop db" in output
        database.await_writes(10)
        assert database.primary() == primary

        assert database.aisctl(f"node unstandby {away}")[0] == 0
        settle(database)
        status, output = database.aisctl(f"node standby {primary}")
        assert status == 0, output
        database.await_writes(10)
        assert_no_row_is_lost(database, f"standby of {primary}")
        assert database.aisctl(f"node unstandby {primary}")[0] == 0
        settle(database)


def test_status_names_the_command_that_promotes_a_server_with_an_empty_gtid(tmp_path):
    with machines(tmp_path, PAIR) as servers:
        database = Database(servers, edit_sql=lambda sql: sql + FORGET_GTID)
        database.wait(lambda: "aisctl service promote db" in database.aisctl("status")[1])
        why = database.aisctl("service why db")[1]
        print(why)
        advice = re.search(r"aisctl (service promote db \w+(?: --[\w-]+)*)", why)[1]
        status, output = database.aisctl(f"{advice} --yes")
        assert status == 0, output
        database.create_table()
        settle(database)
        crash_primary(database)
        settle(database)
