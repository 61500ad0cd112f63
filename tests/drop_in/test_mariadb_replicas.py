"""Two servers replicate MariaDB under its agent. The primary goes away while a backup locks the replica."""

import itertools
import time
from contextlib import ExitStack

import pytest

from aisexec.version import VERSION
from tests.drop_in import debian
from tests.drop_in.deb import package_for, released_package
from tests.drop_in.year.cluster import other
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import PAIR, SPARE, TIMEOUT, Servers
from tests.failover import outlets
from tests.harness.reader import init_cluster, with_fencing
from tests.harness.released import PREVIOUS
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(3600)

ADDRESS = "192.0.2.12"
LOCK_TIME = 30
LAG = 50
"""The acknowledged rows that the replica has not applied when the primary goes away."""

SERVICE = f"""\
service db {{
    agent = ocf:heartbeat:mariadb replication_user=replica replication_passwd=secret
    standby = all
    every = 2s
    address = {ADDRESS}/24
}}
"""

# With init-rpl-role, a crashed primary discards the transactions for which it has had no acknowledgement.
# The new primary may have got them all the same, and can send them back only with log_slave_updates.
SETTINGS = """\
[mariadbd]
bind-address = 0.0.0.0
skip-name-resolve
server_id = {number}
log_bin = binlog
log_slave_updates = ON
relay_log = relay
read_only = ON
rpl_semi_sync_slave_enabled = ON
init-rpl-role = SLAVE
"""

# Both servers begin with the same data and position. The client's user cannot write to a read-only server.
FIRST = """\
create user replica identified by 'secret';
create user replica@localhost identified by 'secret';
grant all on *.* to replica, replica@localhost;
create database d;
create table d.t (n int primary key);
create user shop;
grant insert, select on d.* to shop;
reset master;
set global gtid_slave_pos = '0-1-1';
"""

CLIENT = f"mariadb --connect-timeout=1 -h {ADDRESS} -u shop -N"
WRITER = f"""
for row in $(seq 100000); do
    timeout 3 {CLIENT} -e "insert into d.t values ($row)" 2>/dev/null && echo $row >>/root/acknowledged
    sleep 0.05
done
"""
BACKUP = f"systemd-run --collect mariadb -e 'lock tables d.t read; do sleep({LOCK_TIME})'"

EVIDENCE = r"""
aisctl status || :
aisctl service why db || :
aisctl service history db | tail -60
mariadb -e 'select @@gtid_current_pos, @@read_only; show slave status\G' || :
tail -30 /var/log/mysql/error.log
journalctl -n 150 --no-pager
"""


class Database:
    """The pair of servers. The third machine is the client."""

    def __init__(self, servers, package=None):
        self.servers = servers
        self.client = servers[SPARE]
        for number, name in enumerate(PAIR, 1):
            machine = servers[name]
            servers.install(name, package)
            machine.path("/etc/mysql/mariadb.conf.d/90-cluster.cnf").write_text(SETTINGS.format(number=number))
            machine.path("/root/first.sql").write_text(FIRST)
            machine.run("systemctl restart mariadb; mariadb </root/first.sql", TIMEOUT)
            machine.run("install -d -o mysql -g mysql /var/log/mysql")
        for machine in servers.machines.values():
            machine.run("systemctl disable --now mariadb.service mariadb.socket", TIMEOUT)
        init_cluster({name: servers[name] for name in PAIR}, edit=lambda old: with_fencing(old, outlets.NAME))
        for name in PAIR:
            servers[name].run("systemctl enable --now corosync")
        self.wait(lambda: servers["alpha"].call("aisctl status")[0] == 0)
        apply(servers["alpha"], "amf.conf", SERVICE)
        self.client.path("/root/writer").write_text(WRITER)
        self.client.run("touch /root/acknowledged; systemd-run sh /root/writer")

    def wait(self, condition):
        wait_until(condition, TIMEOUT, self.evidence, poll=0.5)

    def evidence(self):
        running = [name for name in PAIR if name in self.servers.running()]
        return "\n".join(f"--- {name}\n{self.servers[name].call(EVIDENCE)[1]}" for name in running)

    def acknowledged(self):
        return set(self.client.path("/root/acknowledged").read_text().split())

    def await_writes(self, count):
        wanted = len(self.acknowledged()) + count
        self.wait(lambda: len(self.acknowledged()) >= wanted)

    def rows(self, name):
        status, output = self.servers[name].call("mariadb -N -e 'select n from d.t'")
        return set() if status else set(output.split())

    def primary(self):
        running = (name for name in PAIR if name in self.servers.running())
        (primary,) = (name for name in running if ADDRESS in self.servers[name].host.ip("address"))
        return primary

    def await_replication(self):
        """Wait until the replica has all rows, and acknowledges each new one."""
        self.await_writes(10)
        primary = self.primary()
        acknowledged = self.acknowledged()
        self.wait(lambda: acknowledged <= self.rows(other(primary)))
        status = "mariadb -N -e \"show status like 'rpl_semi_sync_master_%'\""
        wanted = {"Rpl_semi_sync_master_clients\t1", "Rpl_semi_sync_master_status\tON"}
        self.wait(lambda: wanted <= set(self.servers[primary].run(status).splitlines()))

    def let_replica_lag(self):
        replica = other(self.primary())
        self.servers[replica].run(BACKUP)
        self.wait(lambda: len(self.acknowledged() - self.rows(replica)) >= LAG)

    def play(self, rounds, remove, bring_back):
        """Take the primary away from a lagging replica, and compare the rows once writes succeed again."""
        self.await_replication()
        for number in range(1, rounds + 1):
            old = self.primary()
            self.let_replica_lag()
            began = time.monotonic()
            remove(old)
            self.await_writes(10)
            seconds = time.monotonic() - began
            new = self.primary()
            acknowledged = self.acknowledged()
            lost = acknowledged - self.rows(new)
            print(f"{number}: {old} to {new} in {seconds:.0f} s, {len(lost)} of {len(acknowledged)} lost")
            assert not lost, self.evidence()
            bring_back(old)
            self.await_replication()


@pytest.fixture
def servers(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        yield Servers(tmp_path, package_for("12"), "mariadb", undo)


@pytest.fixture
def database(servers):
    return Database(servers)


def test_upgrade_under_a_writer_restarts_no_server_and_loses_no_row(servers):
    """This follows upgrading.md, which advises maintenance mode for the node of a primary."""
    database = Database(servers, released_package(PREVIOUS))
    database.await_replication()
    primary = database.primary()
    pids = {name: servers[name].run("cat /run/mysqld/mysqld.pid") for name in PAIR}
    for name in (other(primary), primary):
        if name == primary:
            servers[name].run("aisctl maintenance on", TIMEOUT)
        servers.install(name)
        servers[name].run("aisctl config check --local", TIMEOUT)
        if name == primary:
            servers[name].run("aisctl maintenance off", TIMEOUT)
        database.wait(lambda: all(servers[one].call("aisctl status")[0] == 0 for one in PAIR))
        database.await_replication()
        assert VERSION in servers[name].run("corosync-cmapctl runtime.aisexec.version")
    assert {name: servers[name].run("cat /run/mysqld/mysqld.pid") for name in PAIR} == pids
    rows = sorted(map(int, database.acknowledged()))
    assert rows == list(range(rows[0], rows[-1] + 1)), "a write has failed"
    assert not servers.fenced
    database.play(1, servers.cut_power, servers.switch_on)


def test_power_loss_loses_no_row(database):
    servers = database.servers
    database.play(3, servers.cut_power, servers.switch_on)


def test_reboot_loses_no_row(database):
    servers = database.servers
    database.play(3, servers.shut_down, servers.switch_on)
    assert not servers.fenced


def test_standby_loses_no_row(database):
    alpha = database.servers["alpha"]
    database.play(
        3,
        lambda name: alpha.run(f"aisctl node standby {name}", TIMEOUT),
        lambda name: alpha.run(f"aisctl node unstandby {name}", TIMEOUT),
    )
    assert not database.servers.fenced


def test_crash_loses_no_row(database):
    resets_replica = itertools.cycle((True, False))

    def crash(name):
        """mysqld_safe goes first, because it would restart the server."""
        primary, replica = database.servers[name], database.servers[other(name)]
        server = primary.run("cat /run/mysqld/mysqld.pid").strip()
        if next(resets_replica):  # a connection that is reset in its handshake makes the replica's check fail
            primary.run(f"kill -STOP {server}")
            replica.run("mariadb -e 'stop slave io_thread; start slave io_thread; do sleep(0.3)'")
        primary.run(f"kill -KILL $(ps -o ppid= -p {server}) {server}")

    database.play(10, crash, lambda name: None)
    assert not database.servers.fenced
