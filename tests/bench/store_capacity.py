"""Measure the key-value store of two servers as it grows, when it is full, and when all keys are deleted.

    python -m tests.bench.store_capacity

Needs root, 5 GB of memory and 5 GB in /var/tmp.
"""

from __future__ import annotations

import os
import re
import shutil
import tempfile
import time
from pathlib import Path

from aisexec.host.state import JOURNAL_FOLDER
from aisexec_ipc import kv
from tests.bench.key_value import Caller, longest_hold
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.wait import wait_until

SETTINGS = Settings(totem={"token": 3000, "token_coefficient": 0}, quorum={"two_node": 1})
KEY_BYTES, BATCH, TIMEOUT = 40, 100, 300
VALUE = bytes(kv.STORE_BYTES_MAX // kv.KEYS_MAX - KEY_BYTES)


def puts(prefix, first, count):
    """Return puts of keys in no particular order."""
    keys = (b"%b%d/" % (prefix, number * 7919 % 1_000_003) for number in range(first, first + count))
    return [kv.Put(key.ljust(KEY_BYTES, b"x"), VALUE) for key in keys]


def cpu_seconds(node):
    """Return the CPU time of a node's daemon."""
    fields = Path(f"/proc/{node.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def describe(node):
    """Return the memory, the disk space and the longest stalls of a node since its start."""
    status = Path(f"/proc/{node.pid}/status").read_text()
    now, peak = (int(re.search(rf"{name}:\s*(\d+)", status)[1]) >> 10 for name in ("VmRSS", "VmHWM"))
    disk = sum(one.stat().st_size for one in (node.state_dir / JOURNAL_FOLDER).iterdir()) >> 20
    garbage = int(node.run(["corosync-cmapctl", "-m", "stats", "stats.gc.longest_us"]).split()[-1]) / 1e6
    return f"{now} MiB (peak {peak}), disk {disk} MiB, stall {longest_hold(node):.2f} s, GC {garbage:.2f} s"


def measure(cluster):
    """Print the figures of each step."""
    cluster.start()
    call, slowest = Caller(cluster[1]), 0.0

    def report(what):
        print(what, *map(describe, cluster.nodes.values()), sep="\n    ", flush=True)

    def fill(prefix, first, last, *, singly=True):
        nonlocal slowest
        for at in range(first, last, BATCH):
            began = time.monotonic()
            batch = puts(prefix, at, BATCH)
            call(*batch if singly else [kv.Txn((), tuple(batch))])
            slowest = max(slowest, time.monotonic() - began)

    def serves():
        try:
            return call(kv.Delete(b"absent"))
        except AssertionError:  # a call times out during a long transfer
            return None

    def restart(what, *, keeps_journal):
        cluster[2].stop()
        if not keeps_journal:
            shutil.rmtree(cluster[2].state_dir / JOURNAL_FOLDER)
        call(*puts(b"b", 100_000, 1000))
        began = time.monotonic()
        cluster[2].start()
        cluster.wait_formed(timeout=TIMEOUT)
        joined = time.monotonic()
        wait_until(serves, TIMEOUT, "the store serves")
        report(f"{what}: in the ring after {joined - began:.1f} s, pause {time.monotonic() - joined:.1f} s")

    def delete(prefix):
        began = time.monotonic()
        total = call(kv.Delete(prefix, prefix + b"z")).total
        took = time.monotonic() - began
        wait_until(lambda: serves() and journal_is_swept(), TIMEOUT, "the keys leave the journal", 0.5)
        call(kv.Put(b"c"), kv.Delete(b"c"))  # drops the deleted entries from the history
        report(f"{total} keys deleted under a watch in {took:.1f} s")

    def journal_is_swept():
        size = call(kv.Status())
        stored = re.search(r"durable\.bytes .*= (\d+)", cluster[1].run(["corosync-cmapctl", "-m", "stats"]))
        return int(stored[1]) < size.size + 200 * (size.keys + 10)

    began = cpu_seconds(cluster[1])
    for first, last in (0, 10_000), (10_000, 100_000):
        fill(b"a", first, last)
        report(f"{last} puts: {cpu_seconds(cluster[1]) - began:.2f} s of CPU time")
    call(kv.Watch(b"a", b"b"))
    delete(b"a")
    fill(b"b", 0, kv.KEYS_MAX, singly=False)
    report(f"full: {call(kv.Status())}; the slowest {BATCH} puts took {slowest:.1f} s")
    restart("restart", keeps_journal=True)
    restart("new node", keeps_journal=False)
    call(kv.Watch(b"b", b"c"))
    delete(b"b")
    assert call.events == 100_000 + kv.KEYS_MAX


if __name__ == "__main__":
    with (
        tempfile.TemporaryDirectory(dir="/var/tmp") as directory,
        Cluster("aa", Path(directory), SETTINGS) as two_servers,
    ):
        measure(two_servers)
