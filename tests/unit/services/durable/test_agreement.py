"""The replicated state machine of durable state, driven by hand-written statuses."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.services.durable.agreement import Agreement
from aisexec.services.durable.messages import DiskProgress, Status
from aisexec.services.durable.view_change import ReplicaStatus, View, ViewNumber, VoterSet

THREE = VoterSet(((1, 1), (2, 1), (3, 1)), 3, 2)
TWO = VoterSet(((1, 1), (2, 1)), 2, 2)
STATUS = Status(voters=THREE, time=5, quorate=True, wanted=True)


def agreement(
    statuses: dict[int, Status], present: Iterable[int] = (), unconfigured: Iterable[int] = ()
) -> Agreement:
    there = frozenset(present) or frozenset(statuses)
    one = Agreement(1, there, statuses, 0, lambda view, resumes: None, frozenset(unconfigured))
    one.evaluate()
    return one


def save(one: Agreement, *nodes: int) -> None:
    """Report that the given nodes have all changes on disk."""
    view = one.view
    assert view is not None
    for nodeid in nodes:
        one.on_saved(nodeid, DiskProgress(view.number, one.position, complete=True))


def committed_ring() -> Agreement:
    """Return the agreement of three nodes that have committed a view."""
    one = agreement(dict.fromkeys((1, 2, 3), STATUS))
    save(one, 1, 2, 3)
    save(one, 1, 2, 3)
    assert one.view_committed
    return one


def test_change_is_committed_by_a_majority_of_disks() -> None:
    one = committed_ring()
    one.position += 1
    save(one, 1)
    assert one.stored == one.position - 1
    save(one, 2)
    assert one.stored == one.position


def test_member_without_the_service_blocks_any_view() -> None:
    one = agreement(dict.fromkeys((1, 2), STATUS), present=(1, 2, 3), unconfigured=(3,))
    assert one.view is None
    assert not one.waits


def test_forced_resume_drops_the_absent_nodes() -> None:
    view = View(ViewNumber(1, 1), frozenset({1, 2, 3}), frozenset(), (THREE,))
    behind = STATUS._replace(replica=ReplicaStatus(view, complete=False, position=7))
    one = agreement({1: behind, 2: behind})
    assert (one.waits, one.awaited) == (True, frozenset({3}))
    one.on_status(1, behind._replace(forced=True))
    assert one.view is not None
    assert 3 not in one.view.members | one.view.previous


def test_old_voter_set_is_dropped_once_all_nodes_have_reloaded() -> None:
    one = committed_ring()
    for nodeid in one.statuses:
        one.on_status(nodeid, STATUS._replace(voters=TWO))
        save(one, 1, 2, 3)
    assert one.view is not None
    assert one.view.voter_sets == (TWO,)
