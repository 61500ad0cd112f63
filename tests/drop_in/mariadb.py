"""Sets up replicated MariaDB as docs/operating/recipes.md says, and compares the rows with a client's."""

import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.year.servers import TIMEOUT, Servers
from tests.failover import outlets
from tests.harness.reader import Page, init_cluster, with_fencing
from tests.harness.wait import wait_until

CLIENT = "witness"
"""The client's machine, which is not a node."""

# The client's user cannot write to a read-only server.
TABLE = """\
create database d;
create table d.t (n int primary key);
create user shop;
grant insert, select on d.* to shop;
"""

# A writer continues after the last row that its predecessor has tried.
WRITER = """
for row in $(seq $(($(tail -1 /root/tried) + 1)) 100000); do
    echo $row >>/root/tried
    timeout 3 mariadb --connect-timeout=1 -h $1 -u shop -e "insert into d.t values ($row)" 2>/dev/null &&
        echo $row >>/root/acknowledged
    sleep 0.1
done
"""

LOCK_TIME = 30
BACKUP = f"systemd-run --collect mariadb -e 'lock tables d.t read; do sleep({LOCK_TIME})'"

EVIDENCE = r"""
aisctl status || :
aisctl service why db || :
aisctl service history db | tail -60
mariadb -e 'select @@gtid_current_pos, @@read_only; show slave status\G' || :
tail -30 /var/log/mysql/error.log
journalctl -n 150 --no-pager
"""


@contextmanager
def machines(directory, nodes):
    """Provide empty servers with these names, and the client's machine."""
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        yield Servers(directory, package_for("12"), "mariadb", undo, names=(*nodes, CLIENT))


def at_once(action, names):
    with ThreadPoolExecutor(len(names)) as pool:
        list(pool.map(action, names))


class Database:
    """A cluster with fencing whose nodes all run the recipe's service."""

    def __init__(self, servers, package=None, edit_sql=str):
        """Follow the recipe. `edit_sql` changes its first.sql."""
        self.servers = servers
        self.nodes = [name for name in servers.machines if name != CLIENT]
        self.client = servers[CLIENT]
        self.client.path("/root/writer").write_text(WRITER)
        self.client.run("echo 0 >/root/tried; touch /root/acknowledged")
        # A server that is stopped in the middle of its start can hang.
        at_once(lambda name: servers[name].run("systemctl start mariadb", TIMEOUT), servers.machines)
        self.client.run("systemctl stop mariadb", TIMEOUT)

        at_once(lambda name: servers.install(name, package), self.nodes)
        nodes = {name: servers[name] for name in self.nodes}
        init_cluster(nodes, edit=lambda old: with_fencing(old, outlets.NAME))
        at_once(lambda name: servers[name].run("systemctl enable --now corosync", TIMEOUT), self.nodes)

        page = Page("recipes", servers)
        section = re.search(r"^## Replicated MariaDB\n(.*?)^## ", page.path.read_text(), re.M | re.S)[1]
        settings_file = re.search("Add this to `(.+?)`", section)[1]
        steps = "\n".join(re.findall(r"^\d\. `(.+)`$", section, re.M))
        for number, machine in enumerate(nodes.values(), 1):
            settings = page.block("[mariadbd]\nserver_id").replace("NUMBER", str(number))
            machine.path(settings_file).write_text(settings)
            machine.path("/root/first.sql").write_text(edit_sql(page.block("reset master")))
        at_once(lambda name: servers[name].run(f"cd /root\n{steps}", TIMEOUT), self.nodes)

        service = page.block("service db ")
        self.address = re.search("address = (.+)/", service)[1]
        self.wait(lambda: self.aisctl("status")[0] == 0)
        servers["alpha"].path("/root/amf.conf").write_text(service)
        page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})

    def running(self):
        return [name for name in self.nodes if name in self.servers.running()]

    def aisctl(self, arguments):
        """Return the exit status and the output of a command on the first running node."""
        return self.servers[self.running()[0]].call(f"aisctl {arguments}", TIMEOUT)

    def wait(self, condition):
        return wait_until(condition, TIMEOUT, self.evidence, poll=0.5)

    def evidence(self):
        return "\n".join(f"--- {name}\n{self.servers[name].call(EVIDENCE)[1]}" for name in self.running())

    def primary(self):
        """Wait until a node has the virtual IP, and return its name."""
        (primary,) = self.wait(
            lambda: [name for name in self.running() if self.address in self.servers[name].host.ip("address")]
        )
        return primary

    def replicas(self):
        primary = self.primary()
        return [name for name in self.running() if name != primary]

    def create_table(self):
        self.servers[self.primary()].run(f"mariadb -e '{TABLE}'")

    def start_writer(self):
        start = f"systemd-run --unit writer sh /root/writer {self.address}"
        self.client.run(f"systemctl -q is-active writer || {start}")

    def stop_writer(self):
        self.client.run("! systemctl -q is-active writer || systemctl stop writer")

    def acknowledged(self):
        return set(self.client.path("/root/acknowledged").read_text().split())

    def await_writes(self, count):
        wanted = len(self.acknowledged()) + count
        self.wait(lambda: len(self.acknowledged()) >= wanted)

    def rows(self, name):
        status, output = self.servers[name].call("mariadb -N -e 'select n from d.t'")
        return set() if status else set(output.split())

    def await_replication(self):
        """Wait until the replicas have all rows, and acknowledge each new one."""
        self.await_writes(10)
        primary, replicas = self.primary(), self.replicas()
        acknowledged = self.acknowledged()
        self.wait(lambda: all(acknowledged <= self.rows(name) for name in replicas))
        status = "mariadb -N -e \"show status like 'rpl_semi_sync_master_%'\""
        wanted = {f"Rpl_semi_sync_master_clients\t{len(replicas)}", "Rpl_semi_sync_master_status\tON"}
        self.wait(lambda: wanted <= set(self.servers[primary].run(status).splitlines()))
