"""The check of a change against its caller's locks."""

from __future__ import annotations

import asyncio
import contextlib
import gc

import pytest

from aisexec_ipc.waiting import default_waiter
from libais._common import send_check
from libais._common.changes import arun_change, run_change, with_callers_locks
from libais._common.held_locks import held_locks, locks_in
from libais._common.owners import current_owner
from libais.errors import LockLostError, NotExistError, error_class
from libais.lck import Lock, Mode
from tests.harness.function_calls import function_calls


class Handle:
    """A lock handle whose daemon has no news."""

    is_in_doubt = False

    def __init__(self):
        self._lease = self
        self.locks = []

    def _poll_losses(self):
        return False

    _poll_lost = _poll_losses

    def acquire(self):
        lock = Lock(self, len(self.locks), 0, b"%d" % len(self.locks), Mode.EXCLUSIVE, 1)
        lock._owner = current_owner(default_waiter())
        self.locks.append(lock)
        held_locks.add(lock, default_waiter())
        return lock


def send():
    send_check.current.get().before_send()


def test_change_runs_no_code_for_each_lock():
    handle, counts = Handle(), []
    for more in (1, 1000):
        for _ in range(more):
            handle.acquire()
        with function_calls("libais") as calls:
            run_change("put", send)
        counts.append(calls.total())
    assert counts[0] == counts[1]
    assert held_locks.of_caller()[0] is held_locks.of_caller()[0]


def test_task_checks_an_inherited_lock_once_in_nested_calls():
    @with_callers_locks
    async def put():
        await with_callers_locks(arun_change)("put", lambda: asyncio.sleep(0))

    async def task():
        with function_calls("libais") as calls:
            await put()
        return calls["libais._common.held_locks.Holding.has_lost"]

    async def main():
        lock = Handle().acquire()
        held_locks.enter(lock)
        assert await asyncio.create_task(task()) == 1
        lock._set_lost()
        with pytest.raises(LockLostError):
            await asyncio.create_task(task())
        held_locks.remove(lock)

    asyncio.run(main())


def test_change_is_stopped_by_the_locks_with_which_it_began():
    handle = Handle()
    handle.acquire()
    first = handle.acquire()

    def lose_and_release(lock):
        lock._set_lost()
        held_locks.remove(lock)
        send()

    run_change("put", lambda: lose_and_release(handle.acquire()))
    with pytest.raises(LockLostError, match="lock '1' is lost"):
        run_change("put", lambda: lose_and_release(first))
    run_change("put", send)


def test_change_is_stopped_by_a_lock_that_was_acquired_after_an_earlier_change():
    handle = Handle()
    handle.acquire()
    run_change("put", send)
    handle.acquire()._set_lost()
    with pytest.raises(LockLostError, match="lock '1' is lost"):
        run_change("put", send)


def test_handler_for_a_missing_object_does_not_hide_a_lost_lock():
    lock = Handle().acquire()
    lock._set_lost()
    with pytest.raises(LockLostError), contextlib.suppress(NotExistError):
        run_change("unlink", send)
    held_locks.remove(lock)
    assert error_class(LockLostError.code) is NotExistError


def test_locks_of_one_handle_do_not_keep_another_alive():
    kept = Handle().acquire()
    dropped = Handle().acquire()
    assert list(locks_in(held_locks.of_caller())) == [kept, dropped]
    del dropped
    gc.collect()
    assert list(locks_in(held_locks.of_caller())) == [kept]
