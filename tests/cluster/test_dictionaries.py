"""Dictionaries that several programs use at once, on real nodes."""

from __future__ import annotations

import asyncio
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import libais
from aisexec_tools.testing import dev_node
from libais import ckpt
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

KEYS = [f"key{number}" for number in range(150)]


@pytest.fixture(scope="module")
def node():
    with dev_node() as started:
        yield started


@pytest.fixture(params=["settings", "mapping"])
def pair(node, request):
    """Two objects of one empty dictionary, each with its own connection."""
    with node.selected(), libais.connect() as cluster, ckpt.Handle() as one, ckpt.Handle() as two:
        if request.param == "settings":
            found = [cluster.settings("state", durable=False) for _ in range(2)]
        else:
            found = [one.mapping("state"), two.mapping("state")]
        found[0].clear()
        yield found


def test_one_of_two_pops_gets_the_value(pair):
    pair[0].update({key: key for key in KEYS})
    together = threading.Barrier(2, timeout=TIMEOUT)

    def pop(state, key):
        together.wait()
        return state.pop(key, None)

    with ThreadPoolExecutor(2) as pool:
        for key in KEYS:
            assert set(pool.map(pop, pair, [key, key])) == {key.encode(), None}
    with pytest.raises(KeyError):
        pair[0].pop(KEYS[0])


@pytest.mark.parametrize("size", [0, 1_000_000, 1_000_001, 3_000_000])
def test_pop_returns_a_write_that_comes_just_before_its_deletion(pair, monkeypatch, size):
    state, writer = pair
    new, take = os.urandom(size), ckpt.Mapping._take

    def write_and_take(mapping, key):
        writer[key] = new
        return take(mapping, key)

    monkeypatch.setattr(ckpt.Mapping, "_take", write_and_take)
    writer.update(one=b"old", two=b"old")
    assert state.pop("two") == new
    assert state.popitem() == ("one", new)
    assert not writer


def test_last_write_is_popped_or_stays(new_cluster):
    nodes = new_cluster("aa", Settings(quorum={"provider": "corosync_votequorum"}))
    nodes.start()
    with inside(nodes[1]), libais.connect(timeout=TIMEOUT) as one, ThreadPoolExecutor(1) as pool:
        state = one.settings("state", durable=True)
        with inside(nodes[2]), libais.connect(timeout=TIMEOUT) as two:
            writer = two.settings("state", durable=True)
            for key in KEYS[:50]:
                state[key] = b"old"
                write = pool.submit(writer.__setitem__, key, b"new")
                popped = state.pop(key)
                write.result()
                assert (popped, writer.get(key)) in ((b"old", b"new"), (b"new", None))


@pytest.mark.previous_release
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_pop_works_on_both_nodes_of_a_mixed_ring(new_cluster):
    nodes = new_cluster("aa", Settings(checkout=released()))
    nodes[2].install(None)
    nodes.start()
    with inside(nodes[1]), ckpt.Handle() as old, inside(nodes[2]), ckpt.Handle() as new:
        states = old.mapping("state"), new.mapping("state")
        for state, other in states, states[::-1]:
            state.update(short=b"value", long=bytes(2_000_000))
            assert (state.pop("long"), state.popitem()) == (bytes(2_000_000), ("short", b"value"))
            other["last"] = b""
            assert other.popitem() == ("last", b"")
            assert not other


def test_other_methods_skip_a_key_that_is_deleted_meanwhile(node, pair):
    state, other = pair
    state.update(dict.fromkeys(KEYS, b""))
    with node.selected(), ckpt.Handle() as handle, ThreadPoolExecutor(1) as pool:
        copy = handle.mapping("copy")
        popping = pool.submit(lambda: [other.popitem() for _ in KEYS])
        while not popping.done():
            copy.update(state)
            asyncio.run(copy.aupdate(state))
            assert state != {"never": b""}
            assert set(state.values()) <= {b""}
            assert set(state.items()) <= {(key, b"") for key in KEYS}
        assert len(popping.result()) == len(KEYS)


def test_text_is_encoded(pair):
    state, other = pair
    state["set"] = "größe"
    state.update({"update": "größe"}, keyword="größe")
    assert state.setdefault("setdefault", "größe") == "größe".encode()

    async def write():
        await state.aset("aset", "größe")
        await state.aupdate(aupdate="größe")
        await state.asetdefault("asetdefault", "größe")

    asyncio.run(write())
    assert list(other.values()) == ["größe".encode()] * 7
    state["long"] = "ö" * 1_000_000
    assert other["long"] == "ö".encode() * 1_000_000
    with pytest.raises(TypeError, match="must be bytes or str, not int"):
        state["number"] = 7


def watchers():
    return [thread for thread in threading.enumerate() if thread.name == "libais.settings"]


def test_many_dictionaries_share_one_thread_that_ends_with_them(node):
    with node.selected(), libais.connect() as cluster:
        states = [cluster.settings(f"many{number}", durable=False) for number in range(20)]
        for state in states:
            state["key"] = b""
        assert len(watchers()) == 1
    wait_until(lambda: not watchers(), TIMEOUT, "the thread has ended")


def test_dictionary_that_each_request_opens_and_drops_leaves_nothing(node):
    def descriptors():
        return len(os.listdir("/proc/self/fd"))

    with node.selected(), libais.connect() as cluster:
        cluster.settings("requests", durable=False)["key"] = b""
        before = descriptors()
        for _ in range(50):
            cluster.settings("requests", durable=False)["key"] = b""
            assert len(watchers()) == 1
        wait_until(lambda: descriptors() <= before, TIMEOUT, "the dropped dictionaries are closed")


def test_writers_of_the_side_that_loses_a_merge_are_told_once(new_cluster):
    quorum = {"provider": "corosync_votequorum", "two_node": 1}
    cluster = new_cluster("aa", Settings(totem={"token": 1000}, quorum=quorum))
    cluster.start()
    losses = {1: [], 2: [], "readers": []}
    with (
        inside(cluster[1]), libais.connect(timeout=TIMEOUT, on_lost=losses[1].append) as one,
        libais.connect(timeout=TIMEOUT, on_lost=losses["readers"].append) as first_reader,
        inside(cluster[2]), libais.connect(timeout=TIMEOUT, on_lost=losses[2].append) as two,
        libais.connect(timeout=TIMEOUT, on_lost=losses["readers"].append) as second_reader,
    ):  # fmt: skip
        states, readers = {}, []
        for nodeid, writer, reader in (1, one, first_reader), (2, two, second_reader):
            with inside(cluster[nodeid]):
                states[nodeid] = writer.settings("state", durable=False)
                readers.append(reader.settings("state", durable=False))
            states[nodeid][f"before{nodeid}"] = b""
        cluster.partition((1,), (2,))
        for nodeid, state in states.items():
            cluster.wait_formed((nodeid,))
            state[f"during{nodeid}"] = b""
        cluster.heal()
        wait_until(lambda: losses[1] or losses[2], TIMEOUT, "a writer is told without a call")
        for nodeid, state in states.items():
            state[f"after{nodeid}"] = b""
        loser, winner = (1, 2) if losses[1] else (2, 1)
        assert set(states[2]) == {"before1", "before2", f"during{winner}", "after1", "after2"}
        assert [(loss.kind, loss.name) for loss in losses[loser]] == [("settings", "state")]
        assert losses[winner] == losses["readers"] == []
