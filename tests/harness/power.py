"""Simulates a power failure of a test node."""

from __future__ import annotations

import os
import signal
from contextlib import suppress

from aisexec_tools.lab import command
from tests.harness.cluster import Cluster
from tests.harness.node import Node


def lose_power(cluster: Cluster, node: Node) -> None:
    """Unplug the node and kill its processes, including any that start meanwhile."""
    cluster.network.unplug(node.nodeid)
    while pids := command("ip", "netns", "pids", node.host.name).split():
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
    node.wait()
