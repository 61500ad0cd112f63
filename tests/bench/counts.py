"""Count the work that a run causes: token rotations, datagrams, wake-ups and CPU time.

Counts vary less than times on a busy machine. Rotations are `stats.srp.orf_token_rx` of node 1. Datagrams are
the `OutDatagrams` of all nodes, where a segmentation-offload batch counts as one. Wake-ups are the voluntary
context switches of all threads.
"""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Collection, Mapping
from pathlib import Path

from aisexec_tools.bench.figures import BenchError
from aisexec_tools.lab import Host
from libais import cmap
from tests.harness.inside import inside_namespace

Figures = dict[str, float]

GROUPS = DAEMONS, GATEWAYS, CLIENTS = "daemons", "gateways", "clients"
"""The groups of processes that are counted separately. Another system's servers count as daemons."""


def cpu_seconds(pid: int) -> float:
    """Return the CPU time of a process. The ticks in /proc are too coarse for a short run."""
    try:
        return time.clock_gettime(~pid << 3 | 2)  # this is clock_getcpuclockid(3)
    except OSError:
        raise BenchError(f"process {pid} has exited") from None


def wakeups(pid: int) -> int:
    """Return how often the threads of a process have gone to sleep, and were thus woken."""
    total = 0
    for path in Path(f"/proc/{pid}/task").glob("*/status"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            total += int(re.search(r"^voluntary_ctxt_switches:\s*(\d+)", path.read_text(), re.MULTILINE)[1])
    return total


def datagrams(pid: int) -> int:
    """Return the UDP datagrams sent in a process's namespace. A segmentation-offload batch counts as one."""
    lines = Path(f"/proc/{pid}/net/snmp").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("Udp:"))
    return int(values[names.index("OutDatagrams")])


def tokens(host: Host) -> int:
    """Return how many tokens the daemon of a host has received."""
    with inside_namespace(host.name), cmap.Handle(cmap.Map.STATS, retry_for=10.0) as statistics:
        return statistics.get_uint64("stats.srp.orf_token_rx")


class Meter:
    """Counts from its creation until `stop`.

    processes: the process ids of each group. Each daemon has its own network namespace.
    member: a host of the Totem ring, or None for a system that has no token and sends no datagrams.
    """

    def __init__(self, processes: Mapping[str, Collection[int]], member: Host | None) -> None:
        self._processes = {group: pids for group, pids in processes.items() if pids}
        self._member = member
        # A query costs the daemon CPU time, so the statistics are read outside the other readings.
        self._began = self._rotations() | self._from_kernel()

    def stop(self) -> Figures:
        """Return the totals. CPU times are in microseconds."""
        ended = self._from_kernel() | self._rotations()
        return {name: value - self._began[name] for name, value in ended.items()}

    def _rotations(self) -> Figures:
        return {"rotations": tokens(self._member)} if self._member else {}

    def _from_kernel(self) -> Figures:
        found: Figures = {}
        for group, pids in self._processes.items():
            found[f"{group}_cpu"] = 1e6 * sum(map(cpu_seconds, pids))
            found[f"{group}_wakeups"] = sum(map(wakeups, pids))
        if self._member:
            found["datagrams"] = sum(map(datagrams, self._processes[DAEMONS]))
        return found


def per_operation(totals: Figures, operations: float) -> Figures:
    """Divide the totals by the number of operations. Return nothing if there were none."""
    return {name: value / operations for name, value in totals.items()} if operations else {}
