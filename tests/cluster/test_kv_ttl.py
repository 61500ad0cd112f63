"""`put` with a `ttl`, on a real node."""

from __future__ import annotations

import asyncio
import itertools
import sys
import time

import pytest

import libais
from aisexec_ipc import kv as wire
from aisexec_tools.testing import dev_node
from libais import kv
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0
LONG = 3600
TOKENS = 500


@pytest.fixture(scope="module")
def node():
    with dev_node() as started:
        yield started


@pytest.fixture
def store(node):
    with node.selected(), libais.connect(timeout=TIMEOUT) as cluster:
        for lease in leases(cluster.kv):
            cluster.kv.call(wire.Revoke(lease))
        yield cluster.kv


def leases(store):
    return set(store.call(wire.ListLeases()).result.leases)


def test_key_expires_unless_a_later_put_replaces_its_ttl(store):
    for key, later in ("kept", None), ("extended", LONG):
        store.put(key, "old", ttl=2)
        store.put(key, "new", ttl=later)
    revision = store.put("short", "v", ttl=1.5)
    assert store.get("short", revision=revision).mod_revision == revision
    wait_until(lambda: store.get("short") is None, TIMEOUT, "the key has expired")
    assert [store.get(key).value for key in ("kept", "extended")] == [b"new", b"new"]


def lifetime(store, ttl):
    """Return the seconds until a new key is deleted. A watch leaves the ring idle."""
    began = time.monotonic()
    revision = store.put("timed", "v", ttl=ttl)
    with store.watch("timed", revision=revision + 1) as deletions:
        next(iter(deletions))
    return time.monotonic() - began


def test_key_expires_on_time_on_a_development_node(store):
    assert 2 <= lifetime(store, 2) <= bound(2.5)


def test_key_expires_on_time_after_a_reload_has_raised_the_token_timeout(new_cluster):
    totem = {"token": 1000, "token_coefficient": 0}
    nodes = new_cluster("aa", Settings(totem=totem, quorum={"provider": "corosync_votequorum"}))
    nodes.start()
    with inside(nodes[1]), libais.connect(timeout=TIMEOUT) as cluster:
        cluster.kv.put("first", "v")
        for node in nodes.nodes.values():
            text = node.configuration.read_text()
            assert " token: 1000\n" in text
            node.configuration.write_text(text.replace(" token: 1000\n", " token: 10000\n"))
        nodes[1].run([sys.executable, "-m", "aisexec_tools.corosync.cfgtool", "-R"])
        assert 5 <= lifetime(cluster.kv, 5) <= bound(5.5)


def test_refreshed_key_keeps_one_lease(store):
    with kv.Handle() as handle:
        for _ in range(3):
            store.put("k", "1", ttl=LONG)
            handle.put("k", "2", ttl=LONG)

    async def race():
        await asyncio.gather(*(store.aput("k", "3", ttl=LONG + 0.5) for _ in range(20)))

    asyncio.run(race())
    entry = store.get("k")
    assert (entry.value, leases(store)) == (b"3", {entry.lease})
    assert store.call(wire.TimeToLive(entry.lease)).result.granted == LONG + 1


def test_each_write_is_one_call_and_keeps_its_place(store):
    async def write():
        await asyncio.gather(store.aput("k", "first", ttl=LONG), store.aput("k", "last"))

    before = store.call(wire.Status()).result.writes
    store.put("k", "old", ttl=LONG)
    assert store.compare_and_swap("k", "old", "new", ttl=LONG)
    asyncio.run(write())
    assert store.call(wire.Status()).result.writes == before + 4
    assert store.get("k").value == b"last"


def test_lease_that_is_not_only_the_keys_own_stays(store):
    with store.lease(LONG) as lease:
        store.put("k", "1", lease=lease)
        store.put("k", "2", ttl=LONG)
        store.put("other", "3", lease=store.get("k").lease)
        store.put("k", "4", ttl=LONG)
        assert leases(store) == {lease.id, store.get("other").lease, store.get("k").lease}


@pytest.mark.parametrize(
    ("key", "options", "text"),
    [
        ("k", {"ttl": 0}, "above 0"),
        ("k", {"ttl": float("nan")}, "above 0"),
        ("k", {"ttl": LONG, "lease": 7}, "either ttl or lease"),
        ("", {"ttl": LONG}, "must not be empty"),
    ],
)
def test_refused_put_leaves_no_lease(store, key, options, text):
    with pytest.raises(ValueError, match=text):
        store.put(key, "v", **options)
    with pytest.raises(ValueError, match=text):
        asyncio.run(store.aput(key, "v", **options))
    assert not leases(store)


def test_compare_and_swap_replaces_the_ttl_and_leaves_no_lease_behind(store):
    assert store.compare_and_swap("swapped", None, "a", ttl=LONG) is True
    assert store.compare_and_swap("swapped", None, "b", ttl=LONG) is False
    assert asyncio.run(store.acompare_and_swap("swapped", "a", "c", ttl=2 * LONG))
    entry = store.get("swapped")
    assert entry.value == b"c"
    assert store.call(wire.TimeToLive(entry.lease)).result.ttl > LONG
    assert leases(store) == {entry.lease}
    with pytest.raises(ValueError, match="takes no ttl"):
        store.compare_and_swap("swapped", "c", None, ttl=LONG)
    assert store.compare_and_swap("swapped", "c", "d")
    assert not store.get("swapped").lease


def test_error_names_the_key_if_its_lease_is_not_granted(node):
    with node.selected(), libais.connect(timeout=TIMEOUT) as cluster:
        store = cluster.kv
    with pytest.raises(ValueError, match=r"^kv put 'session': it is closed"):
        store.put("session", "v", ttl=LONG)


def test_leases_end_with_their_keys_and_watchers_see_only_the_deletions(store):
    async def write():
        await asyncio.gather(*(store.aput(f"token/{number}", "", ttl=LONG) for number in range(TOKENS)))

    asyncio.run(write())
    with store.watch("token/", prefix=True) as watch:
        store.put("token/0", "for ever")
        store.delete("token/1")
        assert len(leases(store)) == TOKENS - 2
        store.delete("token/", prefix=True)
        wait_until(lambda: not leases(store), TIMEOUT, "the leases have ended")
        store.put("token/end", "")
        events = list(itertools.islice(watch, TOKENS + 2))
    assert [event.is_deletion for event in events] == [False, *[True] * TOKENS, False]
    assert len({event.entry.mod_revision for event in events}) == 4
    assert events[-1].entry.mod_revision == events[0].entry.mod_revision + 3
