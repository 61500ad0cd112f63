"""A lock call that is interrupted or fails at any of its waits leaves no lock and no request behind."""

import asyncio
import contextlib
import errno
import itertools
import threading
import types

import pytest

import libais
from aisexec_ipc import deadline
from aisexec_ipc.connection import IpcError
from aisexec_tools.testing import dev_node
from libais import lck, msg
from libais.errors import CsException

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0


@pytest.fixture(scope="module")
def node():
    with dev_node() as running, running.selected():
        yield running


@pytest.fixture
def cluster(node):
    with libais.connect(timeout=TIMEOUT) as connection:
        yield connection


@pytest.fixture
def competitor(node):
    with lck.Handle(retry_for=TIMEOUT) as handle:
        yield handle


def assert_free(competitor, name):
    """The competitor's request is queued behind anything that was left."""
    competitor.exclusive(name, TIMEOUT / 2).release()


@pytest.mark.parametrize("call", ["lock", "leader"])
def test_thread_is_interrupted_at_each_wait(cluster, competitor, monkeypatch, call):
    """Each wait checks the deadline first.  A signal or `gevent.Timeout` raises its exception there, too."""
    waiting, thread = cluster._session.locks.current()._waiting, threading.current_thread()
    check, wait = deadline.Deadline.check, waiting.call

    def check_or_interrupt(self):
        if threading.current_thread() is thread and next(waits) == point:
            raise KeyboardInterrupt
        return check(self)

    def grant_and_wait(*arguments):
        token = deadline.current.set(None)
        held.release()
        deadline.current.reset(token)
        return wait(*arguments)

    monkeypatch.setattr(waiting, "call", grant_and_wait)
    for point in itertools.count():
        name, waits = f"thread {call} {point}", itertools.count()
        held = competitor.exclusive(name)
        with monkeypatch.context() as patch, contextlib.suppress(KeyboardInterrupt):
            patch.setattr(deadline.Deadline, "check", check_or_interrupt)
            getattr(cluster, call)(name).release()
        held.release()
        assert_free(competitor, name)
        if next(waits) <= point:
            break
    assert point > 5


@pytest.mark.parametrize("has_result", [False, True], ids=["waiting", "woken"])
@pytest.mark.parametrize("call", ["lock", "leader"])
def test_task_is_cancelled_at_each_wait(cluster, competitor, call, has_result):
    @types.coroutine
    def acquire(name, point):
        task = asyncio.current_task()
        steps = getattr(libais.AsyncConnection(cluster), call)(name).__await__()
        error = None
        for number in itertools.count():
            try:
                future = steps.send(None) if error is None else steps.throw(error)
            except StopIteration as end:
                return end.value
            if number == point and has_result:
                future.add_done_callback(lambda _: task.cancel())
            elif number == point:
                task.cancel()
            try:
                error = yield future
            except asyncio.CancelledError as cancelled:
                error = cancelled

    async def is_cancelled(name, point):
        try:
            (await acquire(name, point)).release()
        except asyncio.CancelledError:
            return True
        return False

    for point in itertools.count():
        name = f"task {call} {has_result} {point}"
        if not asyncio.run(is_cancelled(name, point)):
            break
        assert_free(competitor, name)
    assert point >= (2 if call == "leader" else 1)


@pytest.mark.parametrize("code", [errno.EAGAIN, errno.EMFILE], ids=errno.errorcode.get)
def test_request_is_withdrawn_if_there_is_no_connection_to_wait_on(node, competitor, monkeypatch, code):
    def refuse(service):
        raise IpcError(code, "no connection")

    name = f"refused {code}"
    with lck.Handle(retry_for=TIMEOUT) as handle:
        monkeypatch.setattr(handle, "_connect_again", refuse)
        with competitor.exclusive(name), pytest.raises(CsException, match="no connection"):
            handle.exclusive(name)
        assert_free(competitor, name)


def test_get_takes_no_message_if_there_is_no_connection_to_wait_on(node, monkeypatch):
    def refuse(service):
        raise IpcError(errno.EMFILE, "no connection")

    with msg.Handle(retry_for=TIMEOUT) as handle, handle.open("refused", create=True) as queue:
        with monkeypatch.context() as patch:
            patch.setattr(handle, "_connect_again", refuse)
            with pytest.raises(CsException, match="no connection"):
                queue.get()
        handle.send("refused", b"kept")
        assert queue.get(TIMEOUT / 6).data == b"kept"
