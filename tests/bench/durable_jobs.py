"""Count the fsyncs of single durable jobs whose put and acknowledgement can share one.

One sender on node 1 puts jobs of 100 bytes, and one worker on node 3 takes and acknowledges them. The fsyncs
are those of node 2, derived from the write calls of its journal's thread.
"""

from __future__ import annotations

import re
from functools import partial
from pathlib import Path

from tests.bench import others
from tests.bench.clients import Client, together
from tests.bench.counts import Figures, per_operation
from tests.bench.plan import NODES, OURS, Goal
from tests.bench.systems import REDIS_PORT, TIMEOUT, System
from tests.harness.inside import inside_namespace
from tests.harness.wait import wait_until

FSYNC_GOAL = Goal(1.2, at_least=False)
"""The fsyncs of one node for a job."""
WRITES_PER_COMMIT = 3
"""With each fsync, the journal's thread writes the commit, its confirmation and an eventfd."""


def measure(system: System, seconds: float) -> Figures:
    """Measure the jobs that go from a sender to a worker on another node, and the third node's fsyncs."""
    connect = partial(others.JOB_CLIENTS[OURS], durable=True)
    sender = Client(1, partial(connect, "put", "durable", 1), partial(others.put, 1))
    worker = Client(NODES, partial(connect, "work", "durable", 1), others.work)
    before = _writes_by_thread(system.daemons[1])
    (_, done), totals = together(system, [sender, worker], seconds)
    after = _writes_by_thread(system.daemons[1])
    totals["fsyncs"] = max(after[tid] - before.get(tid, 0) for tid in after) / WRITES_PER_COMMIT
    return {"rate": done["count"] / seconds} | per_operation(totals, done["count"])


def _writes_by_thread(pid: int) -> dict[str, int]:
    """Return the write calls of each thread but the main one."""
    threads = (path for path in Path(f"/proc/{pid}/task").iterdir() if path.name != str(pid))
    return {path.name: int(re.search(r"syscw: (\d+)", (path / "io").read_text())[1]) for path in threads}


def sync_each_write(system: System) -> None:
    """Make all servers of Redis sync each write from now on."""
    import redis

    for host in system.network.hosts.values():
        with inside_namespace(host.name), redis.Redis(host.address, REDIS_PORT) as server:
            server.config_set("appendfsync", "always")
            server.config_set("appendonly", "yes")
            wait_until(partial(_has_written_its_file, server), TIMEOUT, "Redis has written its file")


def _has_written_its_file(server) -> bool:
    state = server.info("persistence")
    return not (state["aof_rewrite_in_progress"] or state["aof_rewrite_scheduled"])
