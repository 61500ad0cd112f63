"""Upgrades two servers that replicate MariaDB from the previous release's package, under a writer.

A service and the workers of a queue run beside the database.
"""

import re

import pytest

from aisexec.version import VERSION
from tests.drop_in.deb import released_package
from tests.drop_in.mariadb import Database, with_replica_accounts
from tests.drop_in.year.servers import PAIR, TIMEOUT
from tests.harness.released import PREVIOUS

pytestmark = pytest.mark.timeout(1800)

SERVICE = "service clock {\n    run = /bin/sleep infinity\n}\n"

SHOP = """\
import itertools, os, time, libais

with libais.connect() as cluster:
    queue = cluster.queue("jobs", durable=True)
    for number in itertools.takewhile(lambda _: not os.path.exists("/root/stop"), itertools.count()):
        queue.put(b"%d" % number)
        print(number, flush=True)
        time.sleep(0.2)
"""

WORKER = """\
import libais

with libais.connect() as cluster:
    for job in cluster.queue("jobs", durable=True):
        print(int(job.data), flush=True)
        job.ack()
"""


def start(machine, name, program):
    """Run a program with the package's library, as a unit that is not restarted."""
    machine.path(f"/root/{name}.py").write_text(program)
    machine.run(f"systemd-run --unit {name} -p StandardOutput=file:/root/{name}.log python3 /root/{name}.py")


def numbers_of(machine, name):
    return set(machine.path(f"/root/{name}.log").read_text().split())


def clocks(servers):
    return [servers[name].call("pgrep -x -f '/bin/sleep infinity'")[1] for name in PAIR]


def with_mysqld_safe(text):
    """An earlier release's recipe has fewer privileges, and no `binary`."""
    return re.sub(r" binary=\S+|grant replication slave admin.*", "", with_replica_accounts(text))


def kill_behind_the_agent(database, name):
    """Kill a server while the checks are paused, so that mysqld_safe restarts it without replication."""
    machine = database.servers[name]
    pid = machine.run(f"cat {database.pid_file}")
    database.order("maintenance on --service db")
    machine.run(f"kill -KILL {pid}")
    database.wait(lambda: machine.call(f"cat {database.pid_file}")[1] != pid and database.rows(name))
    database.order("maintenance off --service db")


def test_upgrade_under_a_writer_restarts_no_server_and_loses_no_row(tmp_path):
    """This follows upgrading.md, which advises maintenance mode for the node of a primary."""
    previous = released_package(PREVIOUS)
    with Database.running_on(tmp_path, PAIR, package=previous, edit=with_mysqld_safe) as database:
        servers = database.servers
        servers["alpha"].run(f"printf '{SERVICE}' >>/root/amf.conf; aisctl config apply --yes /root/amf.conf")
        database.wait(lambda: any(clocks(servers)))
        database.await_health()
        clocks_before = clocks(servers)
        start(servers["alpha"], "shop", SHOP)
        for name in PAIR:
            start(servers[name], "worker", WORKER)
        database.wait(lambda: all(numbers_of(servers[name], "worker") for name in PAIR))
        primary, (replica,) = database.primary(), database.replicas()
        pids = {name: servers[name].run(f"cat {database.pid_file}") for name in PAIR}
        first = max(database.writer.acknowledged())
        for name in (replica, primary):
            if name == primary:
                servers[name].run("aisctl maintenance on", TIMEOUT)
            servers.install(name)
            servers[name].run("aisctl config check --local", TIMEOUT)
            if name == primary:
                servers[name].run("aisctl maintenance off", TIMEOUT)
            database.wait(lambda name=name: servers[name].call("aisctl status")[0] == 0)
            database.settle()
            assert VERSION in servers[name].run("corosync-cmapctl runtime.aisexec.version")
        assert {name: servers[name].run(f"cat {database.pid_file}") for name in PAIR} == pids
        rows = database.writer.acknowledged()
        assert rows >= set(range(first, max(rows))), "a write has failed"
        assert not servers.fenced
        assert clocks(servers) == clocks_before

        servers["alpha"].run("systemctl is-active shop; touch /root/stop")
        database.wait(lambda: servers["alpha"].call("systemctl is-active shop")[0])
        jobs = numbers_of(servers["alpha"], "shop")
        database.wait(lambda: jobs == set.union(*(numbers_of(servers[name], "worker") for name in PAIR)))
        database.run_everywhere("systemctl is-active worker; systemctl stop worker")

        kill_behind_the_agent(database, replica)
        database.await_status("db: degraded")
        database.assert_refused(f"node standby {primary}")
        database.standby(replica)
        database.settle()

        for event in ("move", "cut_power", "kill"):
            database.write_in_second_domain()
            database.lose_primary(event)
            database.settle()
