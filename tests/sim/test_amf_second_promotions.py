"""After a switchover's promotion has failed, the next attempt gives up no writes."""

from contextlib import contextmanager
from math import inf
from unittest.mock import patch

import pytest

from aisexec.services.failover.amf.table.state import Table
from tests.conftest import variant
from tests.harness.shared.sim.switchovers import DB, NEW, OLD, THIRD, database

MOVE = f"aisctl service move db {NEW} --no-wait"
FORCE = f"aisctl service promote db {NEW} --accept-data-loss"

REFUSAL = "ocf-exit-reason:Switchover has been canceled from pre-promote action"
"""What PAF 2.3 prints."""

OBSTACLES = {
    "lost": (f"power-off {OLD}", f"power-on {OLD}"),
    "in standby": (f"aisctl node standby {OLD} --no-wait", f"aisctl node unstandby {OLD} --no-wait"),
    "barred": (f"score {OLD} -1", f"score {OLD} 10"),
}


@contextmanager
def paf(count=2, output=REFUSAL):
    """Begin a move whose target lacks a row, and run until its promote action."""
    with database(count, DB.replace("sim:Database", "heartbeat:pgsqlms")) as db:
        db.refusal = output
        db.lag(NEW)
        db.do(MOVE, f"until {NEW} promote")
        yield db


def status(db):
    return " ".join(db.world.terminal.run(db.world.node(NEW), "aisctl", "status").output.split())


@pytest.mark.parametrize("count", [2, variant(3)])
@pytest.mark.parametrize("obstacle", ["lost", variant("in standby"), variant("barred")])
def test_refused_move_waits_for_the_old_primary(obstacle, count):
    leave, come_back = OBSTACLES[obstacle]
    with paf(count) as db:
        db.do(leave, "run 90")
        assert (db.attempts, db.current) == ([NEW], {OLD})
        assert "--accept-data-loss" in status(db)
        db.do(come_back)
        db.wait_for_rest()
        assert (db.promotions, db.losses) == ([OLD], [])


@pytest.mark.tier("ci")
def test_refused_move_goes_back_by_itself():
    with paf(3) as db:
        db.wait_until(lambda: db.primary)
        db.wait_for_rest()
        assert db.attempts == [NEW, OLD]


@pytest.mark.tier("ci")
def test_operator_can_overrule_the_refusal():
    with paf() as db:
        db.do(f"power-off {OLD}", "run 60")
        assert f"No replica is promoted, because {OLD} may have newer data" in status(db)
        assert FORCE in status(db)
        db.do(FORCE, "settle")
        assert db.promotions == [NEW]


@pytest.mark.tier("all", after=1)
@pytest.mark.tier("ci")
@pytest.mark.parametrize("event", [f"kill-daemon {NEW}", f"restart-daemon {NEW}"])
def test_refusal_outlasts_the_daemon(event):
    with paf() as db:
        db.do(f"score {OLD} -1", f"until {NEW} demote", event, "run 60")
        assert (db.attempts, db.current) == ([NEW], {OLD})


@pytest.mark.tier("all")
@pytest.mark.parametrize("event", [f"kill-daemon {NEW}", f"restart-daemon {NEW}"])
def test_refusal_that_no_daemon_has_seen_holds(event):
    with paf() as db:
        db.do(event, f"score {OLD} -1", "run 90")
        assert (db.promotions, db.current) == ([], {OLD})


@pytest.mark.tier("all")
def test_refusal_outlasts_a_reboot():
    with paf() as db:
        db.do(f"score {OLD} -1", "run 20", f"power-off {NEW}", "run 20", f"power-on {NEW}", "run 60")
        assert db.attempts == [NEW]


@pytest.mark.tier("all")
@pytest.mark.parametrize(("count", "seconds"), [(2, 1), (2, 20), (3, 20)])
def test_refusal_that_a_power_loss_has_kept_from_the_record_holds(count, seconds):
    with paf(count) as db:
        db.do(f"until {NEW} demote", f"power-off {NEW}", f"run {seconds}", f"power-on {NEW}", "run 60")
        assert (db.attempts, db.current) == ([NEW], set())
        assert f"the result of the promotion on {NEW} was lost" in status(db)
        assert f"aisctl service promote db {OLD} --accept-data-loss" in status(db)
        db.do(f"aisctl service promote db {OLD} --accept-data-loss", "settle")
        assert (db.promotions, db.losses) == ([OLD], [])


@pytest.mark.tier("all", after=1)
@pytest.mark.tier("ci")
@pytest.mark.parametrize("count", [2, 3])
@pytest.mark.parametrize(
    "events",
    [
        (),
        (f"kill-daemon {NEW}",),
        ("aisctl service stop db --no-wait", "settle", "aisctl service start db --no-wait"),
        (f"until {NEW} post-promote", "run 1", f"power-off {NEW}", "run 20", f"power-on {NEW}"),
    ],
)
def test_promotion_that_the_agent_accepts_needs_no_operator(events, count):
    with database(count, DB.replace("sim:Database", "heartbeat:pgsqlms")) as db:
        db.do(f"slow {NEW} promote 3", MOVE, f"until {NEW} promote", *events, "run 30")
        assert db.primary
        assert len(db.current) == count
        assert not db.losses


@pytest.mark.tier("all")
def test_refusal_holds_although_the_target_cannot_store_it():
    with paf() as db:
        db.world.node(NEW).disk.stall(inf)
        db.do(f"score {OLD} -1", "run 90")
        assert not db.losses


@pytest.mark.tier("ci")
def test_another_failure_of_that_agent_is_repeated():
    with paf(output="ocf-exit-reason:Error during promotion command") as db:
        db.do(f"power-off {OLD}", "run 60")
        assert db.promotions == [NEW]


def withdrawn_score():
    """Hide the old primary's score. The agent `pgsql` deletes it in its demotion."""
    usual = Table.score
    return patch.object(Table, "score", lambda table, unit: None if unit.node == OLD else usual(table, unit))


@pytest.mark.parametrize(("count", "successor"), [(2, NEW), variant(3, THIRD)])
def test_old_primary_is_stale_during_a_further_attempt(count, successor):
    with database(count) as db:
        with withdrawn_score():
            db.do(f"fail {NEW} promote", f"slow {successor} pre-promote 5", MOVE, f"until {NEW} stop")
            db.do(f"until {successor} pre-promote")
            assert OLD in db.current
            db.do(f"until {successor} promote")
            assert OLD not in db.current
        db.do(f"power-off {successor}", f"score {OLD} 11", "run 60")
        assert OLD not in db.attempts


@pytest.mark.tier("ci")
def test_old_primary_is_current_again_if_the_further_attempt_fails_too():
    with database() as db:
        with withdrawn_score():
            db.do(f"fail {NEW} promote 1 2", MOVE, f"until {NEW} stop", f"until {NEW} promote")
        db.do("settle")
        assert db.promotions == [OLD]
