"""A write that has timed out never lands later, and the writes of tasks keep their order."""

from __future__ import annotations

import asyncio
import subprocess
import sys

import pytest

import libais
from aisexec_ipc import kv as wire
from aisexec_tools.testing import dev_node
from libais import kv
from tests.conftest import variant
from tests.harness.config_file import Settings
from tests.harness.shared.cluster.kv import frozen

TIMEOUT = 60.0
SHORT = 0.05
QUORUM = {"provider": "corosync_votequorum"}

WRITER = """
import asyncio, sys, libais

async def put_all(store):
    await asyncio.gather(*(store.aput("k", "first", timeout=20) for _ in range(20)))

with libais.connect(timeout=60) as cluster:
    store = cluster.kv
    store.delete("k")
    store.put("k", bytes(1_500_000), timeout=20)
    asyncio.run(put_all(store))
    print(store.get("k").version, flush=True)
    sys.stdin.readline()
    try:
        store.put("k", "late", timeout=0.05)
    except libais.kv.OutcomeUnknownError:
        print("unknown", flush=True)
    print(store.get("k").value.decode(), flush=True)
"""


@pytest.fixture(scope="module")
def node():
    with dev_node() as started:
        yield started


@pytest.fixture
def store(node):
    with node.selected(), libais.connect(timeout=TIMEOUT) as cluster:
        cluster.kv.delete("k")
        yield cluster.kv


def put_in_a_timeout_block(store):
    with libais.timeout(SHORT):
        store.put("k", "late")


def put_from_tasks(store):
    async def put_all():
        puts = [store.aput("k", "late", timeout=SHORT) for _ in range(3)]
        errors = await asyncio.gather(*puts, return_exceptions=True)
        assert {type(error) for error in errors} == {kv.OutcomeUnknownError}
        raise errors[0]

    asyncio.run(put_all())


@pytest.mark.parametrize(
    "write",
    [
        lambda store: store.put("k", "late", timeout=SHORT),
        lambda store: store.delete("k", timeout=SHORT),
        lambda store: store.compare_and_swap("k", "old", "late", timeout=SHORT),
        put_in_a_timeout_block,
        put_from_tasks,
    ],
    ids=["put", "delete", "transaction", "timeout block", "tasks"],
)
def test_a_write_that_the_daemon_reads_after_its_timeout_is_dropped(node, store, write):
    asyncio.run(store.aput("k", "old"))
    with frozen(node._daemon.pid), pytest.raises(kv.OutcomeUnknownError):
        write(store)
    asyncio.run(store.aget("k"))  # each of the two connections has then been read to its end
    assert store.get("k").value == b"old"


def test_a_read_on_another_connection_shows_the_outcome(node, store):
    asyncio.run(store.aput("k", "old"))
    with node.selected(), kv.Pipeline() as reader:
        with frozen(node._daemon.pid):
            reader.send(wire.Range(b"k"))  # the daemon will therefore turn to this connection first
            with pytest.raises(kv.OutcomeUnknownError):
                asyncio.run(store.aput("k", "late", timeout=SHORT))
            reader.send(wire.Range(b"k"))
        answers = reader.events(timeout=TIMEOUT)
        _, shown = next(answers), next(answers)
    assert shown.result.entries == (asyncio.run(store.aget("k")),)


def test_a_lease_is_revoked_at_the_end_of_a_timeout_block_that_has_expired(store):
    lease = store.lease(600)
    store.put("k", "", lease=lease)
    with libais.timeout(0):
        lease.close()
    assert store.get("k") is None


@pytest.mark.parametrize("is_connected", [False, True])
def test_gathered_puts_keep_their_order(store, is_connected):
    async def put_all():
        if is_connected:
            await store.aget("k")
        return await asyncio.gather(*(store.aput("k", b"%1000d" % number) for number in range(1500)))

    revisions = asyncio.run(put_all())
    assert revisions == sorted(revisions)
    assert not store._background.unsent


def test_a_task_behind_a_full_ring_has_its_own_timeout_and_can_be_cancelled(node, store):
    async def main():
        await store.aget("k")
        with frozen(node._daemon.pid):
            puts = [asyncio.create_task(store.aput("k", b"%10000d" % number)) for number in range(200)]
            await asyncio.sleep(0)
            with pytest.raises(libais.errors.TryAgainError, match="earlier calls"):
                await store.aput("k", "never", timeout=SHORT)
            for cancelled in puts[::2]:
                cancelled.cancel()
        return await asyncio.gather(*puts[1::2])

    revisions = asyncio.run(main())
    assert revisions == sorted(revisions)
    assert int(store.get("k").value) == 199


def in_time_namespace(offset):
    head = ["unshare", "--time", f"--monotonic={offset}"]
    if subprocess.run([*head, "true"], check=False, capture_output=True).returncode:
        pytest.skip("needs time namespaces (Linux 5.6) and the right to create one")
    return head


def value_after_a_late_write(node, python):
    """Run WRITER, and pause the daemon during its last write."""
    with node.popen([*python, "-P", "-c", WRITER], stdin=subprocess.PIPE) as writer:
        try:
            assert writer.stdout.readline() == "21\n"
            with frozen(node.pid):
                writer.stdin.close()
                assert writer.stdout.readline() == "unknown\n"
            return writer.stdout.readline().strip()
        finally:
            writer.kill()


@pytest.mark.tier("ci")
@pytest.mark.parametrize(("daemon", "program"), [(0, 1000), (1000, 0), variant(2000, 1000)])
def test_deadlines_hold_between_time_namespaces(new_cluster, monkeypatch, daemon, program):
    cluster = new_cluster("a", Settings("udpu", quorum=QUORUM))
    command = [*in_time_namespace(daemon), *cluster[1].command()]
    monkeypatch.setattr(cluster[1], "command", lambda: command)
    cluster.start()
    python = [*in_time_namespace(program), sys.executable]
    assert value_after_a_late_write(cluster[1], python) == "first"
