"""Measure how long a Proxmox VE cluster is without CPG messages after a failure, on corosync and on aisexec.

    python -m tests.bench.proxmox [--nodes 16 32] [--coefficient 125] [--cases one third switch link load]

Both daemons get the corosync.conf that `pvecm create` writes, and a client that sends what pmxcfs sends.
Needs root, and Debian's corosync and libcpg-dev. The exit status is 1 if aisexec removed a running node, or
did not recover.

A run takes about 15 minutes, in which the daemons leave other programs little CPU time. Every 10 s, each
client sends 25 status updates and 4 small writes. After a membership change it sends two states: the cluster
log of 128 KiB, and a file index of 1,600 bytes per node. The first time ends when every remaining node has
received a message in the new membership, and the second when all have exchanged their states.

* one, third: one daemon, or every third one, is killed. The time counts from the first kill.
* switch: the bridge forwards nothing for 30 s. The time counts from its return.
* link: one node receives no packets from its predecessor. The cluster has recovered when all nodes but one
  have a ring.
* load (only if named): the daemons lose their real-time priority, and four CPU-bound programs run for each
  core. One node pauses for 0.9 token timeouts, and then another is killed.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from aisexec_tools.bench.build import CPG_PACKAGES, LIBRARIES, compiled
from aisexec_tools.lab import Network, command
from tests.bench.ring import CLIENT_NICE, CLIENTS, SUBNET, make_key, prefer
from tests.harness.cluster import Cluster, prefix
from tests.harness.config_file import Settings
from tests.harness.needs import missing
from tests.harness.wait import wait_until

KINDS = {"corosync": "s", "aisexec": "a"}
TOKEN, COEFFICIENT = 3.0, 650
"""corosync's defaults: seconds of token timeout, and milliseconds more for each node beyond two."""
GUESTS, FILES = 20, 40
"""The guests of each node, and the files and directories in /etc/pve for each node."""
WATCHDOG = 60.0
"""Proxmox's HA stack resets a node after this many seconds. The benchmark waits no longer for a recovery."""
SETUP_TIMEOUT = 180.0
POLL = 0.5
"""The seconds between two looks at the clients' output, which has the exact times."""
SWITCH_OFF = 30.0
"""The seconds for which a restarting switch forwards nothing."""
BUSY_PROGRAMS = 4
"""CPU-bound programs for each core in the case `load`."""
PAUSE_SHARE = 0.9
"""The case `load` pauses a node for this fraction of the token timeout."""


class Event(NamedTuple):
    """One line of a client's output (pmxcfs/client.c)."""

    name: str
    at: float
    members: int


class Outcome(NamedTuple):
    """The result of one case. A time is None if it exceeded WATCHDOG."""

    message: float | None
    """The seconds until the last remaining node received a message in the new membership."""
    synced: float | None
    """The seconds until all of them had exchanged their states, so that /etc/pve would be writable."""
    is_false_exclusion: bool = False


class Proxmox:
    """A running cluster of one kind of daemon, with a client on every node."""

    def __init__(self, cluster: Cluster, token: float) -> None:
        self._cluster = cluster
        self._token = token
        self._all = sorted(cluster.nodes)
        sources = Path(__file__).with_name("pmxcfs")
        self._program = compiled("pmxcfs", sources, LIBRARIES, CPG_PACKAGES, CLIENTS)
        self._clients: dict[int, subprocess.Popen[str]] = {}

    def restore(self) -> None:
        """Start the nodes that are down, and wait until all clients have exchanged their states."""
        cluster, since = self._cluster, time.monotonic()
        down = [nodeid for nodeid in self._all if not cluster[nodeid].running]
        if not down:  # the last case may have ended without a recovery
            wait_until(self._is_whole, SETUP_TIMEOUT, "one ring", POLL)
            return
        self._tell_clients("0", set(self._all) - set(down))
        # Rings that form after each start would take the CPUs from the daemons that are still starting.
        program = ["setsid", "nice", "-n", str(CLIENT_NICE), str(self._program)]
        for nodeid in down:
            cluster.network.unplug(nodeid)
            cluster[nodeid].launch()
            with (cluster[nodeid].directory / "events").open("w") as output:
                arguments = [*program, str(FILES * len(self._all)), str(GUESTS)]
                self._clients[nodeid] = cluster[nodeid].popen(arguments, stdin=subprocess.PIPE, stdout=output)
        wait_until(lambda: all(map(self._events, down)), SETUP_TIMEOUT, "the daemons serve clients", POLL)
        for nodeid in down:
            prefer(self._clients[nodeid].pid)
        plug_in = "".join(f"link set port{nodeid}.0 master switch0\n" for nodeid in down)
        command("ip", "-n", cluster.network.switch.name, "-batch", "-", stdin=plug_in)
        everyone = len(self._all)
        wait_until(lambda: self._time_of("members", since, everyone), SETUP_TIMEOUT, "one ring", POLL)
        self._tell_clients("1", self._all)
        wait_until(lambda: self._time_of("synced", since, everyone), SETUP_TIMEOUT, "states exchanged", POLL)

    def _is_whole(self) -> bool:
        latest = (self._events(nodeid)[-1] for nodeid in self._all)
        return all((event.name, event.members) == ("synced", len(self._all)) for event in latest)

    def _tell_clients(self, order: str, nodes: Collection[int]) -> None:
        for nodeid in nodes:
            stream = self._clients[nodeid].stdin
            assert stream is not None
            stream.write(order)
            stream.flush()

    # The cases.

    def one(self) -> Outcome:
        """One node dies."""
        return self._kill([len(self._all) // 2], time.monotonic())

    def third(self) -> Outcome:
        """A third of the nodes die."""
        return self._kill(self._all[2::3], time.monotonic())

    def switch(self) -> Outcome:
        """The switch restarts. The time counts from its return."""
        switch = self._cluster.network.switch
        switch.ip("link", "set", "switch0", "down")
        time.sleep(SWITCH_OFF)
        switch.ip("link", "set", "switch0", "up")
        return self._recovery(time.monotonic(), len(self._all))

    def link(self) -> Outcome:
        """One link becomes one-way: a node no longer receives from the one that passes it the token."""
        faults = self._cluster.faults[len(self._all) // 2]
        faults.blocked_sources = {len(self._all) // 2 - 1}
        faults.apply()
        return self._recovery(time.monotonic(), len(self._all) - 1)

    def load(self) -> Outcome:
        """Without real-time priority and beside busy programs, one node pauses, and then another dies."""
        since, paused = time.monotonic(), self._cluster[2]
        with self._busy_machine():
            paused.pause()
            time.sleep(PAUSE_SHARE * self._token)
            paused.resume()
            time.sleep(2 * self._token)  # a kill during a membership change would be another case
            return self._kill([len(self._all) // 2], since)

    @contextmanager
    def _busy_machine(self) -> Iterator[None]:
        tasks = (Path(f"/proc/{node.pid}/task").iterdir() for node in self._cluster.nodes.values())
        threads = [int(task.name) for of_node in tasks for task in of_node]
        before = {thread: (os.sched_getscheduler(thread), os.sched_getparam(thread)) for thread in threads}
        for thread in threads:
            os.sched_setscheduler(thread, os.SCHED_OTHER, os.sched_param(0))
        count = BUSY_PROGRAMS * len(os.sched_getaffinity(0))
        programs = [subprocess.Popen([sys.executable, "-c", "while True: pass"]) for _ in range(count)]
        try:
            yield
        finally:
            for program in programs:
                program.kill()
                program.wait()
            for thread, (policy, parameters) in before.items():
                if Path(f"/proc/{thread}").exists():
                    os.sched_setscheduler(thread, policy, parameters)

    def _kill(self, victims: Sequence[int], calm_since: float) -> Outcome:
        killed_at = time.monotonic()
        for nodeid in victims:
            self._cluster[nodeid].kill()
        survivors = [nodeid for nodeid in self._all if nodeid not in victims]
        outcome = self._recovery(killed_at, len(survivors))
        events = [event for nodeid in survivors for event in self._events(nodeid) if event.at > calm_since]
        is_false = any(event.at < killed_at or event.members < len(survivors) for event in events)
        return outcome._replace(is_false_exclusion=is_false)

    # The clients' events.

    def _recovery(self, since: float, members: int) -> Outcome:
        while time.monotonic() < since + WATCHDOG and not self._time_of("synced", since, members):
            time.sleep(POLL)
        times = (self._time_of(name, since, members) for name in ("message", "synced"))
        message, synced = (None if at is None else at - since for at in times)
        return Outcome(message, synced)

    def _time_of(self, name: str, since: float, members: int) -> float | None:
        """Return when `members` clients had reported the event with at least that many members."""
        firsts = []
        for nodeid in self._clients:
            events = (one for one in self._events(nodeid) if one.name == name and one.at > since)
            firsts += [one.at for one in events if one.members >= members][:1]
        return sorted(firsts)[members - 1] if len(firsts) >= members else None

    def _events(self, nodeid: int) -> list[Event]:
        lines = (self._cluster[nodeid].directory / "events").read_text().split("\n")[:-1]
        return [Event(name, float(at), int(members)) for name, at, members in map(str.split, lines)]


CASES: dict[str, Callable[[Proxmox], Outcome]] = {
    "one": Proxmox.one,
    "third": Proxmox.third,
    "load": Proxmox.load,
    "switch": Proxmox.switch,
    "link": Proxmox.link,
}
"""The cases in the order in which they run. The last two may leave corosync without a stable ring."""


def measure(kind: str, nodes: int, arguments: argparse.Namespace, directory: Path) -> dict[str, Outcome]:
    """Run the selected cases on a new cluster."""
    directory.mkdir(parents=True)
    totem = {"secauth": "on", "keyfile": make_key(directory), "ip_version": "ipv4-6", "link_mode": "passive"}
    settings = Settings("knet", {**totem, "token_coefficient": arguments.coefficient})
    coefficient = COEFFICIENT if arguments.coefficient is None else arguments.coefficient
    outcomes = {}
    with Cluster(KINDS[kind] * nodes, directory, settings, Network(prefix(), SUBNET)) as cluster:
        proxmox = Proxmox(cluster, TOKEN + (nodes - 2) * coefficient / 1000)
        for name in (name for name in CASES if name in arguments.cases):
            proxmox.restore()
            outcomes[name] = CASES[name](proxmox)
            print(f"{time.strftime('%T')} {kind}, {nodes} nodes, {name}: {outcomes[name]}", file=sys.stderr)
    return outcomes


def row(nodes: int, case: str, outcomes: Sequence[Outcome]) -> str:
    """Return a line of the table, with the ratios if both daemons were measured."""
    cells = [str(nodes), case]
    for times in ([one.message for one in outcomes], [one.synced for one in outcomes]):
        cells += (f"over {WATCHDOG:.0f} s" if seconds is None else f"{seconds:.1f} s" for seconds in times)
        if len(times) == len(KINDS):
            theirs, ours = times
            ratio = "" if ours is None else f"{ours / (theirs or WATCHDOG):.2f}"
            cells.append(f"below {ratio}" if ratio and theirs is None else ratio)
    cells.append(" / ".join("yes" if one.is_false_exclusion else "no" for one in outcomes))
    return f"| {' | '.join(cells)} |"


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark, print the table and return the exit status."""
    parser = argparse.ArgumentParser(
        "tests.bench.proxmox", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--nodes", type=int, nargs="+", default=[16, 32], help="cluster sizes, 4 or more")
    parser.add_argument("--coefficient", type=int, help="token_coefficient; Proxmox VE 9.2 sets 125")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=["one", "third", "switch", "link"])
    parser.add_argument("--only", choices=KINDS, help="measure only this daemon")
    parser.add_argument("--keep", type=Path, help="a new directory in which to keep the nodes' logs")
    arguments = parser.parse_args(argv)
    if min(arguments.nodes) < 4:
        parser.error("--nodes must be 4 or more")
    if unavailable := missing("sa"):
        print(unavailable, file=sys.stderr)
        return 1
    kinds = [arguments.only] if arguments.only else list(KINDS)
    with tempfile.TemporaryDirectory(prefix="aisexec-bench-") as temporary:
        directory = (arguments.keep or Path(temporary)).resolve()
        results = {
            (nodes, kind): measure(kind, nodes, arguments, directory / f"{kind}{nodes}")
            for nodes in arguments.nodes
            for kind in kinds
        }
    columns = [*kinds, *["ratio"] * (len(kinds) > 1)]
    titles = [f"{what}: {column}" for what in ("first message", "states exchanged") for column in columns]
    print(f"| nodes | case | {' | '.join(titles)} | running node removed |")
    for nodes in arguments.nodes:
        for case in results[nodes, kinds[0]]:
            print(row(nodes, case, [results[nodes, kind][case] for kind in kinds]))
    ours = [one for (_, kind), cases in results.items() if kind == "aisexec" for one in cases.values()]
    return int(any(one.is_false_exclusion or one.synced is None for one in ours))


if __name__ == "__main__":
    sys.exit(main())
