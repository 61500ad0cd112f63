"""Neither a write on a replica, nor a dump's position, nor a changed password keeps MariaDB down."""

import pytest

from tests.drop_in.mariadb import PASSWORD, Database, DatabaseWithReplicaAccounts
from tests.drop_in.replicated import SharedCluster
from tests.drop_in.year.servers import PAIR, SPARE

pytestmark = pytest.mark.timeout(900)

NEW_PASSWORD = "Zr4-unmistakable"


def set_passwords(database, *passwords):
    ways = " or ".join(f"mysql_native_password using password('{one}')" for one in passwords)
    accounts = (f"alter user {user} identified via {ways};" for user in ("replica", "replica@localhost"))
    database.sql(database.primary(), "".join(accounts))


@pytest.mark.parametrize("event", ["cut_power", "move"])
def test_diverged_replica_blocks_nothing(tmp_path, event):
    """The target of a move is the next node, so the last one diverges."""
    with Database.running_on(tmp_path, (*PAIR, SPARE)) as database:
        place = database.nodes.index(database.primary())
        _, sound, diverged = database.nodes[place:] + database.nodes[:place]
        database.sql(diverged, "flush privileges")
        database.wait(lambda: "has diverged" in database.aisctl("service why db")[1])
        database.await_writes()
        database.lose_primary(event)
        assert database.primary() == sound


def test_failover_waits_for_rows_that_only_a_diverged_replica_has(tmp_path):
    """The cluster does not stop the IO thread in maintenance, so that replica keeps acknowledging."""
    with Database.running_on(tmp_path, (*PAIR, SPARE)) as database:
        primary, (sound, diverged) = database.primary(), database.replicas()
        database.order("maintenance on --service db")
        database.sql(diverged, "flush privileges")
        database.await_writes()
        database.block_port(sound)
        database.await_writes(3)
        database.cut_power(primary)
        database.wait(lambda: database.aisctl("maintenance off --service db")[0] == 0)
        database.await_status(f"{diverged} has writes that the current ones lack")
        database.servers.switch_on(primary)
        database.await_writes(1)
        assert database.primary() == primary
        database.assert_no_row_is_lost("the primary's return")


class TestPair(SharedCluster):
    database_class = DatabaseWithReplicaAccounts
    nodes = PAIR

    def test_domain_of_a_dump_is_ignored(self, database):
        database.sql(database.primary(), "set global gtid_slave_pos = concat(@@gtid_binlog_pos, ',7-9-1000')")
        database.lose_primary("move")
        database.settle()
        database.lose_primary("move")
        database.settle()
        database.lose_primary("cut_power")

    def test_password_is_changed_in_maintenance(self, database):
        database.order("maintenance on --service db")
        set_passwords(database, NEW_PASSWORD)
        conf = database.servers["alpha"].path("/root/amf.conf")
        conf.write_text(conf.read_text().replace(PASSWORD, NEW_PASSWORD))
        database.order("config apply --yes /root/amf.conf")
        database.await_status("login to the replica", "accept the old one too")
        assert database.aisctl("maintenance off --service db")[0] != 0
        set_passwords(database, PASSWORD, NEW_PASSWORD)
        database.wait(lambda: database.aisctl("maintenance off --service db")[0] == 0)
