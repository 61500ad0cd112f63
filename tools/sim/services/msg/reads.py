"""Indexes of the messages that simulated clients sent and read, for the checkers."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable
from math import inf
from typing import NamedTuple

from aisexec_tools.sim.checkers.calls import Call, ClientHistory, programs
from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.services.msg.keys import removes_first


class Sent(NamedTuple):
    """The client and the call that sent a message."""

    program: ClientHistory
    call: Call

    @property
    def destination(self) -> str:
        return str(self.call.about[0])


class Read(NamedTuple):
    """One delivery of a message from a queue to a client."""

    program: ClientHistory
    call: Call
    message: int

    @property
    def queue(self) -> str:
        return str(self.call.about[1])

    @property
    def at(self) -> float:
        return self.call.until


def sent(history: History) -> dict[int, Sent]:
    """Return all sends, by message number."""
    return {
        call.about[1]: Sent(program, call)
        for program in programs(history, "msg")
        for call in program.calls.values()
        if call.request in ("msg.send", "msg.ask")
    }


def read(history: History) -> dict[int, list[Read]]:
    """Return the reads of each message in time order, by message number."""
    found = defaultdict(list)
    for program in programs(history, "msg"):
        for call in program.calls.values():
            if call.request == "msg.get" and call.done and call.answer is not None:
                found[call.answer.result[0]].append(Read(program, call, call.answer.result[0]))
    for reads in found.values():
        reads.sort(key=lambda one: one.at)
    return found


def first_unexplained(history: History, missing: Iterable[Sent], at: float = inf) -> Sent | None:
    """Return a missing message that cannot have been lost with a reader by the time `at`, if there is one.

    A get that was never answered may have taken one message from its own queue, if the client died in it, or
    with `removal: first`, its node.
    """
    using = programs(history, "msg")
    gets = Counter(
        call.about[1]
        for program in using
        if removes_first(history) or _has_died(program)
        for call in program.calls.values()
        if call.request == "msg.get" and call.answer is None and call.called.at <= at
    )
    groups = {call.about[0] for one in using for call in one.calls.values() if call.request == "msg.group"}
    for one in sorted(missing, key=lambda one: one.destination in groups):
        queues = (queue for queue in +gets if queue == one.destination or one.destination in groups)
        if (queue := next(queues, None)) is None:
            return one
        gets[queue] -= 1
    return None


def _has_died(program: ClientHistory) -> bool:
    return program.ended is not None and program.ended.how == "exit"
