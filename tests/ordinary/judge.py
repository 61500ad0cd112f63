"""Judges a program from its facts alone. A check takes a `History`, and yields the faults in it.

`GENERAL` applies to every program. The catalogue names the other checks that a program's purpose calls for.
"""

import itertools
import json
import math
from typing import NamedTuple

LOST = "loses"
HANGS = "hangs"
SPINS = "spins"
TWICE = "runs twice"
FAILS = "fails"
WRONG = "wrong result"
CURABLE = (LOST, HANGS)
"""The runner waits while a program has these faults, because it may only be slow."""

ATTEMPTS_MAX = 20
FAILED_DUTIES_MAX = 100
WARNINGS_MAX = 200
CPU_ALLOWANCE = 1.5
CPU_PER_STEP = 0.01
CPU_PER_START = 0.3
"""A process may use these CPU seconds once, for each request or result, and for each start."""

MARGIN = 2.0
"""The seconds that a loaded machine can put between a call and the fact that records it."""

HANDOVER = 0.5
"""The seconds by which the last step of a leader may be recorded after its successor's first."""

STORE_PAUSE_MIN = 0.5
"""A longer time in which no write is accepted counts as a pause of the store."""


class Fault(NamedTuple):
    kind: str
    reason: str

    def __str__(self):
        return f"{self.kind}: {self.reason}"


def judge(history, checks):
    return [fault for check in (*GENERAL, *checks) for fault in check(history)]


def _describe(error):
    return f"{error.process}: {error.key} {error.detail}"[:160]


# Every program.


def errors_are_clear(history):
    """A process may end with an error of the cluster or the database, if one of them has failed."""
    if crashes := history.of("crash"):
        yield Fault(FAILS, f"{len(crashes)} unclear errors, such as {_describe(crashes[0])}")
    errors = history.of("error")
    if history.scenario == "reload" and history.has_short_timeout:  # all programs share the CPU then
        errors = [error for error in errors if error.key != "TimedOutError"]
    if history.scenario in ("burst", "reload") and errors:
        yield Fault(FAILS, f"nothing has failed, but {_describe(errors[0])}")
    errors = history.by_process("error", "crash")
    finished = history.by_process("finished")
    for process, exits in history.by_process("exit").items():
        failures = [fact for fact in exits if fact.key != "0"]
        if len(failures) > len(errors.get(process, ())):
            yield Fault(FAILS, f"{process} exited with status {failures[-1].key} and no error")
        if exits[-1].key == "0" and process not in finished:
            yield Fault(FAILS, f"{process} ended silently before its work was done")


def requests_end(history):
    finished = history.by_process("finished")
    ready = history.by_process("ready")
    for process in history.by_process("start").keys() - ready.keys():
        yield Fault(HANGS, f"{process} never got ready")
    for process, steps in history.by_process("begun", "offered").items():
        if process not in finished:
            yield Fault(HANGS, f"{process} does not get past request {steps[-1].key or 0}")


def nothing_spins(history):
    attempts = max(history.by_key("attempt").values(), key=len, default=())
    if len(attempts) > ATTEMPTS_MAX:
        yield Fault(SPINS, f"{len(attempts)} attempts at {attempts[0].key}")
    if len(failures := history.of("failed duty")) > FAILED_DUTIES_MAX:
        yield Fault(SPINS, f"the leaders' duty failed {len(failures)} times")
    for process, warnings in history.by_process("warning").items():
        if len(warnings) > WARNINGS_MAX:
            yield Fault(SPINS, f"{process} logged {len(warnings)} warnings")
    if history.scenario == "burst":
        return  # A burst is meant to keep the processes busy.
    steps = history.by_process("offered", "done", "duty", "shown")
    for process, runs in history.by_process("cpu").items():
        used = sum(float(run.key) for run in runs)
        if used > CPU_ALLOWANCE + CPU_PER_STEP * len(steps.get(process, ())) + CPU_PER_START * len(runs):
            yield Fault(SPINS, f"{process} used {used:.1f} s of CPU time")


GENERAL = (errors_are_clear, requests_end, nothing_spins)


def survives(role):
    """The processes of this role never end, because their loop promises that."""

    def check(history):
        if ends := [fact for fact in history.of("error", "crash", "exit") if fact.role == role]:
            yield Fault(FAILS, f"the loop ended, {_describe(ends[0])}")

    return check


# Work that one of several processes does.


def all_done(history):
    accepted = history.by_key("accepted")
    if missing := accepted.keys() - history.by_key("done").keys() - history.by_key("dead").keys():
        yield Fault(
            LOST, f"{len(missing)} of {len(accepted)} requests were never done, such as {min(missing)}"
        )


def done_or_reported(history):
    """Reading removes a message, so a reader may lose one with each error that an outage gives it."""
    accepted = history.by_key("accepted")
    missing = accepted.keys() - history.by_key("done").keys()
    senders = history.by_process("offered")
    errors = [
        error for error in history.of("error") if error.process not in senders and _is_near(history, error)
    ]
    if len(missing) > len(errors):
        yield Fault(
            LOST, f"{len(missing)} of {len(accepted)} requests were never done, such as {min(missing)}"
        )


def _is_near(history, fact):
    return any(outage.begin <= fact.time <= outage.end + MARGIN for outage in history.outages)


def done_once(history):
    """A request may be done again only if an outage or an error may have stopped its acknowledgement."""
    offers = history.by_key("offered")
    needless = [
        key
        for key, runs in history.by_key("done").items()
        if not all(_may_repeat(history, *pair, offers.get(key, ())) for pair in itertools.pairwise(runs))
    ]
    if needless:
        yield Fault(TWICE, f"{len(needless)} requests were done again without need, such as {needless[0]}")


def _may_repeat(history, run, repetition, offers):
    errors = [fact for fact in history.of("error") if fact.process == run.process]
    if any(_began(history, run) <= error.time <= run.time + MARGIN for error in errors):
        return True
    for outage in history.outages:
        if _is_interrupted(history, run, outage):
            return True
        # A worker that has lost its job keeps working, and can finish after the job's next worker.
        if run.time >= outage.begin and _is_interrupted(history, repetition, outage):
            return True
        # A partition can undo an acknowledgement, or repeat a put, that was in flight on any node.
        is_in_flight = any(abs(fact.time - outage.begin) < MARGIN for fact in (run, *offers))
        if history.scenario == "cut" and is_in_flight:
            return True
    return False


def _is_interrupted(history, run, outage):
    overlaps = _began(history, run) <= outage.end + MARGIN and run.time >= outage.begin - MARGIN
    return outage.node == run.node and overlaps


def _began(history, run):
    attempts = [fact for fact in history.of("attempt") if fact.key == run.key and fact.process == run.process]
    return max((fact.time for fact in attempts if fact.time <= run.time), default=run.time)


def no_dead_letters(*scenarios):
    def check(history):
        if history.scenario in scenarios and (dead := history.by_key("dead")):
            yield Fault(WRONG, f"{len(dead)} of {len(history.of('accepted'))} jobs became dead letters")

    return check


def not_before(seconds):
    """No request is done sooner than this after it was offered."""

    def check(history):
        offers = history.by_key("offered")
        for run in history.of("done"):
            if (waited := run.time - offers[run.key][0].time) < seconds:
                yield Fault(
                    WRONG, f"request {run.key} was due after {seconds} s, and came after {waited:.2f} s"
                )
                return

    return check


def not_after(seconds):
    """Each request is done this soon after it was accepted, apart from the pauses of the store."""

    def check(history):
        times = sorted(fact.time for fact in history.of("accepted"))
        pauses = [(begin, end) for begin, end in itertools.pairwise(times) if end - begin > STORE_PAUSE_MIN]
        done = history.by_key("done")
        lives = []
        for request in history.of("accepted"):
            if request.key in done:
                ended = min(fact.time for fact in done[request.key])
                paused = sum(max(min(end, ended) - max(begin, request.time), 0) for begin, end in pauses)
                lives.append(ended - request.time - paused)
        if max(lives, default=0) > seconds + MARGIN:
            yield Fault(WRONG, f"a key for {seconds} s lasted {max(lives):.1f} s beside the store's pauses")

    return check


def no_false_alarm(history):
    """A server's heartbeat expires only after its own node's outage, or after the server has finished."""
    finished = {fact.node: fact.time for fact in history.of("finished")}
    for alarm in history.of("expired"):
        node = int(alarm.key)
        was_away = any(outage.node == node and outage.begin <= alarm.time for outage in history.outages)
        if not was_away and alarm.time < finished.get(node, math.inf):
            yield Fault(WRONG, f"the heartbeat of node {node} expired while its server was refreshing it")


# Messages for every process of a role.


def received_or_told(role):
    """Each process of the role gets each message once. Only an outage can cost it some, and then the
    subscriber or the sender must be told. Every burst here fits into the subscriber's buffer."""

    def check(history):
        received = history.by_process("done")
        notices = history.by_process("warning", "error")
        for process in history.by_process("start"):
            if process.partition("@")[0] != role:
                continue
            runs = received.get(process, [])
            keys = {run.key for run in runs}
            if len(keys) < len(runs):
                yield Fault(TWICE, f"{process} received {len(runs) - len(keys)} messages again")
            missing = [sent for sent in history.of("accepted") if sent.key not in keys]
            is_told = process in notices
            unexcused = [sent for sent in missing if not _is_excused(history, sent, is_told, notices)]
            if unexcused:
                how = "was told" if is_told else "was not told"
                total = len(history.of("accepted"))
                yield Fault(LOST, f"{process} missed {len(unexcused)} of {total} messages, and {how}")

    return check


def _is_excused(history, sent, is_told, notices):
    # A supervisor needs a moment to restart a subscriber after the outage.
    if not any(outage.begin - MARGIN <= sent.time <= outage.end + 2 * MARGIN for outage in history.outages):
        return False
    return is_told or _is_sender_told(sent, notices)


def _is_sender_told(sent, notices):
    return any(0 <= notice.time - sent.time <= MARGIN for notice in notices.get(sent.process, ()))


def same_order(history):
    orders = {process: [run.key for run in runs] for process, runs in history.by_process("done").items()}
    for one, other in itertools.combinations(orders, 2):
        common = set(orders[one]) & set(orders[other])
        if [key for key in orders[one] if key in common] != [key for key in orders[other] if key in common]:
            yield Fault(WRONG, f"{one} and {other} received the messages in different orders")


# State.


def _final_states(history, role):
    """Yield each process of the role with the last state that it has shown, or None."""
    shown = history.by_process("shown")
    for process in history.by_process("start"):
        if process.partition("@")[0] == role:
            yield process, json.loads(shown[process][-1].detail) if process in shown else None


def total_is_right(history):
    """Each accepted request has added 1 to the total, and each failed one at most 1."""
    accepted = len(history.of("accepted"))
    offered = len(history.of("offered"))
    for process, total in _final_states(history, "auditor"):
        if total is None:
            yield Fault(HANGS, f"{process} shows no total")
        elif total < accepted:
            yield Fault(LOST, f"the total is {total} after {accepted} additions")
        elif total > offered:
            yield Fault(TWICE, f"the total is {total} after {offered} attempts to add")


def shows_all_requests(role):
    def check(history):
        notices = history.by_process("warning")
        kept = {int(sent.key) for sent in history.of("accepted") if not _is_sender_told(sent, notices)}
        for process, state in _final_states(history, role):
            if missing := kept - set(state or ()):
                yield Fault(
                    LOST, f"{process} lacks {len(missing)} of {len(kept)} entries, such as {min(missing)}"
                )

    return check


def shows(role, expected):
    def check(history):
        for process, state in _final_states(history, role):
            if state is None or sorted(state) != expected:
                yield Fault(LOST, f"{process} shows {state} instead of {expected}")

    return check


def one_leader(history):
    """No leader acts after its successor has, and one acts at the end."""
    duties = history.of("duty")
    if not duties or duties[-1].time < history.stopped:
        yield Fault(HANGS, "no candidate leads at the end")
    terms = history.by_key("duty")
    for earlier, later in itertools.combinations(sorted(terms, key=int), 2):
        overlap = terms[earlier][-1].time - terms[later][0].time
        if overlap > HANDOVER:
            yield Fault(TWICE, f"{terms[earlier][0].process} acted {overlap:.1f} s after its successor began")
            return
