"""Tests the log line about a membership change: which nodes, why, and how long it took."""

from __future__ import annotations

from aisexec.totem.limits import PROCESSOR_COUNT_MAX
from aisexec.totem.membership_report import MembershipReport, Trigger
from tests.harness.shared.unit.totem import RING, running


def reform(report: MembershipReport, members: tuple[int, ...], left: tuple[int, ...], at: float) -> str:
    """Complete a change in 30 ms and return its log line."""
    report.on_commit(at)
    report.on_installed(members, left, at + 0.02)
    return report.finish(RING, at + 0.03).text


def test_crashed_node_is_reported_with_the_outage_time() -> None:
    report = running(1, 2, 3)
    report.on_ring_lost(Trigger.TOKEN_LOST, 20.0, 0.5, 21.0)
    report.on_consensus_timeout([3], frozenset(), 1.2)
    assert reform(report, (1, 2), (3,), 22.2) == (
        "Membership change complete: ring 1.5c of nodes 1 2;"
        " left: 3 (no response within 1.20 s: crashed, stopped or unreachable);"
        " 2.230 s without service since the token was lost"
        " (token missing 1.000 s, agreement 1.200 s, new ring 0.020 s, services 0.010 s)"
    )


def test_clean_leave_and_return_are_reported() -> None:
    report = running(1, 2, 3)
    report.on_disturbance(3, leaves=True)
    report.on_leave(3)
    report.on_ring_lost(Trigger.JOIN, 20.0, 0.5, 20.1)
    text = reform(report, (1, 2), (3,), 20.1)
    assert "left: 3 (left cleanly);" in text
    assert "0.030 s without service since node 3 announced that it is leaving" in text
    report.on_disturbance(3)
    report.on_ring_lost(Trigger.JOIN, 32.0, 0.5, 32.6)
    text = reform(report, (1, 2, 3), (), 32.63)
    assert "joined: 3 (back after 12.53 s);" in text
    assert "since node 3 asked for a new ring" in text


def test_most_certain_reason_is_reported() -> None:
    report = running(1, 2, 3, 4, 5)
    report.on_kill_request(2, "node 1")
    report.on_ring_lost(Trigger.TOKEN_LOST, 20.0, 0.5, 21.0)
    report.on_reported_failed(1, [2, 3])
    report.on_consensus_timeout([2, 3, 4], {4}, 1.0)
    report.on_marked_us_failed(5)
    text = reform(report, (1,), (2, 3, 4, 5), 22.0)
    assert "2 (killed by order of node 1)" in text
    assert "3 (no response within 1.00 s: crashed, stopped or unreachable)" in text
    assert "4 (reachable, but no consensus within 1.00 s: partial connectivity)" in text
    assert "5 (it declared this node failed: network partition or one-way link)" in text


def test_nodes_that_are_lost_together_hint_at_a_partition() -> None:
    report = running(1, 2, 3, 4)
    report.on_ring_lost(Trigger.TOKEN_LOST, 20.0, 0.5, 21.0)
    report.on_consensus_timeout([3, 4], (), 1.0)
    assert "unreachable), at once: the network may be partitioned;" in reform(report, (1, 2), (3, 4), 22.0)
    report = running(1, 2, 3)
    report.on_ring_lost(Trigger.TOKEN_LOST, 20.0, 0.5, 21.0)
    report.on_consensus_timeout([2, 3], (), 1.0)
    assert "all at once: this node may be isolated;" in reform(report, (1,), (2, 3), 22.0)
    report = running(1, 2, 3)
    for nodeid in (2, 3):
        report.on_leave(nodeid)
    report.on_ring_lost(Trigger.JOIN, 20.0, 0.5, 20.0)
    assert "at once" not in reform(report, (1,), (2, 3), 20.0)


def test_ring_lost_before_synchronisation_belongs_to_the_same_change() -> None:
    report = running(1, 2, 3)
    report.on_ring_lost(Trigger.TOKEN_LOST, 20.0, 0.5, 21.0)
    report.on_consensus_timeout([2, 3], (), 1.0)
    report.on_attempt_failed()
    report.on_commit(22.0)
    report.on_installed((1,), (2, 3), 22.01)
    report.on_disturbance(2)
    report.on_ring_lost(Trigger.FOREIGN, 22.02, 0.5, 22.02)
    text = reform(report, (1, 2), (), 22.05)
    assert "left: 3 (no response" in text
    assert "left and rejoined: 2;" in text
    assert "2.080 s without service since the token was lost" in text
    assert text.endswith(", 1 attempt failed")


def test_outage_counts_from_the_last_token_when_another_node_detects_the_loss() -> None:
    report = running(1, 2, 3)
    report.on_disturbance(1)
    report.on_ring_lost(Trigger.JOIN, 20.0, 0.5, 21.0)
    report.on_reported_failed(1, [3])
    text = reform(report, (1, 2), (3,), 22.0)
    assert "left: 3 (no response, detected by node 1);" in text
    assert "2.030 s without service since node 1 asked for a new ring (token missing 1.000 s" in text


def test_own_process_pause_is_reported() -> None:
    report = running(1, 2)
    report.on_pause(1.5)
    report.on_pause(0.9)
    report.on_ring_lost(Trigger.TOKEN_LOST, 20.0, 0.5, 21.5)
    assert reform(report, (1, 2), (), 21.5).endswith("; this process had not been scheduled for 1.500 s")
    report.on_ring_lost(Trigger.TOKEN_LOST, 30.0, 0.5, 31.0)
    assert "scheduled" not in reform(report, (1, 2), (), 31.0)


def test_forced_ring_with_unchanged_members_is_reported() -> None:
    report = running(1, 2)
    report.on_forced(Trigger.FORCED)
    report.on_ring_lost(Trigger.TOKEN_LOST, 20.0, 0.5, 20.0)
    text = reform(report, (1, 2), (), 20.0)
    assert "; members unchanged; 0.030 s without service since an operator asked for a new ring" in text


def test_memory_is_bounded() -> None:
    report = running(1)
    for nodeid in range(2, 5 * PROCESSOR_COUNT_MAX):
        report.on_leave(nodeid)
        report.on_reported_failed(1, [nodeid])
    assert len(report._departures) <= PROCESSOR_COUNT_MAX
    for nodeid in range(2, 3 * PROCESSOR_COUNT_MAX):
        report.on_ring_lost(Trigger.JOIN, 20.0, 0.5, 20.0)
        reform(report, (1, nodeid), (), 20.0)
    assert len(report._gone) <= PROCESSOR_COUNT_MAX
