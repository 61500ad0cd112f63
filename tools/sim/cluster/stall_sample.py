"""Records what each node's status says about delivery while a line is bad."""

from __future__ import annotations

from typing import Final, NamedTuple

from aisexec.services.failover.amf.engine import Amf
from aisexec_ipc.status.advice import Act
from aisexec_tools.sim.cluster.history import Snapshot
from aisexec_tools.sim.cluster.network import Fault, Network

STALLS: Final = "stalls"
"""The name under which the history has these samples."""

INTERVAL: Final = 1.0


class LineSample(NamedTuple):
    """A bad line, and one node's status."""

    nodeid: int
    """The node whose line is bad."""
    is_filtered: bool
    """True if the line never passes some frames, and False if it loses datagrams at random."""
    shows_stall: bool
    blamed: tuple[int, ...]
    """The nodes that the status advises to power off without a condition."""


def sample_while(network: Network, fault: Fault) -> None:
    """Sample all nodes until the fault ends."""
    if fault not in network.faults:
        return
    for node in network.nodes.values():
        amf = node.executive.services.get(Amf.id) if node.up else None
        if not isinstance(amf, Amf):
            continue
        health = amf.health.cluster()
        steps = health.stall.advice.steps if health.stall else ()
        off = [step.nodes for step in steps if step.act is Act.POWER_OFF and step.purpose[:3] != "if "]
        blamed = tuple(one.nodeid for one in health.nodes if (one.name,) in off)
        sample = LineSample(fault.source or fault.target, bool(fault.size_max), bool(health.stall), blamed)
        ring = node.executive.totem.ring_id
        network.record(Snapshot(network.now, node.incarnation, STALLS, "sample", ring, (sample,)))
    network.later(INTERVAL, lambda: sample_while(network, fault))
