"""An edited check takes effect at its next attempt, and a check can be set to only report."""

from __future__ import annotations

import pytest

from aisexec.services.failover.alerts.limits import TRANSITION_TIME
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.history import Notified
from tests.harness.failover import Failover
from tests.harness.shared.sim.alerts import sent
from tests.harness.shared.sim.configurations import service
from tests.harness.shared.sim.event_history import commands

__all__ = ["commands"]

STEPS = {
    "run": "run = /bin/web",
    "unit": "unit = web.service",
    "mount": "mount = nas:/srv /srv nfs",
    "address": "address = 192.0.2.10/24",
}
WRONG, RIGHT, REPORT = "check = /bin/wrong", "check = /bin/right", "if_check_fails = report"
FAILS = 0.01, 1, "no answer"


@pytest.fixture(autouse=True)
def wrong_check_fails(commands):
    commands["/bin/wrong"] = FAILS


def web(*lines):
    return service("web", *lines)


def begun(*lines, more=""):
    cluster = Failover(web(*lines) + more).start()
    cluster.pass_time(5)
    return cluster


def edit(cluster, *lines, seconds=1):
    cluster.reload(web(*lines))
    cluster.pass_time(seconds)


def state(cluster):
    health = cluster.health("beta").services[0]
    return health.shown_state, *health.active


def stops(cluster):
    return sum(isinstance(one, Notified) and one.event == "ended" for one in cluster.history.records)


def check_lines(cluster):
    actions = (event.action for event in cluster.read_events("web"))
    return [action for action in actions if action and action not in ("start", "stop", "run")]


@pytest.mark.parametrize("new", [[RIGHT], [], [WRONG, REPORT]], ids=["corrected", "removed", "reports"])
@pytest.mark.parametrize("kind", STEPS)
def test_start_uses_the_edited_check_and_the_history_has_one_line(kind, new):
    cluster = begun(STEPS[kind], WRONG)
    assert state(cluster) == ("starting",)
    edit(cluster, STEPS[kind], *new)
    assert state(cluster) == ("healthy", "alpha")
    assert (stops(cluster), check_lines(cluster)) == (0, ["first check"])
    assert not cluster.engine().history.running.get(1)


def test_second_wrong_check_adds_no_lines_and_no_time():
    cluster = begun(STEPS["run"], WRONG, "start = 10s")
    edit(cluster, STEPS["run"], "check = /bin/nice /bin/wrong", "start = 10s", seconds=3)
    assert (stops(cluster), check_lines(cluster)) == (0, [])
    assert cluster.wait(lambda: stops(cluster), 4)


def test_attempt_that_an_edit_overtakes_does_not_fail_the_start(commands):
    commands["/bin/wrong"] = 100, 1, ""
    cluster = begun(STEPS["run"], WRONG, "start = 2s", "check_timeout = 8s")
    edit(cluster, STEPS["run"], RIGHT, "start = 2s", seconds=8)
    assert (state(cluster), stops(cluster)) == (("healthy", "alpha"), 0)


@pytest.mark.parametrize("step", [[STEPS["run"], RIGHT], ["agent = ocf:sim:pg"]], ids=["run", "agent"])
def test_start_uses_an_edited_rise(step):
    cluster = begun(*step, "every = 1s", "rise = 50")
    assert state(cluster) == ("starting",)
    edit(cluster, *step, "every = 1s", seconds=2)
    assert (state(cluster), stops(cluster)) == (("healthy", "alpha"), 0)


def test_earlier_step_uses_its_edited_check_while_a_later_one_starts(commands):
    commands["/bin/slow"] = 20, 0, ""
    later = STEPS["run"], "prepare = /bin/slow"
    cluster = begun(STEPS["mount"], "check = /bin/old", "every = 1s", *later)
    edit(cluster, STEPS["mount"], RIGHT, "every = 1s", *later)
    commands["/bin/old"] = FAILS
    cluster.pass_time(20)
    assert (state(cluster), stops(cluster), check_lines(cluster)) == (("healthy", "alpha"), 0, ["prepare"])


def test_check_that_is_edited_with_its_command_judges_only_the_new_program(commands):
    cluster = begun(STEPS["run"], WRONG)
    edit(cluster, "run = /bin/web --port 81", RIGHT)
    health = cluster.health().services[0]
    assert (state(cluster), stops(cluster), health.failures) == (("healthy", "alpha"), 1, {})


def proxied(api, check):
    return api, "run = /bin/proxy", check, "every = 1s", "run = /bin/worker", "prepare = /bin/slow"


@pytest.mark.parametrize("first_check", ["check = /bin/old", RIGHT], ids=["one edit", "two edits"])
def test_step_that_restarts_for_an_earlier_one_keeps_its_last_check(commands, first_check):
    commands["/bin/slow"] = 20, 0, ""
    cluster = begun(*proxied("run = /bin/api v1", first_check))
    edit(cluster, *proxied("run = /bin/api v1", "check = /bin/old"))
    commands["/bin/right"] = FAILS
    edit(cluster, *proxied("run = /bin/api v2", WRONG), seconds=5)
    assert stops(cluster) == 0
    del commands["/bin/wrong"]
    cluster.pass_time(40)
    assert (state(cluster), cluster.health().services[0].failures) == (("healthy", "alpha"), {})


def test_start_goes_on_while_an_earlier_agent_may_reload():
    cluster = begun("agent = ocf:sim:pg a=1", STEPS["run"], WRONG)
    edit(cluster, "agent = ocf:sim:pg a=2", STEPS["run"], "check = /bin/nice /bin/wrong")
    assert (state(cluster), stops(cluster)) == (("starting",), 0)


def test_edit_that_is_undone_in_maintenance_does_not_end_the_start():
    lines = STEPS["run"], WRONG, "start = 600s", "every = 60s"
    cluster = begun(*lines)
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    edit(cluster, "run = /bin/web -v", RIGHT, *lines[2:], seconds=2)
    edit(cluster, *lines)
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    cluster.pass_time(5)
    assert (state(cluster), is_active(cluster)) == (("starting",), False)


def test_edit_in_maintenance_ends_an_overdue_start_without_a_failure(commands):
    commands["/bin/wrong"] = 3, 1, ""
    cluster = begun(STEPS["run"], WRONG, "start = 10s")
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    edit(cluster, "run = /bin/web -v", RIGHT, seconds=15)
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    cluster.pass_time(5)
    assert (state(cluster), cluster.health().services[0].failures) == (("healthy", "alpha"), {})
    assert not cluster.engine().history.running.get(1)


def test_start_under_way_keeps_its_command_and_stop_timeout(commands):
    commands["/bin/slow"] = 10, 0, ""
    cluster = begun(STEPS["run"], "prepare = /bin/slow", WRONG, "stop = 4s")
    edit(cluster, STEPS["run"], "prepare = /bin/slow", RIGHT, "stop = 9s")
    plans = cluster.node("alpha").guard.driver.core._stops.plans
    assert [plan.timeout for plan in plans.values()] == [4]
    cluster.pass_time(10)
    assert (state(cluster), stops(cluster)) == (("healthy", "alpha"), 0)
    assert [plan.timeout for plan in plans.values()] == [9]


# Checks that only report.


def is_active(cluster):
    return cluster.engine()._active._states(0)["web"]


@pytest.mark.parametrize("kind", STEPS)
def test_failure_of_a_reporting_check_only_degrades_and_alerts(kind, commands):
    cluster = begun(STEPS[kind], RIGHT, REPORT, "every = 1s", more="alert = /bin/page\n")
    commands["/bin/right"] = FAILS
    cluster.pass_time(TRANSITION_TIME + 30)
    health = cluster.health("beta").services[0]
    assert (state(cluster), health.failures, is_active(cluster)) == (("degraded", "alpha"), {}, True)
    assert health.reason.endswith("no answer (the check only reports).")
    del commands["/bin/right"]
    cluster.pass_time(20)
    assert (state(cluster), stops(cluster), check_lines(cluster)) == (("healthy", "alpha"), 0, ["check"] * 2)
    kinds = [kind for _, kind, _ in sent(cluster)]
    assert kinds[-2:] == ["service_degraded", "service_recovered"]
    assert "service_failed" not in kinds


@pytest.mark.parametrize("kind", STEPS)
def test_start_and_move_do_not_wait_for_a_reporting_check(kind):
    cluster = begun(STEPS[kind], WRONG, REPORT, "every = 1s")
    assert state(cluster) == ("degraded", "alpha")
    assert cluster.order(Operation.SI_SWAP, "web", "gamma") == "OK"
    env = cluster.engine().local.runners[0].unit.env
    assert not cluster.wait(lambda: env.is_stop_urgent or env.rechecked_step, 4)
    assert state(cluster) == ("degraded", "gamma")


@pytest.mark.parametrize("kind", ["run", "unit"])
def test_exit_of_the_program_still_restarts_it(kind):
    cluster = begun(STEPS[kind], WRONG, REPORT, "every = 1s")
    cluster.node("alpha").guard.kill("web")
    cluster.pass_time(3)
    assert (state(cluster), cluster.health().services[0].failures) == (("degraded", "alpha"), {"alpha": 1})


def test_edit_announces_no_recovery_and_can_make_the_check_decide():
    cluster = begun(STEPS["run"], WRONG, REPORT, "every = 1s")
    edit(cluster, STEPS["run"], WRONG, REPORT, "every = 5s", seconds=2)
    assert (state(cluster), stops(cluster)) == (("degraded", "alpha"), 0)
    edit(cluster, STEPS["run"], WRONG, "every = 1s", seconds=2)
    assert stops(cluster) == 1


def test_resident_url_check_reports_its_recovery():
    cluster = begun(STEPS["run"], "check = http://localhost/", REPORT, "every = 1s")
    cluster.node("alpha").guard.inject("ill", "web", 5)
    cluster.pass_time(3)
    assert state(cluster) == ("degraded", "alpha")
    cluster.pass_time(5)
    assert (state(cluster), stops(cluster)) == (("healthy", "alpha"), 0)


def test_history_has_a_line_for_each_new_answer_to_a_reporting_url_check(commands):
    cluster = begun(STEPS["run"], "check = http://localhost/", "check_timeout = 2s", REPORT, "every = 1s")
    cluster.node("alpha").guard.inject("ill", "web", 3)
    for answer in "status 502", "status 500":
        commands["2.0"] = 0.01, 1, answer  # the checker's last argument is its timeout
        cluster.pass_time(5)
    outputs = [event.output for event in cluster.read_events("web") if event.action == "check"]
    assert outputs[-2:] == ["status 502", "status 500"]
