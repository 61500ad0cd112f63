"""A move whose promotion fails or is given up goes back to the old primary, and promotes no old data."""

from functools import cache
from itertools import product
from math import inf

import pytest

from aisexec.services.failover.amf.engine import Amf
from aisexec_tools.sim.cluster.agents import FAILED
from tests.conftest import variant
from tests.golden.failover import agent
from tests.golden.failover.transcript import in_steps, lines_of
from tests.harness.shared.sim.switchovers import DB, NEW, OLD, THIRD, database

MOVE = f"aisctl service move db {NEW} --no-wait"
SIZES = [2, variant(3)]


@pytest.mark.parametrize("count", SIZES)
def test_refused_promotion_goes_back_although_other_scores_are_higher(count):
    with database(count) as db:
        db.do(f"score node{count} 100", f"score {NEW} 200", "run 1")
        db.lag(NEW)
        db.do(f"aisctl service move db {NEW}")
        answer = db.world.entries[-1].text
        assert f"exits with 1: aisctl: db: the move has failed, and the service went back to {OLD}." in answer
        db.do("settle")
        assert db.attempts == [NEW, OLD]
        assert db.current == db.rows.keys()


def test_agent_without_notifications_goes_back(monkeypatch):
    monkeypatch.setattr(agent, "METADATA", agent.METADATA.replace('"notify"', '"other"'))
    with database(service=DB.partition("; address")[0]) as db:
        db.do(f"fail {NEW} promote", MOVE, "settle")
        assert db.promotions == [OLD]


@pytest.mark.tier("all")
def test_failed_promotion_makes_no_stale_replica_current(monkeypatch):
    """Without a notify action, a replica counts as told of every primary."""
    monkeypatch.setattr(agent, "METADATA", agent.METADATA.replace('"notify"', '"other"'))
    with database() as db:
        db.do(f"aisctl node standby {NEW}", "run 6", "aisctl service stop db", f"aisctl node unstandby {NEW}")
        assert db.current == {OLD}
        db.do(f"slow {OLD} start 3", f"fail {OLD} promote", "aisctl service start db --no-wait", "settle")
        assert db.attempts == [OLD]


@pytest.mark.tier("all")
def test_old_primary_waits_until_the_successor_is_demoted_or_stopped():
    with database() as db:
        agents = db.world.node(NEW).guard.software.agents
        usual = agents.act

        def promote_and_fail(component, action, env):
            result = usual(component, action, env)
            return (FAILED, "") if action == "promote" else result

        agents.act = promote_and_fail
        db.do(f"fail {NEW} demote", f"slow {NEW} stop 15", MOVE, f"until {NEW} stop", "run 14")
        assert (db.primary, db.current) == (NEW, {NEW})
        db.rows[OLD] = db.acknowledged  # the manual does not promise the writes of a failed action
        db.do("settle")
        assert db.primary == OLD


@pytest.mark.tier("all")
@pytest.mark.parametrize(("count", "successor"), [(2, NEW), (3, THIRD)])
@pytest.mark.parametrize("obstacle", [f"score {OLD} -1", f"fail {OLD} promote", f"power-off {OLD}"])
def test_other_replicas_are_tried_if_the_old_primary_cannot_take_the_service(obstacle, count, successor):
    with database(count) as db:
        db.do(f"fail {NEW} promote", MOVE, f"until {NEW} promote", obstacle, "settle")
        assert db.promotions == [successor]


@pytest.mark.tier("all")
@pytest.mark.parametrize("failure", [f"fail {OLD} demote", f"crash {OLD} db"])
def test_primary_that_was_not_demoted_cleanly_stays_stale(failure):
    with database() as db:
        db.do(f"fail {NEW} promote", failure, MOVE, "settle")
        assert db.promotions == [NEW]


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("leave", "come_back"),
    [(f"aisctl node standby {OLD}", f"aisctl node unstandby {OLD}"), (f"shut-down {OLD}", f"power-on {OLD}")],
)
def test_old_primary_that_has_left_takes_over_from_a_failing_successor_when_it_returns(leave, come_back):
    with database() as db:
        db.world.node(NEW).guard.inject("bad promote", "db", inf)
        db.do(leave, "run 20")
        assert db.primary is None
        assert db.attempts.count(NEW) > 1
        db.do(come_back, "settle")
        assert db.promotions == [OLD]


@pytest.mark.tier("all")
def test_successor_that_is_lost_during_its_promotion_is_awaited():
    with database() as db:
        db.do(MOVE, f"until {NEW} promote", f"power-off {NEW}", "run 60")
        assert db.primary is None
        db.do(f"power-on {NEW}", "settle")
        assert db.promotions == [NEW]


@pytest.mark.tier("all")
@pytest.mark.parametrize("crashes", [False, True])
def test_promotion_that_succeeds_without_a_daemon_does_not_go_back(crashes):
    with database() as db:
        node = db.world.node(NEW)
        db.do(MOVE, f"until {NEW} promote", "run 0.3")
        db.world.site.do(lambda: node.end("crash"))
        db.wait_until(lambda: db.primary)
        db.do(*[f"crash {NEW} db"] * crashes)
        db.world.site.do(node.start)
        db.do("settle")
        assert (db.primary, db.losses) == (NEW, [])


@pytest.mark.tier("all")
def test_start_after_a_stop_goes_by_the_scores():
    with database() as db:
        db.do("aisctl service stop db", f"score {NEW} 100", "aisctl service start db")
        assert db.promotions == [NEW]


@pytest.mark.tier("all")
def test_wait_for_an_old_primary_that_is_never_released_ends():
    with database(options="unfenced") as db:
        db.do(f"fail {NEW} promote", MOVE, f"until {NEW} promote", f"power-off {OLD}", "run 25")
        assert db.primary is None
        db.wait_until(lambda: db.primary == NEW)


@pytest.mark.tier("all")
def test_agent_can_set_a_cluster_attribute_in_pre_promote():
    """MariaDB's agent waits for the answer, which usually waits until the record has changed."""
    with database() as db:
        db.do(f"slow {NEW} pre-promote 5", MOVE, f"until {NEW} pre-promote")
        assert db.current == {OLD, NEW}
        assert db.world.node(NEW).executive.services[Amf.id]._replicas.may_continue


@pytest.mark.tier("all")
def test_successor_with_a_hung_disk_delays_no_other_replica():
    with database(3) as db:
        db.do(f"fail {NEW} promote", MOVE, f"until {NEW} promote")
        db.world.node(NEW).disk.stall(inf)
        db.wait_until(lambda: db.primary)
        assert not db.losses


@pytest.mark.tier("all")
def test_version_of_a_lost_successor_does_not_outrank_the_primary_that_went_on():
    with database(3) as db:
        db.do(MOVE, f"until {NEW} pre-promote")
        for name in OLD, THIRD:
            db.world.node(name).disk.stall(5.0)
        db.wait_until(lambda: db.proposed_at)
        db.do("run 0.5", *(f"power-off {name}" for name in db.rows), "run 5")
        db.do(f"power-on {OLD}", f"power-on {THIRD}", "run 10", f"aisctl node confirm-off {NEW}", "settle")
        assert db.primary == OLD
        db.do(f"power-off {OLD}", f"power-off {THIRD}", f"score {NEW} 100", "run 5")
        db.do(*(f"power-on {name}" for name in db.rows), "settle")
        assert NEW not in db.attempts
        assert db.primary


# An event at every step. Each returns once the cluster has all its nodes again.

TAKEOVER_TIME = 12.0


def kill_daemon(db, name):
    db.world.node(name).guard.restart("kill")


def restart_daemon(db, name):
    db.do(f"restart-daemon {name}", "run 2")


def reload(db, name):
    db.world.services = {"first": ["run = /bin/first"], **db.world.services}
    db.do("aisctl config apply amf.conf --yes")


def lose_power(db, name):
    db.do(f"power-off {name}")
    is_served = db.world.site.wait(TAKEOVER_TIME, lambda: db.primary)
    db.do(f"power-on {name}")
    return is_served


def shut_down(db, name):
    db.do(f"shut-down {name}")
    is_served = db.world.site.wait(TAKEOVER_TIME, lambda: db.primary)
    db.do(f"power-on {name}")
    return is_served


def stop_and_standby(db, name):
    db.do("aisctl service stop db --no-wait", f"aisctl node standby {name} --no-wait")
    db.wait_until(lambda: not any(node.guard.kernel.workloads for node in db.world.agents))
    db.do("aisctl service start db --no-wait")
    is_served = db.world.site.wait(TAKEOVER_TIME, lambda: db.primary)
    db.do(f"aisctl node unstandby {name} --no-wait")
    return is_served


def begin_move(db, is_refused):
    if is_refused:
        db.lag(NEW)
    db.do(MOVE)
    return db.world.site.now


@cache
def steps_of(count, is_refused):
    """Return the times of an undisturbed move's steps, of the demotion's end, and of the record's change."""
    with database(count) as db:
        began = begin_move(db, is_refused)
        db.wait_until(lambda: db.promotions)
        entries = db.world.entries
        times = [step[-1].at + 0.05 for step in in_steps(entries)]
        times += [at + delay for at in db.proposed_at for delay in (0.0001, 0.004)]
        demoted_at = next(entry.at for entry in entries if entry.text == f"assign db/{NEW}: active")
        return sorted(at - began for at in times if at > began), demoted_at - began, db.proposed_at[0] - began


def cases():
    for count, is_refused in product((2, 3), (True, False)):
        events = [*product((kill_daemon, lose_power), (OLD, NEW)), (reload, NEW), (shut_down, NEW)]
        if count == 2:
            events += [(restart_daemon, OLD), (restart_daemon, NEW), (stop_and_standby, NEW)]
        elif is_refused:
            events += [(kill_daemon, THIRD), (lose_power, THIRD)]
        for event, name in events:
            label = f"{count}-{'refused' if is_refused else 'accepted'}-{event.__name__}-{name}"
            yield pytest.param(count, is_refused, event, name, id=label)


@pytest.mark.tier("all")
@pytest.mark.timeout(600)
@pytest.mark.parametrize(("count", "is_refused", "event", "name"), list(cases()))
def test_event_at_every_step(count, is_refused, event, name):
    steps, demoted_at, recorded_at = steps_of(count, is_refused)
    for step in steps:
        with database(count) as db:
            began = begin_move(db, is_refused)
            db.do(f"run {began + step - db.world.site.now}")
            is_given_back = is_refused and bool(db.attempts) and OLD in db.current
            is_served = event(db, name)
            db.wait_for_rest()
            story = "\n".join([f"at {step:.4f} s", *lines_of(db.world.entries)])
            assert OLD not in db.losses, story
            if name == NEW and is_served is not None and (step < recorded_at or is_given_back):
                assert is_served, story
            is_in_doubt = name == NEW and step > recorded_at and not is_given_back
            if event is lose_power and (name == OLD or is_in_doubt):
                continue  # the manual allows the loss of what a replica has not received
            assert not db.losses, story
            if is_refused and step > demoted_at:
                assert db.promotions[0] == OLD, story
