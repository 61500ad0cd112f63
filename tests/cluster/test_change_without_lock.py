"""On real nodes, a caller that has lost a lock changes nothing."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import errno
import gc
import inspect
import select
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from types import SimpleNamespace
from unittest import mock

import pytest

import libais
from aisexec_ipc.addresses import using_directory
from aisexec_ipc.connection import Connection, IpcError
from aisexec_tools.testing import dev_node
from libais import ckpt, cpg, evs, evt, lck, msg
from libais._common.changes import unchecked
from libais._common.finalizers import finish_postponed
from libais._common.held_locks import held_locks, locks_in
from libais.errors import QueueFullError, TimedOutError, TryAgainError
from libais.kv import OutcomeUnknownError
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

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

RETRIED = (TimeoutError, ConnectionError, TimedOutError, TryAgainError, OutcomeUnknownError, QueueFullError)
"""The errors after which programs repeat a call."""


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


def free(lock):
    """Take a lock from its holder.  Neither this nor `lose` tells the holder's program."""
    name = getattr(lock, "_lock", lock).name
    with lck.Handle() as operator:
        taken = next(one for one in operator.taken() if one.name == name)
        operator.free(taken.name, taken.node, taken.pid)


def lose(lock):
    free(lock)
    if isinstance(lock, lck.Lock):  # its handle has no thread that would read the notice
        assert select.select([lock.handle], [], [], TIMEOUT)[0]
    else:
        wait_until(lambda: lock._lock._lost, TIMEOUT, "the loss of the lock")


def take_away(lock):
    free(lock)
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


@pytest.mark.parametrize("change", CHANGES)
def test_thread_repeats_no_change_without_its_lock(opened, change):
    name, method, _, arguments = CHANGES[change]
    with opened.cluster.lock("guard") as lock, busy_once(opened, name, lambda: elsewhere(lose, lock)) as busy:
        for _ in range(1 if change == "kv swap" else 2):  # the store decides the program's own retry
            with stopped() as caught:
                getattr(getattr(opened, name), method)(*arguments)
            assert not isinstance(caught.value, RETRIED)
        assert busy.attempts == 1


def elsewhere(call, *arguments):
    """Make a call that is no part of the running change."""

    def without_check():
        with unchecked():
            call(*arguments)

    with ThreadPoolExecutor(1) as pool:
        pool.submit(contextvars.copy_context().run, without_check).result()


@pytest.mark.parametrize("change", CHANGES)
def test_task_repeats_no_change_without_its_leadership(opened, change):
    name, _, method, arguments = CHANGES[change]
    call = getattr(getattr(opened, name), method)

    async def main():
        async with libais.aconnect() as other_connection, other_connection.leader("guard") as lead:
            with busy_once(opened, name, lambda: elsewhere(lose, lead), is_async=method != "alease") as busy:
                with stopped() as caught:
                    await asyncio.gather(call(*arguments))  # this runs the call in a new task
                if change != "kv swap":
                    with stopped():
                        await call(*arguments)
        assert not isinstance(caught.value, RETRIED)
        assert busy.attempts == 1

    asyncio.run(main())
    assert inspect.iscoroutinefunction(call) or method == "alease"


@pytest.mark.parametrize("change", [change for change in CHANGES if change != "kv swap"])
@pytest.mark.parametrize("through", ["connection", "handle"])
def test_first_attempt_is_not_sent_after_a_loss(opened, change, through):
    name, method, _, arguments = CHANGES[change]
    with lck.Handle() as locks, busy_once(opened, name) as busy:
        with (opened.cluster.lock if through == "connection" else locks.exclusive)("guard") as lock:
            lose(lock)
            with stopped():
                getattr(getattr(opened, name), method)(*arguments)
        assert busy.attempts == 0


HANDLE_CHANGES = {
    "section_create": ("checkpoint", "section_create", "asection_create", ["other", b"new"]),
    "section_overwrite": ("checkpoint", "section_overwrite", "asection_overwrite", ["key", b"new"]),
    "section_delete": ("checkpoint", "section_delete", "asection_delete", ["key"]),
    "write": ("checkpoint", "write", "awrite", ["key", b"new"]),
    "long write": ("checkpoint", "write", "awrite", ["key", bytes(2_000_000)]),
    "set": ("mapping", "__setitem__", "aset", ["key", b"new"]),
    "setdefault": ("mapping", "setdefault", "asetdefault", ["other", b"new"]),
    "update": ("mapping", "update", "aupdate", [{"key": b"new"}]),
    "delete": ("mapping", "__delitem__", "adelete", ["key"]),
    "unlink": ("checkpoints", "unlink", "aunlink", ["state"]),
    "send": ("messages", "send", "asend", ["plain", b"new"]),
    "purge": ("messages", "purge", "apurge", ["plain"]),
    "put": ("work", "put", "aput", [b"new"]),
    "put_many": ("work", "put_many", "aput_many", [[b"new"]]),
    "publish": ("channel", "publish", "apublish", [b"new"]),
    "multicast": ("group", "mcast_joined", "amcast_joined", [b"new"]),
    "long multicast": ("group", "mcast_joined", "amcast_joined", [bytes(2_000_000)]),
    "evs": ("evs", "mcast_groups", "amcast_groups", [["peers"], b"new"]),
}


@pytest.fixture(scope="module")
def handles(opened):
    with contextlib.ExitStack() as stack:
        checkpoints, messages, events, group, virtual = (
            stack.enter_context(service.Handle(retry_for=TIMEOUT)) for service in (ckpt, msg, evt, cpg, evs)
        )
        mapping = checkpoints.mapping("state")
        mapping["key"] = b"old"
        messages.open("plain", create=True)
        group.join("handles")
        work = messages.work_queue("work")
        objects = {"checkpoints": checkpoints, "messages": messages, "work": work, "group": group}
        yield {name: (one, one) for name, one in objects.items()} | {
            "evs": (virtual, virtual),
            "checkpoint": (mapping.checkpoint, checkpoints),
            "mapping": (mapping, checkpoints),
            "channel": (events.open("news"), events),
        }


@pytest.mark.parametrize("change", HANDLE_CHANGES)
@pytest.mark.parametrize("is_async", [False, True])
def test_handle_with_retry_for_repeats_no_change_without_the_lock(handles, change, is_async):
    name, method, async_method, arguments = HANDLE_CHANGES[change]
    target, sender = handles[name]

    async def main():
        async with lck.Handle() as locks, locks.aexclusive("guard") as lock:
            busy = BusyOnce(sender._connection, lambda: elsewhere(lose, lock))
            with mock.patch.object(sender, "_connection", busy):
                for _ in "the library's retry", "the program's retry":
                    with stopped():
                        result = getattr(target, async_method if is_async else method)(*arguments)
                        await result
        assert busy.attempts == 1

    asyncio.run(main())
    assert handles["mapping"][0].snapshot() == [("key", b"old")]


def test_store_handles_send_no_write_without_the_lock(opened):
    with libais.kv.Handle() as store, libais.kv.Pipeline() as pipeline, opened.cluster.lock("guard") as lock:
        lose(lock)
        with stopped():
            store.put("unwritten", b"stale")
        with stopped():
            pipeline.send(libais.kv.Put(b"unwritten", b"stale"))
        assert store.get("unwritten") is None
        assert store.compare_and_swap("decided", None, b"1")


def test_lost_lock_of_a_closed_or_dropped_handle_stops_nothing(opened):
    with lck.Handle() as locks:
        lose(locks.exclusive("guard"))
    opened.settings["key"] = b"after a close"
    lose(lck.Handle().exclusive("guard"))

    def is_collected():
        gc.collect()
        finish_postponed()
        return all(lock.name != b"guard" for lock in locks_in(held_locks.of_caller()))

    with pytest.warns(ResourceWarning):
        wait_until(is_collected, TIMEOUT, "the collector")
    opened.settings["key"] = b"after a collection"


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
    owners = set(held_locks.by_owner)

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
    assert set(held_locks.by_owner) == owners


def test_locks_of_other_callers_do_not_matter(opened):
    async def other_task():
        await is_lost.wait()
        with busy_once(opened, "settings"):
            await opened.settings.aset("key", b"other")

    async def main():
        earlier = asyncio.create_task(other_task())
        async with libais.aconnect() as cluster, cluster.lock("guard") as lock:
            fail_a_change(opened, lock)
            is_lost.set()
            await earlier

    is_lost = asyncio.Event()
    asyncio.run(main())
    with opened.cluster.lock("guard") as lock, ThreadPoolExecutor(1) as pool:
        fail_a_change(opened, lock)
        pool.submit(repeat_a_change, opened).result()


@pytest.mark.parametrize("ack", [lambda job: job.ack(), lambda job: asyncio.run(job.aack())])
def test_lost_lock_does_not_stop_an_ack(opened, ack):
    opened.queue.put(b"job")
    with opened.cluster.lock("guard") as lock:
        job = opened.queue.get(TIMEOUT)
        fail_a_change(opened, lock)
        ack(job)
        with pytest.raises(libais.JobLostError):
            job.extend()


def test_write_with_a_condition_is_sent_after_a_known_loss(opened):
    async def main():
        async with libais.aconnect() as cluster, cluster.lock("guard") as lock:
            take_away(lock)
            assert opened.kv.compare_and_swap("fenced", None, b"1", ttl=600)
            assert await opened.kv.acompare_and_swap("fenced", b"1", b"2")
            assert not opened.kv.transaction([libais.kv.Compare("fenced", libais.kv.Target.VERSION)])

    asyncio.run(main())


ACQUISITIONS = {
    "lock": lambda cluster, _: cluster.blocking.lock("guard"),
    "leader": lambda cluster, _: cluster.blocking.leader("guard"),
    "exclusive": lambda _, locks: locks.exclusive("guard"),
    "shared": lambda _, locks: locks.shared("guard"),
    "handle's leader": lambda _, locks: locks.leader("guard"),
    "async lock": lambda cluster, _: cluster.lock("guard"),
    "async leader": lambda cluster, _: cluster.leader("guard"),
    "async exclusive": lambda _, locks: locks.aexclusive("guard"),
    "async handle's leader": lambda _, locks: locks.aleader("guard"),
}


def run_block(form, body):
    """Run `body` in a `with` or `async with` block, and check that the block releases its lock."""

    async def main():
        async with libais.aconnect() as cluster, lck.Handle() as locks:
            acquired = ACQUISITIONS[form](cluster, locks)
            try:
                if form.startswith("async"):
                    async with acquired as lock:
                        body(lock)
                else:
                    with acquired as lock:
                        body(lock)
            finally:
                assert getattr(lock, "_lock", lock).released

    asyncio.run(main())


@pytest.mark.parametrize("form", ACQUISITIONS)
def test_block_raises_a_loss_that_the_program_has_missed(opened, form):
    def look_too_early(lock):
        lock.check()
        lose(lock)
        repr(lock)

    def fail(lock):
        lose(lock)
        raise KeyError

    with pytest.raises(libais.LockLostError, match="lock 'guard' was lost during") as caught:
        run_block(form, look_too_early)
    assert not isinstance(caught.value, RETRIED)
    with pytest.raises(KeyError):
        run_block(form, fail)
    run_block(form, lambda lock: None)
    run_block(form, lambda lock: lock.release())
    run_block(form, lambda lock: (getattr(lock, "_session", None) or lock.handle).close())
    run_block(form, lambda lock: (lose(lock), lock.lost))


@pytest.mark.parametrize("way", ["held", "lost", "check", "wait_lost", "await_lost", "change"])
def test_block_ends_quietly_if_the_program_has_learned_of_the_loss(opened, way):
    with opened.cluster.lock("guard") as lock:
        lose(lock)
        if way == "check":
            with pytest.raises(libais.LockLostError):
                lock.check()
        elif way == "change":
            with stopped():
                opened.kv.put("key", b"stale")
        elif way == "await_lost":
            assert asyncio.run(lock.await_lost())
        else:
            assert lock.wait_lost() if way == "wait_lost" else getattr(lock, way) is (way == "lost")


def test_look_at_one_lock_does_not_report_the_loss_of_another(opened):
    def program():
        with opened.cluster.lock("outer") as outer, opened.cluster.lock("inner") as inner:
            lose(outer)
            take_away(inner)

    with pytest.raises(libais.LockLostError, match="'outer'"):
        program()


@pytest.mark.parametrize("through", ["connection", "handle"])
def test_holder_overwrites_nothing_after_its_daemon_has_restarted(new_cluster, through):
    nodes = started(new_cluster, "a")
    with using_directory(None), inside(nodes[1]), libais.connect(timeout=TIMEOUT) as cluster:
        settings = cluster.settings("app")

        def next_holder():
            with inside(nodes[1]), cluster.lock("total", TIMEOUT):
                cluster.kv.put("total", b"100")
                settings["total"] = b"100"

        with lck.Handle() as locks, (cluster.lock if through == "connection" else locks.exclusive)("total"):
            nodes[1].kill()
            nodes[1].start()
            elsewhere(next_holder)
            with stopped("total"):
                cluster.kv.put("total", b"1")
            with stopped("total"):
                settings["total"] = b"1"
        assert cluster.kv.get("total").value == settings["total"] == b"100"


def test_release_of_a_lost_lock_does_not_let_a_running_change_through(opened):
    def lose_and_release():
        take_away(lock)
        lock.release()

    lock = opened.cluster.lock("guard")
    with busy_once(opened, "settings", lambda: elsewhere(lose_and_release)), stopped():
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
