"""A pair with a direct cable fails its database over when the primary's public cable is pulled."""

import time
from contextlib import ExitStack, contextmanager

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.mariadb import Database
from tests.drop_in.replicated import Replicated, Writer, at_once
from tests.drop_in.writer import PASSWORD
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import PAIR, Servers
from tests.failover import outlets
from tests.harness.pages import ROOT, blocks
from tests.harness.reader import NUMBERS, init_cluster, with_fencing

pytestmark = pytest.mark.timeout(900)

REDIS_CLIENT = f"redis-cli -e --no-auth-warning -a {PASSWORD}"


class Redis(Replicated):
    kind = "redis"
    port = 6379
    server_evidence = f"{REDIS_CLIENT} info replication; tail -15 /var/log/redis/redis-server.log"
    address = "192.0.2.12"

    def set_up(self):
        settings = f"bind 0.0.0.0\nrequirepass {PASSWORD}\nmasterauth {PASSWORD}\nappendonly yes\n"
        self.run_everywhere("systemctl disable --now redis-server")
        self.run_everywhere(f"echo '{settings}' >>/etc/redis/redis.conf")
        page = blocks([ROOT / "docs/operating/replicas.md"])
        example = next(block.text for block in page if "ocf:heartbeat:redis" in block.text)
        self.await_health()
        apply(self.servers["alpha"], "amf.conf", example)

    def rows(self, name):
        status, output = self.servers[name].call(f"{REDIS_CLIENT} smembers rows")
        return set() if status else set(map(int, output.split()))


@contextmanager
def pair_with_direct_cable(kind, directory):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        servers = Servers(directory, package_for("12"), kind.kind, undo, links=2, names=PAIR)
        writer = Writer(servers.network.add_host(NUMBERS["witness"]), directory / "acknowledged")
        undo.callback(writer.stop)
        database = kind(servers, writer)
        at_once(servers.install, PAIR)
        nodes = " ".join(f"{name}={','.join(servers[name].host.addresses)}" for name in PAIR)
        init_cluster(servers.machines, f"aisctl init {nodes}", lambda old: with_fencing(old, outlets.NAME))
        database.run_everywhere("systemctl enable --now corosync")
        database.set_up()
        database.settle()
        yield database


def set_cable(database, name, state):
    database.servers.network.switch.ip("link", "set", f"port{NUMBERS[name]}.0", state)


def fail_over(database, write_in_flight):
    """The writer rarely has a write in flight, so the primary's node starts one."""
    old, began = database.primary(), time.monotonic()
    set_cable(database, old, "down")
    database.servers[old].run(f"systemd-run --collect {write_in_flight}")
    database.wait(lambda: database.with_address() not in ([], [old]))
    database.await_writes()
    database.assert_no_row_is_lost(f"cable of {old}, pause of {database.writer.longest_pause(began):.1f} s")
    history = database.order("service history db")
    assert "is cut off from its clients and replicas" in history, history
    set_cable(database, old, "up")
    database.settle()
    assert database.primary() != old
    assert not database.servers.fenced


def test_redis(tmp_path):
    with pair_with_direct_cable(Redis, tmp_path) as database:
        fail_over(database, f"{REDIS_CLIENT} set unanswered 1")


def test_mariadb(tmp_path):
    with pair_with_direct_cable(Database, tmp_path) as database:
        fail_over(database, "mariadb -e 'insert into d.other values (1)'")
        assert {database.sql(name, "select count(*) from d.other") for name in PAIR} == {"0"}

        database.order("service restart db")
        flush = "select @@innodb_flush_log_at_trx_commit"
        database.wait(lambda: database.sql(database.primary(), flush) == "3")
        database.settle()

        old, (replica,) = database.primary(), database.replicas()
        database.sql(old, "set global rpl_semi_sync_master_timeout = 100")
        set_cable(database, old, "down")
        database.sql(old, "insert into d.other values (2)")
        database.wait(lambda: "out of date" in database.aisctl("service why db")[1])
        assert database.with_address() == [old]
        database.order(f"service promote db {replica} --accept-data-loss --yes")
        database.await_writes()
        assert database.with_address() == [replica]
        assert database.sql(old, "select @@read_only") in ("1", "ON")
