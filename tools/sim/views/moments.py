"""Converts a run's history into the entries of its trace."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.cpg import Reason
from aisexec_tools.sim.cluster.history import (
    Answered,
    Called,
    Connected,
    Delivered,
    Ended,
    History,
    Incarnation,
    Mark,
    Notified,
    Process,
    ProgramDelivered,
    ProgramEnded,
    ProgramJoined,
    ProgramView,
    Record,
    Refused,
    Regular,
    Started,
    Synchronised,
    Transitional,
)
from aisexec_tools.sim.cluster.run import Result
from aisexec_tools.sim.plans.plan import SERVICE_VERBS
from aisexec_tools.sim.views.names import Names
from aisexec_tools.sim.views.spans import entered, fault_spans, paused, stream

MOMENTS_MAX = 50_000
"""The limit of entries in a trace. The middle of a longer run is omitted."""

RESOLUTION = 100
"""Consecutive deliveries share an entry for at most 1/RESOLUTION of the run, so that gaps stay visible."""

MEMBERS_SHOWN = 12
"""The limit of members that are listed for a configuration or group."""

BYTES_SHOWN = 16
"""Longer data in calls and responses is shown only by its size."""

AGAIN = "; "
"""The separator before a state's repeat count."""

ENDS = {"crash": "CRASHES", "leave": "leaves cleanly", "lost": "CRASHES and loses its disk"}


class Moment(NamedTuple):
    """One entry of a trace."""

    at: float
    """The time in virtual seconds."""
    node: int | None
    """The node concerned, or None for the whole cluster."""
    kind: str
    """The category: life, state, configuration, delivery, program, work, fault, log or verdict."""
    text: str
    is_evidence: bool = False
    """True if the entry is evidence of the violation."""


def moments(result: Result) -> list[Moment]:
    """Return a run's entries in order. States, faults and log lines appear only if the run was traced."""
    found = _without_repetitions(_Reader(result).read())
    more = len(found) - MOMENTS_MAX
    if more <= 0:
        return found
    half = MOMENTS_MAX // 2
    gap = Moment(found[half].at, None, "verdict", f"{more} entries omitted")
    return [*found[:half], gap, *found[-half:]]


def _without_repetitions(found: Sequence[Moment]) -> list[Moment]:
    """Collapse a node's repeated entries into the same state, for the same reason, into one line."""
    result: list[Moment] = []
    last: dict[int | None, tuple[int, int]] = {}
    """For each node, the index of its last entry and that entry's repeat count."""
    for moment in found:
        place, times = last.get(moment.node, (-1, 0))
        same = place >= 0 and moment.kind == "state" == result[place].kind
        text = result[place].text.partition(AGAIN)[0] if same else ""
        if text == moment.text:
            last[moment.node] = place, times + 1
            again = f"{AGAIN}{times + 1} times until {moment.at:.6f}"
            result[place] = result[place]._replace(text=text + again)
        else:
            last[moment.node] = len(result), 1
            result.append(moment)
    return result


def numbers(nodes: Sequence[int]) -> str:
    """Format node ids as in "1 2 5", abbreviating long lists."""
    text = " ".join(map(str, nodes[:MEMBERS_SHOWN]))
    return text + (f" and {len(nodes) - MEMBERS_SHOWN} more" if len(nodes) > MEMBERS_SHOWN else "")


def group_text(group: bytes) -> str:
    """Decode a group name for display."""
    return group.decode("utf-8", "backslashreplace")


class _Deliveries:
    """A batch of consecutive deliveries on one node."""

    def __init__(self, first: float) -> None:
        self.first = first
        self.last = first
        self.order = 0
        self.shown = ""
        """The message's number as the violation names it, if the batch is evidence."""
        self.totem: list[tuple[int, int]] = []
        self.programs: dict[int, list[tuple[int, int]]] = {}
        self.evs_messages: dict[int, int] = {}
        """The number of messages that each EVS client received."""


class _Reader:
    """Builds the entries in one pass over a history. `_order` keeps simultaneous entries in sequence."""

    def __init__(self, result: Result) -> None:
        self._result = result
        self._history: History = result.history
        self._names = Names(self._history)
        self._span = max(self._history.ended_at, result.virtual) / RESOLUTION
        self._found: list[tuple[float, int, Moment]] = []
        self._open: dict[int, _Deliveries] = {}
        self._order = 0
        self._calls: dict[tuple[Incarnation, int, int], Called] = {}
        violation = result.violation
        # Compare by identity, because records of different types can be equal as tuples.
        self._evidence = set(map(id, violation.evidence)) if violation else set()

    def read(self) -> list[Moment]:
        for item in stream(self._history):
            self._order += 1
            if isinstance(item, Mark):
                self._mark(item)
            else:
                self._record(item)
        for node in sorted(self._open):
            self._flush(node)
        self._ends_of_faults()
        self._verdict()
        self._found.sort(key=lambda entry: entry[:2])
        return [moment for _, _, moment in self._found]

    def _add(self, moment: Moment, order: int = 0) -> None:
        self._found.append((moment.at, order or self._order, moment))

    # Records.

    def _record(self, record: Record) -> None:
        if isinstance(record, Delivered | ProgramDelivered) or (
            isinstance(record, Notified) and record.event == "message"
        ):
            self._delivered(record)
            return
        if isinstance(record, Called):
            self._calls[record.incarnation, record.pid, record.call] = record
        described = self._describe(record)
        is_evidence = id(record) in self._evidence
        if described is None and is_evidence:
            described = "record", str(record)
        if described is not None:
            self._flush(record.incarnation[0])
            self._add(Moment(record.at, record.incarnation[0], *described, is_evidence))

    def _describe(self, record: Record) -> tuple[str, str] | None:
        match record:
            case Started(_, (_, number), ring_seq):
                again = f", incarnation {number + 1}" if number else ""
                disk = f"ring seq {ring_seq:x} on disk" if ring_seq else "empty disk"
                return "life", f"starts ({disk}{again})"
            case Ended(_, _, how):
                return "life", ENDS.get(how, how)
            case Transitional(_, _, ring, members):
                return "configuration", f"T {ring}: {numbers(members)}"
            case Regular(_, _, ring, members, left, joined):
                changes = (("left", left), ("joined", joined))
                change = "".join(f"; {word} {numbers(nodes)}" for word, nodes in changes if nodes)
                return "configuration", f"R {ring}: {numbers(members)}{change}"
            case Synchronised(_, _, ring):
                return "configuration", f"synchronised in {ring}"
            case ProgramJoined(_, _, pid, group):
                return "program", f"{pid} is in {group_text(group)}"
            case ProgramView(_, _, pid, members, left, joined):
                return "program", f"{pid} sees {_view(members, left, joined)}"
            case ProgramEnded(_, _, pid, how):
                return "program", f"{pid} ended: {how}"
            case Refused(_, _, pid, request, error):
                return "program", f"{pid}: {request} refused: {_error(error)}"
            case Connected(_, _, pid, service):
                return "program", f"{pid} uses {service}"
            case Answered(_, incarnation, pid, call, error, result):
                called = self._calls.get((incarnation, pid, call))
                asked = "?" if called is None else _brief(called.request, *called.about)
                return "program", f"{pid}: {asked}: {_error(error)}{_brief('', *result)}"
            case Notified(_, _, pid, event, content):
                return "program", f"{pid} receives {_brief(event, *content)}"
        return None

    def _delivered(self, record: Delivered | ProgramDelivered | Notified) -> None:
        node = record.incarnation[0]
        mine = self._open.get(node)
        is_evidence = id(record) in self._evidence
        if mine is not None and (is_evidence or mine.shown or record.at - mine.first > self._span):
            self._flush(node)
            mine = None
        if mine is None:
            mine = self._open[node] = _Deliveries(record.at)
        mine.last, mine.order = record.at, self._order
        if is_evidence:
            message = record.content[-1] if isinstance(record, Notified) else record.message
            mine.shown = f" (message {message})"
        if isinstance(record, Delivered):
            mine.totem.append((record.sender, record.message))
        elif isinstance(record, Notified):
            mine.evs_messages[record.pid] = mine.evs_messages.get(record.pid, 0) + 1
        else:
            got = mine.programs.setdefault(record.pid, [])
            got.append((record.sender[1], record.message))

    def _flush(self, node: int) -> None:
        mine = self._open.pop(node, None)
        if mine is None:
            return
        described = [("delivery", self._names.totem(mine.totem))] if mine.totem else []
        for pid, messages in mine.programs.items():
            described.append(("program", f"{pid} got {len(messages)}: {self._names.program(messages)}"))
        described += [
            ("program", f"{pid} receives {count} messages") for pid, count in mine.evs_messages.items()
        ]
        for kind, text in described:
            self._add(Moment(mine.last, node, kind, text + mine.shown, bool(mine.shown)), mine.order)

    # Marks.

    def _mark(self, mark: Mark) -> None:
        match mark.kind:
            case "log":
                self._log(mark)
            case "work":
                self._work(mark)
            case _:
                self._fault(mark)

    def _log(self, mark: Mark) -> None:
        node = mark.incarnation[0] if mark.incarnation else None
        state = entered(mark)
        if state is not None:
            # The regular configuration already shows that the node is operational.
            if state[0] != "OPERATIONAL":
                text = f"{state[0]}: {state[1]}" if state[1] else state[0]
                self._add_text(mark.at, node, "state", text)
            return
        priority, _, text = mark.text.partition(" ")
        if priority.isdigit() and int(priority) <= LOG_WARNING:
            self._add_text(mark.at, node, "log", text)

    def _add_text(self, at: float, node: int | None, kind: str, text: str) -> None:
        if node is not None:
            self._flush(node)
        self._add(Moment(at, node, kind, text))

    def _work(self, mark: Mark) -> None:
        verb, *arguments = mark.text.split()
        match verb, arguments:
            case "connect", [node, pid]:
                text = f"{pid} connects"
            case "join", [node, pid, group]:
                text = f"{pid} joins {group}"
            case "quit", [node, pid]:
                text = f"{pid} leaves its group"
            case "exit", [node, pid]:
                text = f"{pid} dies"
            case "send", [node, pid, count, size]:
                text = f"{pid} sends {count} x {size} B"
            case "pieces", [node, pid, count, size]:
                text = f"{pid} sends 1 x {count} pieces of {size} B"
            case "raw", [node, count, size, guarantee]:
                text = f"sends {count} x {size} B, {guarantee}"
            case "use", _:
                return  # the Connected record shows this, if the client was admitted
            case _, [node, pid, *rest] if verb in SERVICE_VERBS:
                text = " ".join((pid, "calls", verb, *rest))
            case _:
                node, text = "", mark.text
        self._add(Moment(mark.at, int(node) if node else None, "work", text))

    def _fault(self, mark: Mark) -> None:
        verb = mark.text.partition(" ")[0]
        if verb in ("start", "crash", "lose", "leave"):
            return  # the node's own record shows this, if the step had an effect
        node = mark.incarnation[0] if mark.incarnation else None
        text = mark.text
        match mark.text.split():
            case "pause", name, seconds:
                node, text = int(name), f"PAUSES for {seconds} s"
            case "slow", name, delay, seconds:
                node, text = int(name), f"receives frames {delay} s late for {seconds} s"
            case "busy", name, turn, seconds:
                node, text = int(name), f"polls only every {turn} s for {seconds} s"
            case "replay", count, name:
                node, text = int(name), f"gets {count} old frames again"
        self._add_text(mark.at, node, "fault", text)

    def _ends_of_faults(self) -> None:
        """Add entries for faults that end before healing, since their ends leave no mark."""
        self._order += 1
        plan, ended = self._result.plan, self._history.ended_at
        if not self._history.marks:
            return
        for span in fault_spans(plan):
            if span.end < min(plan.heal, ended) and len(span.nodes) != 1:
                self._add(Moment(span.end, None, "fault", f"end of {span.text}"))
        for node, times in paused(plan, self._history).items():
            for _, end in times:
                if end < ended:
                    self._add(Moment(end, node, "fault", "resumes"))

    def _verdict(self) -> None:
        result, history = self._result, self._history
        self._order += 1
        if result.violation is not None:
            text = f"VIOLATION of {result.violation}"
            self._add(Moment(self._when_violated(), None, "verdict", text, True))
        if result.crash:
            self._add(Moment(history.ended_at, None, "verdict", result.what, True))
        if history.settled_at is not None:
            self._add(Moment(history.settled_at, None, "verdict", "settled: all nodes are synchronised"))

    def _when_violated(self) -> float:
        violation = self._result.violation
        times = [record.at for record in violation.evidence] if violation is not None else []
        return max(times, default=self._history.ended_at)


def _view(
    members: tuple[Process, ...],
    left: tuple[tuple[int, int, int], ...],
    joined: tuple[tuple[int, int, int], ...],
) -> str:
    words = [_processes([f"{node}/{pid}" for node, pid in members]) or "nobody"]
    for name, changes in (("left", left), ("joined", joined)):
        if changes:
            words.append(f"{name} " + _processes([f"{n}/{pid} {_reason(why)}" for n, pid, why in changes]))
    return "; ".join(words)


def _processes(words: list[str]) -> str:
    more = len(words) - MEMBERS_SHOWN
    return ", ".join(words[:MEMBERS_SHOWN]) + (f" and {more} more" if more > 0 else "")


def _reason(number: int) -> str:
    try:
        return Reason(number).name.lower()
    except ValueError:
        return f"reason {number}"


def _brief(word: str, *details: object) -> str:
    """Format a call or event briefly, showing long data only by its size."""
    words = [f"{len(d)} bytes" if isinstance(d, bytes) and len(d) > BYTES_SHOWN else str(d) for d in details]
    return " ".join((word, *words))


def _error(number: int) -> str:
    try:
        return CsError(number).name
    except ValueError:
        return f"error {number}"
