"""MariaDB's primary goes away in every way, under a writer, while its replicas lag or do not follow."""

import re

import pytest

from tests.drop_in.mariadb import Database
from tests.drop_in.replicated import EVENTS, PLANNED, STALE, SharedCluster
from tests.drop_in.writer import USER
from tests.drop_in.year.servers import PAIR, SPARE

pytestmark = pytest.mark.timeout(1800)

BACKLOG = 15
"""Seconds."""
LOCK = 15
LOCK_BEYOND_NOTIFY_TIMEOUT = 110
LONG_BACKLOG = 45
PAUSE_MAX = 25
"""A standby may interrupt the writes for so long. The new primary waits 10 s for a replica."""

WRITERS = 6
FAST_WRITER = f'seq -f "insert into d.other values (%.0f);" 20000 | mariadb -u {USER}'

UNPLANNED = [event for event in EVENTS if event not in PLANNED]


def each(events):
    return pytest.mark.parametrize("event", events)


def lose_primary_of_locked_replicas(database, event, seconds):
    """A planned move may be refused, because the replicas do not gain. It must succeed afterwards."""
    primary, replicas = database.primary(), database.replicas()
    for name in replicas:
        database.lock_table(name, seconds)
    if event in PLANNED:
        command = {"move": f"service move db {replicas[0]}", "standby": f"node standby {primary}"}[event]
        database.attempt(command)
        for name in replicas:
            database.unlock_table(name)
        database.settle()
    database.lose_primary(event)


def cut_off(database, replica):
    """Let the primary acknowledge rows that the replica does not get."""
    database.block_port(replica)
    database.await_status("db: degraded", STALE)
    database.await_writes()


def await_advice(database, *texts):
    """Wait until the service has no primary, and the status has these texts."""
    database.wait(lambda: not database.with_address())
    status = database.await_status(*texts)
    assert not database.with_address(), status
    return status


class Replicas(SharedCluster):
    database_class = Database

    @each(EVENTS)
    def test_level_replicas(self, database, event):
        database.lose_primary(event)

    @each(EVENTS)
    def test_backlog(self, database, event):
        database.give_backlog(database.replicas(), BACKLOG)
        database.lose_primary(event)

    @each(EVENTS)
    def test_parallel_replication_and_a_table_lock(self, database, event):
        for name in database.replicas():
            database.apply_in_parallel(name)
        lose_primary_of_locked_replicas(database, event, LOCK)

    @each(EVENTS)
    def test_second_domain(self, database, event):
        database.write_in_second_domain()
        database.await_writes()
        database.lose_primary(event)

    def test_crash_under_many_writers_leaves_equal_copies(self, database):
        """A crashed primary discards the commits that a replica may already have."""
        for _ in range(3):
            for _ in range(WRITERS):
                database.servers[database.primary()].run(f"systemd-run --collect sh -c '{FAST_WRITER}'")
            database.await_writes()
            database.lose_primary("kill")
            database.settle()
            copies = {database.sql(name, "select count(*), sum(n) from d.other") for name in self.nodes}
            assert len(copies) == 1, copies


class TestTwoOnDebian12(Replicas):
    nodes = PAIR

    def test_primary_serves_until_the_replica_is_nearly_level(self, database):
        database.give_backlog(database.replicas(), LONG_BACKLOG)
        assert database.lose_primary("standby") < PAUSE_MAX

    def test_table_lock_outlasts_the_timeout_of_the_notification(self, database, monkeypatch):
        monkeypatch.setattr(database, "timeout", 2 * LOCK_BEYOND_NOTIFY_TIMEOUT)
        lose_primary_of_locked_replicas(database, "cut_power", LOCK_BEYOND_NOTIFY_TIMEOUT)

    def test_planned_moves_are_refused_if_the_replica_cannot_connect_after_a_reboot(self, database):
        primary, (replica,) = database.primary(), database.replicas()
        database.shut_down(replica)
        database.block_port(replica)
        database.servers.switch_on(replica)
        database.wait(lambda: database.rows(replica))
        assert database.aisctl("status --wait --timeout 15")[0] != 0
        database.await_status("db: degraded")
        database.assert_refused(f"node standby {primary}")
        database.assert_refused(f"service move db {replica}")

    def test_planned_moves_are_refused_right_after_the_link_has_broken(self, database):
        primary, (replica,) = database.primary(), database.replicas()
        database.block_port(replica)
        database.attempt(f"node standby {primary}")
        database.settle()
        primary, (replica,) = database.primary(), database.replicas()
        database.sql(replica, "stop slave")
        database.assert_refused(f"service move db {replica}")
        database.await_status("db: degraded")
        database.sql(replica, "start slave")

    @each(["shut_down", "cut_power"])
    def test_service_waits_for_the_primary_of_a_replica_that_was_cut_off(self, database, event):
        """The next step is to bring that node back, which the fixture does."""
        primary, (replica,) = database.primary(), database.replicas()
        cut_off(database, replica)
        getattr(database, event)(primary)
        status = await_advice(database, "--accept-data-loss")
        assert primary in status.partition("Next")[2]

    def test_crashed_primary_returns_if_its_replica_is_cut_off(self, database):
        primary, (replica,) = database.primary(), database.replicas()
        cut_off(database, replica)
        database.lose_primary("kill")
        assert database.primary() == primary

    def test_crashed_primary_returns_if_the_other_node_is_off(self, database):
        database.shut_down(*database.replicas())
        database.await_writes()
        for _ in range(2):
            database.lose_primary("kill")

    def test_crash_that_fails_the_check_of_a_locked_replica(self, database):
        """A connection that is reset in its handshake makes the replica's check fail."""
        primary, (replica,) = database.primary(), database.replicas()
        database.lock_table(replica, 2 * LOCK)
        database.servers[primary].run(f"kill -STOP $(cat {database.pid_file})")
        database.sql(replica, "stop slave io_thread; start slave io_thread; do sleep(0.3)")
        database.lose_primary("kill")


class TestThreeOnDebian12(Replicas):
    nodes = (*PAIR, SPARE)

    @each(["standby", *UNPLANNED])
    def test_replica_that_is_cut_off_does_not_take_over(self, database, event):
        replica = database.replicas()[0]
        cut_off(database, replica)
        database.assert_refused(f"service move db {replica}")
        database.lose_primary(event)
        assert database.primary() != replica

    def test_replica_that_has_received_most_takes_over_although_it_has_applied_least(self, database):
        behind, locked = database.replicas()
        database.lock_table(locked, LOCK)
        database.block_port(behind)
        database.await_writes()
        database.lose_primary("cut_power")
        assert database.primary() == locked

    def test_one_replica_is_enough_for_a_standby(self, database):
        database.standby(database.replicas()[0])
        database.lose_primary("standby")

    def test_service_returns_with_quorum_while_a_node_is_off(self, database):
        """After a loss of quorum, an absent node is fenced only once its time to boot is over."""
        away, rebooted = database.replicas()
        database.shut_down(away)
        database.await_writes()
        database.shut_down(rebooted)
        database.wait(lambda: not database.with_address())
        database.servers.switch_on(rebooted)
        database.await_status(f"aisctl node fence {away}")
        database.order(f"node fence {away} --yes")
        database.await_writes()
        database.assert_no_row_is_lost(f"reboot of {rebooted}")


class TestTwoOnDebian13(TestTwoOnDebian12):
    release = "13"


class TestThreeOnDebian13(TestThreeOnDebian12):
    release = "13"


@pytest.mark.parametrize("trouble", ["cut_off", "backlog"])
def test_command_in_the_status_ends_the_wait(tmp_path, trouble):
    """The command gives up rows, so the cluster cannot be shared."""
    with Database.running_on(tmp_path, PAIR) as database:
        primary, (replica,) = database.primary(), database.replicas()
        if trouble == "backlog":
            database.give_backlog([replica], 10 * database.timeout, commit=1)
        else:
            cut_off(database, replica)
        database.cut_power(primary)
        status = await_advice(database, f"promote db {replica} --accept-data-loss")
        command = re.search(r"aisctl (service promote db \w+(?: --[\w-]+)*)", status)[1]
        database.order(f"{command} --yes --no-wait")
        database.wait(lambda: database.with_address() == [replica])
        database.await_writes()
