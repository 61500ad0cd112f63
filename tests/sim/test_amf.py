"""What users rely on when they write `service web { run = ... }`."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from aisexec.icmap import text
from aisexec.services.evt.engine import Evt
from aisexec.services.votequorum.options import QuorumOptions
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


def test_first_choice_first_and_then_whoever_is_left(cluster):
    assert cluster.runs("web", "alpha")
    assert cluster.running("web", "address") == ["alpha"]
    cluster.node("alpha").end("crash")
    assert cluster.runs("web", "beta")
    cluster.node("alpha").start()
    cluster.settle(cluster.nodes)
    cluster.pass_time(20)
    assert cluster.running("web") == ["beta"], "it does not go back by itself"


def test_a_program_that_dies_is_started_again_at_once(cluster):
    assert cluster.runs("web", "alpha")
    for _ in range(3):
        cluster.node("alpha").programs_held.kill("web")
        assert cluster.running("web") == []
        assert cluster.runs("web", "alpha", within=0.5)


@pytest.mark.parametrize("token", [1.0, 3.0, 10.0])
def test_others_go_on_undisturbed_when_a_node_dies(token):
    """Whenever that is: their leases last until the new ring is there."""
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


def test_a_node_that_leaves_hands_over_at_once(cluster):
    assert cluster.runs("web", "alpha")
    cluster.node("alpha").leave()
    assert cluster.runs("web", "beta", within=0.5)


def starts(cluster, since):
    """Of programs."""
    records = [one for one in cluster.history.records if getattr(one, "event", "") == "runs"]
    return [one.at for one in records if one.at >= since and one.content[0].startswith("safComp=program")]


def test_a_service_that_fails_everywhere_is_tried_again_ever_more_rarely(cluster):
    for node in cluster.nodes.values():
        node.programs_held.trouble("fail", "web", 10_000)
    begin = cluster.now
    cluster.pass_time(1000)
    assert len([at for at in starts(cluster, begin) if at < begin + 2]) < 8
    assert len(starts(cluster, begin + 700)) <= 12
    first, *places = cluster.why("web")
    assert first == "Nobody is active for web."
    assert places[0].startswith("alpha (first choice): it has failed: program ended with status 1; tried")
    assert all(re.search("tried again after 600 s, [0-9]+ (s|min) ago$", place) for place in places)
    cluster.node("beta").programs_held.trouble("fail", "web", 0)
    assert cluster.order(Operation.REPAIRED, "web/beta") == "OK"
    assert cluster.runs("web", "beta")


@pytest.mark.parametrize("seconds", [5, 60])
def test_a_problem_that_passes_leaves_a_service_that_runs(cluster, seconds):
    """As a mount that comes late."""
    for node in cluster.nodes.values():
        node.programs_held.trouble("fail", "web", seconds)
    cluster.pass_time(seconds)
    assert cluster.wait(lambda: cluster.running("web"), seconds)
    cluster.pass_time(60)
    assert len(cluster.running("web")) == 1


def test_moving_leaves_nothing_behind(cluster):
    assert cluster.runs("web", "alpha")
    cluster.pass_time(0.5)
    assert cluster.order(Operation.SI_SWAP, "web", "gamma") == "OK"
    assert cluster.runs("web", "gamma", within=0.5)
    cluster.pass_time(0.5)
    assert cluster.order(Operation.SI_SWAP, "web", "gamma") == "it is there"
    assert cluster.order(Operation.SI_SWAP, "web") == "OK"
    assert cluster.runs("web", "beta", within=0.5)
    assert cluster.order(Operation.SI_SWAP, "web", "delta") == "there is no delta"


def test_locked_nodes_get_no_work_until_they_are_unlocked(cluster):
    assert cluster.runs("web", "alpha")
    assert cluster.order(Operation.LOCK, "alpha") == "OK"
    assert cluster.runs("web", "beta", within=0.5)
    assert cluster.order(Operation.LOCK, "alpha") == "it is locked"
    assert cluster.order(Operation.LOCK, "web") == "OK"
    assert cluster.runs("web", within=0.5)
    assert cluster.why("web")[:2] == ["Nobody is active for web.", "It is locked."]
    assert cluster.order(Operation.UNLOCK, "web") == "OK"
    assert cluster.runs("web", "beta", within=0.5)


def test_restart_counts_for_no_escalation(cluster):
    assert cluster.runs("web", "alpha")
    for _ in range(20):
        assert cluster.order(Operation.RESTART, "web") == "OK"
        cluster.pass_time(0.2)
    assert cluster.running("web") == ["alpha"]


def test_maintenance_moves_nothing_and_goes_on_with_what_runs(cluster):
    assert cluster.runs("web", "alpha")
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.node("alpha").programs_held.kill("web")
    cluster.pass_time(10)
    assert cluster.running("web") == []
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    assert cluster.runs("web", "alpha", within=0.5)


def test_a_move_that_would_wait_for_quorum_is_refused(cluster):
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    cluster.node("alpha").programs_held.trouble("stuck", "web", 100.0)
    assert cluster.order(Operation.SI_SWAP, "web") == "OK"
    cluster.pass_time(1)
    cluster.partition([3], [1, 2])
    cluster.settle([3])
    refusal = "something is under way, and cannot go on without quorum"
    assert cluster.order(Operation.SI_SWAP, "web", at="gamma") == refusal


def test_a_move_that_would_wait_for_the_end_of_maintenance_is_refused(cluster):
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    cluster.node("alpha").programs_held.trouble("stuck", "web", 100.0)
    assert cluster.order(Operation.SI_SWAP, "web") == "OK"
    cluster.pass_time(1)
    assert cluster.order(Operation.SI_SWAP, "web") == "something is under way"
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cluster.pass_time(1)
    assert cluster.order(Operation.SI_SWAP, "web") == "maintenance is on there"


def test_what_operators_have_ordered_outlives_the_cluster(cluster):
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


def test_what_there_is_and_what_has_happened(cluster):
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    places = {
        (row.of.split(",")[0], HaState(row.role)) for row in cluster.rows() if row.entity is Entity.ASSIGNMENT
    }
    assert places == {("safSu=alpha", HaState.ACTIVE), ("safSu=beta", HaState.STANDBY)}
    cluster.node("alpha").programs_held.kill("web")
    cluster.pass_time(1)
    texts = [f"{row.label} on {row.of}: {row.note}" for row in cluster.rows(AmfRequest.HISTORY, "web/alpha")]
    assert texts == [
        "web on alpha: program was killed by signal 9; it is started again",
        "web on alpha: active",
    ]
    (row,) = cluster.what_if("alpha")
    assert (row.label, row.of, row.note, row.after) == ("web", "alpha", "beta", 4200)
    assert [row.note for row in cluster.what_if("beta", "gamma")] == ["nobody: there is no quorum"]


def test_a_changed_file_changes_only_what_has_changed(cluster):
    assert cluster.runs("web", "alpha")
    before = len(cluster.history.records)
    cluster.reload(WEB + "service db {\nrun = db\nnodes = beta\n}\n")
    assert cluster.runs("db", "beta", within=2.0)
    cluster.pass_time(5)
    told = [one for one in cluster.history.records[before:] if getattr(one, "event", "") in ("runs", "ended")]
    assert not [one for one in told if one.content[0].endswith("safApp=web")]
    cluster.reload(WEB.replace("address", "nodes = beta gamma\naddress"))
    assert cluster.runs("web", "beta", within=2.0)
    assert cluster.runs("db", within=2.0)


def test_a_node_with_another_file_runs_nothing_until_it_has_the_same(cluster):
    assert cluster.runs("web", "alpha")
    other = WEB.replace("nginx", "apache")
    cluster.reload(other, "alpha")
    assert cluster.runs("web", "beta")
    assert "alpha (first choice): node alpha has another amf.conf" in cluster.why("web", at="beta")
    cluster.reload(WEB, "alpha")
    cluster.pass_time(10)
    assert cluster.order(Operation.SI_SWAP, "web", "alpha", at="beta") == "OK"
    assert cluster.runs("web", "alpha")


@pytest.mark.more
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


def test_a_node_that_was_switched_off_is_not_waited_for():
    cluster = Failover(WEB, keys={"amf.fence": text("/sbin/fence --off")}).start()
    assert cluster.runs("web", "alpha")
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta", within=2.5)  # the ring's formation alone


def test_changes_are_told_on_an_event_channel():
    cluster, told = Failover(WEB), []
    for node in cluster.nodes.values():
        node.start()
        node.executive.services[Evt.id].announce = lambda *event: told.append(event)
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    assert told == [
        (b"amf", [b"web", b"alpha", b"active"], b"active"),
        (b"amf", [b"web", b"beta", b"standby"], b"standby"),
    ]


def test_without_a_quorum_provider_each_part_goes_on_and_one_keeps_it_when_they_meet():
    cluster = Failover(WEB, quorum=None).start()
    assert cluster.runs("web", "alpha")
    cluster.partition([1], [2, 3])
    assert cluster.runs("web", "alpha", "beta", within=5.0)
    cluster.heal()
    cluster.settle(cluster.nodes)
    assert cluster.runs("web", "beta", within=2.0), "where more nodes are"
    cluster.pass_time(5)
    assert cluster.running("web") == ["beta"]


@pytest.mark.parametrize("takeover", ["no", "yes"])
def test_of_two_nodes_one_takes_over_only_if_it_may(takeover):
    keys = {"amf.two_node_takeover": text(takeover)}
    # corosync.conf gives two nodes wait_for_all, unless it says otherwise.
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
    assert cluster.running("web") == [last], "it does not go back by itself"
    cluster.node(last).leave()
    assert cluster.runs("web", "beta" if last == "alpha" else "alpha", within=2.0), "it has said goodbye"


def test_a_node_that_was_cut_off_earlier_does_not_know_who_is_active_now():
    """Alpha knows of beta, which moves the service to gamma; then all but gamma and alpha forget it."""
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
    told = [one.content[0] for one in cluster.history.records[begin:] if getattr(one, "event", "") == "runs"]
    assert told == [], "nobody else before gamma has ended"
    assert cluster.wait(lambda: len(cluster.running("web")) == 1, 10.0)


def test_a_unit_of_systemd_that_cannot_be_asked_for_is_left_alone():
    """As while systemd is upgraded: `systemctl is-active` has no answer then, and says so by status 1."""
    cluster = Failover("service web {\n unit = nginx.service\n}\n").start()
    cluster.pass_time(15)
    begin = cluster.now
    cluster.node("alpha").programs_held.trouble("ill", "web", 10)
    cluster.pass_time(30)
    records = [one for one in cluster.history.records if getattr(one, "event", "") in ("runs", "ended")]
    assert records
    assert not [one for one in records if one.at > begin]


def test_others_hear_why_programs_of_a_node_were_ended(cluster):
    assert cluster.runs("web", "alpha")
    cluster.node("alpha").programs_held.kill_guard()
    assert cluster.runs("web", "beta", within=2.0)
    (text,) = [row.note for row in cluster.rows(AmfRequest.HISTORY) if row.note.startswith("no longer")]
    assert text == "no longer active: its programs were ended: its guard was killed"
