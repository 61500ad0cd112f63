"""Follows the recipe for replicated MariaDB on two and three servers, which then shut down and crash."""

import itertools
import re

import pytest

from tests.drop_in.mariadb import Database, DatabaseWithReplicaAccounts
from tests.drop_in.replicated import STALE, SharedCluster
from tests.drop_in.year.servers import PAIR, SPARE

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(1800)]
"""The timeout includes building the package and the machines."""

FORGET_GTID = "reset master; set global gtid_slave_pos = '';"
REPLICA_PRIVILEGES = "super, replication slave admin on *.*"

with_and_without_writer = pytest.mark.parametrize("has_writer", [False, True], ids=["idle", "writer"])


def each_order(*roles):
    return pytest.mark.parametrize("order", list(itertools.permutations(roles)), ids="-".join)


def shut_down_and_boot(database, order, has_writer):
    servers = database.servers
    by_role = {f"replica{number}": name for number, name in enumerate(database.replicas(), 1)}
    by_role["primary"] = database.primary()
    first, *others = names = [by_role[role] for role in order]
    if not has_writer:
        database.writer.stop()
        database.await_replication()
    servers.shut_down(first)
    if has_writer:
        database.await_writes()
    database.assert_no_row_is_lost(f"{first} is down")
    for name in others:
        servers.shut_down(name)
    for name in names:
        servers.switch_on(name)
    database.assert_no_row_is_lost(f"boot after {' '.join(names)}")


class Recipe(SharedCluster):
    database_class = Database

    def test_client_writes_with_the_pages_account_before_and_after_a_move(self, database):
        """The client runs on the node of a replica, and reaches the primary through the virtual IP."""

        def ask(statements):
            login = f"mariadb -h {database.address} -u app -pPASSWORD app -N"
            return database.servers[database.replicas()[0]].run(f'{login} -e "{statements}"')

        database.sql(database.primary(), database.page.block("create database app"))
        ask("create table words (word text); insert into words values ('before')")
        database.move(database.primary())
        assert ask("insert into words values ('after'); select * from words") == "before\nafter\n"

    def test_loses_no_row_if_all_servers_crash_together(self, database):
        for _ in range(2):
            database.servers.cut_power(*self.nodes)
            database.settle()

    def test_service_is_degraded_without_the_hook(self, database):
        primary = database.primary()
        database.sql(primary, "set global innodb_flush_log_at_trx_commit = 1")
        database.await_status("db: degraded", "innodb_flush_log_at_trx_commit")
        database.sql(primary, "set global innodb_flush_log_at_trx_commit = 3")

    def test_replica_follows_again_after_a_crash(self, database):
        primary = database.primary()
        for _ in range(3):
            database.kill(database.replicas()[0])
            database.await_writes()
            database.settle()
        assert database.primary() == primary

    def test_replica_gets_a_new_copy_after_the_binary_logs_have_expired(self, database):
        """The primary's state has entries that no later write renews: of another server, and of a domain."""
        database.write_in_second_domain()
        database.lose_primary("move")
        database.settle()
        primary, replica = database.primary(), database.replicas()[0]
        database.standby(replica)
        database.await_writes()

        def has_one_log():
            database.sql(primary, "flush binary logs")
            newest = database.sql(primary, "show master status").split()[0]
            logs = database.sql(primary, f"purge binary logs to '{newest}'; show binary logs")
            return len(logs.splitlines()) <= 2

        for _ in range(2):
            database.wait(has_one_log)
        database.order(f"node unstandby {replica} --no-wait")
        database.wait(lambda: "1236" in database.servers[replica].run("tail -50 /var/log/mysql/error.log"))
        database.await_status("db: degraded")

        database.replace_data(replica)
        database.order(f"service move db {replica}")
        database.settle()
        database.lose_primary("cut_power")

    def test_diverged_replica_stays_stale_until_it_gets_a_new_copy(self, database):
        replica = database.replicas()[0]
        database.sql(replica, "insert into d.other values (2)")
        database.await_status("db: degraded", STALE)
        database.assert_refused(f"service move db {replica}")
        database.replace_data(replica)


class TestTwoOnDebian12(Recipe):
    nodes = PAIR

    @with_and_without_writer
    @each_order("primary", "replica1")
    def test_comes_back_after_a_shutdown(self, database, order, has_writer):
        shut_down_and_boot(database, order, has_writer)


class TestThreeOnDebian12(Recipe):
    nodes = (*PAIR, SPARE)

    @with_and_without_writer
    @each_order("primary", "replica1", "replica2")
    def test_comes_back_after_a_shutdown(self, database, order, has_writer):
        shut_down_and_boot(database, order, has_writer)


class TestTwoOnDebian13(TestTwoOnDebian12):
    release = "13"


class TestThreeOnDebian13(TestThreeOnDebian12):
    release = "13"


class TestReplicaAccounts(SharedCluster):
    database_class = DatabaseWithReplicaAccounts
    nodes = PAIR

    def test_password_reaches_no_log_if_the_agent_lacks_a_privilege(self, database):
        old = database.primary()
        database.sql(old, f"set sql_log_bin = 0; revoke {REPLICA_PRIVILEGES} from replica@localhost")
        database.lose_primary("move")
        database.wait(lambda: "Access denied" in database.servers[old].run("journalctl --no-pager"))
        database.sql(old, f"set sql_log_bin = 0; grant {REPLICA_PRIVILEGES} to replica@localhost")
        database.settle()
        assert not database.logs_with_password()


class TestReplicaAccountsOnDebian13(TestReplicaAccounts):
    release = "13"


def test_servers_with_an_empty_gtid_get_a_primary(tmp_path):
    def edit(text):
        return re.sub(r"set global gtid_slave_pos.*", FORGET_GTID, text)

    with Database.running_on(tmp_path, PAIR, edit=edit) as database:
        database.lose_primary("cut_power")
        database.settle()
