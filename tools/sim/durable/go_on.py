"""Checker: after `go-on` the cluster has at least the newest complete state of any member.

That state is the newest that any sample has found on a member's disk. Its acknowledged writes must be on the
disks of the resumed cluster, in the checkpoints and queues of its nodes, and in what clients read.

If `go-on` gives up a disk with newer data, this checker replaces those that allow no loss, for that run.
"""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.services.durable.view_change import EPOCH_RINGS
from aisexec_ipc import kv
from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.durable.acknowledged import (
    acknowledged,
    has_lost_all_disks,
    judged_samples,
    latest,
    restored_at,
)
from aisexec_tools.sim.durable.samples import Contents, DiskSample, State
from aisexec_tools.sim.services.kv.recorded import observed
from aisexec_tools.sim.services.kv.workload import EVERYTHING

PROPERTY = "go-on bound"

Observation = tuple[float, str, Contents]
"""The time, the observer, and what it has seen."""


def check(history: History) -> None:
    """Check the time from each `go-on` to the next."""
    samples = judged_samples(history)
    forced = [sample for sample in samples if sample.forced_with]
    if not forced or has_lost_all_disks(history):
        return
    writes = acknowledged(history)
    ends = [*(sample.at for sample in forced[1:]), restored_at(history)]
    for command, end in zip(forced, ends, strict=True):
        state = _newest_state(samples, command)
        writes = [
            write
            for write in writes
            if write.at >= command.at or (state is not None and not write.is_lost(state.contents, command.at))
        ]
        kept = latest(writes, command.at)
        for at, observer, contents in (*_on_disks(samples, command), *_served(history)):
            for write in kept if command.at < at < end else ():
                if write.is_lost(contents, at):
                    text = f"at {at:.6f} {observer} lacks {write}, which a member's disk had"
                    raise Violation(PROPERTY, f"{text} before the go-on at {command.at:.6f}")


def has_given_up_data(history: History) -> bool:
    """Return True if, at a `go-on`, an absent or lost disk may have had newer data than any member's."""
    for command in (sample for sample in history.disks if sample.forced_with):
        kept = _newest_state(history.disks, command)
        states = (disk.state for disk in command.disks if disk.state is not None)
        if any(disk.is_corrupted for disk in command.disks) or any(
            kept is None or (state.version > kept.version and state.contents != kept.contents)
            for state in states
        ):
            return True
    return False


def _newest_state(samples: list[DiskSample], command: DiskSample) -> State | None:
    intact = {id(disk) for disk in command.forced_with if not disk.is_corrupted}
    places = {place for place, disk in enumerate(command.disks) if id(disk) in intact}
    states = (
        disk.state
        for sample in samples
        for place, disk in enumerate(sample.disks)
        if sample.at <= command.at and place in places and disk.state is not None
    )
    return max(states, key=lambda state: state.version, default=None)


def _on_disks(samples: list[DiskSample], command: DiskSample) -> Iterator[Observation]:
    epoch = max(disk.view[0] for disk in command.disks) // EPOCH_RINGS
    for sample in samples:
        for disk in sample.disks:
            if disk.state is not None and disk.state.view[0] // EPOCH_RINGS > epoch:
                yield sample.at, f"the disk of node {disk.nodeid}", disk.state.contents


def _served(history: History) -> Iterator[Observation]:
    for call in observed(history).served:
        if isinstance(call.request, kv.Range) and call.request == kv.Range(*EVERYTHING) and not call.error:
            keys = {entry.key: entry.mod_revision for entry in call.result.entries}
            yield call.began, str(call), Contents(keys, call.header.revision)
    for record in snapshots_of(history, "ckpt", "end"):
        if record.content.is_writable:
            sections = {
                (checkpoint.name, key): section.data
                for checkpoint in record.content.checkpoints.values()
                for key, section in checkpoint.sections.items()
                if not checkpoint.unlinked
            }
            yield record.at, name(record.incarnation), Contents(sections=sections)
    for record in snapshots_of(history, "msg", "end"):
        if record.content.is_writable:
            messages = {number for queue in record.content.queues.values() for number in queue.messages}
            yield record.at, name(record.incarnation), Contents(messages=messages)
