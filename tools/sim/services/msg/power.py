"""Checker: after a power cut, each acknowledged message of a durable queue is still queued or was read.

With `removal: first`, a message that was read never reappears.

A reader that dies may lose one message of its own queue.
"""

from __future__ import annotations

from typing import Final

from aisexec_tools.sim.checkers.calls import programs, serial, snapshots_of, snapshots_since
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.checkers.standing import must_have_durable_state
from aisexec_tools.sim.cluster.history import History, Started, Violation
from aisexec_tools.sim.services.msg.keys import removes_first
from aisexec_tools.sim.services.msg.reads import first_unexplained, read, sent

PROPERTY = "durable messages"
DURABLE: Final = "msg.durable"


def is_durable(history: History) -> bool:
    """Return whether the run makes all queues durable."""
    return bool(history.keys.get(DURABLE))


def waits_in_the_end(history: History) -> bool:
    """Return whether durable state is unavailable at the end, because an absent node may have newer state."""
    if not is_durable(history) or must_have_durable_state(history):
        return False
    return any(not one.content.is_writable for one in snapshots_of(history, "msg", "end"))


def check(history: History) -> None:
    """Check each writable node after every synchronisation and at the end of the run."""
    using = programs(history, "msg")
    if history.corrupted or not is_durable(history) or not using:
        return
    if history.disks_lost | history.corosync >= {
        record.incarnation[0] for record in history.records if isinstance(record, Started)
    }:
        return  # every disk was lost, so no copy can have survived
    messages, reads = sent(history), read(history)
    for record, since in snapshots_since(history, "msg"):
        if not record.content.is_writable:
            continue
        queues = record.content.queues.values()
        waiting = {number for queue in queues for number in queue.messages}
        if 0 in waiting:
            continue  # contents are still being transferred
        missing = [
            one
            for number, one in messages.items()
            if one.call.request == "msg.send"
            and one.call.done
            and one.call.until < since
            and number not in reads
            and serial(history, number) not in waiting
        ]
        if (one := first_unexplained(history, missing, record.at)) is not None:
            what = (
                f"{name(record.incarnation)} resumed without what {one.program} sent at {one.call.until:.6f}"
            )
            raise Violation(PROPERTY, what, (one.call.called, record))
        for number, found in reads.items() if removes_first(history) else ():
            if found[0].at < since and serial(history, number) in waiting:
                what = (
                    f"{name(record.incarnation)} has a message that {found[0].program} got at"
                    f" {found[0].at:.6f}"
                )
                raise Violation(PROPERTY, what, (found[0].call.called, record))
