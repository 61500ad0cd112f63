"""Checker: a disk keeps its newest view, and a complete state until a newer one is complete there.

A journal's claim to be complete is tested against its contents. Those cannot change while the view and the
position stay the same, and they include every write that was acknowledged before the view began.
"""

from __future__ import annotations

from bisect import bisect_left
from itertools import accumulate, pairwise

from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.durable.acknowledged import (
    acknowledged,
    before_go_on,
    has_lost_all_disks,
    judged_samples,
    latest,
)
from aisexec_tools.sim.durable.samples import DiskImage, DiskSample

PROPERTY = "complete state"


def check(history: History) -> None:
    """Check every sample of every disk that no fault has corrupted."""
    for earlier, sample in pairwise(judged_samples(history)):
        for old, new in zip(earlier.disks, sample.disks, strict=False):
            if new is not old and not new.is_corrupted and (problem := _step_back(old, new)):
                raise Violation(PROPERTY, f"at {sample.at:.6f} the disk of node {new.nodeid} {problem}")
    if (samples := before_go_on(history)) and not has_lost_all_disks(history):
        _check_contents(history, samples)


def _step_back(old: DiskImage, new: DiskImage) -> str:
    if new.view < old.view:
        return f"has forgotten the view {old.view}"
    if old.state is None:
        return ""
    if new.state is None:
        return f"has no complete state, although it had that of position {old.state.position}"
    if new.state.version < old.state.version:
        return f"has gone back from {old.state.version} to {new.state.version}"
    if new.state.version == old.state.version and new.state.contents != old.state.contents:
        return f"has other data than before for position {old.state.position}"
    return ""


def _check_contents(history: History, samples: list[DiskSample]) -> None:
    writes = acknowledged(history)
    newest_views = list(accumulate((max(disk.view for disk in sample.disks) for sample in samples), max))
    # A corrupted disk is not read, so from then on a view may have begun unseen.
    readable = sum(not any(disk.is_corrupted for disk in sample.disks) for sample in samples)
    first_seen = {id(disk): (sample.at, disk) for sample in reversed(samples) for disk in sample.disks}
    for at, disk in first_seen.values():
        if disk.state is None or not (earlier := bisect_left(newest_views, disk.state.view, hi=readable)):
            continue
        for write in latest(writes, samples[earlier - 1].at):
            if write.is_lost(disk.state.contents, at):
                text = f"at {at:.6f} the disk of node {disk.nodeid} has a later view's state without {write}"
                raise Violation(PROPERTY, text)
