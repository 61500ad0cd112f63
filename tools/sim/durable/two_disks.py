"""Checker: an acknowledged write is on two disks, if every quorum has two nodes that store durable state."""

from __future__ import annotations

from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.durable.acknowledged import Acknowledged, acknowledged, before_go_on, latest
from aisexec_tools.sim.durable.samples import DiskImage

PROPERTY = "two disks"


def check(history: History) -> None:
    """Check each write at the first sample after its answer. A lost disk counts with what it had."""
    samples = before_go_on(history)
    if not samples or not _needs_two_disks(history):
        return
    writes = acknowledged(history)
    for sample in samples:
        for write in latest(writes, sample.at):
            nodes = [disk.nodeid for disk in sample.disks if _may_have(disk, write, sample.at)]
            if len(nodes) < 2:
                where = f"only the disk of node {nodes[0]}" if nodes else "no disk"
                raise Violation(PROPERTY, f"at {sample.at:.6f} {where} has {write}")
        writes = [write for write in writes if write.at >= sample.at]


def _may_have(disk: DiskImage, write: Acknowledged, at: float) -> bool:
    return disk.is_corrupted or (disk.state is not None and not write.is_lost(disk.state.contents, at))


def _needs_two_disks(history: History) -> bool:
    votes, weights = history.votes, history.weights
    heaviest = max(weight for nodeid, weight in weights.items() if nodeid not in history.corosync)
    with_one_disk = heaviest + sum(weights[nodeid] for nodeid in history.corosync) + int(votes.device)
    others = sum(weights.values()) + int(votes.device) - with_one_disk
    return with_one_disk < others or (with_one_disk == others and not (votes.two_node or votes.tie_breaker))
