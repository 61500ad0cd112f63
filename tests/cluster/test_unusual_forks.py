"""Forks that run none of Python's hooks, and forks that copy waiting greenlets."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from aisexec_tools.testing import dev_node

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0

WITHOUT_HOOKS = """
import ctypes, os, signal, threading, traceback
import libais
from aisexec_ipc import connection
from libais import cpg

# Such a fork does not reset the GIL, so the parent must have no thread that could wait for it.
start, threading.Thread.start = threading.Thread.start, lambda thread: None
cluster = libais.connect(timeout=20)
lock, group, settings = cluster.lock("lock"), cluster.group("group"), cluster.settings("settings")
queue, handle = cluster.queue("jobs"), cpg.Handle()
handle.join("handle")
settings["key"] = b"value"
group.get(20)
for data in b"first", b"second":
    group.send(data)
assert group.get(20).message == b"first"
unread = cluster.group("unread")
queue.put(b"job")
job = queue.get(20)

def fails(call, text):
    try:
        call()
    except libais.CsException as error:
        return text in f"{type(error).__mro__}: {error}"

def has_joined(group):
    return os.getpid() in [member.pid for member in group.get(20).members]

def connects(call):
    call()
    return any(each._owner == os.getpid() for each in connection._connections)

def times_out():
    with libais.timeout(0.05):
        cluster.lock("lock")

first_calls = {
    "held": lambda: not lock.held,
    "release": lambda: lock.release() is None,
    "lock": lambda: fails(lambda: cluster.lock("lock", 0), "TimeoutError"),
    "timeout": lambda: fails(times_out, "TimeoutError"),
    "get": lambda: has_joined(group),
    "buffered get": lambda: has_joined(unread),
    "send": lambda: connects(lambda: group.send(b"child")),
    "read": lambda: connects(lambda: settings["key"]),
    "put": lambda: connects(lambda: queue.put(b"child")),
    "ack": lambda: fails(job.ack, "after fork"),
    "mcast": lambda: fails(lambda: handle.mcast_joined(b"child"), "after fork"),
    "dispatch": lambda: fails(handle.dispatch, "after fork"),
    "close": lambda: cluster.close() is None,
}
for name, call in first_calls.items():
    with cluster._session.locks._changing:  # as if another thread held this mutex
        if (pid := ctypes.PyDLL(None).fork()) == 0:
            signal.alarm(30)
            threading.Thread.start = start
            try:
                os._exit(0 if call() else 1)
            except BaseException:
                traceback.print_exc()
                os._exit(2)
    assert os.waitpid(pid, 0)[1] == 0, name
lock.check()
job.ack()
assert group.get(20).message == b"second"
handle.close()
"""

WITH_GREENLETS = """
from gevent import monkey; monkey.patch_all()
import os, sys, threading
import gevent, libais

cluster = libais.connect(timeout=20)
queue, group, store = cluster.queue("copied"), cluster.group("copied"), cluster.kv
watch, lease, lock = store.watch("copied"), store.lease(600), cluster.lock("copied")
group.get(20)
calls = [queue.get, group.get, watch.get, lambda: cluster.lock("copied").release()]
waiting = [gevent.spawn(call) for call in calls]
threading.Thread(target=cluster.queue("empty").get, daemon=True).start()
for _ in range(20):  # the greenlets begin to wait meanwhile
    store.put("other", "parent")
waiting.append(gevent.spawn(store.put, "once", "parent"))
gevent.sleep(0)

if (pid := os.fork()) == 0:
    try:
        cluster.queue("empty").get(1.2)  # every copied greenlet wakes within a second
    except TimeoutError:
        queue.put(b"child")
        store.put("copied", "child")
        group.send(b"child")
    sys.exit()
assert os.waitpid(pid, 0)[1] == 0
lock.release()
job, change, event, _, _ = (greenlet.get(timeout=20) for greenlet in waiting)
assert job.data == event.entry.value == b"child"
assert pid in [member.pid for member in change.members]
assert store.get("once").version == 1
lease.check()
"""

WITH_THE_C_LIBRARY = """
from gevent import monkey; monkey.patch_all()
import ctypes, os
import gevent, gevent.socket, libais
from libais import CsError

library = ctypes.CDLL(os.path.join(libais.get_library_dir(), "libais.so.1"))
handle, descriptor = ctypes.c_uint64(), ctypes.c_int()
assert library.cpg_initialize(ctypes.byref(handle), None) == CsError.OK
assert library.cpg_fd_get(handle, ctypes.byref(descriptor)) == CsError.OK
inode = os.fstat(descriptor.value).st_ino
waiting = gevent.spawn(gevent.socket.wait_read, descriptor.value)
gevent.idle()
gevent.get_hub().loop.install_sigchld()  # else gevent misses a child that exits before fork() returns

if (pid := os.fork()) == 0:
    assert os.fstat(descriptor.value).st_ino != inode  # a copy would hide the parent's exit
    assert not os.get_inheritable(descriptor.value)
    waiting.get(timeout=20)
    assert library.cpg_dispatch(handle, 2) == CsError.BAD_HANDLE
    os._exit(0)
assert os.waitpid(pid, 0)[1] == 0
assert not waiting.ready()
assert library.cpg_local_get(handle, ctypes.byref(ctypes.c_uint())) == CsError.OK
"""


@pytest.fixture(scope="module")
def node():
    with dev_node() as started:
        yield started


@pytest.mark.parametrize(
    "program",
    [WITHOUT_HOOKS, WITH_GREENLETS, WITH_THE_C_LIBRARY],
    ids=["without hooks", "with greenlets", "with the C library"],
)
def test_child_works_silently_and_leaves_the_parent_alone(node, program):
    environment = {**os.environ, **node.environment}
    done = subprocess.run(
        [sys.executable, "-c", program], env=environment, capture_output=True, text=True, timeout=TIMEOUT
    )
    assert not done.stderr, done.stderr
    assert done.returncode == 0
