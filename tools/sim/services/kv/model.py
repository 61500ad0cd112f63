"""A model of etcd's operations on a plain dictionary. It shares no code with the store."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from aisexec_ipc import kv
from aisexec_ipc.kv import Entry, Error, Event, RefusedError, Relation, Target

Keys = Mapping[bytes, Entry]

_FIELDS: Final = {
    Target.VERSION: "version",
    Target.CREATE: "create_revision",
    Target.MOD: "mod_revision",
    Target.VALUE: "value",
    Target.LEASE: "lease",
}
_ABSENT: Final = Entry(b"", b"", 0, 0, 0, 0)


def covers(selector: kv.Range | kv.Delete | kv.Compare | kv.Watch, key: bytes) -> bool:
    """Return True if the range of a request has this key."""
    if not selector.end:
        return key == selector.key
    return selector.key <= key and (selector.end == b"\0" or key < selector.end)


def _select(keys: Keys, selector: kv.Range | kv.Delete | kv.Compare) -> list[Entry]:
    return [keys[key] for key in sorted(keys) if covers(selector, key)]


def _holds(keys: Keys, compare: kv.Compare) -> bool:
    entries, is_value = _select(keys, compare), compare.target is Target.VALUE
    if is_value and not entries:
        return False
    operand = compare.value if is_value else compare.number
    for entry in entries or [_ABSENT]:
        own = getattr(entry, _FIELDS[compare.target])
        found = Relation.EQUAL if own == operand else Relation.GREATER if own > operand else Relation.LESS
        if found is not compare.relation and (compare.relation is not Relation.NOT_EQUAL or own == operand):
            return False
    return True


class Change:
    """One call on the keys of a revision. `past` returns the keys of an earlier one."""

    def __init__(self, keys: Keys, revision: int, past: Callable[[int], Keys]) -> None:
        self._before, self._revision, self._past = keys, revision, past
        self.keys = dict(keys)
        self.events: list[Event] = []

    def run(self, operation: kv.Operation) -> Any:
        """Return the result. Whether a lease exists or a revision is compacted is left to the caller."""
        try:
            return self._run(operation)
        except RefusedError as refusal:
            self.keys, self.events = dict(self._before), []
            return kv.Failure(refusal.error)

    def end_lease(self, lease: int) -> None:
        """Delete the keys of a lease."""
        self._delete([self.keys[key] for key in sorted(self.keys) if self.keys[key].lease == lease])

    def _run(self, operation: kv.Operation) -> kv.Found | kv.Branch:
        if isinstance(operation, kv.Txn):
            # As in etcd, nested comparisons do not see the writes of their own call.
            succeeded = all(_holds(self._before, one) for one in operation.compares)
            branch = operation.success if succeeded else operation.failure
            return kv.Branch(succeeded, tuple(map(self._run, branch)))
        if isinstance(operation, kv.Range):
            total, entries = self._read(operation)
        else:
            if isinstance(operation, kv.Put):
                entries = self._put(operation)
            else:
                entries = self._delete(_select(self.keys, operation))
            total, entries = len(entries), entries if operation.wants_previous else []
        return kv.Found(self._revision + bool(self.events), total, tuple(entries))

    def _read(self, read: kv.Range) -> tuple[int, list[Entry]]:
        if read.revision > self._revision:
            raise RefusedError(Error.FUTURE_REVISION)
        entries = _select(self._past(read.revision) if read.revision > 0 else self.keys, read)
        shown = [] if read.count_only else entries[: read.limit or None]
        return len(entries), [one._replace(value=b"") for one in shown] if read.keys_only else shown

    def _put(self, put: kv.Put) -> list[Entry]:
        old, revision = self.keys.get(put.key), self._revision + 1
        if old is None and (put.keeps_value or put.keeps_lease):
            raise RefusedError(Error.KEY_NOT_FOUND)
        base = old or _ABSENT._replace(create_revision=revision)
        value = base.value if put.keeps_value else put.value
        lease = base.lease if put.keeps_lease else put.lease
        self.keys[put.key] = Entry(put.key, value, base.create_revision, revision, base.version + 1, lease)
        self.events.append(Event(self.keys[put.key], old))
        return [] if old is None else [old]

    def _delete(self, entries: list[Entry]) -> list[Entry]:
        for old in entries:
            del self.keys[old.key]
            deletion = _ABSENT._replace(key=old.key, mod_revision=self._revision + 1)
            self.events.append(Event(deletion, self._before.get(old.key)))
        return entries
