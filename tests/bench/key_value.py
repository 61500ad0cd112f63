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

SECONDS = 3.0
KEYS, WATCHES = 100_000, 1000
SETTINGS = Settings(totem={"token": 1000, "token_coefficient": 0})


@contextlib.contextmanager
def gateways(cluster):
    """Run a gateway on each node, and yield a function that wraps a command for its clients."""
    with contextlib.ExitStack() as stack:
        for node in cluster.nodes.values():
            command = [*NICE, sys.executable, "-m", "tools.gateway", "--listen", f"http://127.0.0.1:{PORT}"]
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

    def __call__(self, request):
        self._number += 1
        self._connection.send(pack_call(self._number, request))
        while True:
            assert self._connection.wait_event(TIMEOUT)
            answer = self._assembler.feed(self._connection.take_event())
            if answer is not None and isinstance(answer.result, kv.Changes):
                self.events += len(answer.result.events)
            elif answer is not None:
                assert not isinstance(answer.result, kv.Failure), answer
                return answer.result


def resident_megabytes(node):
    """Return the memory of a node's daemon."""
    return int(re.search(r"VmRSS:\s*(\d+)", Path(f"/proc/{node.pid}/status").read_text())[1]) // 1024


def load(directory):
    """Write all keys three times under the watches, read them, restart a node, and delete some."""
    with Cluster("a" * NODES, directory, SETTINGS) as cluster:
        ring = cluster.start()
        call = Caller(cluster[1])
        for number in range(WATCHES):
            call(kv.Watch(b"%04d/" % number, b"%04d0" % number))
        for _ in range(3):
            for number in range(WATCHES):
                keys = (b"%04d/%d" % (number, one) for one in range(KEYS // WATCHES))
                call(kv.Txn((), tuple(kv.Put(key, bytes(durable.SIZE)) for key in keys)))
            print(f"{KEYS} keys written: {resident_megabytes(cluster[1])} MB")

        def timed(what, request):
            began = time.monotonic()
            result = call(request)
            print(f"{what}: {time.monotonic() - began:.2f} s")
            return result

        assert timed("read of all keys", kv.Range(b"0", kv.TO_THE_END)).total == KEYS
        assert cluster.wait_formed() == ring
        cluster[3].stop()
        call(kv.Put(b"x"))
        cluster[3].start()
        ring = cluster.wait_formed()
        timed("first call after a node has joined", kv.Status())
        assert timed("largest deletion", kv.Delete(b"00", b"01")).total == kv.DELETIONS_MAX
        assert call.events == 3 * KEYS + kv.DELETIONS_MAX
        assert cluster.wait_formed() == ring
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
