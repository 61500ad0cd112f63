"""Load the key-value store of three nodes with many keys and watches. Needs root.

    python -m tests.bench.key_value

The load has 100,000 keys and 1,000 watches. The result is the longest stall: a time for which a daemon kept
the token or left its sockets unread.
"""

from __future__ import annotations

import re
import tempfile
import time
from pathlib import Path

from aisexec_ipc import client, kv
from aisexec_ipc.kv_codec import Assembler, pack_call
from tests.bench import durable
from tests.bench.plan import NODES
from tests.bench.systems import SETTINGS, TIMEOUT
from tests.harness.cluster import Cluster
from tests.harness.inside import inside
from tests.harness.wait import wait_until

KEYS, WATCHES = 100_000, 1000
LEASE = 40
"""Seconds, which suffice to write all keys."""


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


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(dir="/var/tmp") as temporary:
        load(Path(temporary))
