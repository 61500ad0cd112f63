"""Measure how long the clients on a surviving node wait after one of three nodes has lost power.

aisexec has the files that `aisctl init` writes, and loses the ring's representative. etcd has its defaults,
and loses its leader.

On another node, clients write to the store, send and read a queue message, and multicast to their group, each
every 10 ms. etcd's client retries after 0.1 s. The figure is the longest time between two acknowledgements,
until 10 s after the failure.
"""

from __future__ import annotations

import contextlib
import os
import signal
import time
from functools import partial

from aisexec_tools.bench.figures import BenchError
from libais import cpg, msg
from libais.errors import CsException
from tests.bench import durable
from tests.bench.clients import Act, Client, together
from tests.bench.counts import Figures
from tests.bench.plan import ETCD, NODES
from tests.bench.systems import TIMEOUT, System
from tests.harness.inside import inside_namespace

BEFORE, AFTER = 2.0, 10.0
"""Seconds for which the clients run before and after the failure. A second pause would be noticed, too."""
INTERVAL = 0.01
"""Seconds between two operations or attempts of a client."""
ETCD_PATIENCE = 0.1
"""Seconds after which etcd's client retries. A write that went to the lost leader would wait for 7 s."""
NAME = "pause"


def measure(system: System, _: float) -> Figures:
    """Return each client's longest time between two acknowledgements, in seconds."""
    if system.kind == ETCD:
        victim = _leader(system)
        connects = {"store": partial(durable.to_json_gateway, NAME, timeout=ETCD_PATIENCE)}
    else:
        victim = 1
        connects = {"store": partial(durable.to_store, NAME), "queue": _queue, "group": _group}

    def lose_power() -> None:
        time.sleep(BEFORE)
        # Once it is unplugged, the node's kernel cannot answer for the killed process.
        system.network.unplug(victim)
        os.kill(system.daemons[victim - 1], signal.SIGKILL)

    clients = [Client(victim % NODES + 1, connect, longest_gap) for connect in connects.values()]
    gaps, _totals = together(system, clients, BEFORE + AFTER, lose_power)
    return dict(zip(connects, gaps, strict=True))


def longest_gap(act: Act, seconds: float) -> float:
    """Repeat an operation until one succeeds after `seconds`. Return the longest time between successes."""
    end, last, longest = time.monotonic() + seconds, None, 0.0
    while last is None or last < end:
        try:
            act(bytes(durable.SIZE))
        except (CsException, BenchError, TimeoutError):
            if time.monotonic() > end + TIMEOUT:
                raise
        else:
            now = time.monotonic()
            longest, last = longest if last is None else max(longest, now - last), now
        time.sleep(INTERVAL)
    return longest


def _leader(system: System) -> int:
    for node, host in system.network.hosts.items():
        with inside_namespace(host.name):
            status = durable.etcd_gateway(host.address)("maintenance/status")
        if status.get("leader") == status["header"]["member_id"]:
            return node
    raise BenchError("etcd has no leader")


def _queue(_: str, stack: contextlib.ExitStack) -> Act:
    handle = stack.enter_context(msg.Handle(retry_for=TIMEOUT))
    queue = stack.enter_context(handle.open(NAME, create=True))

    def send_and_read(data: bytes) -> None:
        handle.send(NAME, data)
        queue.get(TIMEOUT)

    return send_and_read


def _group(_: str, stack: contextlib.ExitStack) -> Act:
    handle = stack.enter_context(cpg.Handle(retry_for=TIMEOUT))
    handle.join(NAME)

    def send_and_receive(data: bytes) -> None:
        handle.mcast_joined(data)
        if not any(isinstance(event, cpg.Deliver) for event in handle.events(TIMEOUT)):
            raise BenchError("the group's message was not delivered")

    return send_and_receive
