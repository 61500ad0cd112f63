"""What the status and the commands make of a replica that cannot take over, or may not be able to."""

from __future__ import annotations

import pytest

from aisexec.services.failover.amf.limits import FOLLOW_TIME, LOGGED_LINES_MAX
from aisexec.services.failover.amf.table.attributes import AttributeKey
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.agents import PROMOTED, notification_of, variables_of
from aisexec_tools.sim.cluster.software import Software
from tests.harness.failover import NAMES
from tests.harness.shared.sim.amf_promotion import DB, events, set_score
from tests.harness.shared.sim.databases import databases
from tests.harness.shared.sim.replicated_database import Database


@pytest.fixture
def actions(monkeypatch):
    """Provide a dictionary of programs that replace the agent's, by node and action."""
    replaced, usual = {}, Software._run

    def run(software, process):
        program = replaced.get((process.env.get("OCF_RESKEY_CRM_meta_on_node"), process.argv[-1]))
        return program(process) if program else usual(software, process)

    monkeypatch.setattr(Software, "_run", run)
    return replaced


def pair(service=DB):
    database = Database("fenced", service)
    return database.cluster, database.first, database.others[0]


def status(cluster):
    return cluster.health().services[0]


@pytest.mark.tier("all")
@pytest.mark.parametrize("stages", [["overdue"], ["overdue", "timed out"]])
def test_replica_that_cannot_reach_the_new_primary_is_no_target(actions, stages):
    cluster, old, new = pair(DB.replace("standby", "timeouts = notify=15s\nstandby"))

    def notify(process):
        if notification_of(variables_of(process)) != "post-promote":
            process.exit(0)

    actions[old, "notify"] = notify
    assert cluster.order(Operation.SI_SWAP, "db", new) == "OK"
    for _ in stages:
        cluster.pass_time(FOLLOW_TIME + 2)
        assert status(cluster).state is Health.DEGRADED
        assert "notify action has not finished" in status(cluster).reason
        assert f"aisctl service restart db/{old}" in cluster.order(Operation.SI_SWAP, "db", old)
    assert cluster.order(Operation.RESTART, f"db/{old}") == "OK"
    cluster.pass_time(6)
    assert status(cluster).state is Health.HEALTHY
    assert cluster.order(Operation.SI_SWAP, "db", old) == "OK"


def test_nothing_is_claimed_about_a_replica_without_a_score():
    cluster, primary, replica = pair(DB + "service shop {\nrun = x\nwith = db\n}\n")
    key = AttributeKey(NAMES.index(replica) + 1, "master-db.pgsql")
    for name in (primary, replica):
        cluster.engine(name).table.attributes.put(key, None, 2**62)
    cause = f"{replica}: the agent has not scored its replica"
    assert status(cluster).reason == f"It is unknown whether it can fail over ({cause})."
    note = f"unknown: the agent has not scored the replica of db on {replica}"
    assert [row.note for row in cluster.what_if(primary)] == [note, note]


def test_negative_score_is_the_verdict_of_the_agent_and_names_the_log():
    cluster, primary, replica = pair(DB.replace("pgsql", "pgsql logfile=/srv/pg/log"))
    set_score(cluster, replica, "-INFINITY")
    cluster.pass_time(1)
    assert f"{replica}: the agent bars its replica" in status(cluster).reason
    assert f"/srv/pg/log on {replica}" in status(cluster).next_step
    assert "out of date" not in "".join(cluster.why("db"))
    assert [row.note for row in cluster.what_if(primary)] == ["nobody"]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("is_current", [True, False])
def test_primary_that_fails_to_restart_is_replaced_or_named(actions, is_current):
    cluster, primary, replica = pair()
    actions[primary, "start"] = lambda process: process.exit(1, "a typo")
    if not is_current:
        set_score(cluster, replica, "-INFINITY")
        cluster.pass_time(1)
    assert cluster.order(Operation.RESTART, "db" if is_current else f"db/{primary}") == "OK"
    cluster.pass_time(5)
    for _ in range(1 if is_current else 20):
        cluster.pass_time(2)
        assert cluster.running("db", "address") == [replica] * is_current
        assert is_current or "a typo" in status(cluster).reason


def test_maintenance_does_not_end_after_a_switchover_by_hand(actions):
    cluster, primary, replica = pair()
    assert cluster.order(Operation.MAINTENANCE_ON, "db") == "OK"
    begin = len(cluster.history.records)
    actions[primary, "monitor"] = lambda process: process.exit(0)
    actions[replica, "monitor"] = lambda process: process.exit(PROMOTED)
    cluster.pass_time(3)
    assert f"on {replica} has been promoted by hand" in cluster.order(Operation.MAINTENANCE_OFF, "db")
    assert f"back by hand, so that {primary} is the primary" in status(cluster).next_step
    actions.clear()
    cluster.pass_time(3)
    assert cluster.order(Operation.MAINTENANCE_OFF, "db") == "OK"
    cluster.pass_time(3)
    assert status(cluster).state is Health.HEALTHY
    assert events(cluster, begin) == []


@pytest.mark.parametrize(("word", "name"), [("/bin/follow", "prepare"), ("start", "start")])
def test_output_of_a_failure_is_logged_without_passwords(actions, monkeypatch, word, name):
    cluster, _, replica = pair(DB.replace("pgsql", "pgsql password=swordfish\nprepare = /bin/follow"))
    logged, output = [], "".join(f"line {number} swordfish\n" for number in range(LOGGED_LINES_MAX + 1))
    monkeypatch.setattr(type(cluster.engine().context), "log", lambda self, level, text: logged.append(text))
    actions[replica, word] = lambda process: process.exit(1, output)
    assert cluster.order(Operation.RESTART, f"db/{replica}") == "OK"
    cluster.pass_time(1)
    lines = [text for text in logged if text.startswith(f"db.pgsql {name}: line")]
    assert {int(text.split()[3]) for text in lines} == set(range(1, LOGGED_LINES_MAX + 1))
    assert "swordfish" not in "".join(lines)


def test_failed_notify_action_is_logged_and_stops_nothing(actions, monkeypatch):
    cluster, old, new = pair()
    lines = []
    monkeypatch.setattr(type(cluster.engine(old).context), "log", lambda _, *line: lines.append(line))
    actions[old, "notify"] = lambda process: process.finish(0.0, 1, "ocf-exit-reason:no state file")
    assert cluster.order(Operation.SI_SWAP, "db", new) == "OK"
    cluster.pass_time(6)
    ((priority, text),) = [line for line in lines if "post-promote notify action of db" in line[1]]
    assert priority == LOG_WARNING
    assert "no state file" in text
    assert f"{old}: its replica has not been told of the primary" in status(cluster).reason
    assert sorted(cluster.running("db", "pgsql")) == sorted([old, new])
    actions.clear()
    cluster.pass_time(3)
    assert status(cluster).state is Health.HEALTHY


@pytest.mark.tier("all")
@pytest.mark.parametrize("scope", ["", "--service db", "--node node1"], ids=["none", "service", "node"])
def test_service_is_not_healthy_before_its_restart_for_an_edit(scope):
    with databases(2) as cluster:
        starts = cluster["node1"].starts
        cluster.play("slow node1 demote 2", *[f"aisctl maintenance on {scope}"] * bool(scope))
        cluster.world.services["db"][0] += " replication_passwd=changed"
        cluster.play("aisctl config apply amf.conf", *[f"aisctl maintenance off {scope}"] * bool(scope))
        while cluster["node1"].starts == starts:
            health = cluster.health()
            assert health.state is not Health.HEALTHY
            assert health.in_transition or cluster["node1"].starts != starts, health.reason
            cluster.run(0.2)
        assert cluster.wait(lambda: cluster.primary == "node1")
        assert cluster.aisctl("status --wait").status == 0
