"""Extracts the calls of the key-value store from the history of a simulated run."""

from __future__ import annotations

from math import inf

from aisexec_ipc.kv import SERVICE_NAME, PutWithTtl
from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.standing import TERM_TIME, must_have_durable_state, must_have_taken_over
from aisexec_tools.sim.cluster.history import History, Notified
from aisexec_tools.sim.services.kv.calls import Call, Observed, Received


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
    if "kv.leader_key" in history.keys:
        seen.leader_key = history.keys["kv.leader_key"].text.encode()
        events = (record for record in history.records if isinstance(record, Notified))
        seen.power_cuts = [(event.at, event.incarnation[0]) for event in events if event.event == "off"]
    return seen


def _serves_from(history: History, calls: list[Call]) -> float:
    if history.settled_at is None or not must_have_durable_state(history):
        return inf
    times = sorted(call.began for call in calls if call.began > history.healed_at + 2 * TERM_TIME)
    return next((time for time in times if must_have_taken_over(history, time)), inf)
