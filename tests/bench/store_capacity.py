"""Measure restarts, a new disk and a listing on three nodes with a full key-value store.

Needs root, etcdctl, 6 GB of memory and 5 GB of disk space.

The nodes have the files of `aisctl init`, and 290,000 keys of 900 bytes. In the first run, clients fill the
store. Later runs copy that journal from build/store-capacity/; remove that directory to fill it again.

* empty, restart: node 3 restarts with an empty or a full store, while its service keeps running.
* grown: node 3 restarts after overwrites have grown its journal to about three times the data.
* join: node 3 starts without a journal.
* gateway: `etcdctl get --prefix` reads all keys through a gateway, whose peak memory is reported.

Times count from the start of the process. The node is a member when all nodes have synchronised a ring with
it. Its services count when they run under a lease that the new daemon has renewed. It has caught up when it
has all keys and has written one. Peak memory is that of the daemon and its children, until the journal has
the size of the data.

A client on each other node writes every 10 ms, and the pause is its longest write, including retries. These
clients also renew leases after a third of their ttl, and a late answer counts as a loss. The safe ttl is the
shortest one for which libais gives no warning.
"""

from __future__ import annotations

import argparse
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from aisexec.host.state import JOURNAL_FOLDER
from aisexec_ipc import kv as wire
from aisexec_ipc.state_keys import CATCHING_UP_KEY, STORE_PAUSE_KEY
from libais import cmap, kv
from libais.connection.kv_pause import safe_ttl
from libais.errors import CsException, NotExistError
from tests.bench.ring import CLIENT_NICE
from tests.bench.systems import ETCD_PORT, LOOPBACK, initialise
from tests.harness import full_store
from tests.harness.cluster import Cluster
from tests.harness.full_store import TIMEOUT, attempt, served
from tests.harness.inside import inside
from tests.harness.node import ROOT
from tests.harness.wait import wait_until

MEASURES = ("empty", "gateway", "restart", "join", "grown")
CACHE = ROOT / "build" / "store-capacity"
FILLED_MEMORY = "memory"
"""The cached file with the MiB that a daemon used after clients had filled its store."""
HOT_SHARE, OVERWRITES = 10, 20
"""A tenth of the keys is overwritten 20 times. The other keys keep the oldest segments in the journal."""
WRITE_INTERVAL = 0.01
POLL = 0.05
ACTIVE = ROOT / "tests" / "harness" / "active.py"
SUBJECT = 3
"""The node that runs the service and restarts. The other nodes have the clients."""


def report(measure, text):
    print(f"{measure:8}{text}", flush=True)


def memory(pid, field="VmRSS"):
    """Return the resident MiB of a process, or with VmHWM their peak."""
    found = re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(found[1]) >> 10 if found else 0


def memory_with_children(pid):
    """Return the resident MiB of a process and its children, which may work for it."""
    total = memory(pid)
    with suppress(FileNotFoundError, ProcessLookupError):
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            total += sum(map(memory, children.read_text().split()))
    return total


def journal_size(node):
    """Return the MiB of a node's journal, whose files come and go."""
    total = 0
    for one in (node.state_dir / JOURNAL_FOLDER).glob("*"):
        with suppress(FileNotFoundError):
            total += one.stat().st_size
    return total >> 20


def store_of(node):
    with inside(node):
        return kv.Handle(retry_for=TIMEOUT)


def map_of(node, which=cmap.Map.ICMAP):
    def connect():
        with suppress(CsException), inside(node):
            return cmap.Handle(which)
        assert node.running, node.output()
        return None

    return wait_until(connect, TIMEOUT, f"{node} accepts clients", POLL)


def longest(cluster, prefix):
    """Describe the highest of the daemons' statistics with this prefix, which are in microseconds."""
    found = [(0, 0, "")]
    for node in cluster.nodes.values():
        with map_of(node, cmap.Map.STATS) as stats:
            keys = [entry.key for entry in stats.iteration(prefix)]
            found += [(stats.get(key).plain, node.nodeid, key.removeprefix(prefix)) for key in keys]
    microseconds, nodeid, cause = max(found)
    return f"{microseconds / 1e6:.3f} s (node {nodeid}, {cause})"


def report_holds(measure, cluster):
    hold = longest(cluster, "stats.srp.token_hold_us_longest.")
    gap = longest(cluster, "stats.loop.gap_us_longest.")
    report(measure, f"longest token hold so far {hold}; sockets unread for {gap}")


@contextmanager
def repeating(action, interval):
    """Call `action` in a thread until the block ends, and once more afterwards."""
    ends, errors = threading.Event(), []

    def run():
        os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), CLIENT_NICE)
        try:
            while not ends.wait(interval):
                action()
            action()
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ends.set()
        thread.join()
    if errors:
        raise errors[0]


@contextmanager
def clients(measure, cluster):
    """Write and renew leases on the nodes that keep running, and then report the pause and the leases."""
    pauses, lost = [], set()
    with map_of(cluster[1]) as keys:
        ttls = wire.TTL_MIN, safe_ttl(keys.get(STORE_PAUSE_KEY).plain / 1000)

    def writer(store, key):
        def write():
            began = time.monotonic()
            served(store, wire.Put(key))
            pauses.append(time.monotonic() - began)

        return repeating(write, WRITE_INTERVAL)

    def holder(store, ttl):
        sent = time.monotonic()
        lease = served(store, wire.Grant(ttl)).lease

        def renew():
            # A holder must give up a lease when its ttl has passed, even if the store renews it later.
            nonlocal sent
            expires, sent = sent + ttl, time.monotonic()
            if not served(store, wire.Renew(lease)).ttl or time.monotonic() > expires:
                lost.add(ttl)

        return repeating(renew, ttl / 3)

    with ExitStack() as stack:
        for nodeid in cluster.nodes.keys() - {SUBJECT}:
            store = stack.enter_context(store_of(cluster[nodeid]))
            stack.enter_context(writer(store, b"writer/%d" % nodeid))
            for ttl in ttls:
                stack.enter_context(holder(store, ttl))
        yield
    report(measure, f"longest pause of a writer on the other nodes {max(pauses):.2f} s")
    fates = (f"{ttl} s {'LOST' if ttl in lost else 'kept'}" for ttl in ttls)
    report(measure, "leases with the shortest ttl: {}; with the shortest safe ttl: {}".format(*fates))


def wait_leased(node):
    """Wait until a node runs its service under a lease that this daemon has renewed."""
    names = "stats.amf.components", "stats.amf.lease_ms_left"
    with map_of(node, cmap.Map.STATS) as stats:
        wait_until(lambda: all(stats.get(one).plain for one in names), TIMEOUT, "a new lease", POLL)


def wait_caught_up(node, keys):
    """Wait until a node has the whole store, and writes to it."""

    def is_catching_up():
        with suppress(NotExistError):
            return handle.get(CATCHING_UP_KEY).plain
        return False

    with map_of(node) as handle, store_of(node) as store:
        put = wire.Put(b"caught-up")
        wait_until(lambda: not is_catching_up() and attempt(store, put), TIMEOUT, f"{node} catches up", POLL)
        assert full_store.count(store) == keys


@contextmanager
def running(keys, journal=None):
    """Yield three nodes with the files of `aisctl init` and a service. Each gets a copy of `journal`."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name, Cluster("aaa", Path(name)) as cluster:
        initialise(cluster, Path(name))
        for node in cluster.nodes.values():
            run = shlex.join([sys.executable, "-I", "-S", str(ACTIVE), str(notes(cluster))])
            service = f"service job {{\n    run = {run}\n    nodes = node{SUBJECT}\n}}\n"
            (node.directory / "amf.conf").write_text(service)
            if journal:
                # Otherwise the kernel would write these files back during the measurement.
                copy = shutil.copytree(journal, node.state_dir / JOURNAL_FOLDER)
                subprocess.run(["sync", *copy.iterdir()], check=True)
        for node in cluster.nodes.values():
            node.launch()
        cluster.wait_formed(timeout=TIMEOUT)
        for node in cluster.nodes.values():
            wait_caught_up(node, keys)
        wait_leased(cluster[SUBJECT])
        wait_until(lambda: notes(cluster).exists() and notes(cluster).read_text(), TIMEOUT, "the service")
        yield cluster


def notes(cluster):
    """Return the file in which the service records its starts and stops."""
    return cluster[SUBJECT].directory / "notes"


def prepare(keys, wanted):
    """Have clients fill a cluster, and cache a node's journal as `full`, and after overwrites as `grown`."""
    place = CACHE / str(keys)
    for name, earlier in ("full", None), ("grown", place / "full"):
        if (place / name).exists() or (earlier and name not in wanted):
            continue
        began = time.monotonic()
        with running(keys if earlier else 0, earlier) as cluster:
            with store_of(cluster[1]) as store:
                for some in [keys // HOT_SHARE] * OVERWRITES if earlier else [keys]:
                    full_store.fill(store, some)
            place.mkdir(parents=True, exist_ok=True)
            if not earlier:
                (place / FILLED_MEMORY).write_text(str(memory(cluster[1].pid)))
            cluster[1].stop()
            size = journal_size(cluster[1])
            shutil.rmtree(place / "partial", ignore_errors=True)
            shutil.move(cluster[1].state_dir / JOURNAL_FOLDER, place / "partial").rename(place / name)
        report("fill", f"{place / name} has {size} MiB, written in {time.monotonic() - began:.0f} s")
    return place


def start(measure, cluster, keys):
    """Start the subject's daemon, and report its times and memory."""
    node, samples = cluster[SUBJECT], []
    began = time.monotonic()
    node.launch()
    with repeating(lambda: samples.append(memory_with_children(node.pid)), POLL):
        cluster.wait_formed(timeout=TIMEOUT)
        member = time.monotonic() - began
        wait_leased(node)
        report(measure, f"a member after {member:.2f} s; services after {time.monotonic() - began:.2f} s")
        wait_caught_up(node, keys)
        report(measure, f"caught up after {time.monotonic() - began:.2f} s")
        # A node may serve before its own disk has the data, and writing it takes memory and time too.
        size = keys * full_store.ENTRY_BYTES >> 20
        wait_until(lambda: journal_size(node) >= size, TIMEOUT, "the journal has the size of the data", POLL)
    peak = max(memory(node.pid, "VmHWM"), *samples)
    text = f"peak memory {peak} MiB, {memory(node.pid)} MiB afterwards; journal {journal_size(node)} MiB"
    if keys:
        filled = int((CACHE / str(keys) / FILLED_MEMORY).read_text())
        text += f"; {peak / filled:.2f} times the {filled} MiB of the daemon that clients had filled"
    report(measure, text)


def restart(measure, cluster, keys):
    """Restart a daemon as `systemctl restart corosync` does."""
    before = notes(cluster).read_text()
    with clients(measure, cluster):
        cluster[SUBJECT].signal(signal.SIGRTMIN)
        cluster[SUBJECT].wait()
        start(measure, cluster, keys)
    report(measure, f"the service {'kept running' if notes(cluster).read_text() == before else 'STOPPED'}")
    report_holds(measure, cluster)


def join(measure, cluster, keys):
    """Start a node without its journal."""
    cluster[SUBJECT].stop()
    shutil.rmtree(cluster[SUBJECT].state_dir / JOURNAL_FOLDER)
    with clients(measure, cluster):
        start(measure, cluster, keys)
    report_holds(measure, cluster)


def list_keys(measure, cluster, keys):
    """Read all keys and values with etcdctl."""
    node, url = cluster[1], f"http://{LOOPBACK}:{ETCD_PORT}"
    gateway = node.popen([sys.executable, "-m", "aisexec_tools.gateway", "--listen", url])
    assert gateway.stdout.readline(), "the gateway has exited"
    idle, began, prefix = memory(gateway.pid), time.monotonic(), full_store.PREFIX.decode()
    options = f"--endpoints={url}", f"--command-timeout={TIMEOUT}s"
    etcdctl = node.popen(["etcdctl", *options, "get", "--prefix", prefix])
    listed = sum(line.startswith(prefix) for line in etcdctl.stdout)
    assert (etcdctl.wait(), listed) == (0, keys)
    took, peak = time.monotonic() - began, memory(gateway.pid, "VmHWM")
    report(measure, f"peak memory {peak} MiB, {idle} MiB when idle; {keys} keys listed in {took:.1f} s")
    node.end_programs()
    report_holds(measure, cluster)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=MEASURES, default=MEASURES, help="the measures to take")
    parser.add_argument("--keys", type=int, default=full_store.FULL, help="the number of keys of 900 bytes")
    options = parser.parse_args()
    wanted, keys = set(options.only), options.keys
    if "gateway" in wanted and not shutil.which("etcdctl"):
        parser.error("the measure gateway needs etcdctl (Debian: etcd-client)")
    if "empty" in wanted:
        with running(0) as cluster:
            restart("empty", cluster, 0)
    for journal, measures in (
        ("full", {"gateway": list_keys, "restart": restart, "join": join}),
        ("grown", {"grown": restart}),
    ):
        if wanted & measures.keys():
            with running(keys, prepare(keys, wanted) / journal) as cluster:
                for name in filter(wanted.__contains__, measures):
                    measures[name](name, cluster, keys)


if __name__ == "__main__":
    main()
