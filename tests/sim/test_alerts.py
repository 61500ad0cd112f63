"""Alerts and hooks in a simulated cluster: which events are sent, by which node, and how often."""

from __future__ import annotations

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.config.types.stop_cause import StopCause
from aisexec.icmap import text
from aisexec.services.failover.alerts import deliveries
from aisexec.services.failover.alerts.commands import hook_command
from aisexec.services.failover.alerts.engine import Alerts
from aisexec.services.failover.alerts.limits import TRANSITION_TIME
from aisexec.services.failover.alerts.messages import SERVICE
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.notifier import BEGINS, ENDS
from tests.harness.failover import NAMES
from tests.harness.shared.sim.alerts import ALERT, PAGER, records, sent, started
from tests.harness.shared.sim.configurations import WEB_WITH

HOOKS = "".join(f"on_{state} = /bin/{state}\n" for state in ("active", "standby", "failed", "stopped"))
QUIET = 6.0
"""The seconds after which everything that has happened has been reported."""


def hooks(cluster, name):
    found = records(cluster, "hook=web")
    return [" ".join(one.content[1:]) for one in found if NAMES[one.incarnation[0] - 1] == name]


def test_crash_and_return_are_each_reported_once():
    cluster = started()
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "beta")
    cluster.pass_time(QUIET)
    cluster.node("alpha").start()
    cluster.pass_time(QUIET + 3)
    assert sent(cluster) == [
        ("beta", "node_lost", "alpha"),
        ("beta", "service_moved", "beta"),
        ("beta", "service_degraded", "beta"),
        ("alpha", "node_returned", "alpha"),
        ("alpha", "service_recovered", "beta"),
    ]
    moved = records(cluster, "alert=alert-1")[1].content[-1]
    assert moved == "web has moved from alpha to beta. It is active (was alpha: node lost)."


def test_alertmanager_is_told_what_is_well_at_the_start_and_of_recoveries_that_are_not_selected():
    conf = "alert a {\n webhook = alertmanager+http://h/\n events = service_failed\n}\n"
    cluster = started(conf + "alert = slack+http://h/\n" + WEB_WITH % "")
    cluster.pass_time(QUIET)
    assert ([one[1] for one in sent(cluster, "a")], sent(cluster)) == (["service_started"], [])
    for operation in (Operation.LOCK, Operation.UNLOCK):
        for name in NAMES[:3]:
            assert cluster.order(operation, name) == "OK"
        cluster.pass_time(QUIET)
    assert [one[1] for one in sent(cluster, "a")[1:]] == ["service_failed", "service_recovered"]


def test_partition_without_quorum_reports_only_that():
    cluster = started("alert a {\n run = /bin/page\n events = node quorum service_moved\n}\n" + WEB_WITH % "")
    cluster.partition([1], [2, 3])
    assert cluster.runs("web", "beta")
    cluster.pass_time(QUIET)
    cluster.heal()
    cluster.pass_time(QUIET + 3)
    assert sorted(sent(cluster, "a")) == [
        ("alpha", "node_returned", "alpha"),
        ("alpha", "quorum_lost", "alpha"),
        ("alpha", "quorum_regained", "alpha"),
        ("beta", "node_lost", "alpha"),
        ("beta", "service_moved", "beta"),
    ]


@pytest.mark.tier("all")
def test_fenced_node_and_clean_shutdown_are_told_apart():
    conf = "alert a {\n run = /bin/page\n events = node\n}\n" + WEB_WITH % ""
    cluster = started(conf, 4, {"amf.fence": text("/usr/local/sbin/power-off")})
    cluster.node("alpha").power_off()
    cluster.pass_time(QUIET)
    assert [one[1:] for one in sent(cluster, "a")][:2] == [("node_lost", "alpha"), ("node_fenced", "alpha")]
    cluster.node("alpha").start()
    cluster.pass_time(QUIET)
    cluster.node("delta").leave()
    cluster.pass_time(QUIET)
    assert [one[1:] for one in sent(cluster, "a")][2:] == [("node_returned", "alpha"), ("node_left", "delta")]


@pytest.mark.tier("all")
def test_takeover_that_needs_an_operator_counts_as_a_failure():
    conf = "alert a {\n run = /bin/page\n events = service_failed\n}\n" + WEB_WITH % ""
    cluster = started(conf, 2, quorum=QuorumOptions(two_node=True))
    cluster.node("alpha").power_off()
    cluster.pass_time(QUIET)
    assert sent(cluster, "a") == [("beta", "service_unknown", "alpha")]


@pytest.mark.tier("all")
def test_stop_start_and_lack_of_nodes():
    cluster = started()
    for operation in (Operation.LOCK, Operation.UNLOCK):
        assert cluster.order(operation, "web") == "OK"
        cluster.pass_time(QUIET)
    assert [one[1] for one in sent(cluster)] == ["service_stopped", "service_started"]
    for name in NAMES[:3]:
        assert cluster.order(Operation.LOCK, name) == "OK"
    cluster.pass_time(QUIET)
    assert [one[1] for one in sent(cluster)[2:]] == ["service_failed"]


@pytest.mark.tier("all")
def test_service_that_crashes_on_every_node_is_reported():
    cluster = started()
    for node in cluster.nodes.values():
        node.guard.inject("fail", "web", 1000)
        node.guard.kill("web")
    cluster.pass_time(35)
    assert "service_failed" in [one[1] for one in sent(cluster)]


@pytest.mark.parametrize("scope", ["cluster", "alpha"])
def test_service_that_is_stopped_by_hand_in_maintenance_is_no_failure(scope):
    cluster = started(PAGER + WEB_WITH % "")
    assert cluster.order(Operation.MAINTENANCE_ON, scope) == "OK"
    cluster.node("alpha").guard.kill("web")
    cluster.pass_time(TRANSITION_TIME + QUIET)
    assert cluster.order(Operation.MAINTENANCE_OFF, scope) == "OK"
    assert cluster.runs("web", "alpha")
    cluster.pass_time(QUIET)
    assert sent(cluster, "a") == []


@pytest.mark.parametrize("scope", ["cluster", "alpha"])
def test_node_that_is_lost_in_maintenance_counts_as_a_failure_only_afterwards(scope):
    cluster = started(PAGER + WEB_WITH % "")
    assert cluster.order(Operation.MAINTENANCE_ON, scope) == "OK"
    cluster.node("alpha").power_off()
    cluster.pass_time(TRANSITION_TIME + QUIET)
    assert sent(cluster, "a") == []
    assert cluster.order(Operation.MAINTENANCE_OFF, scope, at="beta") == "OK"
    cluster.pass_time(QUIET)
    assert sent(cluster, "a") == [("beta", "service_unknown", "alpha")]


def test_maintenance_of_another_node_hides_no_failure():
    cluster = started(PAGER + WEB_WITH % " nodes = alpha beta\n")
    assert cluster.order(Operation.MAINTENANCE_ON, "beta") == "OK"
    cluster.node("alpha").guard.inject("fail", "web", 1000)
    cluster.node("alpha").guard.kill("web")
    cluster.pass_time(TRANSITION_TIME + QUIET)
    assert [one[1] for one in sent(cluster, "a")] == ["service_failed"]


def test_event_is_repeated_with_its_id_if_the_sender_dies_or_loses_its_guard():
    cluster = started(
        "alert a {\n run = /bin/page\n events = service_stopped\n timeout = 1s\n}\n" + WEB_WITH % ""
    )
    assert cluster.order(Operation.LOCK, "web") == "OK"
    for count, fault in ((1, cluster.node("alpha").guard.kill_guard), (2, cluster.node("alpha").power_off)):
        assert cluster.wait(lambda count=count: len(sent(cluster, "a")) == count, QUIET)
        cluster.pass_time(0.3)
        fault()
    cluster.pass_time(QUIET)
    assert [one[0] for one in sent(cluster, "a")] == ["alpha", "alpha", "beta"]
    assert len({one.content[1] for one in records(cluster, "alert=a")}) == 1
    assert len(records(cluster, "alert=a", ENDS)) == 1


@pytest.mark.parametrize(("command", "failures"), [("/bin/page", 0), ("/bin/hang", 1)])
def test_alert_that_times_out_in_a_pause_of_the_machines_is_repeated_once(command, failures):
    conf = f"alert a {{\n run = {command}\n events = service_stopped\n timeout = 1s\n}}\n"
    cluster = started(conf + WEB_WITH % "")
    assert cluster.order(Operation.LOCK, "web") == "OK"
    assert cluster.wait(lambda: sent(cluster, "a"), QUIET)
    for node in cluster.nodes.values():
        node.guard.pause()
        node.pause()
    cluster.pass_time(3)
    for node in cluster.nodes.values():
        node.guard.resume()
        node.resume()
    cluster.pass_time(QUIET)
    assert (len(sent(cluster, "a")), len(records(cluster, "alert=a", ENDS))) == (2, 1)
    assert sum("Alert a failed" in line for line in cluster.log(1)) == failures


def test_alert_that_the_guard_has_lost_is_not_repeated_if_another_node_has_sent_it():
    cluster = started(
        "alert a {\n run = /bin/page\n events = service_stopped\n timeout = 9s\n}\n" + WEB_WITH % ""
    )
    assert cluster.order(Operation.LOCK, "web") == "OK"
    assert cluster.wait(lambda: sent(cluster, "a"), QUIET)
    cluster.node("alpha").guard.kill_guard()
    cluster.partition([1], [2, 3])
    assert cluster.wait(lambda: records(cluster, "alert=a", ENDS), 6)
    cluster.partition([1, 2, 3])
    cluster.pass_time(12)
    assert [one[0] for one in sent(cluster, "a")] == ["alpha", "beta"]
    assert not cluster.node("alpha").executive.services[Alerts.id]._deliveries.runner.running


@pytest.mark.tier("all")
def test_returning_node_leaves_an_alert_in_flight_to_its_sender():
    cluster = started("alert a {\n run = /bin/hang\n events = node_left\n timeout = 8s\n}\n" + WEB_WITH % "")
    cluster.node("alpha").leave()
    assert cluster.wait(lambda: sent(cluster, "a"), QUIET)
    cluster.node("alpha").start()
    cluster.pass_time(10)
    assert sent(cluster, "a") == [("beta", "node_left", "alpha")]


def test_hanging_alerts_and_hooks_delay_nothing_and_their_queue_is_bounded(monkeypatch):
    def failover_time(cluster):
        assert cluster.order(Operation.SI_SWAP, "web", "beta") == "OK"
        cluster.pass_time(QUIET)
        cluster.node("beta").power_off()
        began = cluster.now
        assert cluster.runs("web", "alpha")
        return cluster.now - began

    monkeypatch.setattr(deliveries, "ALERTS_QUEUED_MAX", 2)
    cluster = started("alert = /bin/hang\n" + ALERT + WEB_WITH % "on_change = /bin/hang\n")
    assert failover_time(cluster) < failover_time(started(WEB_WITH % "")) + 0.3
    cluster.pass_time(QUIET)
    assert (len(sent(cluster, "alert-1")), len(sent(cluster, "alert-2"))) == (1, 4)
    assert sum("Alert alert-1 failed: 2 newer events" in line for line in cluster.log(1)) == 2


@pytest.mark.tier("all")
def test_reload_adds_alerts_and_hooks_without_a_restart_or_an_event():
    cluster = started(WEB_WITH % "")
    assert not any(message[2:4] == bytes([SERVICE, 0]) for message in cluster.history.messages)
    cluster.reload(ALERT + WEB_WITH % HOOKS)
    cluster.pass_time(QUIET)
    starts = [one for one in cluster.history.records if isinstance(one, Notified) and one.event == "runs"]
    assert (len(starts), sent(cluster), records(cluster, "hook=web")) == (1, [], [])
    assert cluster.order(Operation.SI_SWAP, "web", "beta") == "OK"
    cluster.pass_time(QUIET)
    assert sent(cluster) == [("alpha", "service_moved", "beta")]
    assert (hooks(cluster, "alpha"), hooks(cluster, "beta")) == (["/bin/standby"], ["/bin/active"])
    cluster.reload(ALERT + "service other {\n run = /bin/other\n}\n")
    cluster.pass_time(QUIET)
    assert (hooks(cluster, "beta")[1:], len(sent(cluster))) == (["/bin/stopped"], 1)


def test_hooks_run_in_order_for_each_state():
    cluster = started(WEB_WITH % (HOOKS + "on_change = /bin/any x\n"))
    alpha = cluster.node("alpha")
    alpha.guard.inject("fail", "web", 1000)
    alpha.guard.kill("web")
    assert cluster.runs("web", "beta", within=60)
    cluster.pass_time(QUIET)
    cluster.node("beta").leave()
    cluster.pass_time(QUIET)
    assert hooks(cluster, "alpha")[:4] == [
        "/bin/active", "/bin/any x INSTANCE web MASTER 102",
        "/bin/failed", "/bin/any x INSTANCE web FAULT 102",
    ]  # fmt: skip
    assert hooks(cluster, "beta")[::2] == ["/bin/standby", "/bin/active", "/bin/stopped"]
    assert hooks(cluster, "beta")[-1] == "/bin/any x INSTANCE web STOP 101"
    begins, ends = (
        [one.at for one in records(cluster, "hook=web", event) if one.incarnation[0] == 2]
        for event in (BEGINS, ENDS)
    )
    assert len(begins) == len(ends), "the shutdown has waited"
    assert all(end <= begin for end, begin in zip(ends, begins[1:], strict=False))


def test_node_that_is_cut_off_runs_its_stop_hook():
    cluster = started(WEB_WITH % HOOKS)
    cluster.partition([1], [2, 3])
    assert cluster.runs("web", "beta")
    cluster.heal()
    cluster.pass_time(QUIET)
    assert hooks(cluster, "alpha") == ["/bin/active", "/bin/stopped", "/bin/standby"]


@pytest.mark.parametrize("stopped", ["web", "db"])
def test_service_stop_runs_the_stop_hook_on_each_node(stopped, monkeypatch):
    causes = []

    def note_cause(hook, service, state, cause, *rest):
        causes.append(cause)
        return hook_command(hook, service, state, cause, *rest)

    monkeypatch.setattr("aisexec.services.failover.alerts.hooks.hook_command", note_cause)
    cluster = started("service db {\n run = /bin/db\n}\n" + WEB_WITH % (HOOKS + "with = db\n"))
    cluster.pass_time(QUIET)
    before = {name: len(hooks(cluster, name)) for name in ("alpha", "beta")}
    assert cluster.order(Operation.LOCK, stopped) == "OK"
    cluster.pass_time(QUIET)
    assert [hooks(cluster, name)[count:] for name, count in before.items()] == [["/bin/stopped"]] * 2
    assert set(causes) == {None, StopCause.OPERATOR}
    assert cluster.order(Operation.UNLOCK, stopped) == "OK"
    cluster.pass_time(QUIET)
    assert [hooks(cluster, name)[-1] for name in before] == ["/bin/active", "/bin/standby"]
