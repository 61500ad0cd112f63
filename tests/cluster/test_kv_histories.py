"""What clients of the key-value store see on real nodes under faults passes the simulator's checkers."""

from __future__ import annotations

import os
import random
import time
from collections import Counter

import pytest

from aisexec_tools.sim.services.kv import growing, kept, leases, linearizable, watches
from aisexec_tools.sim.services.kv.calls import Observed
from tests.harness.config_file import Settings
from tests.harness.kv_clients import RandomClient
from tests.harness.node import TIMEOUT
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

SECONDS = float(os.environ.get("AISEXEC_CHAOS_SECONDS", "0"))
"""Faults go on for this long, and until each kind has occurred."""
SEED = int(os.environ.get("AISEXEC_CHAOS_SEED", "1"))
TOTEM = {"token": 1000, "token_coefficient": 0, "consensus": 1200}
CLIENTS_PER_NODE = 2


def wait_for_writes(clients, nodes):
    since = time.monotonic()
    own = [client for nodeid in nodes for client in clients[nodeid]]
    wait_until(lambda: all(one.last_write > since for one in own), 2 * TIMEOUT, f"nodes {nodes} write again")


def inject(cluster, clients, kind, victim):
    """Begin a fault, wait until the other nodes write without the victim, and end the fault."""
    others = [nodeid for nodeid in cluster.nodes if nodeid != victim]
    if kind == "kill all":
        for node in cluster.nodes.values():
            node.kill()
        for nodeid in (victim, *others):
            cluster[nodeid].start()
        return
    begin, end = {
        "kill": (cluster[victim].kill, cluster[victim].start),
        "pause": (cluster[victim].pause, cluster[victim].resume),
        "partition": (lambda: cluster.partition([victim], others), cluster.heal),
    }[kind]
    begin()
    try:
        cluster.wait_formed(others)
        wait_for_writes(clients, others)
    finally:
        end()


@pytest.mark.timeout(SECONDS + 240)
def test_history_under_kills_pauses_and_partitions_is_linearizable(new_cluster):
    draw, cluster, faults = random.Random(SEED), new_cluster("aaa", Settings(totem=dict(TOTEM))), Counter()
    cluster.start()
    clients = {
        nodeid: [RandomClient(node, nodeid, f"{SEED}.{nodeid}.{n}") for n in range(CLIENTS_PER_NODE)]
        for nodeid, node in cluster.nodes.items()
    }
    everyone, end = [one for own in clients.values() for one in own], time.monotonic() + SECONDS
    for client in everyone:
        client.start()
    try:
        wait_for_writes(clients, list(clients))
        while not faults or time.monotonic() < end:
            for kind in draw.sample(("kill", "pause", "partition", "kill all"), 4):
                inject(cluster, clients, kind, draw.choice(list(clients)))
                faults[kind] += 1
                wait_for_writes(clients, list(clients))
    finally:
        for client in everyone:
            client.stopping.set()
    for client in everyone:
        client.join(TIMEOUT)
        assert not client.is_alive(), "a call has no answer"
    seen = Observed([call for client in everyone for call in client.calls])
    outcomes = Counter(one.error.name if one.error else "OK" if one.answers else "lost" for one in seen.calls)
    print(f"\n{len(seen.calls)} calls: {dict(outcomes)}; faults: {dict(faults)}")
    assert any(call.is_unknown for call in seen.calls)
    # A loaded machine can delay any answer, so only the simulator judges how long calls take.
    for checker in growing, kept, linearizable, leases, watches:
        checker.judge(seen)
