"""Compare the key-value store with etcd, and load it with many keys and watches. Three nodes each, one disk.

    python -m tests.bench.key_value [ROUNDS]

The clients are those of tests.bench.durable. etcd and the gateway get the same JSON client. Needs root.
"""

from __future__ import annotations

import contextlib
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from aisexec_ipc import client, kv
from aisexec_ipc.kv_codec import Assembler, pack_call
from tests.bench import durable
from tests.bench.durable import CLIENTS, ETCD, NICE, NODES, PORT, STORE, TIMEOUT
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.wait import wait_until

SECONDS = 3.0
KEYS, WATCHES = 100_000, 1000
LEASE = 40
"""Seconds, which suffice to write all keys."""
SETTINGS = Settings(totem={"token": 1000, "token_coefficient": 0})


@contextlib.contextmanager
def gateways(cluster):
    """Run a gateway on each node, and yield a function that wraps a command for its clients."""
    with contextlib.ExitStack() as stack:
        for node in cluster.nodes.values():
            command = [*NICE, sys.executable, "-m", "aisexec_tools.gateway", "--listen", f"http://127.0.0.1:{PORT}"]
            process = stack.enter_context(subprocess.Popen(node.host.enter(command), stdout=subprocess.PIPE))
            stack.callback(process.kill)
            assert process.stdout.readline(), "the gateway has ended"
        yield lambda number, command: cluster[number].host.enter([*command, "127.0.0.1"])


def one_round(directory):
    """Yield the name of each system, the number of clients, and the figures."""
    (directory / ETCD).mkdir()
    with durable.etcd(directory / ETCD) as on:
        for clients in CLIENTS:
            yield ETCD, clients, durable.measure(on, ETCD, clients, SECONDS)
    with Cluster("a" * NODES, directory, SETTINGS) as cluster:
        cluster.start()

        def on_node(number, command):
            return cluster[number].host.enter([*command])

        for clients in CLIENTS:
            yield "libais", clients, durable.measure(on_node, STORE, clients, SECONDS)
        with gateways(cluster) as on:
            for clients in CLIENTS:
                yield "gateway", clients, durable.measure(on, ETCD, clients, SECONDS)


class Caller:
    """A client that counts the events of its watches while it waits for an answer."""

    def __init__(self, node):
        with inside(node):
            self._connection = client.connect(kv.SERVICE_NAME)
        self._assembler, self._number, self.events = Assembler(), 0, 0

    def __call__(self, *requests):
        """Send all requests at once, and return the last result."""
        for request in requests:
            self._number += 1
            self._connection.send(pack_call(self._number, request))
        results = []
        while len(results) < len(requests):
            assert self._connection.wait_event(TIMEOUT)
            answer = self._assembler.feed(self._connection.take_event())
            if answer is not None and isinstance(answer.result, kv.Changes):
                self.events += len(answer.result.events)
            elif answer is not None:
                assert not isinstance(answer.result, kv.Failure), answer
                results.append(answer.result)
        return results[-1]


def longest_hold(node):
    """Return the most seconds for which a node has kept the token, or has not polled its sockets."""
    lines = node.run(["corosync-cmapctl", "-m", "stats"]).splitlines()
    return max(int(line.split()[-1]) for line in lines if "_us_longest." in line) / 1e6


def resident_megabytes(node):
    """Return the memory of a node's daemon."""
    return int(re.search(r"VmRSS:\s*(\d+)", Path(f"/proc/{node.pid}/status").read_text())[1]) // 1024


def load(directory):
    """Write all keys three times under the watches, then make bursts of long calls and restart a node."""
    with Cluster("a" * NODES, directory, SETTINGS) as cluster:
        ring = cluster.start()
        call = Caller(cluster[1])
        ranges = [(b"%04d/" % number, b"%04d0" % number) for number in range(WATCHES)]
        call(*(kv.Watch(*one) for one in ranges))

        def write(first, lease=0):
            keys = (b"%b%d" % (first, one) for one in range(KEYS // WATCHES))
            call(kv.Txn((), tuple(kv.Put(key, bytes(durable.SIZE), lease) for key in keys)))

        def report(what, began):
            hold = max(map(longest_hold, cluster.nodes.values()))
            memory = resident_megabytes(cluster[1])
            print(f"{what}: {time.monotonic() - began:.2f} s; {memory} MB; longest hold so far {hold:.2f} s")
            assert cluster.wait_formed() == ring

        def timed(what, *requests):
            began = time.monotonic()
            result = call(*requests)
            report(what, began)
            return result

        for _ in range(3):
            began = time.monotonic()
            for first, _ in ranges:
                write(first)
            report(f"{KEYS} keys written", began)
        found = timed("read of all keys", kv.Range(b"0", kv.TO_THE_END))
        assert found.total == KEYS
        timed("8 listings at once", *[kv.Range(b"0", kv.TO_THE_END, keys_only=True)] * 8)
        timed("1000 watches catch up", *(kv.Watch(b"-%d" % n, b"", found.revision - 50) for n in range(1000)))
        cluster[3].stop()
        call(kv.Put(b"x"))
        began = time.monotonic()
        cluster[3].start()
        ring = cluster.wait_formed()
        report("start of a node", began)
        timed("first call after that", kv.Status())
        assert timed("deletion", kv.Delete(b"00", b"01")).total == KEYS // 10
        assert call.events == 3 * KEYS + KEYS // 10
        call(*(kv.Grant(LEASE, lease) for lease in range(1, WATCHES + 1)))
        for lease, (first, _) in enumerate(ranges, 1):
            write(first, lease)
        call(*map(kv.Renew, range(1, WATCHES + 1)))
        began = time.monotonic() + LEASE
        wait_until(lambda: not call(kv.ListLeases()).leases, 2 * LEASE, "the leases end", 0.1)
        report("all keys expire together", began)
        late = [line for node in cluster.nodes.values() for line in node.log.text(0).splitlines()]
        print(*(line for line in late if re.search("not scheduled|has not been received", line)), sep="\n")


def main(rounds):
    """Print the medians of all rounds relative to etcd, and then the figures under load."""
    figures = defaultdict(list)
    for _ in range(rounds):
        with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
            for name, clients, found in one_round(Path(directory)):
                for figure, value in found.items():
                    figures[name, clients, figure].append(value)
    medians = {key: statistics.median(values) for key, values in figures.items()}
    for (name, clients, figure), value in medians.items():
        ratio = value / medians[ETCD, clients, figure]
        print(f"{name}, {clients} clients, {figure}: {value:.2f}, which is {ratio:.2f} of etcd's")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        load(Path(directory))


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 3)
