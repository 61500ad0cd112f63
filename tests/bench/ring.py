"""Run a cluster in network namespaces with a client on every node, and take measurements on it.

Both daemons get the same C client (tools/bench/client), linked against Debian's libcpg. One client multicasts
the run's parameters, and each multicasts its results at the end. The clients verify every byte and every
sender's sequence numbers, and compare a digest of the delivery order.

* Throughput is measured at the slowest member, from the end of the warm-up to the last delivery. A sender
  keeps at most 20,000 messages or 8 MiB in flight. After a refusal, it waits for a delivery or a millisecond.
* Latency runs from the timestamp in the message to its delivery, on the clock that all nodes share. `slowest
  other` is the highest percentile among the nodes other than the sender.
* CPU time is the user and system time of all daemons, divided by the number of messages. It excludes
  interrupt handling, which the report's table "CPU usage" shows.
* Failover time runs from SIGKILL of a daemon until the last surviving client sees the new configuration, with
  a token timeout of 1000 ms.
"""

from __future__ import annotations

import itertools
import os
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path
from types import TracebackType
from typing import Any

from aisexec_tools.bench.build import PACKAGES, SOURCES, client_command, compiled
from aisexec_tools.bench.executives import TICKS, cpu_seconds
from aisexec_tools.bench.figures import BenchError, Result
from aisexec_tools.bench.member import Member
from aisexec_tools.bench.wire import Mode
from aisexec_tools.lab import Network, command
from libais import linking
from tests.bench import counts
from tests.bench.counts import Figures
from tests.bench.plan import LIBAIS, LINK_BITS, SENDER, STOCK, Point
from tests.harness import process
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.faults import Faults
from tests.harness.node import ROOT

GROUP = "bench"
CLIENTS = ROOT / "build" / "bench"
SUBNET = "10.79.0"
VICTIM = 3
TOKEN = 1000
TOKEN_OF_MANY = 3000
"""Token timeout in milliseconds for large rings, whose nodes share few cores and may be scheduled late."""
FAILOVER_TIMEOUT = 30.0
CALM = 5.0
"""Seconds after which a new ring counts as idle."""
CLIENT_NICE = -20
"""Nice value that keeps other processes from starving the clients. The daemons have real-time priority."""

_serial = itertools.count()


class Ring:
    """A context manager that runs `nodes` daemons of one kind (see `plan`), each with a client.

    `encrypted` sets `secauth: on`. `limited` caps every link at plan.LINK_BITS. `token` is the token timeout
    in milliseconds. `checkout` selects another checkout's aisexec.
    """

    def __init__(
        self,
        kind: str,
        nodes: int,
        directory: Path,
        *,
        transport: str = "udpu",
        encrypted: bool = False,
        limited: bool = False,
        token: int | None = None,
        checkout: Path | None = None,
    ) -> None:
        self.kind = kind
        self.nodes = nodes
        token = token or (TOKEN if nodes <= 3 else TOKEN_OF_MANY)
        totem: dict[str, object] = {"token": token, "token_coefficient": 0}
        if encrypted:
            totem |= {"secauth": "on", "keyfile": make_key(directory)}
        settings = Settings(transport, totem, checkout=checkout)
        self.network = network = Network(f"axb{os.getpid() % 10000}x{next(_serial)}", SUBNET)
        self._cluster = Cluster(("s" if kind == STOCK else "a") * nodes, directory, settings, network)
        self._members: dict[int, Member] = {}
        try:
            if limited:
                for host in network.hosts.values():
                    limit(host.name)
            self._cluster.start()
            self._join()
        except BaseException:
            self.close()
            raise

    def _join(self) -> None:
        client = client_command(GROUP, CLIENTS)
        if self.kind == LIBAIS:
            flags = [*linking.cflags(), *linking.libs()]
            client[0] = str(compiled("libais", SOURCES, flags, PACKAGES, CLIENTS))
        program = ["setsid", "nice", "-n", str(CLIENT_NICE), *client]
        for nodeid, node in self._cluster.nodes.items():
            self._members[nodeid] = Member(node.popen(program, stdin=subprocess.PIPE))
        for member in self._members.values():
            member.wait_ready()
            prefer(member.pid)
        for member in self._members.values():
            member.wait_members(self.nodes)

    def __enter__(self) -> Ring:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Stop all processes and remove the network."""
        self._cluster.close()

    def pids(self) -> list[int]:
        """Return the process ids of the daemons."""
        return [node.pid for node in self._cluster.nodes.values()]

    def measure(
        self, point: Point, seconds: float, warmup: float, interval: float
    ) -> tuple[Figures, list[str]]:
        """Do one run and return its figures and delivery errors. Raise BenchError on failure."""
        pids = self.pids()
        clients = [member.pid for member in self._members.values()]
        meter = counts.Meter({counts.DAEMONS: pids, counts.CLIENTS: clients}, self._cluster[1].host)
        began = time.monotonic()
        executives, machine = cpu_of(pids), busy_seconds()
        result = self._members[SENDER].run(
            point.mode, point.size, seconds, warmup=warmup, interval=interval, senders=point.senders
        )
        executives, machine = cpu_of(pids) - executives, busy_seconds() - machine
        elapsed = time.monotonic() - began
        figures = figures_of(result) | counts.per_operation(meter.stop(), result.messages)
        millions = result.messages / 1e6
        if millions:
            figures["cpu"] = executives / millions
        cores = len(os.sched_getaffinity(0))
        figures["executives_share"] = executives / elapsed / cores
        figures["clients_share"] = result.client_cpu / elapsed / cores
        figures["machine_share"] = machine / elapsed / cores
        return figures, result.problems()

    def lose(self, percent: int) -> None:
        """Make every node drop this percentage of datagrams at random."""
        for node in self._cluster.nodes.values():
            faults = Faults(node.host, {})
            faults.drop_percent = percent
            faults.apply()

    def idle(self, seconds: float) -> float:
        """Return the CPU usage of an idle daemon in percent of one core."""
        time.sleep(CALM)
        pids = self.pids()
        began, before = time.monotonic(), cpu_of(pids)
        time.sleep(seconds)
        return 100 * (cpu_of(pids) - before) / (time.monotonic() - began) / len(pids)

    def resident(self) -> float:
        """Return the resident megabytes of the largest daemon, excluding memory shared with clients."""
        return max(process.resident_bytes(pid) for pid in self.pids()) / 1e6

    def failover(self) -> float:
        """Kill one daemon and return the seconds until the last survivor sees the new membership."""
        survivors = {nodeid: member for nodeid, member in self._members.items() if nodeid != VICTIM}
        marks = {nodeid: member.mark() for nodeid, member in survivors.items()}
        killed = time.monotonic()
        self._cluster[VICTIM].kill()

        def without_victim(event: Mapping[str, Any]) -> bool:
            return event.get("event") == "members" and len(event["members"]) == len(survivors)

        times = [
            member.wait(without_victim, "configuration without the victim", FAILOVER_TIMEOUT, marks[nodeid])
            for nodeid, member in survivors.items()
        ]
        return max(float(event["time"]) / 1e9 for event in times) - killed


def figures_of(result: Result) -> Figures:
    """Return a flood's rates, or else the latencies at the sender, at each other node and at the slowest one.
    """
    if result.mode == Mode.FLOOD:
        return {"rate": result.rate, "megabytes": result.megabytes}
    figures: Figures = {"offered_rate": result.rate, "behind": result.behind}
    others = {node: result.latency(node) for node in result.same_clock(SENDER)}
    if not others:
        raise BenchError("no other member to measure latency at")
    for name, own in result.latency(SENDER).items():
        figures[f"self_{name}"] = own
        figures[f"remote_{name}"] = max(other[name] for other in others.values())
        figures |= {f"node{node}_{name}": other[name] for node, other in others.items()}
    return figures


def make_key(directory: Path) -> Path:
    """Create a key file for all nodes and return its path."""
    key = directory / "authkey"
    key.write_bytes(os.urandom(256))
    key.chmod(0o400)
    return key


def prefer(pid: int) -> None:
    """Set the nice value of the process's autogroup, which is what counts if autogrouping is on (sched(7)).
    """
    path = Path(f"/proc/{pid}/autogroup")
    if path.exists():
        path.write_text(str(CLIENT_NICE))


def limit(host: str) -> None:
    """Limit the host's outgoing traffic to plan.LINK_BITS."""
    shape = ["rate", str(LINK_BITS), "burst", "32kb", "latency", "50ms"]
    command("ip", "netns", "exec", host, "tc", "qdisc", "add", "dev", "eth0", "root", "tbf", *shape)


def cpu_of(pids: list[int]) -> float:
    """Return the total CPU seconds that the processes have used."""
    return sum(sum(cpu_seconds(pid)) for pid in pids)


def busy_seconds() -> float:
    """Return the non-idle seconds of all cores since boot, from /proc/stat."""
    user, nice, system, _idle, _iowait, irq, softirq = map(
        int, Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:8]
    )
    return (user + nice + system + irq + softirq) / TICKS
