"""What the clients of the key-value store have seen. Simulated and real clients record it alike."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Any, Final, NamedTuple

from aisexec_ipc import kv
from aisexec_ipc.kv import Error
from aisexec_tools.sim.cluster.history import Record, Violation

DECIDED: Final = frozenset(
    {Error.KEY_NOT_FOUND, Error.LEASE_NOT_FOUND, Error.LEASE_EXISTS, Error.COMPACTED, Error.FUTURE_REVISION}
)
"""The errors that depend on the store's contents, and so have a place in its order."""

TEXT_MAX: Final = 400


class Received(NamedTuple):
    """An answer and the time of its arrival."""

    at: float
    answer: kv.Answer


@dataclass(eq=False)
class Call:
    """A request and its answers. Only a watch has more than one."""

    node: int
    client: str
    """The name of the connection."""
    number: int
    request: kv.Request
    began: float
    answers: list[Received] = field(default_factory=list)
    abandoned: float = inf
    """The time at which the client stopped listening."""
    evidence: tuple[Record, ...] = ()
    is_local: bool = False
    """True if the client is known to run on the machine of `node`."""
    deadline: float = inf
    """The time at which a real client would report a timeout of this write. Later answers are recorded."""
    ttl: int = 0
    """The seconds of a PutWithTtl, of which `request` is the operation."""

    @property
    def ended(self) -> float:
        """The time of the first answer, or else the end of the connection."""
        return self.answers[0].at if self.answers else self.abandoned

    @property
    def header(self) -> kv.Header:
        """The header of the first answer, which must exist."""
        return self.answers[0].answer.header

    @property
    def result(self) -> Any:
        """The first result, or None."""
        return self.answers[0].answer.result if self.answers else None

    @property
    def error(self) -> Error | None:
        return self.result.error if isinstance(self.result, kv.Failure) else None

    @property
    def is_unknown(self) -> bool:
        """True if the client cannot know whether the call has taken effect."""
        return not self.answers or self.error is Error.TIMEOUT

    @property
    def is_done(self) -> bool:
        """True if the call has succeeded."""
        return bool(self.answers) and self.error is None

    @property
    def is_served(self) -> bool:
        """True if the answer describes the store at the revision in its header."""
        return (self.is_done or self.error in DECIDED) and not isinstance(self.request, kv.Cancel)

    def __str__(self) -> str:
        return f"call {self.number} of {self.client} at {self.began:.6f}, {brief(self.request)},"


@dataclass
class Observed:
    """All calls of a run, and the circumstances that the checkers allow for. Times are from one clock."""

    calls: Sequence[Call]
    serves_from: float = inf
    """The time from which the store must serve without a pause."""
    pauses: Sequence[tuple[float, float, int]] = ()
    """The periods in which a daemon was paused, as (begin, end, nodeid)."""
    drift: float = 0.0
    """The most by which a node's clock runs fast or slow, as a fraction."""
    slack: float = 1.0
    """The seconds by which an answer, or the end of a lease, may be late."""
    behind: Mapping[str, Sequence[tuple[float, float]]] = field(default_factory=dict)
    """The periods in which each client had unread answers."""
    cut_off: Mapping[str, str] = field(default_factory=dict)
    """The clients that a daemon has disconnected, with the reason. All of them kept reading."""
    leader_key: bytes = b""
    power_cuts: Sequence[tuple[float, int]] = ()
    """The time and the node id of each loss of power, by a fence or otherwise."""
    outages: Sequence[tuple[float, float]] = ()
    """Disjoint periods in which the store is known to have taken no write."""
    keeps_times: bool = False
    """True if a daemon that knew the remaining times of the keys has served in each ring."""

    @property
    def served(self) -> list[Call]:
        return [call for call in self.calls if call.is_served]


class Highest:
    """Finds the call with the highest number, among those that had ended before a time."""

    def __init__(self, numbered: Iterable[tuple[float, int, Call]]) -> None:
        ordered = sorted(numbered, key=lambda entry: entry[0])
        self._times = [entry[0] for entry in ordered]
        self._best: list[tuple[int, Call]] = []
        for _, number, call in ordered:
            is_higher = not self._best or number > self._best[-1][0]
            self._best.append((number, call) if is_higher else self._best[-1])

    def before(self, time: float) -> tuple[int, Call] | None:
        place = bisect_left(self._times, time)
        return self._best[place - 1] if place else None


def brief(value: object) -> str:
    """Return a request or a result as text of a bounded length."""
    text = repr(value)
    return text if len(text) <= TEXT_MAX else text[:TEXT_MAX] + "..."


def violation(name: str, text: str, *calls: Call) -> Violation:
    """Return a violation whose evidence is these calls."""
    return Violation(name, text, tuple(record for call in calls for record in call.evidence))


def operations(request: kv.Request) -> Iterator[kv.Request]:
    """Yield a plain request, or the operations in all branches of a transaction."""
    if isinstance(request, kv.Txn):
        for operation in request.success + request.failure:
            yield from operations(operation)
    else:
        yield request


def carried_out(request: kv.Request, result: Any) -> Iterator[tuple[kv.Request, kv.Found]]:
    """Yield the reads, puts and deletions that a result reports, each with its own result."""
    if isinstance(request, kv.Txn) and isinstance(result, kv.Branch):
        branch = request.success if result.succeeded else request.failure
        for operation, its in zip(branch, result.results, strict=False):
            yield from carried_out(operation, its)
    elif isinstance(result, kv.Found):
        yield request, result


def has_written(call: Call) -> bool:
    """Return True if the answer says that the call has changed a key, and so has made a revision."""
    return any(
        isinstance(operation, kv.Put) or (isinstance(operation, kv.Delete) and found.total > 0)
        for operation, found in carried_out(call.request, call.result)
    )
