"""Durable queues after power cuts: what was sent and answered is there, or somebody has got it.

With `removal: first` what a program has got comes never again.
"""

from __future__ import annotations

from typing import Final

from aisexec.sim.checkers.calls import held, held_since, programs, serial
from aisexec.sim.checkers.index import name
from aisexec.sim.cluster.history import History, Started, Violation
from aisexec.sim.services.msg.keys import removes_first
from aisexec.sim.services.msg.reads import gone_with_readers, read, sent

PROPERTY = "durable messages"
DURABLE: Final = "msg.durable"


def is_durable(history: History) -> bool:
    """Every queue."""
    return bool(history.keys.get(DURABLE))


def waits_in_the_end(history: History) -> bool:
    """Nodes do not go on with durable state, as a newer one may be where nobody is heard from."""
    return is_durable(history) and any(not one.content.goes_on for one in held(history, "msg", "end"))


def check(history: History) -> None:
    """Whenever nodes that go on came in step, and in the end."""
    using = programs(history, "msg")
    if history.corrupted or not is_durable(history) or not using:
        return
    if history.disks_lost >= {record.life[0] for record in history.records if isinstance(record, Started)}:
        return  # nobody can know any more that there was something
    messages, reads = sent(history), read(history)
    excused = gone_with_readers(history)
    for record, since in held_since(history, "msg"):
        if not record.content.goes_on:
            continue
        queues = record.content.queues.values()
        waiting = {number for queue in queues for number in queue.messages}
        if 0 in waiting:
            continue  # some are on their way here
        missing = [
            one
            for number, one in messages.items()
            if one.call.request == "msg.send"
            and one.call.done
            and one.call.until < since
            and number not in reads
            and serial(history, number) not in waiting
        ]
        if len(missing) > excused:
            one = missing[0]
            what = f"{name(record.life)} goes on without what {one.program} sent at {one.call.until:.6f}"
            raise Violation(PROPERTY, what, (one.call.called, record))
        for number, found in reads.items() if removes_first(history) else ():
            if found[0].at < since and serial(history, number) in waiting:
                what = f"{name(record.life)} has a message that {found[0].program} got at {found[0].at:.6f}"
                raise Violation(PROPERTY, what, (found[0].call.called, record))
