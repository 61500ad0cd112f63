"""Starts, stops and partitions daemons that run beside the machine's own.

Each daemon serves its clients through sockets in its own directory. A test can therefore reach every node,
even one that is in another network namespace or is isolated from its peers.
"""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any, Final, Self
from unittest import SkipTest

from aisexec.config.development import FOREIGN_VARIABLES, provide_key, write_configuration
from aisexec.config.machine import NAME_VARIABLE
from aisexec_ipc.addresses import DIRECTORY_VARIABLE, using_directory
from aisexec_tools.lab import Loopback, Network, dying_with_caller, why_no_network
from aisexec_tools.testing.cleanup import (
    await_starting_guard,
    clean_up_node,
    make_state_directory,
    remove_rings,
    temporary_directory,
)
from libais import quorum
from libais.errors import CsException

TIMEOUT: Final = 60.0
"""Seconds for a daemon to start or stop, or for a membership to form. This allows for a busy machine."""

POLL: Final = 0.05

CLUSTER_TOKEN_MS: Final = 1000
"""With this token timeout, the locks of a lost node are released after about four seconds."""

DAEMON: Final = (sys.executable, "-m", "aisexec.main")


class Node:
    """One daemon and the programs that a test has started on it. `dev_node` and `Cluster` create nodes."""

    def __init__(
        self, nodeid: int, directory: Path, command: Sequence[str], variables: dict[str, str] | None = None
    ) -> None:
        self.nodeid = nodeid
        self.directory = directory
        """The directory of the daemon's sockets and state."""
        self._command = command
        self._variables = variables or {}
        self._log = directory.with_suffix(".log")
        self._daemon: subprocess.Popen[bytes] | None = None
        self._programs: list[subprocess.Popen[Any]] = []

    def __repr__(self) -> str:
        return f"<node {self.nodeid} in {self.directory}>"

    @property
    def environment(self) -> dict[str, str]:
        """The environment for a process that is to connect to this node."""
        return {**os.environ, DIRECTORY_VARIABLE: str(self.directory)}

    @property
    def is_running(self) -> bool:
        """True while the daemon's process exists."""
        return self._daemon is not None and self._daemon.poll() is None

    def log(self) -> str:
        """Return the log of all runs of the daemon."""
        return self._log.read_text(errors="replace") if self._log.exists() else ""

    def selected(self) -> AbstractContextManager[None]:
        """Return a context in which this thread or task opens its connections to this node."""
        return using_directory(str(self.directory))

    def popen(self, arguments: Sequence[str | Path], **options: Any) -> subprocess.Popen[Any]:
        """Start a program that connects to this node. `options` are those of `subprocess.Popen`."""
        variables = options.pop("env", None)
        environment = {**(os.environ if variables is None else variables)}
        environment[DIRECTORY_VARIABLE] = str(self.directory)
        self._programs.append(subprocess.Popen(arguments, env=environment, **options))
        return self._programs[-1]

    def start(self, *, wait: bool = True) -> None:
        """Start the daemon with its stored state. With `wait`, return once it serves clients."""
        if self.is_running:
            raise RuntimeError(f"node {self.nodeid} is already running")
        environment = self.environment | self._variables
        for name in FOREIGN_VARIABLES:
            environment.pop(name, None)
        with self._log.open("ab") as log:
            # In its own session, the daemon outlasts a Ctrl-C until the test has cleaned up.
            self._daemon = subprocess.Popen(
                self._command,
                cwd=self.directory,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        if wait:
            _wait([self], lambda: self.view() is not None, "the daemon to serve clients")

    def stop(self) -> None:
        """Shut the daemon down cleanly. The programs keep running."""
        self._signal(signal.SIGTERM)

    def restart(self) -> None:
        """Stop the daemon and start it again. The programs keep running."""
        self.stop()
        self.start()

    def kill(self) -> None:
        """Crash the node: send SIGKILL to the daemon and to the programs that `popen` has started."""
        self._signal(signal.SIGKILL)
        self._kill_programs()

    def _kill_programs(self) -> None:
        for program in self._programs:
            program.kill()
            program.wait(TIMEOUT)

    def view(self) -> quorum.QuorumChange | None:
        """Return the node's `members` and whether it is `quorate`, or None if it does not serve clients."""
        with suppress(CsException), self.selected(), quorum.Handle(connect_timeout=TIMEOUT) as handle:
            handle.trackstart(quorum.Track.CURRENT)
            return next((one for one in handle.events(TIMEOUT) if isinstance(one, quorum.QuorumChange)), None)
        return None

    def close(self) -> None:
        """Kill the node's processes and stop its services. Only its directory remains."""
        if self._daemon is not None:
            await_starting_guard(self._daemon.pid, self.directory)
        self.kill()
        for program in self._programs:
            for stream in filter(None, (program.stdin, program.stdout, program.stderr)):
                with suppress(OSError):
                    stream.close()
        self._programs.clear()
        clean_up_node(self.directory)

    def _signal(self, number: signal.Signals) -> None:
        if self._daemon is None:
            return
        self._daemon.send_signal(number)
        self._daemon.wait(TIMEOUT)
        remove_rings(self._daemon.pid)
        self._daemon = None


@contextmanager
def dev_node() -> Iterator[Node]:
    """Run `aisexec --dev` in a temporary directory, and yield its node once it has quorum."""
    with temporary_directory() as temporary:
        directory = Path(temporary, "node1")
        node = Node(1, directory, dying_with_caller([*DAEMON, "--dev", str(directory)]))
        try:
            start_empty(node)
            yield node
        finally:
            node.close()


def start_empty(node: Node) -> None:
    """Start a new or closed node of `dev_node` without any state or log, and wait for its quorum."""
    with suppress(FileNotFoundError):
        shutil.rmtree(node.directory)
    node.directory.mkdir(0o700)
    node._log.unlink(missing_ok=True)
    node.start(wait=False)
    _wait([node], lambda: _has_view(node, [1], quorate=True), "quorum")


def why_no_cluster() -> str:
    """Return what this machine lacks to run a `Cluster`, or an empty string."""
    try:
        with closing(Loopback()) as network, socket.socket(type=socket.SOCK_DGRAM) as probe:
            address = (network.add_host(1).address, network.port)
            probe.bind(address)
            probe.connect(address)
    except OSError as error:
        if why_no_network():
            return f"needs network namespaces, or a loopback interface with 127.0.0.0/8: {error.strerror}"
    return ""


class Cluster:
    """A context manager that runs three nodes. `cluster[1]` is the first.

    Each node has a network namespace. If none can be created, or with `loopback`, it has a loopback address.
    """

    def __init__(self, *, loopback: bool = False) -> None:
        self._why_loopback = "the cluster has loopback=True" if loopback else why_no_network()
        self.nodes: list[Node] = []
        self._isolated: set[int] = set()
        self._cleanup = ExitStack()

    def __enter__(self) -> Self:
        if reason := why_no_cluster():
            raise RuntimeError(f"a cluster {reason}")
        with ExitStack() as cleanup:
            top = Path(cleanup.enter_context(temporary_directory()))
            self._network: Loopback | Network = Loopback() if self._why_loopback else Network(top.name)
            cleanup.callback(self._network.close)
            hosts = [self._network.add_host(nodeid) for nodeid in (1, 2, 3)]
            addresses = [host.address for host in hosts]
            port = self._network.port
            for nodeid, host in enumerate(hosts, start=1):
                directory = top / f"node{nodeid}"
                make_state_directory(directory)
                configuration = write_configuration(directory, addresses, port, CLUSTER_TOKEN_MS)
                command = host.enter([*DAEMON, "-f", "-c", str(configuration), "-l", str(directory / "pid")])
                node = Node(nodeid, directory, command, provide_key(top) | {NAME_VARIABLE: f"node{nodeid}"})
                cleanup.callback(node.close)
                node.start(wait=False)
                self.nodes.append(node)
            self.settle()
            self._cleanup = cleanup.pop_all()
        return self

    def __exit__(self, *exception: object) -> None:
        self._cleanup.close()

    def __getitem__(self, nodeid: int) -> Node:
        if not 1 <= nodeid <= len(self.nodes):
            raise KeyError(f"there is no node {nodeid}: the nodes are 1 to {len(self.nodes)}")
        return self.nodes[nodeid - 1]

    def __iter__(self) -> Iterator[Node]:
        return iter(self.nodes)

    def isolate(self, nodeid: int) -> None:
        """Partition the network between one node and the others, and wait until both sides have noticed.

        On loopback, this raises `unittest.SkipTest`, with which pytest and unittest skip the test.
        """
        self._switch().unplug(self[nodeid].nodeid)
        self._isolated.add(nodeid)
        self.settle()

    def heal(self) -> None:
        """Reconnect all isolated nodes, and wait until the running nodes form one membership."""
        while self._isolated:
            self._switch().plug_in(self._isolated.pop())
        self.settle()

    def _switch(self) -> Network:
        if isinstance(self._network, Loopback):
            raise SkipTest(f"needs network namespaces to isolate a node: {self._why_loopback}")
        return self._network

    def settle(self) -> None:
        """Wait until every running node reports the members that it can reach, and the matching quorum."""
        started = [node for node in self.nodes if node._daemon is not None]
        connected = [node.nodeid for node in started if node.nodeid not in self._isolated]

        def is_settled(node: Node) -> bool:
            members = connected if node.nodeid in connected else [node.nodeid]
            return _has_view(node, members, quorate=2 * len(members) > len(self.nodes))

        _wait(started, lambda: all(map(is_settled, started)), "the membership to settle")


def _has_view(node: Node, members: list[int], *, quorate: bool) -> bool:
    view = node.view()
    return view is not None and sorted(view.members) == members and view.quorate == quorate


def _wait(nodes: Sequence[Node], condition: Callable[[], bool], what: str) -> None:
    """Poll `condition`. Raise RuntimeError if a daemon exits, or TimeoutError."""
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        for node in nodes:
            if not node.is_running:
                raise RuntimeError(f"the daemon of node {node.nodeid} has exited:\n{node.log()[-4000:]}")
        if time.monotonic() > deadline:
            logs = "".join(f"\n--- node {node.nodeid}\n{node.log()[-2000:]}" for node in nodes)
            raise TimeoutError(f"waited {TIMEOUT:g} s for {what}{logs}")
        time.sleep(POLL)
