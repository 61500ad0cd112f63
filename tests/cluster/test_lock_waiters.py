"""Greenlets and tasks wait for locks on one connection, and a free lock costs a task no thread."""

import asyncio
import os
import signal
import sys
import threading
from unittest import mock

import pytest

import libais
from aisexec_tools.testing import dev_node
from libais import lck

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0

PATCHED = """
from gevent import monkey; monkey.patch_all()
import os, gevent, greenlet, libais
from libais import lck
cluster, other = libais.connect(timeout=60), lck.Handle(retry_for=60)
held, order = other.exclusive("a"), []
def request(number, timeout=100):
    try:
        with cluster.lock("a", timeout):
            order.append(number)
    except libais.errors.CsException as error:
        return error
def until_waiting(count):
    while sum(one.waits for one in other.taken()) != count:
        gevent.sleep(0.1)
"""
IDLE = """
def connections():  # The thread of the held lock opens other descriptors at any time.
    return sum("socket:" in os.path.realpath(f"/proc/self/fd/{fd}") for fd in os.listdir("/proc/self/fd"))
before = connections()
waiters = [gevent.spawn(request, number) for number in range(COUNT)]
until_waiting(COUNT)
assert connections() <= before + 2
woken = set()
greenlet.settrace(lambda _, switch: woken.add(switch[1]))
assert isinstance(request("late", 0.3), TimeoutError)
greenlet.settrace(None)
assert len(woken.intersection(waiters)) <= 1  # the last one may have been reading its response
held.release()
gevent.joinall(waiters, raise_error=True)
assert sorted(order) == list(range(COUNT))
"""
INTERRUPTED = """
killed, served = gevent.spawn(request, "killed"), gevent.spawn(request, "served")
until_waiting(2)
killed.kill()
try:
    with libais.timeout(0.2):
        request("expired", None)
except TimeoutError:
    order.append("timeout")
until_waiting(1)
held.release()
served.get()
request("free"), request("again")
assert order == ["timeout", "served", "free", "again"], order
other.exclusive("a", 30)
closed = gevent.spawn(request, "closed", None)
until_waiting(1)
cluster.close()
assert isinstance(closed.get(), libais.errors.BadHandleError)
"""
FORKED = """
waiter = gevent.spawn(request, "parent")
until_waiting(1)
if (child := os.fork()) == 0:
    request("child")
    os._exit(0 if order == ["child"] else 1)
until_waiting(2)
held.release()
waiter.get()
assert os.waitpid(child, 0)[1] == 0
assert order == ["parent"]
"""
NOT_PATCHED = """
import gevent, libais
cluster = libais.connect(timeout=60)
def request():
    try:
        return cluster.lock("unpatched")
    except libais.lck.DeadlockError as error:
        return error
assert gevent.spawn(request).get().held
assert "monkey.patch_all()" in str(gevent.spawn(request).get())
"""


@pytest.fixture(scope="module")
def node():
    with dev_node() as running, running.selected():
        yield running


def succeeds(node, program):
    with node.popen([sys.executable, "-c", program]) as process:
        try:
            return process.wait(100) == 0
        finally:
            process.kill()


@pytest.mark.parametrize("count", [20, pytest.param(1000, marks=pytest.mark.tier("all"))])
def test_waiting_greenlets_sleep_and_share_a_connection(node, count):
    assert succeeds(node, PATCHED + IDLE.replace("COUNT", str(count)))


def test_wait_of_a_greenlet_ends_by_kill_timeout_or_close(node):
    assert succeeds(node, PATCHED + INTERRUPTED)


def test_request_of_a_forked_greenlet_stays_with_the_parent(node):
    assert succeeds(node, PATCHED + FORKED)


def test_deadlock_of_unpatched_greenlets_names_the_patches(node):
    assert succeeds(node, NOT_PATCHED)


def test_task_takes_a_free_lock_without_a_new_thread(node):
    async def main():
        async with libais.aconnect(timeout=TIMEOUT) as cluster:
            for _ in range(500):  # a busy daemon makes some rounds use a thread
                with mock.patch.object(threading, "Thread", wraps=threading.Thread) as thread:
                    async with cluster.lock("free") as lock:
                        assert lock.held
                assert not lock.held
                if not thread.called:
                    return True
        return False

    assert asyncio.run(main())


@pytest.mark.parametrize("step", ["request", "cancelled request", "release"])
def test_call_that_a_paused_daemon_has_not_answered_takes_effect_once(node, step):
    async def main(handle):
        lock = await handle.aexclusive(step)
        if step != "release":
            await lock.arelease()
        os.kill(handle.executive_pid, signal.SIGSTOP)
        try:
            task = asyncio.ensure_future(lock.arelease() if step == "release" else handle.aexclusive(step))
            await asyncio.sleep(0)
            if step == "cancelled request":
                task.cancel()
        finally:
            os.kill(handle.executive_pid, signal.SIGCONT)
        await asyncio.wait([task])
        if step == "request":
            await task.result().arelease()

    with lck.Handle(retry_for=TIMEOUT) as handle, lck.Handle(retry_for=TIMEOUT) as competitor:
        asyncio.run(main(handle))
        with competitor.exclusive(step, TIMEOUT / 2):
            assert [one.name for one in competitor.taken()] == [step.encode()]
