"""The durable writes that clients were acknowledged, in one form for all services."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator
from functools import partial
from itertools import takewhile
from math import inf
from typing import NamedTuple

from aisexec_ipc import kv
from aisexec_tools.sim.checkers.calls import programs, serial
from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.durable.samples import Contents, DiskSample
from aisexec_tools.sim.services.ckpt.power import is_removed, may_remove
from aisexec_tools.sim.services.ckpt.writes import Write, Writes
from aisexec_tools.sim.services.kv.calls import carried_out
from aisexec_tools.sim.services.kv.kept import removable_keys
from aisexec_tools.sim.services.kv.recorded import observed
from aisexec_tools.sim.services.msg.deliveries import deliveries, opened
from aisexec_tools.sim.services.msg.job_program import DURABLE_QUEUE
from aisexec_tools.sim.services.msg.power import is_durable
from aisexec_tools.sim.services.msg.reads import first_unexplained, read, sent


class Acknowledged(NamedTuple):
    """A durable write that has succeeded."""

    at: float
    target: Hashable
    """The key, section or message that was written."""
    what: str
    is_lost: Callable[[Contents, float], bool]
    """True if contents of the given time lack the write, and no client can have replaced or removed it."""

    def __str__(self) -> str:
        return f"{self.what}, acknowledged at {self.at:.6f}"


def acknowledged(history: History) -> list[Acknowledged]:
    """Return the writes in the order of their answers."""
    writes = (*_keys(history), *_sections(history), *_messages(history), *_jobs(history))
    return sorted(writes, key=lambda write: write.at)


def latest(writes: Iterable[Acknowledged], before: float) -> Iterable[Acknowledged]:
    """Return the last write to each target before a time."""
    return {write.target: write for write in writes if write.at < before}.values()


def judged_samples(history: History) -> list[DiskSample]:
    """Return the samples up to the restore of a backup, or none if no disk has had durable state."""
    if history.corrupted or not any(disk.state for sample in history.disks for disk in sample.disks):
        return []
    return [sample for sample in history.disks if sample.at < restored_at(history)]


def restored_at(history: History) -> float:
    """Return the time of the first restore of a backup, or infinity."""
    return min((at for at, verb, _ in history.steps if verb == "restore"), default=inf)


def before_go_on(history: History) -> list[DiskSample]:
    """Return the `judged_samples` from before the first `go-on`."""
    return list(takewhile(lambda sample: not sample.forced_with, judged_samples(history)))


def has_lost_all_disks(history: History) -> bool:
    """Return True if the cluster may have begun again without knowing of its earlier state."""
    return history.disks_lost | history.corosync >= {disk.nodeid for disk in history.disks[-1].disks}


def _keys(history: History) -> Iterator[Acknowledged]:
    seen = observed(history)
    puts = [
        (call, operation.key)
        for call in seen.served
        for operation, _ in carried_out(call.request, call.result)
        if isinstance(operation, kv.Put)
    ]
    removable = removable_keys(seen, {key for _, key in puts})

    def is_lost(key: bytes, revision: int, contents: Contents, at: float) -> bool:
        if_absent = contents.revision if key in removable else 0
        return contents.keys is not None and contents.keys.get(key, if_absent) < revision

    for call, key in puts:
        what = f"revision {call.header.revision} of the key {key!r}"
        yield Acknowledged(call.ended, key, what, partial(is_lost, key, call.header.revision))


def _sections(history: History) -> Iterator[Acknowledged]:
    if not history.keys.get("ckpt.durable"):
        return
    writes = Writes(history)
    calls = (call for program in programs(history, "ckpt") for call in program.calls.values())
    removals = list(filter(may_remove, calls))

    def is_lost(write: Write, contents: Contents, at: float) -> bool:
        if contents.sections is None:
            return False
        data = contents.sections.get((write.name, write.key))
        return bool(writes.lost(write, data, at)) and not is_removed(write, removals, at)

    for write in writes.by_call.values():
        what = f"a write to the section {write.key!r} of {write.name!r}"
        yield Acknowledged(write.call.until, (write.name, write.key), what, partial(is_lost, write))


def _messages(history: History) -> Iterator[Acknowledged]:
    reads = read(history)
    for message, send in sent(history).items() if is_durable(history) else ():
        if send.call.request == "msg.send" and send.call.done and first_unexplained(history, [send]):
            taken_at = min((get.call.called.at for get in reads.get(message, ())), default=inf)
            yield _queued(send.call.until, serial(history, message), send.destination, taken_at)


def _jobs(history: History) -> Iterator[Acknowledged]:
    done_at: dict[int, float] = {}
    for job in deliveries(history):
        if job.settled and job.settled.request == "msg.ack":
            done_at[job.message] = min(job.settled.called.at, done_at.get(job.message, inf))
    for program in programs(history, "msg"):
        work = opened(program)
        if work is None or not work.about[0].startswith(DURABLE_QUEUE):
            continue
        for event in program.events:
            for message in event.content if event.event == "queued" else ():
                yield _queued(event.at, serial(history, message), work.about[0], done_at.get(message, inf))


def _queued(acknowledged_at: float, number: int, queue: str, taken_at: float) -> Acknowledged:
    def is_lost(contents: Contents, at: float) -> bool:
        return contents.messages is not None and number not in contents.messages and at < taken_at

    return Acknowledged(acknowledged_at, number, f"message {number} of {queue!r}", is_lost)
