"""The calls that need few requests have the same effect with a real daemon or member of 1.13.0."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

import libais
from aisexec_ipc.kv import ListLeases
from libais import kv
from libais.errors import NoSpaceError
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.released import BUILD_TIMEOUT, released

pytestmark = [pytest.mark.tier("ci"), pytest.mark.timeout(BUILD_TIMEOUT + 120)]

THREADS = 8
KEYS = 300
"""More than fit into one request."""
EVENTS = 400
PADDING = bytes(2000)
"""The events of one publisher then need several confirmations."""
TTL = 600


def check_dictionary(cluster, name):
    settings = cluster.settings(name, max_keys=KEYS)
    written = {f"key{number}": b"%d" % number for number in range(KEYS)}
    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(settings.__setitem__, written, written.values()))
    with pytest.raises(NoSpaceError, match="max_keys"):
        settings["one more"] = b""
    settings["key0"] = written["key0"] = b"again"
    key, value = settings.popitem()
    assert written.pop(key) == value
    assert dict(settings.items()) == written
    settings.clear()
    assert list(settings) == []
    with pytest.raises(KeyError):
        settings.popitem()


def check_ttl(cluster, name):
    store = cluster.kv
    keys = [f"{name}/{number}" for number in range(THREADS)]

    async def write():
        await asyncio.gather(*(store.aput(key, b"first", ttl=TTL) for key in keys))

    asyncio.run(write())
    for key in keys:
        store.put(key, b"second", ttl=TTL)
    return keys


def check_events(cluster, name):
    channel = cluster.events(name)

    def publish(thread):
        for number in range(EVENTS // THREADS):
            channel.publish(b"%d %d " % (thread, number) + PADDING)

    async def apublish(task):
        for number in range(EVENTS // THREADS):
            await channel.apublish(b"%d %d " % (task, number) + PADDING)

    async def in_tasks():
        await asyncio.gather(*map(apublish, range(THREADS, 2 * THREADS)))

    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(publish, range(THREADS)))
    asyncio.run(in_tasks())
    channel.publish(b"end")
    received = {publisher: [] for publisher in range(2 * THREADS)}
    while (data := channel.get(TIMEOUT).data) != b"end":
        publisher, number, _ = data.split(b" ")
        received[int(publisher)].append(int(number))
    assert list(received.values()) == [list(range(EVENTS // THREADS))] * 2 * THREADS


def test_calls_through_the_old_and_the_new_member(new_cluster):
    nodes = new_cluster("aa", Settings(quorum={"provider": "corosync_votequorum"}, checkout=released()))
    nodes[2].install(None)
    nodes.start()
    keys = []
    for nodeid in 1, 2:
        with inside(nodes[nodeid]), libais.connect(timeout=TIMEOUT) as cluster:
            check_dictionary(cluster, f"dictionary{nodeid}")
            keys += check_ttl(cluster, f"ttl{nodeid}")
            check_events(cluster, f"events{nodeid}")
    for nodeid in 1, 2:
        with inside(nodes[nodeid]), kv.Handle() as store:
            entries = [store.get(key) for key in keys]
            assert {entry.value for entry in entries} == {b"second"}
            assert sorted(store.call(ListLeases()).result.leases) == sorted(entry.lease for entry in entries)
