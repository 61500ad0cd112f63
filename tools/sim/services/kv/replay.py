"""Rebuilds the store revision by revision from what its clients have seen, and compares every answer.

An acknowledged write names its revision. Any other revision is a write without a known outcome, the end of a
lease, or a step without events after a restart or `go-on`. The replay tries these in turn.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple, cast

from aisexec_ipc import kv
from aisexec_ipc.kv import Error, Event
from aisexec_tools.sim.services.kv.calls import Call, Observed, brief, has_written, operations
from aisexec_tools.sim.services.kv.clues import Clues
from aisexec_tools.sim.services.kv.model import Change, Keys

RETREATS_MAX: Final = 50_000
"""The replay gives up, and reports the furthest mismatch, after taking back this many revisions."""


class Revision(NamedTuple):
    """The store after one revision, and its cause, which is a call, a lease that has ended, or neither."""

    number: int
    keys: Keys
    events: Sequence[Event] = ()
    call: Call | None = None
    lease: int = 0
    spent: frozenset[object] = frozenset()
    """The leases that have ended, and the writes without a known outcome that have taken effect."""


class Mismatch(NamedTuple):
    """Why the replay cannot go on."""

    revision: int
    text: str
    calls: tuple[Call, ...] = ()


class Replay:
    """`log` has all revisions, or those before `mismatch`. `may_end` is asked with a lease and a time."""

    def __init__(self, observed: Observed, may_end: Callable[[int, float], bool] = lambda *_: True) -> None:
        self._clues, self._may_end = Clues(observed), may_end
        self._writes: dict[int, list[Call]] = defaultdict(list)
        self._reads: dict[int, list[Call]] = defaultdict(list)
        for call in observed.served:
            (self._writes if has_written(call) else self._reads)[call.header.revision].append(call)
        self.log = [Revision(1, {})]
        self.mismatch: Mismatch | None = None
        self._furthest: list[Revision] = []
        if self._agrees() and self._search():
            self.mismatch = None
        else:
            self.log = self._furthest

    def _search(self) -> bool:
        choices, retreats = [self._successors()], 0
        while self.log[-1].number < self._clues.last:
            revision = next(choices[-1], None)
            if revision is not None:
                self.log.append(revision)
                choices.append(self._successors() if self._agrees() else iter(()))
                if self.log[-1].number < self._clues.last or self._agrees():
                    continue
            retreats += 1
            choices.pop()
            if not choices or retreats > RETREATS_MAX:
                return False
            self.log.pop()
        return True

    def _fail(self, revision: int, text: str, *calls: Call) -> None:
        if self.mismatch is None or revision > self.mismatch.revision:
            self.mismatch, self._furthest = Mismatch(revision, text, calls), list(self.log)

    def _change(self) -> Change:
        return Change(self.log[-1].keys, self.log[-1].number, self._past)

    def _past(self, revision: int) -> Keys:
        return self.log[bisect_right(self.log, revision, key=lambda one: one.number) - 1].keys

    def _successors(self) -> Iterator[Revision]:
        """Yield the possible next revisions. The log is the same whenever this is resumed."""
        number, spent = self.log[-1].number + 1, self.log[-1].spent
        match self._writes[number]:
            case []:
                yield from self._guesses(number)
                self._fail(number, f"no call and no lease explains what clients saw of revision {number}")
            case [call]:
                change = self._change()
                expected = change.run(cast("kv.Operation", call.request))
                if expected != call.result:
                    self._fail(number, _differs(call, expected), call)
                elif any(event.entry.lease in spent for event in change.events):
                    self._fail(number, f"{call} attaches a key to a lease that has ended", call)
                else:
                    yield Revision(number, change.keys, change.events, call, 0, spent)
            case [one, other, *_]:
                self._fail(number, f"{one} and {other} have both made revision {number}", one, other)

    def _guesses(self, number: int) -> Iterator[Revision]:
        clues, last = self._clues, self.log[-1]
        if clues.next_seen(number) >= last.number + kv.REVISION_JUMP and clues.allow(number, ()):
            yield Revision(last.number + kv.REVISION_JUMP, last.keys, spent=last.spent)
        for call in clues.unknown_writes(number):
            if call not in last.spent:
                change = self._change()
                change.run(cast("kv.Operation", call.request))
                is_possible = all(event.entry.lease not in last.spent for event in change.events)
                if change.events and is_possible and clues.allow(number, change.events):
                    yield Revision(number, change.keys, change.events, call, 0, last.spent | {call})
        for lease in sorted({entry.lease for entry in last.keys.values()} - {0}):
            change = self._change()
            change.end_lease(lease)
            if self._may_end(lease, clues.first_seen(number)) and clues.allow(number, change.events):
                yield Revision(number, change.keys, change.events, None, lease, last.spent | {lease})
        if clues.allow(number, ()):
            yield Revision(number, last.keys, spent=last.spent)

    def _agrees(self) -> bool:
        """Return True if the last revision explains all answers that name it and have changed no key."""
        number = self.log[-1].number
        for call in self._reads[number]:
            expected = self._expected(call)
            if expected != call.result:
                self._fail(number, _differs(call, expected), call)
                return False
        return True

    def _expected(self, call: Call) -> Any:
        request, result, keys = call.request, call.result, self.log[-1].keys
        if isinstance(request, kv.Range | kv.Put | kv.Delete | kv.Txn):
            names_lease = any(isinstance(one, kv.Put) and one.lease for one in operations(request))
            if call.error is Error.COMPACTED or (call.error is Error.LEASE_NOT_FOUND and names_lease):
                return result  # no revision records a compaction or a grant, so these are judged by time
            return self._change().run(request)
        if isinstance(request, kv.TimeToLive | kv.Revoke):
            attached = tuple(sorted(key for key in keys if keys[key].lease == request.lease))
            if isinstance(request, kv.Revoke) or result.ttl < 0:
                return f"a lease with the keys {attached}" if attached else result
            return result._replace(keys=attached if request.wants_keys else ())
        if isinstance(request, kv.Status):
            size = sum(len(one.key) + len(one.value) for one in keys.values())
            return result._replace(keys=len(keys), size=size)
        if isinstance(request, kv.Compact) and request.revision > self.log[-1].number:
            return kv.Failure(Error.FUTURE_REVISION)
        return result


def _differs(call: Call, expected: object) -> str:
    return f"{call} gets {brief(call.result)} in revision {call.header.revision}, and not {brief(expected)}"
