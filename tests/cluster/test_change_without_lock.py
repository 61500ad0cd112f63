"""On real nodes, a connection repeats no change after its caller has lost a lock."""

from __future__ import annotations

import asyncio
import contextvars
import errno
import inspect
import threading
import warnings
from concurrent.futures import ThreadPoolExecutor, wait
from types import SimpleNamespace
from unittest import mock

import pytest

import libais
from aisexec_ipc.addresses import using_directory
from aisexec_ipc.connection import Connection, IpcError
from aisexec_tools.testing import dev_node
from libais import lck
from libais.connection.held_locks import held_locks
from libais.errors import QueueFullError
from libais.kv import OutcomeUnknownError
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.filterwarnings("ignore:.*is lost:libais.MisuseWarning")]

TIMEOUT = 60.0

CHANGES = {
    "set": ("settings", "__setitem__", "aset", ["key", b"new"]),
    "setdefault": ("settings", "setdefault", "asetdefault", ["other", b"new"]),
    "update": ("settings", "update", "aupdate", [{"key": b"new"}]),
    "delete": ("settings", "__delitem__", "adelete", ["key"]),
    "kv put": ("kv", "put", "aput", ["key", b"new"]),
    "kv delete": ("kv", "delete", "adelete", ["key"]),
    "kv swap": ("kv", "compare_and_swap", "acompare_and_swap", ["key", None, b"new"]),
    "kv transaction": ("kv", "transaction", "atransaction", [[], [libais.kv.Put("key", b"new")]]),
    "kv lease": ("kv", "lease", "alease", [600]),
    "put": ("queue", "put", "aput", [b"new"]),
    "put_many": ("queue", "put_many", "aput_many", [[b"new"]]),
    "requeue": ("queue", "requeue", "arequeue", []),
    "publish": ("events", "publish", "apublish", [b"new"]),
    "send": ("group", "send", "asend", [b"new"]),
    "long send": ("group", "send", "asend", [bytes(2_000_000)]),
    "say": ("lead", "say", "asay", [b"new"]),
}
"""The object, the blocking method, the asyncio method and the arguments of each change."""

OWN_HANDLERS = {"kv": [OutcomeUnknownError], "queue": [QueueFullError]}


@pytest.fixture(scope="module")
def opened():
    with dev_node() as node, node.selected(), libais.connect(timeout=TIMEOUT) as cluster:
        queue = cluster.queue("jobs", max_deliveries=3)
        cluster.kv.lease(600).revoke()
        yield SimpleNamespace(
            cluster=cluster,
            kv=cluster.kv,
            settings=cluster.settings("app"),
            queue=queue,
            events=cluster.events("news"),
            group=cluster.group("peers"),
            lead=cluster.leader("chief"),
        )


def take_away(lock):
    with lck.Handle() as operator:
        taken = next(one for one in operator.taken() if one.name == lock.name.encode())
        operator.free(taken.name, taken.node, taken.pid)
    assert lock.wait_lost(TIMEOUT)


class BusyOnce:
    """Stands in for a connection to the daemon, and refuses its first request as flow control does."""

    def __init__(self, connection: Connection, meanwhile):
        self.attempts = 0
        self._connection = connection
        self._meanwhile = meanwhile

    def __getattr__(self, name):
        if name in ("call", "send"):
            self.attempts += 1
            if self.attempts == 1:
                self._meanwhile()
                raise IpcError(errno.EAGAIN, "the daemon is busy")
        return getattr(self._connection, name)


def busy_once(opened, name, meanwhile=lambda: None, *, is_async=False):
    """Return a context in which the daemon refuses the first request of one of the opened objects."""
    if name == "queue":
        sender = opened.queue._link.current()
    elif name == "lead":
        sender = opened.lead._lock.handle._leaders()._handle
    elif name == "kv" and is_async:
        sender = opened.kv._background.link._get()[0]
    else:
        sender = getattr(opened, name)._link._get()[0]
    return mock.patch.object(sender, "_connection", BusyOnce(sender._connection, meanwhile))


def stopped(name="guard"):
    return pytest.raises(libais.LockLostError, match=f"lock '{name}' is lost.*may have taken effect")


def assert_handled(error, name):
    for handler in TimeoutError, libais.NoQuorumError, ConnectionError, *OWN_HANDLERS.get(name, []):
        assert isinstance(error, handler)


@pytest.mark.parametrize("change", CHANGES)
def test_thread_repeats_no_change_without_its_lock(opened, change):
    name, method, _, arguments = CHANGES[change]
    with opened.cluster.lock("guard") as lock, busy_once(opened, name) as connection:
        take_away(lock)
        for _ in "the library's retry", "the program's retry":
            with stopped() as caught:
                getattr(getattr(opened, name), method)(*arguments)
            assert_handled(caught.value, name)
        assert connection.attempts == 1


@pytest.mark.parametrize("change", CHANGES)
def test_task_repeats_no_change_without_its_leadership(opened, change):
    name, _, method, arguments = CHANGES[change]
    call = getattr(getattr(opened, name), method)

    async def main():
        async with libais.aconnect() as other_connection, other_connection.leader("guard") as lead:
            take_away(lead)
            with stopped():
                await asyncio.gather(call(*arguments))  # this runs the call in a new task
            with stopped() as caught:
                await call(*arguments)
            assert_handled(caught.value, name)

    with busy_once(opened, name, is_async=method != "alease") as connection:
        asyncio.run(main())
    assert connection.attempts == 1
    assert inspect.iscoroutinefunction(call) or method == "alease"


def fail_a_change(opened, lock):
    take_away(lock)
    with busy_once(opened, "settings"), stopped():
        opened.settings["key"] = b"stale"


def repeat_a_change(opened):
    with busy_once(opened, "settings") as connection:
        opened.settings["key"] = b"repeated"
    assert connection.attempts > 1


@pytest.mark.parametrize("cure", ["release", "release in a thread", "acquire again", "close"])
def test_changes_fail_until_the_lock_is_released_or_acquired_again(opened, cure):
    owners = set(held_locks._by_owner)

    def program():
        with opened.cluster.kv.lease(600) as lease, libais.connect() as cluster:
            queue = cluster.queue(cure)
            queue.put(b"job")
            lock = cluster.lock("guard")
            repeat_a_change(opened)
            fail_a_change(opened, lock)

            assert opened.settings["key"] == b"repeated"
            assert cluster.kv.get("key") is None
            lease.renew()
            lease.revoke()
            job = queue.get(TIMEOUT)
            job.extend()
            job.nack()
            cluster.leader("another", "value").release()
            with stopped():
                cluster.kv.put("key", b"stale", ttl=600)

            cures = {
                "release": lock.release,
                "release in a thread": lambda: asyncio.run(lock.arelease()),
                "acquire again": lambda: cluster.lock("guard"),
                "close": cluster.close,
            }
            cures[cure]()
            repeat_a_change(opened)

    asyncio.run(asyncio.to_thread(program))
    assert set(held_locks._by_owner) == owners


def test_locks_of_other_callers_do_not_matter(opened):
    async def other_task():
        with busy_once(opened, "settings"):
            await opened.settings.aset("key", b"other")

    async def main():
        async with libais.aconnect() as cluster, cluster.lock("guard") as lock:
            fail_a_change(opened, lock)
            await asyncio.create_task(other_task())

    asyncio.run(main())
    with opened.cluster.lock("guard") as lock, ThreadPoolExecutor(1) as pool:
        fail_a_change(opened, lock)
        pool.submit(repeat_a_change, opened).result()


def test_program_can_report_its_loss_but_cannot_retry_after_a_timeout(opened):
    with opened.cluster.lock("guard") as lock:
        take_away(lock)
        opened.settings["report"] = b"lost"
    with opened.cluster.lock("guard") as lock:
        with busy_once(opened, "settings"), pytest.raises(TimeoutError), libais.timeout(0):
            opened.settings["key"] = b"stale"
        take_away(lock)
        with stopped():
            opened.settings["key"] = b"stale"


@pytest.mark.parametrize("ack", [lambda job: job.ack(), lambda job: asyncio.run(job.aack())])
def test_lost_lock_does_not_stop_an_ack(opened, ack):
    opened.queue.put(b"job")
    with opened.cluster.lock("guard") as lock:
        job = opened.queue.get(TIMEOUT)
        fail_a_change(opened, lock)
        ack(job)
        with pytest.raises(libais.JobLostError):
            job.extend()


def test_first_write_after_a_known_loss_warns_at_the_programs_line(opened):
    async def main():
        async with libais.aconnect() as cluster, cluster.lock("guard") as lock:
            take_away(lock)
            opened.settings["report"] = b"warned"
            await opened.kv.aput("report", b"warned")
            opened.kv.transaction([], [libais.kv.Put("second report", b"warned")])

    with pytest.warns(libais.MisuseWarning, match="lock 'guard' is lost") as caught:
        asyncio.run(main())
    assert [one.filename for one in caught if one.category is libais.MisuseWarning] == [__file__] * 3
    assert opened.settings["report"] == opened.kv.get("report").value == b"warned"


def test_write_with_a_condition_after_a_known_loss_does_not_warn(opened):
    with opened.cluster.lock("guard") as lock, warnings.catch_warnings():
        warnings.simplefilter("error", libais.MisuseWarning)
        take_away(lock)
        assert opened.kv.compare_and_swap("fenced", None, b"1", ttl=600)
        assert asyncio.run(opened.kv.acompare_and_swap("fenced", b"1", b"2"))


def test_refused_call_is_no_unfinished_change(opened):
    with opened.cluster.lock("guard") as lock:
        with pytest.raises(KeyError):
            del opened.settings["missing"]
        with pytest.raises(libais.kv.LeaseLostError):
            asyncio.run(opened.kv.aput("report", b"", lease=12345))
        take_away(lock)
        opened.settings["report"] = b"after a refusal"
    assert opened.settings["report"] == b"after a refusal"


def test_release_of_a_lost_lock_does_not_let_a_running_change_through(opened):
    def lose():
        take_away(lock)
        lock.release()

    with opened.cluster.lock("guard") as lock, ThreadPoolExecutor(1) as pool:
        in_other_thread = contextvars.copy_context().run
        with busy_once(opened, "settings", lambda: pool.submit(in_other_thread, lose).result()), stopped():
            opened.settings["key"] = b"stale"


def test_changes_do_not_wait_for_a_daemon_that_has_taken_the_lock_with_it(new_cluster):
    async def main():
        async with libais.aconnect(timeout=TIMEOUT) as cluster:
            settings = await cluster.settings("app")
            queue = await cluster.queue("jobs")
            async with cluster.lock("guard"):
                node.kill()
                changes = settings.aset("key", b"new"), queue.aput(b"new"), cluster.kv.aput("key", b"new")
                return await asyncio.gather(*changes, return_exceptions=True)

    node = started(new_cluster, "a")[1]
    with using_directory(None), inside(node):
        assert [isinstance(one, libais.LockLostError) for one in asyncio.run(main())] == [True] * 3


def started(new_cluster, kinds):
    totem = {"token": 1000, "token_coefficient": 0}
    nodes = new_cluster(kinds, Settings(totem=totem, quorum={"provider": "corosync_votequorum"}))
    nodes.start()
    return nodes


def test_counter_keeps_the_value_of_later_holders_after_a_partition(new_cluster):
    """Each writer has its own counter and lock.  Two of them share an object, so one waits for the other."""
    names = ["thread", "task", "update", "shares 1", "shares 2", "retries"]
    has_checked = set()
    is_cut_off = threading.Event()

    def read(settings, lock):
        value = int(settings[lock.name])
        lock.check()
        has_checked.add(lock.name)
        assert is_cut_off.wait(TIMEOUT)
        return b"%d" % (value + 1)

    async def count_in_task(settings):
        async with libais.aconnect() as cluster, cluster.lock("task", TIMEOUT) as lock:
            await asyncio.wait_for(settings.aset("task", read(settings, lock)), TIMEOUT)

    def count(name):
        settings = shared if name.startswith("shares") else one.settings("counters")
        if name == "task":
            asyncio.run(count_in_task(settings))
            return
        with one.lock(name, TIMEOUT) as lock:
            value = read(settings, lock)
            if name == "retries":
                with pytest.raises(TimeoutError), libais.timeout(0.1):
                    settings[name] = value
            if name == "update":
                settings.update({name: value})
            else:
                settings[name] = value

    nodes = started(new_cluster, "aaa")
    with (
        using_directory(None),
        inside(nodes[1]),
        ThreadPoolExecutor(len(names)) as pool,
        libais.connect(timeout=TIMEOUT) as one,
    ):
        shared = one.settings("counters")
        shared.update(dict.fromkeys(names, b"5"))
        writers = [pool.submit(count, name) for name in names]
        wait_until(lambda: has_checked == set(names), TIMEOUT, "the writers to read their counters")
        nodes.partition([1], [2, 3])
        is_cut_off.set()
        with inside(nodes[2]), libais.connect(timeout=TIMEOUT) as two:
            counters = two.settings("counters")
            for name in names:
                with two.lock(name, TIMEOUT):
                    counters[name] = b"%d" % (int(counters[name]) + 100)
        nodes.heal()
        nodes.wait_formed((1, 2, 3))
        wait(writers, TIMEOUT)
        shared["last"] = b"this follows whatever the node had yet to send"
        assert dict(shared.snapshot(names)) == dict.fromkeys(names, b"105")
        for name, writer in zip(names, writers, strict=True):
            with stopped(name):
                writer.result(0)
