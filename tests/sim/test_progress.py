"""What the status and the alerts say about a service that is on its way up."""

from __future__ import annotations

from itertools import groupby

import pytest

from aisexec.services.failover.alerts.limits import TRANSITION_TIME
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from aisexec_tools.aisctl.status import service_lines, status_lines
from tests.harness.failover import Failover
from tests.harness.shared.sim.alerts import PAGER, sent
from tests.harness.shared.sim.amf_promotion import scores
from tests.harness.shared.sim.event_history import DB, commands, started
from tests.harness.shared.sim.nodes import software

__all__ = ["commands"]

SLOW = "service db {\n run = /bin/db\n prepare = /bin/mend\n start = %ds\n}\n"
CHAIN = "service web {\n run = /bin/web\n after = db\n}\nservice cdn {\n run = /bin/cdn\n after = web\n}\n"


def health(cluster, name="db", at="beta"):
    return next(one for one in cluster.health(at).services if one.name == name)


def test_status_names_the_running_action_and_the_last_failure_and_keeps_its_since(commands):
    commands["/bin/mend"] = 100, 0, ""
    cluster = Failover(SLOW % 4, 2).start()
    cluster.pass_time(3)
    first = health(cluster)
    assert [(one.node, one.step, one.action) for one in first.actions] == [("alpha", "program", "prepare")]
    lines = [line.text for line in service_lines([first], first.actions[0].since + 3)]
    assert "    Running for 3 s on alpha: prepare of step program" in lines
    assert (first.reason, first.last_failure) == ("It is starting on alpha.", "")
    cluster.pass_time(4)
    failure = "The last attempt has failed: on alpha, prepare of step program timed out after 4.0 s."
    assert health(cluster).reason.endswith(failure)
    assert cluster.wait(lambda: cluster.engine().table.failovers, 30)
    cluster.pass_time(2)
    assert (health(cluster).state, health(cluster).since) == (Health.FAILED, first.since)
    del commands["/bin/mend"]
    assert cluster.wait(lambda: cluster.running("db"), 30)
    cluster.pass_time(1)
    assert (health(cluster).actions, health(cluster).last_failure) == ((), "")


def test_status_says_why_an_address_was_not_added():
    cluster = Failover("service db {\n address = 192.0.2.10/24\n}\n", 2)
    cluster.node("alpha").guard.inject("fail assign", "db", 100)
    cluster.start()
    failed = "The last attempt has failed: on alpha, start of step address failed after 0.0 s: "
    assert cluster.wait(lambda: any(one.has_failed for one in cluster.engine().history.store.entries), 5)
    assert failed in health(cluster, at="alpha").reason


def test_outage_after_a_recovery_has_a_since_of_its_own(commands):
    cluster = started(SLOW % 30, 2)
    commands["/bin/mend"] = 2, 0, ""
    times = []
    for _ in range(2):
        cluster.node("alpha").guard.kill("db")
        cluster.pass_time(1)
        times.append(health(cluster).since)
        cluster.pass_time(4)
    assert times[1] - times[0] == pytest.approx(5, abs=0.2)


def test_status_names_the_service_that_a_start_waits_for(commands):
    cluster = started(SLOW % 30 + CHAIN, 2)
    assert cluster.order(Operation.LOCK, "cdn") == cluster.order(Operation.LOCK, "web") == "OK"
    commands["/bin/mend"] = 10, 0, ""
    cluster.pass_time(1)
    assert cluster.order(Operation.RESTART, "db") == cluster.order(Operation.UNLOCK, "web") == "OK"
    cluster.pass_time(2)
    assert health(cluster, "web").reason.endswith(" It waits for db.")


def test_status_shows_the_attributes_of_replicas():
    cluster = started(DB + DB.replace("service db", "service other"), 2)
    found = health(cluster).attributes
    assert {node: list(values) for node, values in found.items()} == {
        node: ["master-db.pgsql"] for node in scores(cluster)
    }
    line = f"    Attributes on alpha: master-db.pgsql={found['alpha']['master-db.pgsql']}"
    assert line in [one.text for one in service_lines([health(cluster)], 0)]


@pytest.mark.parametrize("seconds", [5, TRANSITION_TIME + 5])
def test_planned_move_alerts_no_failure(commands, seconds):
    cluster = started(PAGER + SLOW % 60 + CHAIN, 2)
    commands["/bin/mend"] = seconds, 0, ""
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    cluster.pass_time(seconds + 4)
    assert (cluster.running("db"), len(cluster.running("cdn"))) == (["beta"], 1)
    assert sent(cluster, "a") == []


def test_move_for_a_failed_node_check_is_alerted_like_a_takeover(commands):
    check = "node_check disk {\n space = /srv 10%\n}\n"
    cluster = started(PAGER + check + (SLOW % 60).replace("}", " node_checks = disk\n}"), 2)
    commands["/bin/mend"] = 50, 0, ""
    software(cluster, "alpha").failing_checks.add("disk")
    assert cluster.wait(lambda: not cluster.running("db"), 20)
    cluster.pass_time(TRANSITION_TIME - 2)
    assert "service_failed" not in [one[1] for one in sent(cluster, "a")]
    cluster.pass_time(4)
    assert "service_failed" in [one[1] for one in sent(cluster, "a")]


def test_move_that_fails_is_alerted(commands):
    cluster = started(PAGER + SLOW % 20, 2)
    commands["/bin/mend"] = 100, 0, ""
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    cluster.pass_time(TRANSITION_TIME + 2)
    assert [one[1] for one in sent(cluster, "a")] == ["service_failed"]


CHECKED = "service db {\n run = /bin/db\n check = /bin/ready\n start = 6s\n}\n"


def shown_during(cluster, seconds, name="db", at="beta"):
    """Return the successive states that the status shows for a service."""
    words = []
    for _ in range(round(seconds * 4)):
        cluster.pass_time(0.25)
        words.append(health(cluster, name, at).shown_state)
    return [word for word, _ in groupby(words)]


def test_first_start_is_shown_as_starting_until_it_fails(commands):
    commands["/bin/ready"] = 0.01, 1, ""
    cluster = Failover(CHECKED + CHAIN, 3).start()
    cluster.pass_time(3)
    status = cluster.health("beta")
    text = "\n".join(line.text for line in status_lines(status, 0))
    assert "db, web, cdn: starting" in text
    assert "failed" not in text
    document = status.as_json()
    assert (document["state"], document["summary"]) == ("failed", "db, web, cdn: failed")
    assert (status.exit_status, document["services"][0]["state"]) == (2, "failed")
    assert shown_during(cluster, 30) == ["starting", "failed"]
    assert health(cluster, "cdn").shown_state == "failed"


def test_service_is_not_starting_while_the_one_that_it_needs_is_not(commands):
    commands["/bin/ready"] = 3, 0, ""
    two_steps = CHECKED.replace("}", " run = /bin/two\n}")
    cluster = Failover(two_steps + "service app {\n run = /bin/app\n after = db\n}\n").start()
    cluster.pass_time(1.5)
    assert health(cluster, "app").shown_state == "starting"
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cluster.pass_time(10)
    assert [health(cluster, name).shown_state for name in ("db", "app")] == ["failed", "failed"]


def stop_and_start(cluster):
    cluster.order(Operation.SI_SWAP, "db", "gamma")
    cluster.pass_time(5)
    cluster.order(Operation.LOCK, "db")
    cluster.pass_time(1)
    cluster.order(Operation.UNLOCK, "db")


CAUSES = {
    "move": (lambda cluster: cluster.order(Operation.SI_SWAP, "db", "gamma"), "moving"),
    "standby": (lambda cluster: cluster.order(Operation.LOCK, "alpha"), "moving"),
    "shutdown": (lambda cluster: cluster.node("alpha").leave(), "moving"),
    "restart": (lambda cluster: cluster.order(Operation.RESTART, "db"), "starting"),
    "start": (stop_and_start, "starting"),
    "edit": (lambda cluster: cluster.reload(CHECKED.replace("/bin/db", "/bin/db -v") + CHAIN), "starting"),
    "exit": (lambda cluster: cluster.node("alpha").guard.kill("db"), "failed"),
    "crash": (lambda cluster: cluster.node("alpha").power_off(), "failed"),
}


@pytest.mark.parametrize(("act", "word"), CAUSES.values(), ids=CAUSES)
def test_outage_is_shown_as_failed_only_after_a_failure(commands, act, word):
    cluster = started(CHECKED + CHAIN)
    commands["/bin/ready"] = 3, 0, ""
    act(cluster)
    assert set(shown_during(cluster, 15)) & {"starting", "moving", "failed"} == {word}
    assert health(cluster).active


def test_move_soon_after_a_recovery_is_shown_as_moving(commands):
    cluster = started(CHECKED)
    cluster.node("alpha").guard.kill("db")
    cluster.pass_time(3)
    commands["/bin/ready"] = 3, 0, ""
    assert cluster.order(Operation.SI_SWAP, "db", "gamma") == "OK"
    assert shown_during(cluster, 5) == ["moving", "healthy"]
