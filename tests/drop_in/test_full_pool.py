"""An application that uses all connections or runs a long script gets no server stopped."""

import time

import pytest

from aisexec.services.failover.amf.replica.poller import SILENCE_MAX
from tests.drop_in.mariadb import Database
from tests.drop_in.redis_replicas import CLIENT, Redis
from tests.drop_in.writer import USER
from tests.drop_in.year.servers import PAIR

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(900)]

CONNECTIONS = 12
POOL = f"""\
client='while :; do mariadb -u {USER} -e "do sleep(999)"; sleep 0.3; done'
for _ in $(seq {CONNECTIONS}); do
    systemd-run --collect --slice pool sh -c "$client"
done
"""
ADMINISTRATOR = "sh -c 'until mariadb -e \"do sleep(999)\"; do :; done'"

SCRIPT = "local start = redis.call('time')[1] while redis.call('time')[1] - start < 16 do end"


def test_mariadb_keeps_running_with_a_full_pool_and_admits_root(tmp_path):
    with Database.running_on(tmp_path, PAIR) as database:
        name = database.primary()
        primary = database.servers[name]
        pid = primary.run(f"cat {database.pid_file}")

        def logins_of_root(seconds):
            """Return whether each attempt has succeeded, and assert that the server serves meanwhile."""
            until = time.monotonic() + seconds
            results = []
            while time.monotonic() < until:
                results.append(primary.call("mariadb -e 'do 1'")[0] == 0)
                database.await_writes()
                assert primary.call(f"cat {database.pid_file}")[1].strip() == pid.strip(), database.evidence()
            print(f"root has logged in {sum(results)} of {len(results)} times")
            return results

        database.sql(name, f"set global max_connections = {CONNECTIONS}")
        primary.run(POOL)
        database.wait(lambda: "1040" in primary.call(f"mariadb -u {USER} -e 'do 1'")[1])

        # The query keeps its connection, but the agent does not get in.
        primary.run(f"systemd-run --collect --unit administrator {ADMINISTRATOR}")
        database.await_status("db: degraded", "no free connection")
        primary.run("systemctl stop administrator")

        # The pause ends the kept client. With a lower limit, its successor cannot win that connection back.
        lower = f"mariadb -e 'set global max_connections = {CONNECTIONS - 1}'"
        database.wait(lambda: primary.call(lower)[0] == 0)
        with database.writer.paused():
            primary.run(f"kill -STOP {pid.strip()}; sleep 2.5; kill -CONT {pid.strip()}")
        logins = logins_of_root(SILENCE_MAX + 5)
        assert sum(logins) > len(logins) / 2

        # Neither the agent nor the query gets in, but the replica receives.
        primary.run(f"systemd-run --collect --slice pool {ADMINISTRATOR}")
        database.wait(lambda: "has no free connection" in primary.run("journalctl --no-pager -t aisexec"))
        logins_of_root(SILENCE_MAX + 8)
        database.await_status("db: degraded", "no free connection")

        primary.run("systemctl stop pool.slice")
        database.settle()
        assert primary.run(f"cat {database.pid_file}") == pid


def test_redis_keeps_running_with_a_long_script_and_with_a_full_pool(tmp_path):
    with Redis.running_on(tmp_path, PAIR) as database:
        name = database.primary()
        primary = database.servers[name]
        pid = primary.run(f"cat {database.pid_file}")
        primary.run(f'{CLIENT} eval "{SCRIPT}" 0', 60)
        assert "runs a long script" in primary.run("journalctl --no-pager -t aisexec")
        database.settle()

        primary.run(f"{CLIENT} config set maxclients {CONNECTIONS}")
        client = f"while :; do {CLIENT} blpop none 0; sleep 0.3; done"
        start = f"systemd-run --collect --slice pool sh -c '{client}'"
        primary.run("\n".join([start] * CONNECTIONS))
        database.wait(lambda: "PONG" not in primary.call(f"{CLIENT} ping")[1])
        database.wait(lambda: "max number of clients" in database.order("service history db"))
        database.await_writes(300)
        primary.run("systemctl stop pool.slice")
        database.settle()
        assert (database.primary(), primary.run(f"cat {database.pid_file}")) == (name, pid)
