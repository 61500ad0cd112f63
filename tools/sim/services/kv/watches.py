"""Checker: a watch receives each committed change of its range once, in order, and nothing else."""

from __future__ import annotations

from aisexec_ipc import kv
from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.services.kv.calls import Call, Observed, brief, violation
from aisexec_tools.sim.services.kv.recorded import observed
from aisexec_tools.sim.services.kv.replay import Replay
from aisexec_tools.sim.services.kv.streams import Stream, batches, streams

PROPERTY = "store watches"


def check(history: History) -> None:
    judge(observed(history))


def judge(seen: Observed) -> None:
    """Raise Violation if a watch has a gap, a repeat, or an event that the store lacks, or ends early."""
    watching = streams(seen)
    for stream in watching:
        _judge_order(stream)
        _judge_patience(stream.call, seen)
    log = Replay(seen).log if watching else []
    for stream in watching:
        for revision in log:
            if not stream.agrees(revision.number, revision.events):
                got, expected = stream.events.get(revision.number, []), stream.expected(revision.events)
                text = f"{stream.call} gets {brief(got)} in revision {revision.number}, not {brief(expected)}"
                raise violation(PROPERTY, text, stream.call)


def _judge_order(stream: Stream) -> None:
    call, last = stream.call, stream.first - 1
    if any(isinstance(one.answer.result, kv.Failure) for one in call.answers[:-1]):
        raise violation(PROPERTY, f"{call} gets an answer after its end", call)
    for _, events in batches(call):
        revisions = [event.entry.mod_revision for event in events]
        if not revisions or revisions[0] <= last or revisions != sorted(revisions):
            raise violation(PROPERTY, f"{call} gets the revisions {brief(revisions)} after {last}", call)
        last = revisions[-1]


def _judge_patience(call: Call, seen: Observed) -> None:
    at, answer = call.answers[-1]
    if answer.result != kv.Failure(kv.Error.TIMEOUT):
        return
    served_at = max(one.began for one in seen.served if one.client == call.client and one.ended <= at)
    if at - served_at < kv.WATCH_TIMEOUT / (1 + seen.drift) - seen.slack:
        raise violation(PROPERTY, f"{call} ends after a pause of at most {at - served_at:.3f} s", call)
