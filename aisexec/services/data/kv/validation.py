"""The checks of a request that do not depend on the store's contents. They refuse what etcd refuses."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from typing import Final

from aisexec_ipc import kv
from aisexec_ipc.kv import Error, Operation, RefusedError, Request

_SINGLE: Final = kv.Put, kv.Range, kv.Delete


def validate(request: Request) -> None:
    """Raise RefusedError if no store could carry out this request."""
    if isinstance(request, _SINGLE):
        _validate_operation(request, kv.OPERATIONS_MAX)
    elif isinstance(request, kv.Txn):
        _validate_operation(request, kv.OPERATIONS_MAX)
        for branch in request.success, request.failure:
            if len(branch) > 1 or (branch and isinstance(branch[0], kv.Txn)):  # else nothing can overlap
                _written_by(branch)
    elif isinstance(request, kv.PutWithTtl):
        validate(kv.Grant(request.ttl))
        validate(request.operation)
    elif isinstance(request, kv.Watch) and max(len(request.key), len(request.end)) > kv.KEY_BYTES_MAX:
        raise RefusedError(Error.TOO_LARGE)
    elif isinstance(request, kv.Grant) and request.ttl > kv.TTL_MAX:
        raise RefusedError(Error.TTL_TOO_LARGE)


def _validate_operation(operation: Operation, allowed: int) -> None:
    if isinstance(operation, kv.Txn):
        count = max(map(len, operation))
        if count > allowed:
            raise RefusedError(Error.TOO_MANY_OPERATIONS)
        for compare in operation.compares:
            if not compare.key:
                raise RefusedError(Error.EMPTY_KEY)
        for one in operation.success + operation.failure:
            _validate_operation(one, allowed - count)
    elif not operation.key:
        raise RefusedError(Error.EMPTY_KEY)
    elif isinstance(operation, kv.Put):
        if operation.keeps_value and operation.value:
            raise RefusedError(Error.VALUE_PROVIDED)
        if operation.keeps_lease and operation.lease:
            raise RefusedError(Error.LEASE_PROVIDED)
        if len(operation.key) > kv.KEY_BYTES_MAX:
            raise RefusedError(Error.TOO_LARGE)


def _written_by(branch: Iterable[Operation]) -> tuple[set[bytes], list[kv.Delete]]:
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
        (puts_if, deletes_if), (puts_else, deletes_else) = map(_written_by, (nested.success, nested.failure))
        add(puts_if | puts_else)
        deletes += deletes_if + deletes_else
    own = [one.key for one in branch if isinstance(one, kv.Put)]
    if len(set(own)) < len(own):
        raise RefusedError(Error.DUPLICATE_KEY)
    add(set(own))
    return puts, deletes
