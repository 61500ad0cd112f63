"""Moves of the Redis example in docs/operating/replicas.md lose no write, also if the link is broken."""

import pytest

from tests.drop_in.replicated import PLANNED, Replicated, SharedCluster
from tests.drop_in.writer import PASSWORD
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import PAIR
from tests.harness.pages import ROOT, blocks

pytestmark = pytest.mark.timeout(1800)

CLIENT = f"redis-cli -e --no-auth-warning -a {PASSWORD}"
SETTINGS = f"bind 0.0.0.0\nrequirepass {PASSWORD}\nmasterauth {PASSWORD}\nappendonly yes\n"
MOVES = 20


class Redis(Replicated):
    kind = "redis"
    port = 6379
    pid_file = "/run/redis/redis-server.pid"
    server_evidence = f"{CLIENT} info replication; tail -15 /var/log/redis/redis-server.log"
    address = "192.0.2.12"

    def set_up(self):
        self.run_everywhere("systemctl disable --now redis-server")
        self.run_everywhere(f"echo '{SETTINGS}' >>/etc/redis/redis.conf")
        page = blocks([ROOT / "docs/operating/replicas.md"])
        (example,) = (block.text for block in page if "ocf:heartbeat:redis" in block.text)
        self.await_health()
        apply(self.servers["alpha"], "amf.conf", example)

    def rows(self, name):
        status, output = self.servers[name].call(f"{CLIENT} smembers rows")
        return set() if status else set(map(int, output.split()))


def command_for(database, event):
    primary, (replica,) = database.primary(), database.replicas()
    return {"move": f"service move db {replica}", "standby": f"node standby {primary}"}[event]


class TestTwoOnDebian12(SharedCluster):
    database_class = Redis
    nodes = PAIR

    def test_moves_in_a_row(self, database):
        for _ in range(MOVES):
            database.lose_primary("move")
            database.settle()

    @pytest.mark.parametrize("event", ["standby", "shut_down"])
    def test_primary_leaves(self, database, event):
        database.lose_primary(event)

    def test_moves_in_a_row_right_after_the_link_has_broken(self, database):
        """The replica still takes its link for working, and is not stale yet."""
        for number in range(MOVES):
            database.block_port(*database.replicas())
            database.await_writes()
            database.assert_refused(command_for(database, PLANNED[number % 2]))
            database.settle()

    def test_service_is_degraded_if_the_link_stays_broken(self, database):
        database.block_port(*database.replicas())
        database.await_status("db: degraded")
        for event in PLANNED:
            database.assert_refused(command_for(database, event))

    def test_service_waits_for_a_primary_that_has_shut_down_with_a_broken_link(self, database):
        database.block_port(*database.replicas())
        database.await_writes()
        database.shut_down(database.primary())
        status = database.await_status("--accept-data-loss")
        assert not database.with_address(), status
