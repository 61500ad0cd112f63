"""Indexes of the messages that simulated clients sent and read, for the checkers."""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from aisexec.sim.checkers.calls import Call, ClientHistory, programs
from aisexec.sim.cluster.history import History
from aisexec.sim.services.msg.keys import removes_first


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


def lost_with_readers(history: History) -> int:
    """Return how many messages may be lost because a client died in a get; with `removal: first`, or its
    node.
    """
    ended = (one for one in programs(history, "msg") if removes_first(history) or _has_died(one))
    calls = (call for program in ended for call in program.calls.values())
    return sum(call.request == "msg.get" and call.answer is None for call in calls)


def _has_died(program: ClientHistory) -> bool:
    return program.ended is not None and program.ended.how == "exit"
