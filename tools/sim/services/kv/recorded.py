"""Extracts the calls of the key-value store from the history of a simulated run."""

from __future__ import annotations

from collections import defaultdict
from math import inf
from typing import Final

from aisexec_ipc.kv import SERVICE_NAME, PutWithTtl
from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.standing import TERM_TIME, must_have_durable_state, must_have_taken_over
from aisexec_tools.sim.cluster.history import History, Notified
from aisexec_tools.sim.services.kv.calls import Call, Observed, Received

REJOIN_TIME: Final = 2.0
"""The seconds after its start by which a daemon has a small store."""


def observed(history: History) -> Observed:
    """Return the calls, or none if the run is one for which the store promises nothing."""
    using = programs(history, SERVICE_NAME)
    has_lost_all = bool(history.weights) and history.disks_lost | history.corosync >= history.weights.keys()
    if not using or history.corrupted or has_lost_all:
        return Observed(())
    calls: list[Call] = []
    behind: dict[str, list[tuple[float, float]]] = {}
    cut_off: dict[str, str] = {}
    for program in using:
        node, end = program.incarnation[0], history.ended_at if program.ended is None else program.ended.at
        own = {
            number: Call(node, str(program), number, call.about[0], call.called.at, [], end, (call.called,))
            for number, call in program.calls.items()
        }
        for number, call in own.items():
            _, call.is_local, call.deadline = program.calls[number].about
            if isinstance(write := call.request, PutWithTtl):
                call.request, call.ttl = write.operation, write.ttl
        for event in program.events:
            if event.event == "behind":
                behind.setdefault(str(program), []).append((event.at, event.content[0]))
            else:
                own[event.content[0].call].answers.append(Received(event.at, event.content[0]))
        calls += own.values()
        if program.ended is not None and program.ended.how not in ("exit", "node"):
            cut_off[str(program)] = program.ended.how
    serves_from = _serves_from(history, calls)
    seen = Observed(calls, serves_from, history.pauses, history.drift, behind=behind, cut_off=cut_off)
    seen.outages = _outages(history)
    seen.keeps_times = _has_only_single_restarts(history)
    if "kv.leader_key" in history.keys:
        seen.leader_key = history.keys["kv.leader_key"].text.encode()
        events = (record for record in history.records if isinstance(record, Notified))
        seen.power_cuts = [(event.at, event.incarnation[0]) for event in events if event.event == "off"]
    return seen


def _outages(history: History) -> list[tuple[float, float]]:
    """Return the pauses that a plan has begun and ended at the same times for all nodes."""
    paused: dict[tuple[float, float], set[int]] = defaultdict(set)
    for begin, end, node in history.pauses:
        paused[begin, end].add(node)
    outages: list[tuple[float, float]] = []
    for (begin, end), nodes in sorted(paused.items()):
        if history.weights and nodes >= history.weights.keys() and not (outages and begin < outages[-1][1]):
            outages.append((begin, end))
    return outages


def _has_only_single_restarts(history: History) -> bool:
    """Return True if the only faults are clean restarts of one node at a time, in a cluster of several."""
    back_at = 0.0
    for at, verb, arguments in history.steps:
        if verb == "restart" and at >= back_at:
            back_at = at + float(arguments[1]) + REJOIN_TIME
        elif not (verb in ("use", "exit") or verb.startswith("kv.") or (verb == "start" and at == 0)):
            return False
    return len(history.weights) > 1


def _serves_from(history: History, calls: list[Call]) -> float:
    if history.settled_at is None or not must_have_durable_state(history):
        return inf
    times = sorted(call.began for call in calls if call.began > history.healed_at + 2 * TERM_TIME)
    return next((time for time in times if must_have_taken_over(history, time)), inf)
