"""The granting rules of the lock table."""

from __future__ import annotations

from aisexec.services.base.serials import Key
from aisexec.services.data.lck.table import Result
from tests.unit.services.data.lck.support import EX, NO_QUEUE, NOTIFY_HOLDER, ORPHAN, PR, Locks


def test_shared_locks_coexist_and_exclusive_locks_do_not() -> None:
    locks = Locks(1, 2, 3)
    results = [locks.now(1, PR), locks.now(2, PR), locks.now(3, EX)]
    assert results == [Result.GRANTED, Result.GRANTED, Result.WAITS]
    locks = Locks(1, 2, 3)
    results = [locks.now(1, EX), locks.now(2, PR), locks.now(3, EX)]
    assert results == [Result.GRANTED, Result.WAITS, Result.WAITS]


def test_exclusive_waiter_is_served_before_shared_waiters() -> None:
    locks = Locks(1, 2, 3, 4)
    held, _, alone, _ = locks.ask(1, EX), locks.ask(2, PR), locks.ask(3, EX), locks.ask(4, PR)
    assert locks.unlock(held) == [(3, Result.GRANTED)]
    assert locks.unlock(alone) == [(2, Result.GRANTED), (4, Result.GRANTED)]


def test_escalated_request_is_not_overtaken() -> None:
    locks = Locks(1, 2, 3, 4)
    shared, waits = locks.ask(1, PR), locks.ask(2, EX)
    assert locks.now(3, PR) == Result.GRANTED, "it joins those who share"
    locks.table.escalate(waits.key, 5000)
    assert locks.now(4, PR) == Result.WAITS
    assert locks.now(1, PR) == Result.GRANTED, "else it could wait for itself"
    assert locks.unlock(shared) == []


def test_partition_that_keeps_only_its_own_does_not_make_a_shared_lock_exclusive() -> None:
    locks = Locks(1, 2, 3)
    locks.table.present = frozenset({1, 2, 3})
    shared = locks.ask(1, PR)
    locks.table.set_granting(0, allowed=True, own=True)
    assert locks.unlock(shared) == []
    assert locks.now(2, EX, flags=NO_QUEUE) != Result.GRANTED
    assert locks.now(3, PR) == Result.GRANTED


def test_fencing_tokens_increase() -> None:
    locks = Locks(1, 2)
    one = locks.ask(1, EX)
    two = locks.ask(2, EX)
    locks.unlock(one)
    assert two.number > one.number > 0


def test_no_queue_request_fails_instead_of_waiting() -> None:
    locks = Locks(1, 2)
    held = locks.ask(1, EX)
    assert locks.now(2, EX, flags=NO_QUEUE) == Result.NOT_QUEUED
    locks.table.is_granting = False
    assert locks.now(2, EX, flags=NO_QUEUE) == Result.NO_QUORUM
    assert locks.unlock(held) == []
    assert held.key not in locks.table.locks


def test_requests_wait_while_granting_is_suspended() -> None:
    locks = Locks(1, 2)
    locks.table.is_granting = False
    assert [locks.now(1, EX), locks.now(2, EX)] == [Result.WAITS, Result.WAITS]
    locks.table.set_granting(5000, allowed=True)
    assert locks.ends() == [(1, Result.GRANTED)]


def test_deadlock_across_two_resources_is_detected() -> None:
    locks = Locks(1, 2)
    for nodeid in (1, 2):
        locks.open(nodeid, b"other")
    locks.ask(1, EX)
    locks.ask(2, EX, b"other")
    assert locks.now(1, EX, b"other") == Result.WAITS
    assert locks.now(2, EX, thread=2) == Result.WAITS, "another thread of the program can still let go"
    assert locks.now(2, EX) == Result.DEADLOCK


def test_upgrade_deadlocks_and_second_exclusive_is_a_duplicate() -> None:
    locks = Locks(1)
    assert [locks.now(1, PR), locks.now(1, EX)] == [Result.GRANTED, Result.DEADLOCK]
    locks = Locks(1)
    assert [locks.now(1, EX), locks.now(1, EX)] == [Result.GRANTED, Result.DUPLICATE]


def test_close_releases_locks_and_cancels_requests() -> None:
    locks = Locks(1, 2, 3)
    locks.ask(1, EX)
    locks.ask(2, EX)
    locks.ask(1, PR, thread=2)
    locks.ask(3, EX)
    locks.table.take_outcomes()
    locks.table.close(b"r", Key(1, 1), 5000)
    assert locks.ends() == [(1, Result.CLOSED), (1, Result.CLOSED), (2, Result.GRANTED)]
    locks.table.leave(2, 5000)
    assert locks.ends() == [(2, Result.CLOSED), (3, Result.GRANTED)]
    locks.table.leave(3, 5000)
    table = locks.table
    assert (table.resources, table.locks, table.opens, table.waiting, table._waits) == ({}, {}, 0, 0, {})


def test_requests_of_absent_nodes_are_skipped() -> None:
    locks = Locks(1, 2, 3)
    held = locks.ask(1, EX)
    locks.ask(2, EX)
    locks.ask(3, EX)
    locks.table.present = frozenset({1, 3})
    assert locks.unlock(held) == [(3, Result.GRANTED)]


def test_force_release_revokes_only_the_named_process() -> None:
    locks = Locks(1, 2)
    locks.ask(1, EX)
    locks.ask(2, EX)
    locks.table.take_outcomes()
    locks.table.force_release(b"r", 1, 8, 5000)
    assert locks.ends() == []
    locks.table.force_release(b"r", 1, 7, 5000)
    assert locks.ends() == [(1, Result.LOST), (2, Result.GRANTED)]


def test_orphan_lock_blocks_until_purged() -> None:
    locks = Locks(1, 2, 3)
    locks.ask(1, EX, flags=ORPHAN)
    assert locks.now(2, EX) == Result.WAITS
    locks.table.close(b"r", Key(1, 1), 5000)
    assert locks.now(3, PR, flags=ORPHAN) == Result.ORPHANED
    assert locks.now(3, PR, flags=ORPHAN | NO_QUEUE) == Result.NOT_QUEUED
    locks.table.purge(b"r", 5000)
    assert locks.ends() == [(2, Result.GRANTED)]
    for nodeid in (2, 3):
        locks.table.leave(nodeid, 5000)
    assert not locks.table.resources


def test_notified_holder_can_break_a_cycle() -> None:
    locks = Locks(1, 2)
    shared = locks.ask(1, PR, flags=NOTIFY_HOLDER)
    assert locks.now(1, EX) == Result.WAITS_IN_CYCLE
    (wanted,) = locks.table.blocking
    assert wanted.held is shared
    assert locks.unlock(shared) == [(1, Result.GRANTED)]
    locks.table.check_deadlock(wanted.by.key, 5000)
    assert locks.ends() == []


def test_unbroken_cycle_is_reported_as_deadlock() -> None:
    locks = Locks(1, 2)
    locks.ask(1, PR, flags=NOTIFY_HOLDER)
    waits = locks.ask(1, EX)
    locks.table.take_outcomes()
    locks.table.check_deadlock(waits.key, 5000)
    assert locks.ends() == [(1, Result.DEADLOCK)]
