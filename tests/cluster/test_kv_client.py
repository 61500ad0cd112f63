"""The Python client of the key-value store, on real nodes."""

from __future__ import annotations

import asyncio
import itertools
import os
import queue
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import libais
from aisexec_ipc import kv as wire
from aisexec_tools.testing import Cluster, dev_node, why_no_cluster
from libais import kv
from libais.connection import kv_watches
from tests.harness.config_file import Settings
from tests.harness.shared.cluster.kv import frozen
from tests.harness.shared.cluster.users import AS_NOBODY
from tests.harness.wait import wait_until

TIMEOUT = 60.0


@pytest.fixture(scope="module")
def node():
    with dev_node() as started:
        yield started


def connect(node, **options):
    with node.selected():
        return libais.connect(**{"timeout": TIMEOUT, **options})


@pytest.fixture
def store(node):
    with connect(node) as cluster:
        cluster.kv.delete("", prefix=True)
        yield cluster.kv


def changes(watch, count):
    return [(one.entry.key, one.entry.value) for one in (watch.get(TIMEOUT) for _ in range(count))]


def keys(found):
    return [entry.key for entry in found.entries]


def test_reads_and_writes(store):
    assert store.get("a/1") is None
    first = store.put("a/1", "één")
    assert [store.put(key, b"\0\xff") for key in ("a/2", b"a\xff", "b")] == [first + 1, first + 2, first + 3]
    assert store.get(b"a/1") == kv.Entry(b"a/1", "één".encode(), first, first, 1, 0)
    assert keys(store.list("a/")) == [b"a/1", b"a/2"]
    assert keys(store.list("a/2", "b")) == [b"a/2", b"a\xff"]
    assert keys(store.list("a/2", "")) == [b"a/2", b"a\xff", b"b"]
    revision, total, (only,) = store.list(limit=1, keys_only=True)
    assert (revision, total, only.key, only.value) == (first + 3, 4, b"a/1", b"")
    assert [store.delete("b"), store.delete("b"), store.delete("a/", prefix=True)] == [1, 0, 2]
    assert store.get("a/1", revision=first).value == "één".encode()
    large = os.urandom(900_000)
    store.put("large", memoryview(large))
    assert store.get("large").value == large


def test_compare_and_swap_and_transactions(store):
    assert not store.compare_and_swap("k", "", "0")
    assert store.compare_and_swap("k", None, "1")
    assert not store.compare_and_swap("k", None, "2")
    old = store.get("k")
    assert store.compare_and_swap("k", "1", "1")
    assert not store.compare_and_swap("k", old, "3")
    assert store.compare_and_swap("k", store.get("k"), None)
    absent = [kv.Compare("k", kv.Target.VERSION)]
    assert store.transaction(absent, [kv.Put("k", "4"), kv.Txn(success=[kv.Put("l", "5")])]).succeeded
    succeeded, (read,) = store.transaction(absent, [kv.Delete("l")], [kv.Range("k", "m")])
    assert (succeeded, [one.value for one in read.entries]) == (False, [b"4", b"5"])


@pytest.mark.parametrize(
    ("call", "kind", "text"),
    [
        (lambda store: store.put("", "x"), ValueError, "must not be empty"),
        (lambda store: store.put("k", 1), TypeError, "bytes or str, not int"),
        (lambda store: store.put("k", bytes(wire.REQUEST_BYTES_MAX)), ValueError, "1572864 bytes"),
        (lambda store: store.put("k\n", "x", lease=7), kv.LeaseLostError, r"^kv put 'k\\n': the lease"),
        (lambda store: store.get("k", revision=2**62), ValueError, "has not reached"),
        (lambda store: store.get("k", revision=2**64), ValueError, "64 bits"),
        (lambda store: store.get("k", timeout=-1), ValueError, "timeout"),
        (lambda store: store.transaction(success=[kv.Put("k"), kv.Put("k")]), ValueError, "only once"),
        (lambda store: store.transaction(success=[wire.Status()]), TypeError, "not Status"),
        (lambda store: store.watch(bytes(wire.KEY_BYTES_MAX + 1)), ValueError, "32768 bytes"),
        (lambda store: store.watch("k", revision=2**64), ValueError, "64 bits"),
        (lambda store: store.call(wire.Watch(b"k")), TypeError, "many answers"),
        (lambda store: store.lease(float("nan")), ValueError, "the ttl is nan"),
    ],
)
def test_bad_input_is_refused_and_the_connection_stays(store, call, kind, text):
    with pytest.raises(kind, match=text):
        call(store)
    assert store.list().total == 0


def test_threads_share_a_connection(store):
    def work(number):
        for turn in range(20):
            value = b"%d %d" % (number, turn)
            revision = store.put(f"own/{number}", value)
            assert store.get(f"own/{number}")[1:4:2] == (value, revision)
        while not store.compare_and_swap("sum", old := store.get("sum"), str(int(old.value) + 1)):
            pass

    store.put("sum", "0")
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(work, range(16)))
    assert store.get("sum").value == b"16"


def test_the_plain_handle_needs_no_thread(node):
    before = set(threading.enumerate())
    with node.selected(), kv.Handle() as handle, kv.Pipeline() as pipeline:
        revision = handle.put("plain", "1")
        numbers = [pipeline.send(kv.Range(b"plain")) for _ in range(3)]
        answers = list(itertools.islice(pipeline.events(TIMEOUT), 3))
        assert [one.call for one in answers] == numbers
        assert answers[0].result.entries[0].mod_revision == revision
        assert set(threading.enumerate()) <= before
    with pytest.raises(libais.errors.BadHandleError):
        handle.put("plain", "2")


def test_watch(store):
    first = store.put("w/1", "old")
    with store.watch("w/", prefix=True, previous=True) as new, store.watch("w/1", revision=first) as all_:
        store.put("w/1", "new")
        store.put("other", "")
        store.delete("w/1")
        put, deletion = new.get(TIMEOUT), new.get(TIMEOUT)
        assert (put.previous.value, put.is_deletion, deletion.is_deletion) == (b"old", False, True)
        assert changes(all_, 3) == [(b"w/1", b"old"), (b"w/1", b"new"), (b"w/1", b"")]
        with pytest.raises(TimeoutError, match="nothing changed"):
            new.get(0)
        last = store.put("other", "")
        wait_until(lambda: new.revision == last, TIMEOUT, "the quiet watch has made progress")
    assert list(new) == []
    store.call(wire.Compact(last))
    with store.watch("w/1", revision=first) as late, pytest.raises(kv.CompactedError) as caught:
        late.get(TIMEOUT)
    assert caught.value.compacted == last
    with store.watch("w/1") as overtaken:
        store.call(wire.Advance(0))
        with pytest.raises(kv.CompactedError):
            overtaken.get(TIMEOUT)


def test_a_watch_that_is_not_read_pauses_and_loses_nothing(store, monkeypatch):
    monkeypatch.setattr(kv_watches, "KV_WATCH_EVENTS_MAX", 10)
    with store.watch("k") as slow, store.watch("k") as too_slow:
        last = max(store.put("k", str(number)) for number in range(40))
        wait_until(lambda: slow.is_interrupted and too_slow.is_interrupted, TIMEOUT, "the watches pause")
        assert len(slow._unread) == 11
        assert changes(slow, 40) == [(b"k", b"%d" % number) for number in range(40)]
        store.call(wire.Compact(last))
        assert len(changes(too_slow, 11)) == 11
        with pytest.raises(kv.CompactedError, match=f"before revision {last} is compacted"):
            too_slow.get(TIMEOUT)


def test_quiet_watch_gets_no_ticks_and_still_follows_the_revision(store):
    with store.watch("quiet/", prefix=True) as watch:
        wait_until(lambda: not store._background._awake, TIMEOUT, "the watch rests")
        first = store.put("other", "1")
        store.put("other", "2")
        wait_until(lambda: watch.revision == first + 1, TIMEOUT, "the watch has made progress")
        with store.watch("other", revision=first) as late:
            assert late.revision == first - 1
            assert changes(late, 2) == [(b"other", b"1"), (b"other", b"2")]


def test_leases(node, store):
    losses = queue.Queue()
    with connect(node, on_lost=losses.put) as cluster:
        # The renewals come every 20 s; waiting for them is the job of the next test.
        with cluster.kv.lease(TIMEOUT) as lease:
            store.put("revoked", "", lease=lease)
            assert store.get("revoked").lease == lease.id
            lease.renew()
        assert (lease.lost, store.get("revoked")) == (True, None)

        taken = cluster.kv.lease(TIMEOUT)
        store.call(wire.Revoke(taken.id))
        with pytest.raises(kv.LeaseLostError, match="expired or was revoked"):
            taken.renew()
        assert losses.get(timeout=TIMEOUT) == libais.Loss("lease", f"{taken.id:x}", taken._loss)

        expiring = cluster.kv.lease(0.1, renew=False)
        assert expiring.ttl == wire.TTL_MIN
        wait_until(lambda: store.call(wire.TimeToLive(expiring.id)).result.ttl < 0, TIMEOUT, "it has expired")
        assert expiring.wait_lost(0)


def test_a_lease_renews_itself(store, monkeypatch):
    monkeypatch.setattr("libais.connection.kv_leases.RENEWALS_PER_TTL", 1000)
    with store.lease(TIMEOUT) as lease:
        for _ in range(2):
            before = lease._renewed
            wait_until(lambda before=before: lease._renewed > before, TIMEOUT, "the lease is renewed")
        store.call(wire.Revoke(lease.id))
        assert lease.wait_lost(TIMEOUT / 2)


def test_asyncio(node, store):
    async def main():
        async with libais.aconnect(timeout=TIMEOUT) as cluster:
            shared = cluster.kv
            async with shared.awatch("t/", prefix=True) as watch, shared.alease(TIMEOUT) as lease:
                waiting = asyncio.create_task(watch.aget())
                await asyncio.sleep(0)
                waiting.cancel()
                revisions = await asyncio.gather(*(shared.aput(f"t/{n}", "", lease=lease) for n in range(50)))
                events = [await watch.aget(TIMEOUT) for _ in range(50)]
                assert [event.entry.mod_revision for event in events] == sorted(revisions)
                assert await shared.acompare_and_swap("t/0", "", "x")
                assert (await shared.aget("t/0")).value == b"x"
                assert await shared.adelete("t/0") == 1
                assert (await shared.atransaction(success=[kv.Range("t/1")])).results[0].total == 1
                with pytest.raises(ValueError, match="must not be empty"):
                    await shared.aput("", "")
                await lease.arenew()
                assert not await lease.await_lost(0)
                await lease.arevoke()
                assert await lease.await_lost(TIMEOUT)
                assert (await shared.alist("t/")).total == 0
            assert [event async for event in watch] == []

    with node.selected():
        asyncio.run(main())


def test_a_write_without_an_answer_is_in_doubt_and_is_not_repeated(node, store):
    asyncio.run(store.aget("k"))
    with frozen(node._daemon.pid):
        with pytest.raises(kv.OutcomeUnknownError, match=r"^kv put 'k': .*may or may not") as caught:
            store.put("k", "1", timeout=0.2)
        assert not isinstance(caught.value, TimeoutError)
        with pytest.raises(kv.OutcomeUnknownError), libais.timeout(0.05):
            store.put("k", "2")
        with pytest.raises(kv.OutcomeUnknownError):
            asyncio.run(store.aput("k", "3", timeout=0.05))
        with pytest.raises(TimeoutError, match="no answer"):
            store.get("k", timeout=0.05)
    asyncio.run(store.aget("k"))
    assert store.get("k") is None


def test_closing_ends_waiting_calls(node):
    with connect(node) as cluster, ThreadPoolExecutor(1) as pool:
        watch = cluster.kv.watch("never")
        waiting = pool.submit(list, watch)
        cluster.close()
        assert waiting.result(TIMEOUT) == []
        with pytest.raises(ValueError, match="closed"):
            cluster.kv.put("k", "")


@pytest.mark.tier("ci")
def test_a_crash_of_the_daemon_under_a_watch_a_lease_and_calls(node, store):
    lease = store.lease(10 * TIMEOUT)
    doomed = store.lease(2)
    with store.watch("w/", prefix=True) as behind, ThreadPoolExecutor(2) as pool:
        store.put("w/1", "before", lease=lease)
        watch = store.watch("w/", prefix=True, revision=store.get("w/1").mod_revision)
        wait_until(lambda: watch._unread and behind._unread, TIMEOUT, "the watches have the event")
        calls = store._link.current()
        with frozen(node._daemon.pid):
            write, read = pool.submit(store.put, "w/2", "lost"), pool.submit(store.get, "w/1")
            wait_until(lambda: len(calls._unanswered) == 2, TIMEOUT, "both calls are under way")
            node.kill()
        with pytest.raises(kv.OutcomeUnknownError, match="connection to the daemon has ended"):
            write.result(TIMEOUT)
        assert doomed.wait_lost(TIMEOUT)
        assert watch.is_interrupted
        node.start()
        assert read.result(TIMEOUT).value == b"before"
        store.put("w/3", "after")
        assert changes(watch, 2) == changes(behind, 2) == [(b"w/1", b"before"), (b"w/3", b"after")]
        assert store.get("w/2") is None
    lease.renew()
    lease.revoke()
    assert changes(watch, 1) == [(b"w/1", b"")]


WITHOUT_ROOT = """
import libais
with libais.connect(timeout=60) as cluster, cluster.kv.watch("k") as watch:
    cluster.kv.put("k", "allowed")
    print(watch.get(60).entry.value.decode())
    try:
        cluster.lock("k")
    except PermissionError:
        print("no lock")
"""


def test_the_right_store_is_enough_to_connect(new_cluster):
    cluster = new_cluster("a", Settings(extra="rights {\n    store: 65534\n}\n"))
    cluster.start()

    def run_as(uid):
        prefix = [word.replace("65534", uid) for word in AS_NOBODY]
        program = cluster[1].popen([*prefix, sys.executable, "-c", WITHOUT_ROOT], stderr=subprocess.STDOUT)
        return program.communicate(timeout=TIMEOUT)[0]

    assert run_as("65534") == "allowed\nno lock\n"
    assert "AccessError: connecting" in run_as("65533")


def test_connecting_does_not_import_the_store():
    program = "import sys, libais.connection; print([name for name in sys.modules if 'kv' in name])"
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stdout == "[]\n"


@pytest.mark.tier("all")
@pytest.mark.timeout(300)
def test_a_watch_and_a_lease_outlast_a_restart_and_a_partition_of_their_node():
    if reason := why_no_cluster():
        pytest.skip(reason)
    with Cluster() as cluster, connect(cluster[1]) as writer, connect(cluster[3]) as reader:
        watch, lease = reader.kv.watch("k"), reader.kv.lease(TIMEOUT)
        reader.kv.put("held", "", lease=lease)
        counter = itertools.count()

        def write(count):
            for _ in range(count):
                writer.kv.put("k", str(next(counter)))

        write(50)
        cluster[3].stop()
        cluster.settle()
        write(50)
        cluster[3].start()
        cluster.settle()
        write(50)
        cluster.isolate(3)
        with pytest.raises(libais.NoQuorumError):
            reader.kv.put("k", "refused", timeout=1)
        wait_until(lambda: watch.is_interrupted, TIMEOUT, "the watch notices the partition")
        write(50)
        cluster.heal()
        write(50)
        assert changes(watch, 250) == [(b"k", b"%d" % number) for number in range(250)]
        lease.renew()
        assert writer.kv.get("held").lease == lease.id
