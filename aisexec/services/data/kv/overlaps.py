"""Finds the keys that a transaction would write twice, which etcd refuses."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable

from aisexec_ipc import kv
from aisexec_ipc.kv import Error, Operation, RefusedError


def written_by(branch: Iterable[Operation]) -> tuple[set[bytes], list[kv.Delete]]:
    """Return the keys that a branch may put, and its deletions. Raise RefusedError if they overlap.

    Like etcd, this overlooks a deletion that has no upper end, or that is in a later nested transaction.
    """
    puts: set[bytes] = set()
    deletes = [one for one in branch if isinstance(one, kv.Delete)]

    def add(keys: set[bytes]) -> None:
        ordered = sorted(keys)
        ranges = ((one.key, one.end or one.key + b"\0") for one in deletes) if keys else ()
        if puts & keys or any(bisect_left(ordered, key) < bisect_left(ordered, end) for key, end in ranges):
            raise RefusedError(Error.DUPLICATE_KEY)
        puts.update(keys)

    for nested in (one for one in branch if isinstance(one, kv.Txn)):
        (puts_if, deletes_if), (puts_else, deletes_else) = map(written_by, (nested.success, nested.failure))
        add(puts_if | puts_else)
        deletes += deletes_if + deletes_else
    own = [one.key for one in branch if isinstance(one, kv.Put)]
    if len(set(own)) < len(own):
        raise RefusedError(Error.DUPLICATE_KEY)
    add(set(own))
    return puts, deletes
