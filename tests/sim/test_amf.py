"""Failover, recovery and administration of a simple `service web { run = ... }`."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text
from aisexec.services.data.evt.engine import Evt
from aisexec_ipc.layouts.amf import AmfRequest, Entity, HaState, Operation
from tests.harness.failover import NAMES, Failover
from tests.harness.simulated import FAST

WEB = """
service web {
    run = /usr/sbin/nginx -g "daemon off;"
    address = 192.0.2.10/24
}
"""


@pytest.fixture
def cluster():
    return Failover(WEB).start()


def test_service_starts_on_the_preferred_node_and_fails_over_without_failback(cluster):
    assert cluster.runs("web", "alpha")
    assert cluster.running("web", "address") == ["alpha"]
    cluster.node("alpha").end("crash")
    assert cluster.runs("web", "beta")
    cluster.node("alpha").start()
    cluster.settle(cluster.nodes)
    cluster.pass_time(20)
    assert cluster.running("web") == ["beta"], "there is no automatic failback"


def test_dead_process_is_restarted_at_once(cluster):
    assert cluster.runs("web", "alpha")
    for _ in range(3):
        cluster.node("alpha").guard.kill("web")
        assert cluster.running("web") == []
        assert cluster.runs("web", "alpha", within=0.5)


@pytest.mark.tier("all")
@pytest.mark.parametrize("token", [1.0, 3.0, 10.0])
def test_loss_of_an_idle_node_does_not_disturb_services(token):
    """Whenever the node crashes, the survivors' leases last until the new ring has formed."""
    cluster = Failover(WEB, settings=replace(FAST, token=token, consensus=1.2 * token)).start(10 * token)
    assert cluster.runs("web", "alpha", within=10 * token)
    begin = len(cluster.history.records)
    for _ in range(6):
        cluster.node("gamma").end("crash")
        cluster.settle((1, 2), 10 * token)
        cluster.node("gamma").start()
        cluster.settle(cluster.nodes, 10 * token)
        cluster.pass_time(0.37 * token)
    assert not [one for one in cluster.history.records[begin:] if getattr(one, "event", "") == "ended"]


def test_clean_shutdown_hands_services_over_at_once(cluster):
    assert cluster.runs("web", "alpha")
    cluster.node("alpha").leave()
    assert cluster.runs("web", "beta", within=0.5)


def starts(cluster, since):
    """Return the times at which the service's process has been started since `since`."""
    records = [one for one in cluster.history.records if getattr(one, "event", "") == "runs"]
    return [one.at for one in records if one.at >= since and one.content[0].startswith("safComp=program")]


@pytest.mark.tier("all")
def test_service_that_fails_everywhere_is_retried_with_backoff(cluster):
    for node in cluster.nodes.values():
        node.guard.inject("fail", "web", 10_000)
    begin = cluster.now
    cluster.pass_time(1000)
    assert len([at for at in starts(cluster, begin) if at < begin + 2]) <= 5 * len(cluster.nodes)
    assert len(starts(cluster, begin + 700)) <= 12
    first, *places, verdict, step = (line for line in cluster.why("web") if not line.startswith("Failures"))
    assert step.startswith("Next step: Remove the cause on alpha, and run: aisctl service clear web/alpha;")
    assert verdict.startswith("Health: failed. It is not running, and no node can run it")
    assert first == "web is not active on any node."
    assert places[0].startswith("alpha (first choice): it has failed: program exited with status 1; retry")
    assert all(re.search("retrying after 600 s, [0-9]+ (s|min) ago$", place) for place in places)
    cluster.node("beta").guard.inject("fail", "web", 0)
    assert cluster.order(Operation.REPAIRED, "web/beta") == "OK"
    assert cluster.runs("web", "beta")


@pytest.mark.tier("all")
@pytest.mark.parametrize("seconds", [5, 60])
def test_service_recovers_from_a_temporary_failure_on_all_nodes(cluster, seconds):
    """An example is a file system that is mounted late."""
    for node in cluster.nodes.values():
        node.guard.inject("fail", "web", seconds)
    cluster.pass_time(seconds)
    assert cluster.wait(lambda: cluster.running("web"), seconds)
    cluster.pass_time(60)
    assert len(cluster.running("web")) == 1


def test_move_stops_the_service_on_its_old_node(cluster):
    assert cluster.runs("web", "alpha")
    cluster.pass_time(0.5)
    assert cluster.order(Operation.SI_SWAP, "web", "gamma") == "OK"
    assert cluster.runs("web", "gamma", within=0.5)
    cluster.pass_time(0.5)
    assert cluster.order(Operation.SI_SWAP, "web", "gamma") == "it already runs there"
    assert cluster.order(Operation.SI_SWAP, "web") == "OK"
    assert cluster.runs("web", "beta", within=0.5)
    assert cluster.order(Operation.SI_SWAP, "web", "delta") == "there is no delta"


def test_locked_node_or_service_runs_nothing_until_unlocked(cluster):
    assert cluster.runs("web", "alpha")
    assert cluster.order(Operation.LOCK, "alpha") == "OK"
    assert cluster.runs("web", "beta", within=0.5)
    assert cluster.order(Operation.LOCK, "alpha") == "it is locked"
    assert cluster.order(Operation.LOCK, "web") == "OK"
    assert cluster.runs("web", within=0.5)
    assert cluster.why("web")[:2] == ["web is not active on any node.", "It is locked."]
    assert cluster.order(Operation.UNLOCK, "web") == "OK"
    assert cluster.runs("web", "beta", within=0.5)


def test_restart_command_does_not_count_towards_escalation(cluster):
    assert cluster.runs("web", "alpha")
    for _ in range(20):
        assert cluster.order(Operation.RESTART, "web") == "OK"
        cluster.pass_time(0.2)
    assert cluster.running("web") == ["alpha"]


def test_recovery_is_postponed_until_maintenance_ends(cluster):
    assert cluster.runs("web", "alpha")
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.node("alpha").guard.kill("web")
    cluster.pass_time(10)
    assert cluster.running("web") == []
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    assert cluster.runs("web", "alpha", within=0.5)


def test_move_that_would_wait_for_quorum_is_refused(cluster):
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    cluster.node("alpha").guard.inject("stuck", "web", 100.0)
    assert cluster.order(Operation.SI_SWAP, "web") == "OK"
    cluster.pass_time(1)
    cluster.partition([3], [1, 2])
    cluster.settle([3])
    refusal = "this node has no quorum; run the command on a node that has"
    assert cluster.order(Operation.SI_SWAP, "web", at="gamma") == refusal


def test_move_that_would_wait_for_the_end_of_maintenance_is_refused(cluster):
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    cluster.node("alpha").guard.inject("stuck", "web", 100.0)
    assert cluster.order(Operation.SI_SWAP, "web") == "OK"
    cluster.pass_time(1)
    assert cluster.order(Operation.SI_SWAP, "web") == "a start or stop is in progress"
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cluster.pass_time(1)
    assert cluster.order(Operation.SI_SWAP, "web") == "a node involved is in maintenance"


def test_locks_and_maintenance_survive_a_cluster_restart(cluster):
    assert cluster.runs("web", "alpha")
    assert cluster.order(Operation.LOCK, "alpha") == "OK"
    assert cluster.runs("web", "beta", within=0.5)
    assert cluster.order(Operation.MAINTENANCE_ON, "beta") == "OK"
    cluster.pass_time(0.5)
    cluster.node("gamma").end("lost")
    for name in ("alpha", "beta"):
        cluster.node(name).power_off()
    cluster.start()
    assert cluster.runs("web", "gamma"), "alpha is locked, and nothing is started on beta"
    assert cluster.order(Operation.LOCK, "gamma", at="gamma") == "OK"
    assert cluster.runs("web")
    assert cluster.order(Operation.MAINTENANCE_OFF, "beta", at="gamma") == "OK"
    assert cluster.runs("web", "beta", within=1.0)


def test_status_history_and_what_if_describe_the_service(cluster):
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    places = {
        (row.of.split(",")[0], HaState(row.role)) for row in cluster.rows() if row.entity is Entity.ASSIGNMENT
    }
    assert places == {("safSu=alpha", HaState.ACTIVE), ("safSu=beta", HaState.STANDBY)}
    cluster.node("alpha").guard.kill("web")
    cluster.pass_time(1)
    texts = [f"{row.label} on {row.of}: {row.note}" for row in cluster.rows(AmfRequest.HISTORY, "web/alpha")]
    assert texts == [
        "web on alpha: program was killed by signal 9; restarting it",
        "web on alpha: active",
    ]
    (row,) = cluster.what_if("alpha")
    assert (row.label, row.of, row.note, row.after) == ("web", "alpha", "beta", 4632)
    (row,) = cluster.what_if("beta", "gamma")
    assert row.note.startswith("nobody: there is no quorum; a shutdown first stops it")


def test_reload_affects_only_changed_services(cluster):
    assert cluster.runs("web", "alpha")
    before = len(cluster.history.records)
    cluster.reload(WEB + "service db {\nrun = db\nnodes = beta\n}\n")
    assert cluster.runs("db", "beta", within=2.0)
    cluster.pass_time(5)
    events = [
        one for one in cluster.history.records[before:] if getattr(one, "event", "") in ("runs", "ended")
    ]
    assert not [one for one in events if one.content[0].endswith("safApp=web")]
    cluster.reload(WEB.replace("address", "nodes = beta gamma\naddress"))
    assert cluster.runs("web", "beta", within=2.0)
    assert cluster.runs("db", within=2.0)


def test_node_with_a_different_amf_conf_runs_nothing_until_it_matches():
    cluster = Failover(WEB).with_own_files().start()
    assert cluster.runs("web", "alpha")
    other = WEB.replace("nginx", "apache")
    cluster.reload(other, "alpha")
    assert cluster.runs("web", "beta")
    assert "alpha (first choice): node alpha has a different amf.conf" in cluster.why("web", at="beta")
    cluster.reload(WEB, "alpha")
    cluster.pass_time(10)
    assert cluster.order(Operation.SI_SWAP, "web", "alpha", at="beta") == "OK"
    assert cluster.runs("web", "alpha")


@pytest.mark.tier("all")
def test_two_hundred_services_on_eight_nodes():
    nodes = [" ".join((NAMES * 2)[first : first + 8]) for first in range(8)]
    text = "".join(f"service s{i} {{\nrun = x\nnodes = {nodes[i % 8]}\n}}\n" for i in range(200))
    cluster = Failover(text, 8).start()
    table = cluster.engine("alpha").table

    def places():
        return [table.cluster.units[unit].node for i in range(200) for unit in table.actives(i)]

    assert cluster.wait(lambda: len(places()) == 200, 10.0)
    assert {places().count(name) for name in NAMES} == {25}
    cluster.node("gamma").end("crash")
    assert cluster.wait(lambda: len(places()) == 200 and "gamma" not in places(), 10.0)


def test_fenced_node_fails_over_before_its_lease_expires():
    cluster = Failover(WEB, keys={"amf.fence": text("/sbin/fence --off")}).start()
    assert cluster.runs("web", "alpha")
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta", within=2.5)  # only the time to form a new ring


def test_role_changes_are_published_on_an_event_channel():
    cluster, events = Failover(WEB), []
    for node in cluster.nodes.values():
        node.start()
        node.executive.services[Evt.id].announce = lambda *event: events.append(event)
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    assert events == [
        (b"amf", [b"web", b"alpha", b"active"], b"active"),
        (b"amf", [b"web", b"beta", b"standby"], b"standby"),
    ]


def test_without_a_quorum_provider_both_partitions_run_the_service_until_they_merge():
    cluster = Failover(WEB, quorum=None).start()
    assert cluster.runs("web", "alpha")
    cluster.partition([1], [2, 3])
    assert cluster.runs("web", "alpha", "beta", within=5.0)
    cluster.heal()
    cluster.settle(cluster.nodes)
    assert cluster.runs("web", "beta", within=2.0), "the larger partition keeps it"
    cluster.pass_time(5)
    assert cluster.running("web") == ["beta"]


@pytest.mark.tier("all")
@pytest.mark.parametrize("takeover", ["no", "yes"])
def test_two_node_failover_requires_two_node_takeover(takeover):
    keys = {"amf.two_node_takeover": text(takeover)}
    # In corosync.conf, two_node implies wait_for_all by default.
    quorum = QuorumOptions(expected_votes=2, two_node=True, wait_for_all=True)
    cluster = Failover(WEB, 2, keys=keys, quorum=quorum).start()
    assert cluster.runs("web", "alpha")
    cluster.node("alpha").power_off()
    assert cluster.runs("web", *(["beta"] if takeover == "yes" else []), within=10.0)
    cluster.pass_time(5)
    assert cluster.running("web") == (["beta"] if takeover == "yes" else [])
    cluster.node("alpha").start()
    cluster.settle(cluster.nodes)
    assert cluster.wait(lambda: len(cluster.running("web")) == 1, 5.0)
    last = cluster.running("web")[0]
    cluster.pass_time(0.1)
    assert cluster.running("web") == [last], "there is no automatic failback"
    cluster.node(last).leave()
    assert cluster.runs("web", "beta" if last == "alpha" else "alpha", within=2.0), "it has left cleanly"


def test_outdated_table_does_not_start_a_service_before_absent_leases_expire():
    """Alpha last saw the service on beta. It has moved to gamma since, and the nodes that knew have
    restarted.
    """
    cluster = Failover(WEB, 5).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    assert cluster.order(Operation.SI_SWAP, "web", "beta") == "OK"
    cluster.pass_time(2)
    cluster.partition([1], [2, 3, 4, 5])
    cluster.pass_time(6)
    assert cluster.order(Operation.SI_SWAP, "web", "gamma", at="beta") == "OK"
    assert cluster.runs("web", "gamma", within=1.0)
    for name in ("beta", "delta", "epsilon"):
        cluster.node(name).end("crash")
    cluster.partition([3], [1, 2, 4, 5])
    for name in ("beta", "delta", "epsilon"):
        cluster.node(name).start()
    begin = len(cluster.history.records)
    assert cluster.wait(lambda: "gamma" not in cluster.running("web"), 10.0)
    events = [
        one.content[0] for one in cluster.history.records[begin:] if getattr(one, "event", "") == "runs"
    ]
    assert events == [], "nothing starts before gamma has stopped"
    assert cluster.wait(lambda: len(cluster.running("web")) == 1, 10.0)


@pytest.mark.tier("all")
def test_systemd_unit_is_left_running_when_systemd_does_not_answer():
    """While systemd is being upgraded, `systemctl is-active` exits with status 1."""
    cluster = Failover("service web {\n unit = nginx.service\n}\n").start()
    cluster.pass_time(15)
    begin = cluster.now
    cluster.node("alpha").guard.inject("ill", "web", 10)
    cluster.pass_time(30)
    records = [one for one in cluster.history.records if getattr(one, "event", "") in ("runs", "ended")]
    assert records
    assert not [one for one in records if one.at > begin]


def test_history_shows_why_the_guard_stopped_a_service(cluster):
    assert cluster.runs("web", "alpha")
    cluster.node("alpha").guard.kill_guard()
    assert cluster.runs("web", "beta", within=2.0)
    (text,) = [row.note for row in cluster.rows(AmfRequest.HISTORY) if row.note.startswith("no longer")]
    assert text == "no longer active: stopped by the guard: the guard has died"


def test_whole_cluster_stops_and_starts_as_the_manual_says(cluster):
    assert cluster.runs("web", "alpha")
    assert cluster.order(Operation.LOCK, "cluster") == "OK"
    assert cluster.runs("web")
    for name in NAMES[:3]:
        cluster.node(name).end("leave")
        cluster.pass_time(10)
        assert cluster.running("web") == []
    cluster.start()
    cluster.pass_time(20)
    assert cluster.running("web") == [], "the services stay stopped until the command"
    assert cluster.order(Operation.UNLOCK, "cluster", at="beta") == "OK"
    assert cluster.runs("web", "alpha")
