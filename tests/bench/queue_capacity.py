"""Measure a restart, an absence and a new disk on three nodes with a long work queue.

Needs root and 3 GB of memory.

The queue has 1,000,000 durable jobs of 20 bytes, and its journal is cached in build/queue-capacity/. In an
absence, a tenth of the jobs is done, and as many are added.

Meanwhile a client on node 2 puts, gets and acknowledges a job of another durable queue every 10 ms. The pause
is its longest turn. Stalls count from each daemon's start, so those of nodes 1 and 2 include the time in
which all three loaded at once.
"""

from __future__ import annotations

import argparse
import shutil
import signal
import time
from contextlib import contextmanager

from aisexec.host.state import JOURNAL_FOLDER
from libais import cmap, msg
from tests.bench.store_capacity import (
    POLL,
    SUBJECT,
    WRITE_INTERVAL,
    map_of,
    repeating,
    report,
    running,
    wait_caught_up,
)
from tests.harness.full_store import TIMEOUT
from tests.harness.inside import inside
from tests.harness.node import ROOT
from tests.harness.wait import wait_until

MEASURES = ("restart", "absence", "join")
CACHE = ROOT / "build" / "queue-capacity"
JOB = bytes(20)
BATCH = 1000
TURNOVER = 10
"""During the absence, a tenth of the jobs is done, and as many are added."""


@contextmanager
def queue_on(node, name, **options):
    with inside(node):
        handle = msg.Handle()
        queue = handle.work_queue(name, timeout=TIMEOUT, **options)
    with handle, queue:
        yield queue


def statistic(node, name):
    with map_of(node, cmap.Map.STATS) as stats:
        return stats.get(f"stats.msg.{name}").plain


def bytes_sent(cluster):
    return sum(statistic(cluster[n], "bytes_sent_to_joined_nodes") for n in cluster.nodes.keys() - {SUBJECT})


def report_stalls(measure, cluster):
    """Report for how long each daemon has left its sockets unread since its start, by cause."""
    prefix = "stats.loop.gap_us_longest."
    for nodeid, node in cluster.nodes.items():
        with map_of(node, cmap.Map.STATS) as stats:
            keys = [entry.key for entry in stats.iteration(prefix)]
            found = {key.removeprefix(prefix): stats.get(key).plain for key in keys}
        stalls = ", ".join(f"{cause} {us / 1e6:.3f} s" for cause, us in found.items() if us)
        report(measure, f"longest stalls of node {nodeid} so far: {stalls}")


@contextmanager
def other_queue(measure, node):
    """Pass jobs through another durable queue, and then report the longest time that one took."""
    pauses = []

    def pass_job():
        began = time.monotonic()
        queue.put(JOB, timeout=TIMEOUT)
        queue.get(TIMEOUT).ack(timeout=TIMEOUT)
        pauses.append(time.monotonic() - began)

    with queue_on(node, "other") as queue:
        queue.put(JOB, timeout=TIMEOUT)  # so that the returning node lacks a job of this queue too
        with repeating(pass_job, WRITE_INTERVAL):
            yield
    report(measure, f"longest pause of another queue on another node {max(pauses):.2f} s")


def add_jobs(queue, jobs, delay):
    for _ in range(jobs // BATCH):
        queue.put_many([JOB] * BATCH, delay=delay, timeout=TIMEOUT)


def prepare(options):
    """Have a client fill a cluster, and return a cached copy of a node's journal."""
    place = CACHE / f"{options.jobs}-{options.delay:g}"
    if not place.exists():
        with running(0) as cluster:
            with queue_on(cluster[1], "long") as queue:
                add_jobs(queue, options.jobs, options.delay)
            report_stalls("fill", cluster)
            cluster[1].stop()
            CACHE.mkdir(parents=True, exist_ok=True)
            shutil.rmtree(CACHE / "partial", ignore_errors=True)
            shutil.move(cluster[1].state_dir / JOURNAL_FOLDER, CACHE / "partial").rename(place)
    return place


def measure_return(measure, cluster, queue, options):
    node, sent = cluster[SUBJECT], bytes_sent(cluster)
    if measure != "restart":
        node.stop()
    if measure == "join":
        shutil.rmtree(node.state_dir / JOURNAL_FOLDER)
    elif measure == "absence":
        for _ in range(options.jobs // TURNOVER // BATCH):
            add_jobs(queue, BATCH, 0)
            queue.ack_many([queue.get(TIMEOUT) for _ in range(BATCH)], timeout=TIMEOUT)
    with other_queue(measure, cluster[2]):
        if measure == "restart":
            node.signal(signal.SIGRTMIN)
            node.wait()
        began = time.monotonic()
        node.launch()
        cluster.wait_formed(timeout=TIMEOUT)
        wait_caught_up(node, 0)
        wait_until(lambda: not statistic(node, "messages_incomplete"), TIMEOUT, "the transfer", POLL)
        assert statistic(node, "messages") >= options.jobs // BATCH * BATCH
        took = time.monotonic() - began
    report(measure, f"caught up after {took:.1f} s; {bytes_sent(cluster) - sent} bytes of messages fetched")
    report_stalls(measure, cluster)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=MEASURES, default=MEASURES, help="the measures to take")
    parser.add_argument("--jobs", type=int, default=1_000_000, help="the number of jobs of 20 bytes")
    parser.add_argument("--delay", type=float, default=0, help="the seconds for which the jobs are delayed")
    options = parser.parse_args()
    with running(0, prepare(options)) as cluster, queue_on(cluster[1], "long", prefetch=BATCH) as queue:
        report_stalls("start", cluster)
        for measure in options.only:
            measure_return(measure, cluster, queue, options)


if __name__ == "__main__":
    main()
