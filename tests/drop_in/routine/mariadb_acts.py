"""What the administrator of a replicated MariaDB does. Each act leaves the cluster fit for the next one."""

import re
import secrets

from tests.drop_in.routine.judge import is_healthy, runs, watch
from tests.drop_in.writer import USER
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import TIMEOUT
from tests.harness.reader import Page

STALE_AFTER = 12
"""A replica that lacks writes is stale after these seconds."""

LONG_COPY = 70
"""The seconds that the copy of a large database takes."""


def _create_table(database, rows):
    create = "create or replace table shop.orders (n int primary key, note char(100))"
    fill = f"insert into shop.orders select seq, md5(seq) from shop.seq_1_to_{rows}"
    database.sql(database.primary(), f"create database if not exists shop; {create}; {fill}")


def _end_sessions(database, name, condition):
    ids = database.sql(name, f"select id from information_schema.processlist where {condition} limit 1000")
    database.servers[name].call("mariadb --force", TIMEOUT, "".join(f"kill {id};\n" for id in ids.split()))


IDLE = f"command = 'Sleep' and user != '{USER}'"


def dump_and_load(database):
    _create_table(database, 20_000)
    script = "mariadb-dump --master-data=2 --flush-logs --databases shop >/root/shop.sql"
    database.servers[database.primary()].run(f"{script}; mariadb </root/shop.sql", TIMEOUT)


def dump_on_a_replica(database):
    """The dump stops the SQL thread, and a slow reader keeps it stopped for several checks."""
    dump = "mariadb-dump --dump-slave --gtid --single-transaction --flush-logs --all-databases"
    database.servers[database.replicas()[0]].run(f"{dump} | (sleep 6; cat >/root/all.sql)", TIMEOUT)


def maintain_tables(database):
    _create_table(database, 20_000)
    script = "mariadb-check --optimize --databases d shop; mariadb-check --analyze --all-databases"
    database.servers[database.primary()].run(script, TIMEOUT)
    database.await_replication()
    local = re.findall(r"`((?:ANALYZE|OPTIMIZE|FLUSH) LOCAL [^`]+)`", database.page.path.read_text())
    assert local
    for name in database.replicas():
        database.sql(name, ";".join(local).replace("NAME", "d.t"))


def alter_a_large_table(database):
    """The first move comes while the replicas still repeat the statement."""
    _create_table(database, 300_000)
    database.sql(database.primary(), "alter table shop.orders add index (note), algorithm = copy")
    database.attempt(f"service move db {database.replicas()[0]}")
    database.sql(database.primary(), "drop table shop.orders")


def purge_binary_logs(database):
    for name in database.nodes:
        database.sql(name, "flush binary logs")
    database.await_writes()
    database.await_replication()
    for name in database.nodes:
        newest = database.sql(name, "show master status").split()[0]
        database.sql(name, f"purge binary logs to '{newest}'")


def pause_replication(database):
    replica = database.replicas()[0]
    database.sql(replica, "stop slave")
    watch(database, STALE_AFTER, runs)
    database.sql(replica, "start slave")


def leave_a_long_script_running(database):
    """The move meets an open transaction and a temporary table, and the new primary a running report."""
    script = "create temporary table d.work select 1 n; begin; insert into d.other values (3); do sleep(60)"
    report = "select sleep(60) from d.t limit 1"
    for name, statements in ((database.primary(), script), (database.replicas()[0], report)):
        database.servers[name].run(f"systemd-run --collect mariadb -e '{statements}'")
        sleepers = "select id from information_schema.processlist where state = 'User sleep'"
        database.wait(lambda name=name, sleepers=sleepers: database.sql(name, sleepers))


def end_idle_sessions(database):
    for name in database.nodes:
        _end_sessions(database, name, IDLE)


def lock_the_primary_for_a_snapshot(database):
    database.sql(database.primary(), "flush local tables with read lock; do sleep(8); unlock tables")


def rewrite_the_configuration(database):
    for name in database.nodes:
        file = database.servers[name].path("/etc/mysql/mariadb.conf.d/91-tuning.cnf")
        file.write_text("[mariadbd]\nbinlog_format = row\nslave_parallel_threads = 2\n")
    for name in (*database.replicas(), database.primary()):
        database.order(f"service restart db/{name}")
        database.await_health()


def upgrade_the_package(database):
    """dpkg-reconfigure runs the package's scripts as an upgrade does."""
    replica = database.replicas()[0]
    steps = Page("recipes", database.servers).section("Upgrade a replicated database")
    for command in re.findall(r"`((?:aisctl node|apt-get|mariadb-upgrade)[^`]*)`", steps):
        command = re.sub("apt-get .*", "dpkg-reconfigure mariadb-server", command.replace("beta", replica))
        command = command.replace("mariadb-upgrade", "mariadb-upgrade --force")
        database.servers[replica].run(command, TIMEOUT)


def _alter_accounts(database, start, old, new):
    statement = database.page.command(start).replace("OLD", old).replace("NEW", new)
    query = f"select concat(user, '@', quote(host)) from mysql.user where password = password('{old}')"
    accounts = database.sql(database.primary(), query).split()
    assert accounts
    return "".join(f"{statement.replace('ACCOUNT', account)};" for account in accounts)


def _password_change(database):
    """Return the manual's statements for both passwords and for the new one alone, and the new amf.conf."""
    service = database.servers["alpha"].path("/etc/corosync/amf.conf").read_text()
    old, new = re.search(r"replication_passwd=(\S+)", service)[1], secrets.token_hex(8)
    both = _alter_accounts(database, "ALTER USER ACCOUNT IDENTIFIED VIA", old, new)
    only_new = _alter_accounts(database, "ALTER USER ACCOUNT IDENTIFIED BY", old, new)
    return both, only_new, service.replace(old, new)


def _servers(database):
    return {(name, database.servers[name].call(f"cat {database.pid_file}")) for name in database.nodes}


def _await_restart(database, servers):
    database.await_health()
    assert servers.isdisjoint(_servers(database)), "the status was healthy before the restart"


def change_the_password(database):
    both, only_new, service = _password_change(database)
    servers = _servers(database)
    database.sql(database.primary(), both)
    database.await_writes()
    database.await_replication()
    apply(database.servers["alpha"], "amf.conf", service)
    _await_restart(database, servers)
    database.sql(database.primary(), only_new)


def change_the_password_in_maintenance(database):
    """If the agent's own login fails, the refusal must say so, and the old password is the way out."""
    both, only_new, service = _password_change(database)
    servers = _servers(database)
    primary = database.primary()
    database.order("maintenance on --service db")
    database.sql(primary, only_new)
    apply(database.servers["alpha"], "amf.conf", service)
    status, output = database.aisctl("maintenance off --service db")
    print(output)
    if status:
        assert "promoted by hand" not in output
        assert "password" in output
        database.sql(primary, both)
        database.wait(lambda: database.aisctl("maintenance off --service db")[0] == 0)
    _await_restart(database, servers)
    database.sql(database.primary(), only_new)


def flush_privileges_on_a_replica(database):
    database.sql(database.replicas()[0], "flush privileges")
    database.await_status("db: degraded", "diverged")


def restart_the_service(database):
    database.order("service restart db")
    durability = "select @@innodb_flush_log_at_trx_commit"
    database.wait(lambda: database.sql(database.primary(), durability) == "3")


def fill_the_pool(database):
    primary = database.servers[database.primary()]
    with database.writer.full_pool():
        primary.run(f"pid=$(cat {database.pid_file}); kill -STOP $pid; sleep 2; kill -CONT $pid")
        watch(database, STALE_AFTER, runs)
        database.wait(lambda: primary.call("mariadb -e 'do 1'")[0] == 0)


def load_a_dump_of_another_cluster(database):
    """Strict mode refuses the dump's position, so the administrator turns it off meanwhile."""
    position = "set global gtid_slave_pos = concat(@@gtid_slave_pos, ',7-70-1234')"
    strict = "set global gtid_strict_mode ="
    database.sql(database.primary(), f"{strict} off; {position}; {strict} on")
    watch(database, STALE_AFTER, is_healthy)


def copy_a_large_database(database):
    def leaves_the_copy_alone(service):
        steps = [step for steps in service["advice"]["alternatives"] for step in steps]
        return runs(service) and all(step["act"] != "stop_by_hand" for step in steps)

    database.replace_data(database.replicas()[0], lambda: watch(database, LONG_COPY, leaves_the_copy_alone))


def limit_all_selects(database):
    """The agent cannot read `read_only` under that limit, so only a primary can have it."""
    primary = database.primary()
    database.sql(primary, "set global sql_select_limit = 1")
    _end_sessions(database, primary, IDLE)
    watch(database, STALE_AFTER, runs)
    database.await_health()
    database.sql(primary, "set global sql_select_limit = default")
    _end_sessions(database, primary, IDLE)
