"""The history explains outages: it has the actions, the commands and the lost nodes, on every node."""

from __future__ import annotations

import json
import re

import pytest

from aisexec.config.types.cluster import SHIPPED_SCRIPTS
from aisexec.services.history import limits
from aisexec.services.history.engine import History
from aisexec_ipc.history import EventKind
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import Failover
from tests.harness.shared.sim.event_history import DB, SHARED, WEB, started
from tests.harness.shared.sim.event_history import commands as commands


def texts(cluster, kind, entity="", at="alpha"):
    return [f"{one.node}: {one.text}" for one in cluster.read_events(entity, at) if one.kind is kind]


def failures(cluster, at="alpha"):
    return [one for one in cluster.read_events(at=at) if one.failed]


def test_node_logs_the_stop_that_the_shutdown_of_an_idle_node_causes():
    cluster = started()
    for name in ("gamma", "beta"):
        cluster.node(name).leave()
        cluster.pass_time(5)
    assert not cluster.running("web")
    (line,) = (line for line in cluster.log(1) if "Stopping web" in line)
    assert line.endswith("on this node: the cluster has no quorum after the shutdown of beta")


@pytest.mark.parametrize("nodes", [1, 3])
def test_service_that_is_stopped_and_started_has_not_moved(nodes):
    cluster = started(nodes=nodes)
    for operation in (Operation.LOCK, Operation.UNLOCK):
        assert cluster.order(operation, "web") == "OK"
        cluster.pass_time(3)
    starts = [text for text in texts(cluster, EventKind.STATE) if "active" in text]
    assert sorted(starts) == ["alpha: active", "alpha: active (started)"]
    assert sum("Stopping web on this node: an operator" in line for line in cluster.log(1)) == 1


def test_each_start_that_times_out_is_recorded_on_all_nodes(commands):
    commands["/bin/follow"] = 100, 0, ""
    cluster = started(DB, 2)
    cluster.pass_time(4)
    found = [one for one in failures(cluster, "beta") if one.node == "alpha"]
    assert len(found) == 2
    for one in found:
        assert (one.service, one.step, one.action, one.exit_status) == ("db", "pgsql", "prepare", None)
        assert one.duration == pytest.approx(2, abs=0.1)
        assert one.text == "prepare of step pgsql timed out after 2.0 s"


CHECKED = "service web {\n run = /bin/web\n check = /bin/ask\n every = 1s\n OPTIONS\n}\n"


def test_check_that_times_out_advises_its_options_on_all_nodes(commands):
    cluster = started(CHECKED.replace("OPTIONS", ""), 2)
    commands["/bin/ask"] = 1.5, 0, ""
    cluster.pass_time(2.5)
    first = failures(cluster, "beta")[0]
    advice = "if the node was only busy, raise 'fall' or 'check_timeout' in amf.conf"
    assert first.text == f"check of step program timed out after 1.0 s ({advice})"
    assert any("restarting" in one for one in texts(cluster, EventKind.STATE))


@pytest.mark.parametrize("option", ["fall = 3", "check_timeout = 2s"])
def test_each_advised_option_keeps_the_step_running(commands, option):
    cluster = started(CHECKED.replace("OPTIONS", option), 2)
    commands["/bin/ask"] = 1.5, 0, ""
    cluster.pass_time(2.5)
    del commands["/bin/ask"]
    cluster.pass_time(5)
    assert not any("restarting" in one for one in texts(cluster, EventKind.STATE))


def test_check_that_only_prints_a_timeout_gets_no_advice(commands):
    cluster = started(CHECKED.replace("OPTIONS", ""), 2)
    commands["/bin/ask"] = 0.1, 1, "timed out"
    cluster.pass_time(2.5)
    assert failures(cluster)[0].text == "check of step program exited with status 1 after 0.1 s: timed out"


def test_failed_action_has_its_exit_status_and_reason_without_passwords(commands):
    commands["promote"] = 0.5, 1, "ocf-exit-reason:hunter22 fails at pg://me:sesame@db \x1b[2J\nnoise\n"
    first = failures(started(DB, 2))[0]
    assert (first.action, first.exit_status) == ("promote", 1)
    assert first.output == "(not shown) fails at pg://me:(not shown)@db \x1b[2J"


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("action", ["start", "promote", "monitor"])
def test_no_entry_and_no_status_repeats_a_password_that_an_agent_has_printed(action, commands):
    cluster = started(DB, 2)
    commands[action] = 0.1, 1, "ocf-exit-reason:hunter22 fails at pg://me:sesame@db\n"
    assert cluster.order(Operation.RESTART, "db") == "OK"
    shown = ""
    for _ in range(6):
        cluster.pass_time(0.5)
        shown += repr((cluster.health(), cluster.why("db")))
    states = texts(cluster, EventKind.STATE)
    assert any("(not shown) fails at" in one for one in states)
    shown += repr(cluster.read_events())
    assert "hunter22" not in shown
    assert "sesame" not in shown


def test_failed_primary_is_logged_before_its_slow_stop(commands):
    cluster = started(DB.replace("standby", "every = 1s\n timeouts = demote=2min\n standby"), 2)
    ((primary,),) = (one.active for one in cluster.health().services)
    commands["monitor"] = 0.1, 1, "ocf-exit-reason:hunter22 is refused\n"
    commands["demote"] = 50, 0, ""
    cluster.pass_time(3)
    log = "\n".join(cluster.log(cluster.node(primary).nodeid))
    assert re.search(r"Stopping db on this node: pgsql failed: .*\(not shown\) is refused", log), log
    assert f"db on {primary}: failed" not in log


def test_planned_move_records_its_actions_and_no_failure():
    cluster = started(DB, 2)
    ((source,),) = (one.active for one in cluster.health().services)
    target, known = "beta" if source == "alpha" else "alpha", len(cluster.read_events())
    assert cluster.order(Operation.SI_SWAP, "db", target) == "OK"
    cluster.pass_time(3)
    new = cluster.read_events()[known:]
    assert (new[0].kind, new[0].text, new[0].uid) == (EventKind.COMMAND, f"service move db {target}", 0)
    assert [(one.node, one.action) for one in new if one.action] == [(source, "demote"), (target, "promote")]
    assert not failures(cluster)


def test_shipped_script_and_systemd_unit_are_recorded_under_the_names_of_their_actions():
    web = "service web {\n unit = nginx.service\n}\n"
    cluster = Failover(DB.replace("/bin/follow", min(SHIPPED_SCRIPTS)) + web, 2)
    for node in cluster.nodes.values():
        node.machine.agent_environment = {"HA_SBIN_DIR": "/usr/lib/aisexec"}
    cluster.start().pass_time(SHARED)
    assert {(one.service, one.action) for one in cluster.read_events() if one.action} == {
        ("db", "prepare"), ("db", "start"), ("db", "promote"), ("web", "start"),
    }  # fmt: skip


def test_each_failed_check_is_recorded_and_passing_ones_are_not(commands):
    cluster = started("service web {\n run = /bin/web\n check = /bin/ask\n every = 1s\n fall = 3\n}\n", 2)
    commands["/bin/ask"] = 0, 2, "no answer"
    assert cluster.wait(lambda: cluster.engine().local.host.restarts, 10)
    del commands["/bin/ask"]
    cluster.pass_time(5)
    found = [one.text for one in cluster.read_events() if "check" in one.action]
    assert found == ["check of step program exited with status 2 after 0.0 s: no answer"] * 3


def test_checks_that_a_start_waits_for_count_as_one_action(commands):
    commands["/bin/ask"] = 0, 2, "no answer"
    cluster = started("service web {\n run = /bin/web\n start = 2s\n check = /bin/ask\n}\n", 2)
    cluster.pass_time(1)
    (first,) = failures(cluster)
    assert (first.action, first.exit_status, first.output) == ("first check", 2, "no answer")
    assert first.duration == pytest.approx(2, abs=0.3)


def test_commands_are_recorded_and_listed_for_the_services_that_they_concern():
    cluster = started(WEB + WEB.replace("web", "app"))
    for operation, entity in (
        (Operation.MAINTENANCE_ON, "cluster"), (Operation.MAINTENANCE_OFF, "cluster"),
        (Operation.LOCK, "web"), (Operation.LOCK, "app"), (Operation.LOCK, "gamma"),
    ):  # fmt: skip
        assert cluster.order(operation, entity, at="beta") == "OK"
    assert cluster.order(Operation.SI_SWAP, "web") != "OK"
    cluster.node("gamma").power_off()
    cluster.pass_time(3)
    assert cluster.order(Operation.GONE, "gamma", at="beta") == "OK"
    cluster.pass_time(1)
    assert texts(cluster, EventKind.COMMAND, "web") == [
        "beta: maintenance on cluster", "beta: maintenance off cluster", "beta: service stop web",
        "beta: node standby gamma", "beta: node confirm-off gamma",
    ]  # fmt: skip


def test_lost_node_is_explained_by_each_survivor_and_by_itself_when_it_is_back():
    cluster = started()
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "beta")
    cluster.pass_time(1)
    left = "alpha: left the membership of beta, gamma; last heard 2.2 s ago"
    for name in ("beta", "gamma"):
        assert texts(cluster, EventKind.NODE, "web", name)[-1] == left
    cluster.node("alpha").start()
    cluster.pass_time(SHARED + 1)
    assert set(cluster.read_events()) == set(cluster.read_events(at="gamma"))
    assert sum("alpha: the daemon has started" in one for one in texts(cluster, EventKind.NODE)) == 2


def test_merge_keeps_the_events_of_both_partitions():
    cluster = started()
    cluster.partition([1], [2, 3])
    assert cluster.runs("web", "beta")
    cluster.heal()
    cluster.pass_time(SHARED + 2)
    assert set(cluster.read_events()) == set(cluster.read_events(at="gamma"))
    assert "alpha: no quorum with alpha" in texts(cluster, EventKind.NODE, at="gamma")
    assert "beta: active (was alpha: node lost)" in texts(cluster, EventKind.STATE)


def test_event_is_listed_once_without_a_quorum_provider():
    cluster = Failover(WEB, quorum=None).start()
    assert cluster.runs("web", "alpha")
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "beta")
    cluster.node("alpha").start()
    cluster.pass_time(SHARED + 1)
    assert texts(cluster, EventKind.STATE).count("alpha: no longer active: node lost") == 1


def test_history_survives_the_restart_of_all_nodes():
    cluster = started(nodes=2)
    before = cluster.read_events()
    for node in cluster.nodes.values():
        node.power_off()
    assert set(before) < set(cluster.start().read_events())


def test_file_of_release_1_5_0_opens_whole_and_stays_as_it_is():
    web, gone = "safSu=alpha,safSg=web,safApp=web", "safSu=omega,safSg=old,safApp=old"
    stored = [[5, "safSi=old,safApp=old", gone, "active", 1]]
    stored += [[n, "", web, f"#{n}", 0] for n in range(6, 105)]
    cluster, content = Failover(WEB, 2), json.dumps(stored).encode()
    cluster.node("alpha").disk.store("amf_history", content)
    cluster.start().pass_time(SHARED + 1)
    found = [(one.service, one.node, one.text) for one in cluster.read_events(at="beta")[:100]]
    assert found == [("old", "omega", "active")] + [("web", "alpha", f"#{n}") for n in range(6, 105)]
    assert cluster.node("alpha").disk.load("amf_history") == content


def test_flood_of_failures_is_bounded_and_displaces_nothing_else(commands, monkeypatch):
    cluster = started(WEB.replace("}", "check = /bin/ask\n every = 100ms\n fall = 1000\n}"), 2)
    calls, seconds = [], 23
    for name in ("_write", "_on_send_timer"):
        real = getattr(History, name)
        monkeypatch.setattr(History, name, lambda self, n=name, real=real: (calls.append(n), real(self)))
    commands["/bin/ask"] = 0, 1, "x" * 1000
    cluster.pass_time(seconds)
    found = failures(cluster, "beta")
    assert len(found) == limits.HISTORY_SERIES_MAX
    assert len(found[0].output) == limits.HISTORY_TEXT_MAX
    assert "alpha: active" in texts(cluster, EventKind.STATE)
    assert calls.count("_on_send_timer") <= seconds / limits.SEND_INTERVAL
    assert calls.count("_write") <= 2 * seconds / limits.STORE_DELAY
