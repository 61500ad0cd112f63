"""Keys with a ttl through restarts of real nodes, and beside the previous release."""

from __future__ import annotations

import asyncio
import subprocess
import time

import pytest

import libais
from aisexec_ipc import kv
from libais.errors import NoSpaceError
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, python_of
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(BUILD_TIMEOUT + 120)]

QUORUM = {"provider": "corosync_votequorum"}
LONG = 3600
TOKENS = 300

OLD_PROGRAM = """
import libais
with libais.connect() as cluster:
    cluster.kv.put("old", "1", ttl=3600)
    assert cluster.kv.compare_and_swap("old", "1", "2", ttl=3600)
    assert cluster.kv.delete("old") == 1
    cluster.settings("state", durable=False)["old"] = b"1"
"""


def call(node, request):
    with inside(node), libais.connect(timeout=TIMEOUT) as cluster:
        return cluster.kv.call(request).result


def lease_counts(cluster):
    return [len(call(node, kv.ListLeases()).leases) for node in cluster.nodes.values()]


def write_and_delete_tokens(node):
    async def write(store):
        await asyncio.gather(*(store.aput(f"token/{number}", "", ttl=LONG) for number in range(TOKENS)))

    with inside(node), libais.connect(timeout=TIMEOUT) as connection:
        asyncio.run(write(connection.kv))
        connection.kv.delete("token/0")
        connection.kv.delete("token/", prefix=True)


def run_old_program(node):
    done = node.popen([python_of(released()), "-P", "-c", OLD_PROGRAM], stderr=subprocess.STDOUT)
    assert (done.communicate(timeout=TIMEOUT)[0], done.returncode) == ("", 0)


@pytest.mark.tier("ci")
def test_key_keeps_its_time_through_a_rolling_restart(new_cluster):
    cluster = new_cluster("aaa", Settings(quorum=QUORUM))
    cluster.start()
    lease = kv.own_lease(b"key", 1)
    began = time.monotonic()
    call(cluster[1], kv.PutWithTtl(kv.Put(b"key", lease=lease), LONG))

    def seconds_used(node):
        return LONG - call(node, kv.TimeToLive(lease)).ttl

    wait_until(lambda: seconds_used(cluster[1]) >= 4, TIMEOUT, "some time has passed")
    for node in cluster.nodes.values():
        node.stop()
        cluster.start()
        wait_until(lambda: seconds_used(node) >= 3, 2, "the node has the remaining time")  # noqa: B023
    for node in cluster.nodes.values():
        assert 3 <= seconds_used(node) <= time.monotonic() - began + 1


def test_leases_end_with_their_keys_before_and_after_the_last_upgrade(new_cluster):
    cluster = new_cluster("aa", Settings(quorum=QUORUM | {"two_node": 1}, checkout=released()))
    cluster[1].install(None)
    cluster.start()
    for node in cluster.nodes.values():
        write_and_delete_tokens(node)
        run_old_program(node)
    wait_until(lambda: lease_counts(cluster) == [0, 0], TIMEOUT, "the leases have ended")
    with inside(cluster[2]), libais.connect(timeout=TIMEOUT) as connection:
        connection.settings("state", durable=False)["new"] = "text"
        connection.kv.put("short", "", ttl=2)
        wait_until(lambda: connection.kv.get("short") is None, TIMEOUT, "the key has expired")
    cluster[2].stop()
    cluster[2].install(None)
    cluster.start()
    run_old_program(cluster[1])
    write_and_delete_tokens(cluster[2])
    wait_until(lambda: lease_counts(cluster) == [0, 0], TIMEOUT, "the leases have ended")


def test_store_that_is_full_of_tokens_refreshes_them_and_keeps_their_time(new_cluster):
    cluster = new_cluster("aa", Settings(quorum=QUORUM | {"two_node": 1}))
    cluster.start()
    keys = [f"token/{number}" for number in range(kv.LEASES_MAX + kv.RESERVED_LEASES)]

    async def write(store):
        for first in range(0, len(keys), 1000):
            await asyncio.gather(*(store.aput(key, "", ttl=LONG) for key in keys[first : first + 1000]))

    with inside(cluster[2]), libais.connect(timeout=TIMEOUT) as connection:
        store = connection.kv
        asyncio.run(write(store))
        with pytest.raises(NoSpaceError):
            store.put("one more", "", ttl=LONG)
        store.put(keys[-1], "refreshed", ttl=LONG)
        store.delete(keys[-1])
        store.put("one more", "", ttl=LONG)
        asked = kv.TimeToLive(store.get(keys[0]).lease)
        wait_until(lambda: call(cluster[2], asked).ttl < LONG - 5, TIMEOUT, "some time has passed")
        cluster[1].stop()
        cluster.start()
        wait_until(lambda: call(cluster[1], asked).ttl < LONG - 5, 3, "the node has the remaining time")
        store.delete("token/", prefix=True)
        store.put("after the deletion", "", ttl=LONG)
    wait_until(lambda: lease_counts(cluster) == [2, 2], TIMEOUT, "the leases have ended")
