"""Sets up replicated MariaDB as docs/operating/mariadb.md says, and gives its replicas trouble."""

import re
import shlex

from tests.drop_in.replicated import Replicated
from tests.drop_in.writer import USER
from tests.drop_in.year.servers import TIMEOUT
from tests.harness.reader import Page

PASSWORD = "Xq7-unmistakable"

# The writer's user cannot write to a read-only server.
TABLES = f"""\
create database d;
create table d.t (n int primary key);
create table d.other (n int);
create user {USER};
grant insert, select on d.* to {USER};
"""

LAG = 50
"""The number of acknowledged rows that a locked replica has not applied."""

SLOW_COMMIT = 0.01
"""Seconds that a replica sleeps in each commit of a backlog. It still gains on the writer."""

REPLICA_ACCOUNTS = f"""\
create user replica identified by '{PASSWORD}', replica@localhost identified by '{PASSWORD}';
grant replication slave on *.* to replica;
grant super, process, reload, read_only admin, slave monitor on *.* to replica@localhost;
grant replication slave admin, replication master admin, connection admin on *.* to replica@localhost;
"""


def with_replica_accounts(text):
    """Use the accounts of the recipe up to 2.0.0, with which the agent's own login needs the password."""
    text = re.sub(r"(grant replication slave .* root@.*\n)+", REPLICA_ACCOUNTS, text)
    return text.replace("replication_user=root", "replication_user=replica")


class Database(Replicated):
    kind = "mariadb"
    port = 3306
    is_synchronous = True
    pid_file = "/run/mysqld/mysqld.pid"
    server_evidence = r"""
        mariadb -e 'select @@gtid_binlog_state, @@gtid_slave_pos, @@read_only; show slave status\G' |
            grep -E '^[0-9@]|Running|Error: .|Master_Host|Gtid_IO'
        tail -6 /var/log/mysql/error.log
    """

    def set_up(self, edit=str):
        """`edit` changes the recipe's first.sql and its service."""
        self.page = Page("mariadb", self.servers)
        self._section = self.page.section("Prepare the servers")
        self.steps = re.findall(r"^\d\. `(.+)`$", self._section, re.M)
        # A server that is stopped in the middle of its start can hang.
        self.run_everywhere("systemctl start mariadb")
        for name in self.nodes:
            self.write_settings(name)
            first = self.page.block("reset master").replace("PASSWORD", PASSWORD)
            self.servers[name].path("/root/first.sql").write_text(edit(first))
        self.run_everywhere("\n".join(["cd /root", *self.steps]))

        service = self.page.block("service db ").replace("PASSWORD", PASSWORD)
        self.address = re.search("address = (.+)/", service)[1]
        self.await_health()
        self.servers["alpha"].path("/root/amf.conf").write_text(edit(service))
        self.page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})
        self.sql(self.primary(), TABLES)

    def write_settings(self, name):
        file = re.search("Add this to `(.+?)`", self._section)[1]
        settings = self.page.block("[mariadbd]\nserver_id").replace("NUMBER", str(self.server_id(name)))
        self.servers[name].path(file).write_text(settings)

    def server_id(self, name):
        return self.nodes.index(name) + 1

    def sql(self, name, statements):
        status, output = self.servers[name].call("mariadb -N", TIMEOUT, statements)
        assert status == 0, f"{statements[:200]} on {name}: {output}"
        return output.strip()

    def rows(self, name):
        query = "set lock_wait_timeout = 1; select n from d.t"
        status, output = self.servers[name].call(f"mariadb -N -e '{query}'")
        return set() if status else set(map(int, output.split()))

    def await_replication(self):
        """Also wait until the replicas acknowledge each new row."""
        super().await_replication()
        status = "mariadb -N -e \"show status like 'rpl_semi_sync_master_%'\""
        clients = len(self.replicas())
        wanted = {f"Rpl_semi_sync_master_clients\t{clients}", "Rpl_semi_sync_master_status\tON"}
        self.wait(lambda: wanted <= set(self.servers[self.primary()].call(status)[1].splitlines()))

    def replace_data(self, replica, meanwhile=lambda: None):
        """Follow the recipe's section on a new copy. The dump waits for `meanwhile`."""
        self.standby(replica)
        script = self.page.block("mv -T").replace("alpha", self.primary())
        start, dump, rest = script.partition("ssh ")
        self.servers[replica].run(start, TIMEOUT)
        meanwhile()
        self.servers[replica].run(f"cd /root\n{dump}{rest}", TIMEOUT)
        self.order(f"service clear db/{replica}")
        self.settle()
        self.servers[replica].run("rm -r /root/dump.sql /var/lib/mysql.old")

    def lock_table(self, name, seconds):
        """Keep a replica from applying rows, as a backup does."""
        backup = shlex.quote(f"lock tables d.t read; do sleep({seconds})")
        self.servers[name].run(f"systemd-run --collect --unit backup mariadb -e {backup}")
        self.wait(lambda: len(self.writer.acknowledged() - self.rows(name)) >= LAG)

    def unlock_table(self, name):
        backups = self.sql(name, "select id from information_schema.processlist where info like 'do sleep%'")
        self.sql(name, "".join(f"kill {backup};" for backup in backups.split()))

    def give_backlog(self, names, seconds, commit=SLOW_COMMIT):
        """Commit statements that take these replicas so long, and the primary no time."""
        ids = ", ".join(str(self.server_id(name)) for name in names)
        slow = f"insert into d.other values (sleep({commit} * (@@global.server_id in ({ids}))));"
        self.sql(self.primary(), "set binlog_format = statement;" + slow * round(seconds / commit))
        self.await_writes()

    def apply_in_parallel(self, name):
        """The setting lasts until the server restarts."""
        self.sql(name, "stop slave sql_thread; set global slave_parallel_threads = 4; start slave sql_thread")

    def write_in_second_domain(self):
        self.sql(self.primary(), "set gtid_domain_id = 1; insert into d.other values (1)")

    def logs_with_password(self):
        script = f"journalctl --no-pager | grep -e {PASSWORD}; grep -rIs -e {PASSWORD} /var/log"
        return "".join(self.servers[name].call(f"set +e; {script}")[1] for name in self.servers.running())


class DatabaseWithReplicaAccounts(Database):
    def set_up(self):
        super().set_up(with_replica_accounts)
