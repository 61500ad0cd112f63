"""Locks that no absent node can hold are granted without waiting for its release."""

from __future__ import annotations

import pytest

from aisexec.services.data.lck import doubts, reports
from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.lck.grants import grants
from tests.harness.shared.sim.records import answer
from tests.sim import doubt_plans
from tests.sim.mutation_plans import small_plan

HEAD = """
seed 1
nodes {nodes}
network latency=0.001 spread=0
timeouts token=0.4 consensus=0.48 token_retransmit=0.095 hold=0.066 lease=4.0
quorum provider=1 {quorum}
heal 9
"""
NEW_RING = 3.0
"""A node that is lost at 2 s has left the ring by this time. It is released after 7 s."""


def client(pid, name, at=1):
    return f"{at} use {pid % 10} {pid} lck\n{at} lck.open {pid % 10} {pid} {name}\n"


def plan(steps, nodes="1 2 3", quorum=""):
    starts = "".join(f"0 start {node}\n" for node in nodes.split())
    return parse(HEAD.format(nodes=nodes, quorum=quorum) + starts + steps)


def granted(result):
    """Return each client's last grant."""
    assert not result.failed, result.what
    return {one.connected.pid: grant for one in programs(result.history, "lck") for grant in grants(one)}


@pytest.mark.parametrize("mode", ["exclusive", "shared"])
@pytest.mark.parametrize("at", [2.0001, 2.6, 3.5], ids=["old ring", "between rings", "new ring"])
def test_free_lock_is_granted_in_the_new_ring(mode, at):
    steps = client(11, "one") + client(13, "one") + f"2 crash 3\n{at} lck.lock 1 11 {mode} 20\n"
    assert granted(run(plan(steps)))[11].since < max(NEW_RING, at) + 0.05


def test_no_wait_request_gets_a_free_lock_at_its_first_attempt():
    result = run(plan(client(11, "one") + "2 crash 3\n3.5 lck.try 1 11 exclusive\n"))
    assert answer(result.history, 11, "lck.lock").error == CsError.OK
    assert 11 in granted(result)


def test_lock_that_the_lost_node_has_released_is_free():
    steps = client(11, "one") + client(13, "one") + "1.5 lck.lock 3 13 exclusive 1\n1.8 lck.unlock 3 13\n"
    found = granted(run(plan(steps + "2 crash 3\n2.5 lck.lock 1 11 exclusive 20\n")))
    assert found[11].since < NEW_RING
    assert found[13].number < found[11].number


@pytest.mark.parametrize("mode", ["exclusive", "shared"])
def test_lock_of_the_lost_node_waits_for_its_release(mode):
    steps = client(11, "one") + client(13, "one") + f"1.5 lck.lock 3 13 {mode} 1\n"
    assert granted(run(plan(steps + "2 crash 3\n2.5 lck.lock 1 11 exclusive 20\n")))[11].since > 6


def test_release_that_was_not_sent_hands_the_lock_on_although_the_lost_node_waited():
    steps = client(11, "one") + client(12, "one") + client(13, "one")
    steps += "1.5 lck.lock 2 12 exclusive 1\n1.6 lck.lock 3 13 exclusive 20\n1.7 lck.lock 1 11 exclusive 20\n"
    assert granted(run(plan(steps + "2 crash 3\n2.3 lck.unlock 2 12\n")))[11].since < NEW_RING


def test_second_loss_keeps_free_locks_free():
    steps = client(11, "one") + "2 crash 5\n3.5 crash 4\n4.6 lck.lock 1 11 exclusive 20\n"
    assert granted(run(plan(steps, "1 2 3 4 5")))[11].since < 4.7


def test_node_that_has_restarted_since_the_loss_waits():
    steps = "2 crash 3\n3.2 restart 1 0.05\n" + client(11, "one", at=4) + "4.1 lck.lock 1 11 exclusive 20\n"
    assert granted(run(plan(steps)))[11].since > 6


def test_two_node_waits_for_proof():
    steps = client(11, "one") + "2 crash 2\n3.5 lck.lock 1 11 exclusive 4\n"
    assert not granted(run(plan(steps, "1 2", "two_node=1")))


def test_node_reports_a_limited_number_of_free_locks(monkeypatch):
    monkeypatch.setattr(reports, "LCK_REPORTED_MAX", 2)
    steps = "".join(client(pid, f"name{pid}") for pid in (11, 21, 31)) + "2 crash 3\n"
    steps += "".join(f"{3.5 + pid / 1000} lck.lock 1 {pid} exclusive 20\n" for pid in (11, 21, 31))
    found = granted(run(plan(steps)))
    assert [found[pid].since < 4 for pid in (11, 21, 31)] == [True, True, False]


@pytest.mark.parametrize(("limit", "is_free"), [(2, True), (1, False)])
def test_too_many_doubts_make_all_locks_wait(monkeypatch, limit, is_free):
    monkeypatch.setattr(doubts, "LCK_DOUBTS_MAX", limit)
    steps = client(11, "free") + client(13, "one") + client(23, "two")
    steps += "1.5 lck.lock 3 13 exclusive 1\n1.5 lck.lock 3 23 exclusive 1\n"
    found = granted(run(plan(steps + "2 crash 3\n2.5 lck.lock 1 11 exclusive 20\n")))
    assert (found[11].since < NEW_RING) == is_free


@pytest.mark.tier("all")
@pytest.mark.parametrize("fault", doubt_plans.STEPS)
def test_lock_has_one_holder_whenever_the_node_is_cut_off(fault):
    for cut in doubt_plans.CUTS:
        result = run(doubt_plans.plan(fault, cut))
        assert not result.failed, (cut, result.what)


OVERTAKEN = (
    client(11, "one")
    + client(12, "one")
    + client(22, "one")
    + client(23, "two")
    + client(33, "three")
    + """
keys lck.fair_ms=5000
1.5 lck.lock 2 12 exclusive 1
1.55 lck.lock 1 11 shared 20
1.6 lck.lock 3 33 exclusive 1
2 lck.lock 3 23 exclusive 1
2.0015 lck.unlock 2 12
2.0025 partition 1,2/3 1.5
2.1 lck.lock 2 22 exclusive 20
"""
)
"""Only node 3's table grants the shared request. The others grant a later, exclusive one first."""


@pytest.mark.tier("ci")
def test_request_that_only_a_lost_table_has_granted_survives_the_merge():
    found = granted(run(plan(OVERTAKEN + "4.2 lck.unlock 2 22\n")))
    assert found[22].since < NEW_RING < found[11].since < 5
    assert found[22].number < found[11].number


@pytest.mark.tier("ci")
def test_lock_that_a_merge_has_dropped_waits_for_a_holder_that_missed_the_merge():
    found = granted(run(small_plan("lck-doubt-dropped")))
    assert found[12].since < 4 < 8 < found[13].since


@pytest.mark.tier("all")
def test_free_lock_waits_if_only_the_lost_node_has_delivered_the_last_claim():
    """That node's table then wins the merge, which would revoke the lock."""
    steps = "2 restart 2 0.05\n" + client(12, "one", at=3.3) + "3.5 lck.hold 2 12 1000\n"
    cuts = [2.3355 + step / 1000 for step in range(5)]
    found = [granted(run(plan(f"{steps}{cut:.4f} partition 1/2,3 1.7\n")))[12] for cut in cuts]
    assert all(grant.until > 9 for grant in found)
    assert found[2].since > 4 > found[4].since
