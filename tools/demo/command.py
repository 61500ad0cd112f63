"""Run a three-node cluster on this machine and show how it handles a partition, a crash and a failover.

    make demo        or: aisexec-demo

Each node is a network namespace with its own address on a shared bridge. Everything runs in private
namespaces with their own /run and /dev/shm, as root or in a user namespace, so nothing is left behind. Where
namespaces cannot be created, the nodes run on loopback addresses.

The exit status is 0 only if all final checks pass.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from types import FrameType

from aisexec.version import VERSION
from aisexec_tools.demo.history import check_histories
from aisexec_tools.demo.namespaces import INSIDE, NoNamespacesError, mount_private_directories, run_inside
from aisexec_tools.demo.node import ROOT, DemoNode
from aisexec_tools.lab import Loopback, Network
from aisexec_tools.testing.cleanup import temporary_directory

NODES = (1, 2, 3)
STEP_TIMEOUT = 60.0
"""Seconds after which a step counts as failed. This allows for a container with little CPU time."""
WATCH = 1.5
"""Seconds for which the clients keep writing after each step."""
RATE = 40
"""Updates per second that each client writes."""
AMOUNT = 10
"""The amount that each request adds to the session's total."""
POLL = 0.02
"""Seconds between polls of the nodes."""
NEXT = """\
What to try next:
    aisexec --dev           start a single node, without root or a configuration
    aisctl status           show that node, from a second terminal
    aisctl --help           list the commands for services, locks, keys and queues
    aisctl init --help      set up a cluster on real machines"""


class DemoError(Exception):
    """A step of the demo failed."""


class Screen:
    """Prints lines prefixed with the elapsed time, in colour if the output is a terminal."""

    def __init__(self) -> None:
        self._begin = time.monotonic()
        self._colours = sys.stdout.isatty() and "NO_COLOR" not in os.environ

    def elapsed(self) -> float:
        """Return the seconds since the demo started."""
        return time.monotonic() - self._begin

    def step(self, text: str) -> None:
        """Print the heading of a step."""
        print(f"\n{self._paint('1', f'{self.elapsed():6.2f}  {text}')}", flush=True)

    def detail(self, text: str, colour: str = "") -> None:
        """Print a line of detail."""
        print(f"{self.elapsed():6.2f}    {self._paint(colour, text) if colour else text}", flush=True)

    def verdict(self, name: str, problem: str) -> None:
        """Print the result of a check. An empty `problem` means that it passed."""
        if problem:
            self.detail(f"{self._paint('31', 'FAILED')}  {name}: {problem}")
        else:
            self.detail(f"{self._paint('32', 'passed')}  {name}")

    def _paint(self, code: str, text: str) -> str:
        return f"\033[{code}m{text}\033[0m" if self._colours else text


class Demo:
    """The steps of the demo."""

    def __init__(self, network: Network | Loopback, screen: Screen, directory: Path) -> None:
        self.network = network
        self.screen = screen
        self.nodes: dict[int, DemoNode] = {}
        self.total = 0
        self.status = ""
        hosts = {number: network.add_host(number) for number in NODES}
        for number in NODES:
            self.nodes[number] = DemoNode(number, network, hosts, directory / f"node{number}")

    def run(self) -> bool:
        """Run all steps and return True if all checks pass. Raise DemoError if a step fails."""
        self.form()
        self.replicate()
        if isinstance(self.network, Network):
            self.partition(self.network, {1, 2}, {3})
            self.merge(self.network, {1, 2}, {3})
        active = self.crash_server(self.serve())
        self.kill(active)
        self.take_over(active)
        self.rejoin(active)
        return self.verify()

    def form(self) -> None:
        """Start the three daemons and wait until they form one ring."""
        self.screen.step("Starting the daemon on three nodes, which form an encrypted ring")
        for node in self.nodes.values():
            node.start()
        self._until(lambda: all(node.ring_members == set(NODES) for node in self.nodes.values()), "one ring")

    def replicate(self) -> None:
        """Start a client on each node and wait until all have joined the group."""
        self.screen.step(f"On each node, a client joins a group and writes {RATE} updates per second")
        for node in self.nodes.values():
            node.start_program(RATE)
        self._until(lambda: self._agreed(set(NODES)), "one group")
        self._watch()

    def serve(self) -> int:
        """Show the amf.conf, begin a session, and return the node that serves it."""
        self.screen.step("A server with a warm standby keeps a total for each session, with this amf.conf:")
        for line in self.nodes[1].services.splitlines():
            self.screen.detail(f"    {line}")
        self._add()
        self._wait_for_standby()
        return self._add()

    def crash_server(self, number: int) -> int:
        """Kill the active server, and return the node that continues the session."""
        self.screen.step(f"Killing the server on node {number} with SIGKILL; the session outlives it")
        self.nodes[number].kill_server()
        if (successor := self._add()) == number:
            raise DemoError("the standby did not take over")
        self._wait_for_standby()
        return successor

    def take_over(self, dead: int) -> None:
        """Continue the session without the given node."""
        self.screen.step("The server's node is down; the standby takes over when the lease expires")
        if self._add() == dead:
            raise DemoError(f"node {dead} still answers")

    def _wait_for_standby(self) -> None:
        healthy = re.compile(r"sessions +healthy +node\d +node\d")
        self._until(lambda: bool(healthy.search(self.nodes[1].status())), "a standby")

    def _add(self) -> int:
        """Add to the session's total, check the answer, and return the node that has sent it."""
        self.total += AMOUNT
        answer = self.nodes[1].add_to_session(AMOUNT)
        self.screen.detail(f"session    adds {AMOUNT}: {answer or 'no answer'}", "36")
        if not (found := re.match(rf"total {self.total} from node(\d)", answer)):
            raise DemoError(f"expected the session's total to be {self.total}")
        return int(found[1])

    def kill(self, number: int) -> None:
        """Kill a node's daemon and wait until the other nodes form a new group."""
        rest = set(NODES) - {number}
        self.screen.step(f"Killing the daemon of node {number} with SIGKILL")
        begin = time.monotonic()
        self.nodes[number].kill()
        self._until(lambda: self._agreed(rest), f"the others continue without node {number}")
        self.screen.detail(f"{nodes(rest)} resumed after {time.monotonic() - begin:.2f} s", "36")
        self._watch()

    def rejoin(self, number: int) -> None:
        """Restart a node and wait until its new client has received the table."""
        node = self.nodes[number]
        self.screen.step(f"Restarting node {number}; its client starts with an empty table")
        node.start()
        self._until(lambda: all(node.ring_members == set(NODES) for node in self.nodes.values()), "one ring")
        node.start_program(RATE)
        self._until(lambda: self._agreed(set(NODES)), f"node {number} has the table")
        self.screen.detail(
            f"node {number} got a table of {node.updates} updates from node {node.source}", "36"
        )
        if not node.updates:
            raise DemoError(f"node {number} did not get the table")
        self._watch()

    def partition(self, network: Network, *sides: set[int]) -> None:
        """Partition the network and write a different value on each side."""
        cut = sides[-1]
        self.screen.step(f"Network partition: unplugging {nodes(cut)}")
        begin = time.monotonic()
        for number in cut:
            network.unplug(number)
        self._until(lambda: all(self._agreed(side) for side in sides), "a group on each side")
        self.screen.detail(f"two rings after {time.monotonic() - begin:.2f} s", "36")
        for side in sides:
            value = f"as-{words(side, '-')}-wrote-it"
            self.nodes[min(side)].send_command(f"set contested {value}")
            self._until(partial(self._all_have, side, value), f"{nodes(side)} can write")
            self.screen.detail(f"{nodes(side)}: contested = {value}")
        self._watch()

    def merge(self, network: Network, *sides: set[int]) -> None:
        """Heal the partition and wait until the smaller side has adopted the larger side's table."""
        self.screen.step("Healing the partition: plugging the cable back in")
        begin = time.monotonic()
        for number in sides[-1]:
            network.plug_in(number)
        self._until(lambda: self._agreed(set(NODES)), "one group again")
        self.screen.detail(f"one ring after {time.monotonic() - begin:.2f} s", "36")
        expected = self._value(min(sides[0]))
        self._until(partial(self._all_have, set(NODES), expected), "one value")
        self.screen.detail(f"all nodes: contested = {expected}; the table of {nodes(sides[0])} won")
        self._watch()

    def verify(self) -> bool:
        """Stop writing, compare the tables and delivery histories, and return True if all checks pass."""
        self.screen.step("Stopping the writes and comparing the clients' histories")
        for node in self.nodes.values():
            node.send_command("rate 0")
        self._until(self._quiet, "all updates are delivered everywhere")
        for node in self.nodes.values():
            node.histories[-1].closed = True
        for node in self.nodes.values():
            node.stop_program()
        for node in self.nodes.values():
            end = node.end
            if end is None:
                raise DemoError(f"the client on node {node.number} did not exit cleanly\n{node.errors()}")
            proof = f"history {end['history']}, table {end['content']}"
            self.screen.detail(f"node {node.number}: {end['updates']} updates, {proof}")
        checks = check_histories([record for node in self.nodes.values() for record in node.histories])
        ends = [node.end for node in self.nodes.values()]
        checks["all tables and their update sequences are equal"] = (
            "" if all(end == ends[0] for end in ends) else "they differ"
        )
        self.status = self.nodes[1].status()
        statuses = {node.number: node.stop() for node in self.nodes.values()}
        self._show_logs()
        checks["all daemons left the ring and exited with status 0"] = (
            "" if not any(statuses.values()) else f"statuses by node {statuses}"
        )
        for name, problem in checks.items():
            self.screen.verdict(name, problem)
        return not any(checks.values())

    def _agreed(self, members: set[int]) -> bool:
        return all(self.nodes[number].group == members and self.nodes[number].agreed for number in members)

    def _all_have(self, numbers: set[int], value: object) -> bool:
        return all(self._value(number) == value for number in numbers)

    def _value(self, number: int) -> object:
        self.nodes[number].send_command("get contested")
        return self.nodes[number].contested

    def _quiet(self) -> bool:
        for node in self.nodes.values():
            node.send_command("dump")
        states = [node.state for node in self.nodes.values()]
        return None not in states and all(
            state == states[0] and state["under_way"] == 0 for state in states if state is not None
        )

    def _watch(self) -> None:
        begin = {number: node.delivered for number, node in self.nodes.items() if node.alive}
        end = time.monotonic() + WATCH
        self._until(lambda: time.monotonic() >= end, "")
        counts = {number: self.nodes[number].delivered - count for number, count in begin.items()}
        text = ", ".join(f"node {number}: {count}" for number, count in counts.items())
        self.screen.detail(f"messages delivered in {WATCH} s: {text}", "36")
        if not all(counts.values()):
            raise DemoError("a client received no messages")

    def _until(self, condition: Callable[[], bool], what: str) -> None:
        deadline = time.monotonic() + STEP_TIMEOUT
        while not condition():
            if time.monotonic() > deadline:
                raise DemoError(f"timed out after {STEP_TIMEOUT:.0f} s waiting for: {what}")
            time.sleep(POLL)
            self._show_logs()
        self._show_logs()

    def _show_logs(self) -> None:
        for node in self.nodes.values():
            for line in node.new_lines():
                self.screen.detail(line)
            if node.failure():
                raise DemoError(node.failure())

    def close(self) -> None:
        """Kill all daemons and clients."""
        for node in self.nodes.values():
            node.close()


def words(numbers: set[int], between: str = ", ") -> str:
    """Join node numbers in ascending order, as in "1, 2"."""
    return between.join(map(str, sorted(numbers)))


def nodes(numbers: set[int]) -> str:
    """Format a set of nodes as "node 3" or "nodes 1, 2"."""
    return f"node{'s' if len(numbers) > 1 else ''} {words(numbers)}"


def interrupted(number: int, _: FrameType | None) -> None:
    """Treat SIGTERM and SIGHUP like Ctrl-C."""
    raise KeyboardInterrupt(signal.Signals(number).name)


def run_in_namespaces() -> int:
    """Run the demo in the private namespaces that this process is in, and return the exit status."""
    mount_private_directories()
    with Network(f"axd{os.getpid() % 10_000}") as network:
        return run_demo(network, Path(tempfile.mkdtemp(prefix="demo-", dir="/run")))


def run_on_loopback(reason: str) -> int:
    """Run the demo without any privilege, and return the exit status."""
    print(f"No namespaces ({reason}): running on loopback, without the partition and the virtual IP.")
    with closing(Loopback()) as network, temporary_directory() as directory:
        return run_demo(network, Path(directory))


def run_demo(network: Network | Loopback, directory: Path) -> int:
    """Run the demo with the nodes' files in `directory`, and return the exit status."""
    screen = Screen()
    try:
        with closing(Demo(network, screen, directory)) as demo:
            passed = demo.run()
    except (DemoError, RuntimeError) as error:
        screen.detail(f"FAILED  {error}", "31")
        keep_logs(directory, screen)
        return 1
    if not passed:
        keep_logs(directory, screen)
    screen.step("All checks passed." if passed else "Some checks failed.")
    print(f"\nBefore the nodes stopped, node 1 showed:\n\n$ aisctl status\n{demo.status}")
    if passed:
        print(f"\n{NEXT}")
    return 0 if passed else 1


def keep_logs(directory: Path, screen: Screen) -> None:
    """Copy the nodes' files to a directory that outlasts the demo."""

    def sockets(parent: str, names: list[str]) -> list[str]:
        return [name for name in names if Path(parent, name).is_socket()]

    place = tempfile.mkdtemp(prefix="aisexec-demo-")
    shutil.copytree(directory, place, ignore=sockets, dirs_exist_ok=True)
    screen.detail(f"the nodes' logs, configuration and output are in {place}")


def run_where_possible() -> int:
    """Run the demo in namespaces, or else on loopback, and return the exit status."""
    if INSIDE in os.environ:
        return run_in_namespaces()
    try:
        return run_inside(__spec__.name, ROOT)
    except NoNamespacesError as error:
        reason = str(error)
    return run_on_loopback(reason)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run aisexec-demo and return its exit status."""
    parser = argparse.ArgumentParser("aisexec-demo", description=__doc__.split("\n", 1)[0])
    parser.add_argument("--version", action="version", version=f"aisexec-demo {VERSION}")
    parser.parse_args(arguments)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, interrupted)
    try:
        return run_where_possible()
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
        return 130


if __name__ == "__main__":
    sys.exit(main())
