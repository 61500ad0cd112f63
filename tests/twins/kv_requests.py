"""The reference for aisexec.services.data.kv._requests."""

from __future__ import annotations

from itertools import islice
from typing import Any

from aisexec.services.data.kv._requests import (
    JOINED_BYTES_MAX,
    JOINED_CALLS_MAX,
    JOINED_ITEMS_MAX,
    TXN_ITEMS_MAX,
)
from aisexec.services.data.kv.overlaps import written_by
from aisexec_ipc import kv
from aisexec_ipc.kv import Error, Operation, RefusedError
from aisexec_ipc.kv_codec import CALL, CALL_ID, TIMED_CALL, Reader, is_late
from aisexec_ipc.layouts.calls import BadMessageError


def validate_operation(operation: Operation) -> None:
    _check_items(operation, kv.OPERATIONS_MAX)
    if isinstance(operation, kv.Txn):
        written_by(operation.success)
        written_by(operation.failure)


def _check_items(operation: Operation, allowed: int) -> None:
    if isinstance(operation, kv.Txn):
        count = max(map(len, operation))
        if count > allowed:
            raise RefusedError(Error.TOO_MANY_OPERATIONS)
        for compare in operation.compares:
            if not compare.key:
                raise RefusedError(Error.EMPTY_KEY)
        for one in operation.success + operation.failure:
            _check_items(one, allowed - count)
    elif not operation.key:
        raise RefusedError(Error.EMPTY_KEY)
    elif isinstance(operation, kv.Put):
        if operation.keeps_value and operation.value:
            raise RefusedError(Error.VALUE_PROVIDED)
        if operation.keeps_lease and operation.lease:
            raise RefusedError(Error.LEASE_PROVIDED)
        if len(operation.key) > kv.KEY_BYTES_MAX:
            raise RefusedError(Error.TOO_LARGE)


def read_series(messages: list[bytes], first: int, now: float) -> tuple[Any, ...]:
    numbers, requests, bodies, total = [], [], [], 0
    writes: list[bool] = []
    for message in islice(messages, first, first + JOINED_CALLS_MAX):
        if not CALL.size < len(message) <= JOINED_BYTES_MAX:
            break
        kind, high, size, low, number = TIMED_CALL.unpack_from(message)
        if kind != CALL_ID or size != len(message) or is_late(high, low, now):
            break
        body = message[CALL.size :]
        reader = Reader(body)
        try:
            request = reader.request()
            items = _items_of(request)
            # The other nodes find each request behind the previous one, so a body has no further bytes.
            if not items or total + items > JOINED_ITEMS_MAX or reader.at != len(body):
                break
            validate_operation(request)
        except (BadMessageError, kv.RefusedError):
            break
        may_write = kv.may_write(request)
        if may_write and writes and not writes[0]:
            break
        numbers.append(number)
        requests.append(request)
        bodies.append(body)
        writes.append(may_write)
        total += items
    return numbers, requests, bodies, writes, total


def _items_of(request: Any) -> int:
    """Return the number of items in a small operation, or else zero.

    The work of a small operation does not grow with the store, its values or its history.
    """
    if type(request) is not kv.Txn:
        return int(_is_small(request))
    items = request.compares + request.success + request.failure
    return 1 + len(items) if len(items) <= TXN_ITEMS_MAX and all(map(_is_small, items)) else 0


def _is_small(item: Any) -> bool:
    kind = type(item)
    if kind is kv.Put:
        return not item.keeps_value
    if kind is kv.Range:
        return not (item.end or item.revision)
    return kind in (kv.Delete, kv.Compare) and not item.end


def unpack_writes(body: bytes) -> list[kv.Operation]:
    """Return the operations of another node's message. Raises ValueError or RefusedError for any flaw."""
    operations: list[kv.Operation] = []
    at = total = 0
    while at < len(body):
        reader = Reader(body, at)
        operation, at = reader.request(), reader.at
        items = _items_of(operation)
        if not (items and kv.may_write(operation)):
            raise ValueError("a joined request is not a small write")
        total += items
        if total > JOINED_ITEMS_MAX:
            raise ValueError(f"the joined requests have more than {JOINED_ITEMS_MAX} items")
        validate_operation(operation)
        operations.append(operation)
    return operations
