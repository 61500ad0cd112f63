"""Threads and greenlets that write to one dictionary share requests, and otherwise behave as if alone."""

from __future__ import annotations

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest

import libais
from aisexec_tools.testing import dev_node
from libais import ckpt, lck
from libais._common.call_thread import CallThread
from libais.errors import InvalidParamError, TimedOutError, TryAgainError
from tests.harness.shared.finalizers import MODES, run_script
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0
THREADS = 8
WRITTEN = {f"key{number}": b"%d" % number for number in range(THREADS)}


@pytest.fixture(scope="module")
def node():
    with dev_node() as node, node.selected():
        yield node


@pytest.fixture
def cluster(node):
    with libais.connect(timeout=TIMEOUT, on_lost=lambda loss: None) as cluster:
        yield cluster


@pytest.fixture
def settings(cluster, request):
    return cluster.settings(request.node.name)


@contextlib.contextmanager
def queued(settings, *others):
    """Yield the futures of some calls and of writers of WRITTEN.  They stay queued until the block ends."""
    thread, has_ended = settings._link.call_thread, threading.Event()
    thread._sharers.add("another thread")
    with ThreadPoolExecutor(THREADS + len(others)) as pool:
        try:
            thread.submit(lambda: has_ended.wait(TIMEOUT))
            wait_until(lambda: not thread._queued, TIMEOUT, "the thread to be busy")
            futures = [pool.submit(call) for call in others]
            futures += [pool.submit(settings.__setitem__, *item) for item in WRITTEN.items()]
            wait_until(lambda: len(thread._queued) == len(futures), TIMEOUT, "the calls to be queued")
            yield futures
        finally:
            has_ended.set()


@contextlib.contextmanager
def requests(*failures):
    """Yield a mock that sees the requests.  The first ones call `failures` instead of being sent."""
    send, left = ckpt.Handle._request_once, list(failures)

    def request(*arguments):
        return left.pop(0)() if left else send(*arguments)

    with mock.patch.object(ckpt.Handle, "_request_once", autospec=True, side_effect=request) as sent:
        yield sent


def errors_of(futures):
    return [future.exception() for future in futures]


def test_threads_share_a_request(settings):
    with requests() as sent, queued(settings) as writers:
        pass
    assert errors_of(writers) == [None] * THREADS
    assert sent.call_count == 1
    assert dict(settings.items()) == WRITTEN


def test_lone_writer_needs_no_thread(settings):
    settings["key"] = b"value"
    assert settings._link.call_thread._gate is None


def test_each_thread_gets_its_own_error(settings):
    with queued(settings, lambda: settings.__setitem__("x" * 300, b"")) as writers:
        pass
    refused, *others = errors_of(writers)
    assert isinstance(refused, InvalidParamError)
    assert "the key has 300 bytes" in str(refused)
    assert others == [None] * THREADS
    assert dict(settings.items()) == WRITTEN


def test_thread_times_out_alone_and_its_write_is_withdrawn(settings):
    def write():
        with libais.timeout(0.1):
            settings["overdue"] = b""

    with queued(settings, write) as (overdue, *others):
        assert isinstance(overdue.exception(TIMEOUT), TimeoutError)
    assert errors_of(others) == [None] * THREADS
    assert dict(settings.items()) == WRITTEN


def test_thread_leaves_a_request_that_has_been_sent_at_its_own_timeout(settings):
    def write():
        with libais.timeout(2):
            settings["overdue"] = b""

    def refuse_late():
        assert isinstance(overdue.exception(TIMEOUT), TimeoutError)
        raise TryAgainError("busy")

    with requests(refuse_late), queued(settings, write) as (overdue, *others):
        pass
    assert errors_of(others) == [None] * THREADS
    assert dict(settings.items()) == WRITTEN


def test_lock_that_is_lost_in_the_queue_stops_only_its_holder(cluster, settings):
    locks = []

    def write():
        with cluster.lock("guard") as lock:
            locks.append(lock)
            settings["stale"] = b""

    with queued(settings, write) as (holder, *others), lck.Handle() as operator:
        (taken,) = operator.taken()
        operator.free(taken.name, taken.node, taken.pid)
        wait_until(lambda: locks[0]._lock._lost, TIMEOUT, "the loss of the lock")
    assert isinstance(holder.exception(), libais.LockLostError)
    assert errors_of(others) == [None] * THREADS
    assert dict(settings.items()) == WRITTEN


def test_threads_retry_after_try_again(settings):
    busy = mock.Mock(side_effect=TryAgainError("busy"))
    with requests(*[busy] * 3 * THREADS), queued(settings) as writers:
        pass
    assert errors_of(writers) == [None] * THREADS
    assert dict(settings.items()) == WRITTEN


def test_request_with_an_unknown_outcome_is_not_repeated(settings):
    with requests(mock.Mock(side_effect=TimedOutError("overdue"))) as sent, queued(settings) as writers:
        pass
    assert [isinstance(error, TimeoutError) for error in errors_of(writers)] == [True] * THREADS
    assert sent.call_count == 1


def test_queued_threads_survive_a_restart_of_the_daemon(node, settings):
    with queued(settings) as writers:
        node.restart()
    assert errors_of(writers) == [None] * THREADS
    assert dict(settings.items()) == WRITTEN


@pytest.mark.parametrize("obstacle", ["no thread can start", "callback in the thread"])
def test_writer_does_not_wait_for_a_thread_that_cannot_serve_it(settings, obstacle):
    thread = settings._link.call_thread
    thread._sharers.add("another")
    if obstacle == "no thread can start":
        with mock.patch(f"{CallThread.__module__}.start_thread", side_effect=RuntimeError):
            settings["key"] = b"value"
    else:
        thread.submit(lambda: settings.__setitem__("key", b"value")).result(TIMEOUT)
    assert settings["key"] == b"value"


@pytest.mark.parametrize("mode", MODES)
def test_forked_child_leaves_the_queued_writes_to_its_parent(node, mode):
    script = f"""
        settings = cluster.settings("fork {mode}")

        def start_writers(prefix):
            writers = [threading.Thread(target=settings.__setitem__, args=(prefix + n, b"")) for n in "1234"]
            for writer in writers:
                writer.start()
            return writers

        with settings._link._handle._turn:
            writers = start_writers("parent")
            wait_until(lambda: len(settings._link.call_thread._sharers) == 4, "the writers")
            if gevent := sys.modules.get("gevent"):  # it misses a child that exits before fork() returns
                gevent.get_hub().loop.install_sigchld()
            child = os.fork()
            if child == 0:
                for writer in start_writers("child"):
                    writer.join()
                time.sleep(0.3)  # copied greenlets would write meanwhile
                os._exit(sorted(settings) != [f"child{{n}}" for n in "1234"])
            assert os.waitpid(child, 0)[1] == 0
        for writer in writers:
            writer.join()
        assert len(settings) == 8
    """
    run_script(node, mode, script, "-W", "ignore::DeprecationWarning")


@pytest.mark.parametrize("mode", MODES)
def test_finalizer_writes_at_the_exit_although_other_writers_have_stopped(node, cluster, mode):
    script = f"""
        settings = cluster.settings("exit {mode}")
        settings._link.call_thread._sharers.add("a daemon thread")
        settings["first"] = b""

        class Last:
            def __del__(self, settings=settings):
                settings["last"] = b""

        last = Last()
    """
    run_script(node, mode, script)
    assert sorted(cluster.settings(f"exit {mode}")) == ["first", "last"]
