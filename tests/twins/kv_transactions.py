"""The reference for aisexec.services.data.kv._transactions."""

from __future__ import annotations

import operator
from collections.abc import Callable
from itertools import chain, repeat
from typing import Any, Final

from aisexec.services.data.kv.store import Selection, Store
from aisexec.services.data.kv.transactions import EVENT_WORK, Limits
from aisexec_ipc import kv
from aisexec_ipc.kv import Branch, Entry, Error, Found, Operation, RefusedError, Target
from aisexec_ipc.structure import NamedTuple

_RELATIONS: Final = operator.eq, operator.gt, operator.lt, operator.ne
_PROPERTIES: Final = {
    Target.VERSION: operator.attrgetter("version"),
    Target.CREATE: operator.attrgetter("create_revision"),
    Target.MOD: operator.attrgetter("mod_revision"),
    Target.VALUE: operator.attrgetter("value"),
    Target.LEASE: operator.attrgetter("lease"),
}
_ENTRY_FIELDS: Final = range(len(Entry._fields))
_MISSING: Final = Entry(b"", b"", 0, 0, 0, 0)


class Chosen(NamedTuple):
    """The branch that the comparisons of a transaction have selected."""

    succeeded: bool
    steps: list[Step]


Step = kv.Range | kv.Put | kv.Delete | Chosen


class Transaction:
    """One call. Only the node of its client, which `has_client`, collects the keys that it reads."""

    def __init__(self, store: Store, limits: Limits, *, has_client: bool) -> None:
        self._store = store
        self._limits = limits
        self._has_client = has_client
        self._keys_left = limits.keys_per_call

    def run(self, operation: Operation) -> Found | Branch:
        """Carry out a validated operation, or raise RefusedError. The caller commits the revision."""
        if isinstance(operation, kv.Put):  # the most frequent call needs only its own check
            if operation.lease and operation.lease not in self._store.leases:
                raise RefusedError(Error.LEASE_NOT_FOUND)  # etcd checks this first, except in a transaction
            self._check_puts([operation])
            return self._put(operation)
        chosen: dict[type, list[Any]] = {kv.Put: [], kv.Delete: [], kv.Range: []}
        step = self._choose(operation, chosen)
        puts, deletes, reads = chosen.values()
        self._check_puts(puts)
        deletions = 0
        for delete in deletes:
            deletions += self._store.count(delete.key, delete.end)
        for read in reads:
            self._check_range(read, len(puts) + deletions)
        if len(reads) > 1:
            self._check_answer(reads, puts, deletions)
        return self._apply(step)

    def _choose(self, operation: Operation, chosen: dict[type, list[Any]]) -> Step:
        """Evaluate all comparisons, also the nested ones, against the store as it was before the call.

        The operations of the selected branches are added to `chosen`, by their type.
        """
        if not isinstance(operation, kv.Txn):
            chosen[type(operation)].append(operation)
            return operation
        succeeded = all(map(self._holds, operation.compares))
        branch = operation.success if succeeded else operation.failure
        return tuple.__new__(Chosen, (succeeded, list(map(self._choose, branch, repeat(chosen)))))

    def _holds(self, compare: kv.Compare) -> bool:
        self._spend(self._store.count(compare.key, compare.end))
        entries, is_value = self._store.read(compare.key, compare.end), compare.target is Target.VALUE
        if not entries and is_value:
            return False
        operand: Any = compare.value if is_value else compare.number
        relation, property_of = _RELATIONS[compare.relation], _PROPERTIES[compare.target]
        return all(map(relation, map(property_of, entries or [_MISSING]), repeat(operand)))

    def _spend(self, keys: int) -> None:
        self._keys_left -= keys
        if self._keys_left < 0:
            raise RefusedError(Error.TOO_MANY_OPERATIONS)

    def _check_puts(self, puts: list[kv.Put]) -> None:
        store, keys, size = self._store, 0, 0
        for put in puts:
            previous = store.entries.get(put.key)
            if previous is None and (put.keeps_value or put.keeps_lease):
                raise RefusedError(Error.KEY_NOT_FOUND)
            if put.lease and put.lease not in store.leases:
                raise RefusedError(Error.LEASE_NOT_FOUND)
            if previous is None:
                keys, size = keys + 1, size + len(put.key) + len(put.value)
            elif not put.keeps_value:
                size += len(put.value) - len(previous.value)
        limits = self._limits
        for used, added, limit in (len(store.entries), keys, limits.keys), (store.size, size, limits.size):
            if used + added > limit and added > 0:
                raise RefusedError(Error.NO_SPACE)

    def _check_range(self, read: kv.Range, own_events: int) -> None:
        store = self._store
        if read.revision > store.revision:
            raise RefusedError(Error.FUTURE_REVISION)
        if 0 < read.revision < store.history.compacted:
            raise RefusedError(Error.COMPACTED)
        self._spend(work_of_read(store, read) + (EVENT_WORK * own_events if read.revision > 0 else 0))

    def _check_answer(self, reads: list[kv.Range], puts: list[kv.Put], deletions: int) -> None:
        """Refuse reads that may return too much, in whatever order they and the writes come."""
        store, left = self._store, self._limits.answer_bytes
        is_current = all(read.revision <= 0 for read in reads)
        if is_current and len(reads) * (store.size + kv.REQUEST_BYTES_MAX) <= left:
            return
        for read in reads:
            if read.count_only:
                continue
            later = deletions if read.limit > 0 and read.end else 0  # these keys may move within the limit
            self._spend(later)
            _, entries = self._read(read._replace(limit=read.limit + later))
            left -= sum(len(entry.key) + len(entry.value) for entry in entries)
            own = (put for put in puts if kv.is_in_range(put.key, read.key, read.end))
            left -= sum(len(put.key) + len(put.value) for put in own)
            if left < 0:
                raise RefusedError(Error.TOO_LARGE)

    def _apply(self, step: Step) -> Found | Branch:
        store = self._store
        if isinstance(step, Chosen):
            return tuple.__new__(Branch, (step.succeeded, tuple(map(self._apply, step.steps))))
        if isinstance(step, kv.Put):
            return self._put(step)
        if isinstance(step, kv.Delete):
            deleted = store.delete(step.key, step.end)
            chunks = deleted.chunks if step.wants_previous and self._has_client else []
            total, entries = deleted.total, list(chain.from_iterable(chunk.read() for chunk in chunks))
        else:
            total, entries = self._read(step) if self._has_client else (0, [])
        return Found(store.revision + bool(store._events), total, tuple(entries))

    def _put(self, put: kv.Put) -> Found:
        store = self._store
        key, value, lease, wants_previous, keeps_value, keeps_lease = put
        if keeps_value or keeps_lease:
            kept = store.entries.get(key, _MISSING)
            value, lease = kept.value if keeps_value else value, kept.lease * keeps_lease or lease
        previous = store.put(key, value, lease)
        entries = (previous,) if previous and wants_previous else ()
        return tuple.__new__(Found, (store.revision + 1, int(previous is not None), entries))

    def _read(self, read: kv.Range) -> tuple[int, list[Entry]]:
        store, limit = self._store, 1 if read.count_only else read.limit
        if read.revision > 0:
            total, entries = store.read_at(read.key, read.end, read.revision, limit)
        else:
            total, entries = store.count(read.key, read.end), store.read(read.key, read.end, limit)
        if read.count_only:
            return total, []
        if read.keys_only:
            keys, _, *numbers = (map(operator.itemgetter(field), entries) for field in _ENTRY_FIELDS)
            entries = list(map(tuple.__new__, repeat(Entry), zip(keys, repeat(b""), *numbers, strict=False)))
        return total, entries


def carry_out(store: Store, operation: Operation, limits: Limits, has_client: bool) -> Found | Branch:
    return Transaction(store, limits, has_client=has_client).run(operation)


def carry_out_each(
    store: Store,
    operations: list[Operation],
    limits: Limits,
    has_client: bool,
    on_replaced: Callable[[], object],
) -> tuple[list[tuple[int, kv.Result]], list[kv.Event], list[Selection]]:
    results: list[tuple[int, kv.Result]] = []
    events: list[kv.Event] = []
    deleted: list[Selection] = []
    result: kv.Result
    for operation in operations:
        try:
            result = carry_out(store, operation, limits, has_client)
        except RefusedError as refusal:
            result = store.failure(refusal.error)
        deleted += store.selections
        events += store.commit()
        results.append((store.revision, result))
        if store.replaced:
            on_replaced()
    return results, events, deleted


def work_of_read(store: Store, read: kv.Range) -> int:
    """Return the keys that a read handles. Copying one without its value counts twice."""
    count = 0 if read.count_only else store.count(read.key, read.end)
    keys = (min(count, read.limit) if read.limit > 0 else count) * (1 + read.keys_only)
    return keys + (EVENT_WORK * store.history.count_since(read.revision + 1) if read.revision > 0 else 0)
