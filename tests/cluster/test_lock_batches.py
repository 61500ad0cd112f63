"""Threads and tasks that overlap share their lock requests, and each keeps its own result and guarantees."""

import asyncio
import errno
import gc
import math
import os
import signal
import time

import pytest

import libais
from aisexec_ipc import deadline
from aisexec_ipc._collector import is_interrupting
from aisexec_ipc.connection import IpcError
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.lck import LckRequest
from aisexec_tools.testing import dev_node
from libais import lck
from libais.errors import BadHandleError, InvalidParamError, NoResourcesError, TryAgainError
from libais.lck import _batcher
from libais.limits import IDLE_LOCK_NAMES_MAX
from tests.harness.shared.cluster.lock_crowds import KINDS, TIMEOUT, Tap, assert_all_granted, new_names, run
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")


@pytest.fixture(scope="module")
def node():
    with dev_node() as running, running.selected():
        yield running


@pytest.fixture
def competitor(node):
    with lck.Handle(retry_for=TIMEOUT) as handle:
        yield handle


@pytest.fixture
def handle(node, monkeypatch):
    """A handle whose callers always count as overlapping."""
    monkeypatch.setattr(_batcher, "CROWD_TIME", math.inf)
    with lck.Handle(retry_for=TIMEOUT) as handle:
        handle._batcher._crowded_until = math.inf
        yield handle


@pytest.mark.parametrize("kind", KINDS)
def test_overlapping_callers_share_requests_and_close_their_old_names(node, kind):
    with lck.Handle(retry_for=TIMEOUT) as handle:
        tap = Tap(handle._connection)
        assert_all_granted(run(kind, handle, new_names(kind, 600)))
        assert tap.count(LckRequest.BATCH)
        assert len(tap.ids) < 2 * 600
        assert not tap.count(LckRequest.RESOURCE_OPEN)
        handle.exclusive("one more").release()
        assert handle._idle._count <= IDLE_LOCK_NAMES_MAX


def test_lone_caller_needs_two_calls_for_a_new_name_and_no_thread(node):
    with lck.Handle(retry_for=TIMEOUT) as handle:
        tap = Tap(handle._connection)
        for name, timeout in new_names("lone", 2 * IDLE_LOCK_NAMES_MAX):
            handle.exclusive(name, timeout).release()
        assert tap.count(LckRequest.LOCK) == tap.count(LckRequest.UNLOCK) == 2 * IDLE_LOCK_NAMES_MAX
        assert not tap.count(LckRequest.RESOURCE_OPEN, LckRequest.RESOURCE_CLOSE)
        assert not handle._batcher._threads


@pytest.mark.parametrize("kind", KINDS)
def test_lock_is_free_for_another_program_once_its_release_has_returned(handle, competitor, kind):
    Tap(handle._connection, lambda _: time.sleep(0.002))  # the competitor would overtake an unsent release
    assert_all_granted(
        run(kind, handle, new_names("freed", 100), lambda name: competitor.exclusive(name, 0).release())
    )


@pytest.mark.parametrize("kind", KINDS)
def test_each_caller_has_its_own_timeout_and_error(handle, competitor, kind):
    with competitor.exclusive("taken"):
        requests = [("taken", 0.2), ("", TIMEOUT), ("x" * 257, TIMEOUT), ("x" * 256, TIMEOUT)]
        results = run(kind, handle, requests)
    assert list(map(type, results)) == [lck.LockedError, InvalidParamError, InvalidParamError, int]
    assert not handle._locks


def test_longest_names_fit_into_a_batch(handle):
    tap = Tap(handle._connection)
    for turn in "ab":
        assert_all_granted(run("tasks", handle, new_names(turn * 252, 500)))
    assert not tap.count(LckRequest.LOCK_ASYNC)


def test_request_in_a_batch_finds_its_deadlock(handle):
    with handle.exclusive("mine"), pytest.raises(lck.DeadlockError):
        handle.exclusive("mine")


def test_limit_of_open_names_refuses_only_the_requests_beyond_it(handle):
    async def main():
        requests = (handle.aexclusive(*request) for request in new_names("limit", 1030))
        return await asyncio.gather(*requests, return_exceptions=True)

    refused = [one for one in asyncio.run(main()) if not isinstance(one, lck.Lock)]
    assert [type(one) for one in refused] == [NoResourcesError] * 6
    assert "lck.opens" in str(refused[0])


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("refusal", ["full ring", CsError.TRY_AGAIN, CsError.ACCESS], ids=str)
def test_callers_of_a_refused_batch_make_their_requests_alone(handle, competitor, kind, refusal):
    def refuse(request):
        if request == LckRequest.BATCH and refusal == "full ring":
            raise IpcError(errno.EAGAIN, "the ring is full")
        return pack_response(0, refusal) if request == LckRequest.BATCH else None

    Tap(handle._connection, refuse)
    assert_all_granted(run(kind, handle, new_names("refused", 20)))
    wait_until(lambda: not list(competitor.taken()), TIMEOUT, "no lock is left")


@pytest.mark.parametrize("kind", KINDS)
def test_name_of_a_refused_request_can_be_locked_later(handle, kind):
    def refuse(request):
        # A task withdraws its refused request, and repeats that unlock before any other task's request.
        return pack_response(0, CsError.TRY_AGAIN) if is_busy and request != LckRequest.UNLOCK else None

    handle.retry_for, is_busy = 0.0, True
    Tap(handle._connection, refuse)
    assert [type(one) for one in run(kind, handle, new_names("busy", 2))] == [TryAgainError] * 2
    is_busy = False
    handle.exclusive("busy 0", 0).release()  # alone
    assert_all_granted(run(kind, handle, new_names("busy", 2)))


@pytest.mark.parametrize("kind", KINDS)
def test_unlock_of_a_withdrawn_request_does_not_overtake_its_batch(handle, competitor, kind):
    def delay(request):
        if request == LckRequest.BATCH and tap.count(LckRequest.BATCH) == 1:
            wait_until(lambda: not handle._waiters.outcomes, TIMEOUT, "the caller gives up")
            time.sleep(0.05)  # an unlock that did not wait would be sent now

    async def main():
        await handle.aexclusive("withdrawn")

    tap = Tap(handle._connection, delay)
    with pytest.raises(TimeoutError), libais.timeout(0.2):
        asyncio.run(main()) if kind == "tasks" else handle.exclusive("withdrawn")
    wait_until(lambda: not handle._batcher._unanswered, TIMEOUT, "the answer to the batch")
    competitor.exclusive("withdrawn", TIMEOUT / 2).release()


def test_tasks_time_out_and_leave_no_lock_while_the_daemon_hangs(handle, competitor):
    os.kill(handle.executive_pid, signal.SIGSTOP)
    try:
        results = run("tasks", handle, [(name, 0.1) for name, _ in new_names("hung", 200)])
    finally:
        os.kill(handle.executive_pid, signal.SIGCONT)
    assert {type(one) for one in results} == {lck.LockedError}
    assert_all_granted(run("tasks", competitor, new_names("hung", 200)))


def test_withdrawal_of_a_task_outlasts_its_deadline(handle, competitor):
    def note_deadline(request):
        if request == LckRequest.UNLOCK:
            deadlines.append(deadline.current.get())

    async def main():
        await handle.aexclusive("outlasts")

    deadlines = []
    Tap(handle._connection, note_deadline)
    with competitor.exclusive("outlasts"), pytest.raises(TimeoutError), libais.timeout(1.0):
        asyncio.run(main())
    wait_until(lambda: deadlines, TIMEOUT, "the unlock")
    assert deadlines == [None]


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_child_neither_waits_for_a_batch_nor_releases_a_lock(handle, competitor):
    with handle.exclusive("parent") as lock:
        if (child := os.fork()) == 0:
            try:
                lock.release()
                handle.exclusive("child")
            except BadHandleError:
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0
        with pytest.raises(lck.LockedError):
            competitor.exclusive("parent", 0)


def test_finalizer_in_the_thread_of_the_batches_releases_a_lock(handle, competitor):
    interrupting = []

    class Holder:
        def __del__(self):
            interrupting.append(is_interrupting())
            self.lock.release()

    holders = [Holder()]
    holders[0].lock, holders[0].cycle = handle.exclusive("collected"), holders[0]

    def collect(request):
        if request == LckRequest.BATCH and holders:
            holders.clear()
            gc.collect()

    Tap(handle._connection, collect)
    handle.exclusive("other").release()
    competitor.exclusive("collected", TIMEOUT / 2).release()
    assert interrupting == [True]
