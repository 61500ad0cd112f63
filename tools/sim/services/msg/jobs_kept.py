"""Checker: a job whose put was acknowledged stays in its queue or dead-letter queue until a worker acks it.

A queue that is not durable needs one survivor among the replicas in the sender's ring.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import programs, serial, snapshots_of
from aisexec_tools.sim.cluster.history import History, Started, Violation
from aisexec_tools.sim.services.msg.deliveries import deliveries, opened
from aisexec_tools.sim.services.msg.job_program import DURABLE_QUEUE
from aisexec_tools.sim.services.msg.replicas import has_survivor

PROPERTY = "jobs at least once"


def check(history: History) -> None:
    """Check every node's queues at the end of the run."""
    if history.corrupted or history.settled_at is None:
        return
    done = {one.message for one in deliveries(history) if one.settled and one.settled.request == "msg.ack"}
    for end in snapshots_of(history, "msg", "end"):
        waiting = {number for queue in end.content.queues.values() for number in queue.messages}
        for program in programs(history, "msg"):
            work = opened(program)
            for event in program.events:
                if work is None or event.event != "queued":
                    continue
                if work.about[0].startswith(DURABLE_QUEUE):
                    must_survive = end.content.is_writable and _has_a_disk(history)
                else:
                    must_survive = has_survivor(history, event.incarnation, event.at)
                gone = (one for one in event.content if one not in done)
                if must_survive and any(serial(history, one) not in waiting for one in gone):
                    what = f"a job that {program} put into {work.about[0]!r} at {event.at:.6f} is lost"
                    raise Violation(PROPERTY, what, (event, end))


def _has_a_disk(history: History) -> bool:
    nodes = {record.incarnation[0] for record in history.records if isinstance(record, Started)}
    return bool(nodes - history.disks_lost - history.corosync)
