"""The agents mysql and valkey refuse a move to a replica that receives nothing."""

import pytest

from tests.drop_in.mariadb import Database
from tests.drop_in.redis_replicas import Redis, configuration
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import PAIR
from tests.harness.reader import Page

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(900)]

# Debian 12 has no Valkey, and its agent has fixed defaults. This makes them follow the agent's name.
INSTALL_VALKEY = r"""
cd /usr/lib/ocf/resource.d/heartbeat
sed -E '/_default=/{/user_default/!s/redis/${__SCRIPT_NAME}/g}' redis >valkey
chmod 755 valkey
ln -s redis-server /usr/bin/valkey-server
ln -s redis-cli /usr/bin/valkey-cli
install -D -o redis /etc/redis/redis.conf /etc/valkey/valkey.conf
"""

VALKEY = """\
service db {
    agent = ocf:heartbeat:valkey
    standby = all
    every = 2s
    address = 192.0.2.12/24
}
"""


class Valkey(Redis):
    def set_up(self):
        self.run_everywhere(configuration(Page("redis", self.servers)) + INSTALL_VALKEY)
        self.await_health()
        apply(self.servers["alpha"], "amf.conf", VALKEY)


class MySql(Database):
    def await_replication(self):
        """This agent does not turn semi-synchronous replication on."""
        super(Database, self).await_replication()


def with_mysql(text):
    return text.replace("ocf:heartbeat:mariadb", "ocf:heartbeat:mysql")


def assert_blocked_replica_gets_no_move(database):
    database.lose_primary("move")
    database.settle()
    (replica,) = database.replicas()
    database.block_port(replica)
    database.await_writes()
    database.assert_refused(f"service move db {replica}")
    status = database.await_status("db: degraded", "lacks writes")
    database.assert_refused(f"node standby {database.primary()}")
    database.settle()
    database.lose_primary("move")
    return status


def test_valkey(tmp_path):
    with Valkey.running_on(tmp_path, PAIR) as database:
        assert_blocked_replica_gets_no_move(database)
        database.settle()
        database.lose_primary("shut_down")
        database.settle()


def test_mysql_shutdown_loses_no_row(tmp_path):
    with MySql.running_on(tmp_path, PAIR, edit=with_mysql) as database:
        database.lose_primary("shut_down")
        database.settle()
        primary, (replica,) = database.primary(), database.replicas()
        database.block_port(replica)
        database.await_writes()
        database.shut_down(primary)
        database.await_status(f"{primary} may have newer data")
        database.servers.switch_on(primary)
        database.await_writes()
        assert database.primary() == primary
        database.assert_no_row_is_lost("the primary's return")


def test_mysql(tmp_path):
    with MySql.running_on(tmp_path, PAIR, edit=with_mysql) as database:
        assert "out of date" not in assert_blocked_replica_gets_no_move(database)
        database.settle()
        database.writer.stop()
        database.sql(database.primary(), "flush binary logs")
        database.move(database.primary())
        database.assert_no_row_is_lost("an idle move after a new binary log")
        database.settle()
        database.writer.stop()
        database.await_replication()
        old = database.primary()
        database.cut_power(old)
        database.assert_no_row_is_lost("a failover")
