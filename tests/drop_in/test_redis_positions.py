"""Moves of the Redis example in docs/operating/replicas.md lose no write, also if the link is broken."""

import pytest

from tests.drop_in.redis_replicas import Redis
from tests.drop_in.replicated import PLANNED, SharedCluster
from tests.drop_in.year.servers import PAIR

pytestmark = pytest.mark.timeout(1800)

MOVES = 20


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
