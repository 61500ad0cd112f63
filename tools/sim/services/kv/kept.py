"""Checker: a read shows every write that was acknowledged before it began, or a later change of that key."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from aisexec_ipc import kv
from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.services.kv.calls import Call, Highest, Observed, carried_out, operations, violation
from aisexec_tools.sim.services.kv.model import covers
from aisexec_tools.sim.services.kv.recorded import observed

PROPERTY = "store durability"


def check(history: History) -> None:
    judge(observed(history))


def removable_keys(seen: Observed, keys: Iterable[bytes]) -> set[bytes]:
    """Return the keys that have had a lease, and those of `keys` that a client has asked to delete."""
    asked = {operation for call in seen.calls for operation in operations(call.request)}
    deletions = [operation for operation in asked if isinstance(operation, kv.Delete)]
    leased = {operation.key for operation in asked if isinstance(operation, kv.Put) and operation.lease}
    return leased | {key for key in keys if any(covers(deletion, key) for deletion in deletions)}


def judge(seen: Observed) -> None:
    """Raise Violation if an acknowledged put is lost."""
    puts: dict[bytes, list[tuple[float, int, Call]]] = defaultdict(list)
    for call in seen.served:
        for operation, _ in carried_out(call.request, call.result):
            if isinstance(operation, kv.Put):
                puts[operation.key].append((call.ended, call.header.revision, call))
    newest = {key: Highest(found) for key, found in puts.items()}
    removable = removable_keys(seen, puts)
    for call in seen.served:
        read = call.request
        if not isinstance(read, kv.Range) or read.revision or read.limit or read.count_only or call.error:
            continue
        shown = {entry.key: entry.mod_revision for entry in call.result.entries}
        for key in newest:
            put = newest[key].before(call.began) if covers(read, key) else None
            if put is not None and shown.get(key, call.header.revision if key in removable else 0) < put[0]:
                raise violation(PROPERTY, f"{call} lacks what {put[1]} wrote to {key!r}", put[1], call)
