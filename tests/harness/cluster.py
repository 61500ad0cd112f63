"""A test cluster in network namespaces, with its nodes and network faults."""

from __future__ import annotations

import itertools
import os
from collections.abc import Collection, Iterable
from contextlib import ExitStack
from pathlib import Path
from types import TracebackType

from aisexec_tools.lab import Network
from tests.harness.config_file import Settings
from tests.harness.faults import Faults
from tests.harness.log_file import Membership
from tests.harness.node import KINDS, Node
from tests.harness.wait import wait_until

_serial = itertools.count()

FORMATION_TIMEOUT = 40.0
"""The timeout for a ring to form, in seconds. It allows for a loaded machine."""


def prefix() -> str:
    """Return a namespace prefix that is unique among the clusters of all concurrent test runs."""
    return f"ax{os.getpid() % 10000}x{next(_serial)}"


class Cluster:
    """A context manager for nodes 1 to n. It does not start them.

    mix: one letter for each node, `s` for stock corosync and `a` for aisexec.
    directory: holds the nodes' logs, configurations and state.
    network: an existing network to use. It is closed with the cluster.
    """

    def __init__(
        self, mix: str, directory: Path, settings: Settings | None = None, network: Network | None = None
    ) -> None:
        self.mix = mix
        self.settings = settings or Settings()
        self.network = network or Network(prefix(), links=self.settings.links)
        self.nodes: dict[int, Node] = {}
        self.faults: dict[int, Faults] = {}
        try:
            hosts = {nodeid: self.network.add_host(nodeid) for nodeid in range(1, len(mix) + 1)}
            addresses = {nodeid: host.address for nodeid, host in hosts.items()}
            for nodeid, letter in enumerate(mix, start=1):
                self.nodes[nodeid] = KINDS[letter](
                    nodeid, hosts[nodeid], directory / f"node{nodeid}", self.settings, addresses
                )
                self.faults[nodeid] = Faults(hosts[nodeid], addresses)
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Cluster:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Kill all processes and remove all namespaces, even if closing one node fails."""
        with ExitStack() as stack:
            stack.callback(self.network.close)
            for node in reversed(self.nodes.values()):
                stack.callback(node.close)

    def __getitem__(self, nodeid: int) -> Node:
        return self.nodes[nodeid]

    def of_kind(self, kind: str) -> list[Node]:
        """Return the nodes whose kind is `stock` or `aisexec`, as given."""
        return [node for node in self.nodes.values() if node.kind == kind]

    def start(self) -> Membership:
        """Start all nodes that are not running, and wait until they form one ring."""
        for node in self.nodes.values():
            if not node.running:
                node.start()
        return self.wait_formed()

    def wait_formed(
        self, members: Iterable[int] | None = None, timeout: float = FORMATION_TIMEOUT
    ) -> Membership:
        """Wait until the logs show that exactly `members` (default: all nodes) form one ring."""
        expected = tuple(sorted(self.nodes if members is None else members))

        def agreed() -> Membership | None:
            views = {self.nodes[nodeid].membership() for nodeid in expected}
            view = views.pop()
            return view if not views and view is not None and view.members == expected else None

        def explain() -> str:
            views = "\n".join(f"{node}: {node.membership()}" for node in self.nodes.values())
            ends = "\n".join(
                f"--- {node}\n{node.log.text(node.started_at)[-2500:]}" for node in self.nodes.values()
            )
            return f"nodes {expected} in one ring\n{views}\n{ends}"

        membership = wait_until(agreed, timeout, explain)
        assert membership is not None
        return membership

    def partition(self, *sides: Collection[int]) -> None:
        """Partition the network, so that each node receives only from its own side."""
        for side in sides:
            for nodeid in side:
                self.faults[nodeid].blocked_sources = set(self.nodes) - set(side)
                self.faults[nodeid].apply()

    def heal(self) -> None:
        """Remove all network faults."""
        for faults in self.faults.values():
            faults.clear()
