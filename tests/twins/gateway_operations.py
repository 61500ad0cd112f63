"""The plain twin of aisexec_tools.gateway._operations."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, TypeAlias

from aisexec_ipc import kv
from aisexec_ipc.kv import Entry, Error
from aisexec_ipc.kv_filters import CREATED, KEY, MODIFIED, VALUE, VERSION, Filter, Filtered, select
from aisexec_tools.gateway.calls import Respond
from aisexec_tools.gateway.errors import INVALID_SORT, OF_STORE, CallError, invalid
from aisexec_tools.gateway.long_answers import pick, rows
from aisexec_tools.gateway.messages import ENUMS, ONEOF, Fields

_DESCEND: Final = ENUMS["SortOrder"].index("DESCEND")
_BY_VALUE: Final = ENUMS["SortTarget"].index("VALUE")
_ORDERS: Final = KEY, VERSION, CREATED, MODIFIED, VALUE
"""The field of an entry for each SortTarget."""
_OPERANDS: Final = ("version", "create_revision", "mod_revision", "value", "lease")
"""The operand's field for each kv.Target."""
_TARGETS: Final = {int(one): one for one in kv.Target}
_RELATIONS: Final = {int(one): one for one in kv.Relation}
_VALUE: Final = kv.Target.VALUE
_LIMIT_MAX: Final = kv.KEYS_MAX + kv.RESERVED_KEYS
_NO_BOUNDS: Final = 0, 0, 0, 0
_new: Final = tuple.__new__
"""It makes a named tuple in half the time of that tuple's own constructor."""

_Step: TypeAlias = tuple[str, Respond]
"""The field of a ResponseOp for one operation of a transaction, and the function that fills it."""


def entry_fields(entry: Entry) -> Fields:
    """Return a KeyValue."""
    key, value, created, modified, version, lease = entry
    return {
        "key": key, "create_revision": created, "mod_revision": modified, "version": version, "value": value,
        "lease": lease,
    }  # fmt: skip


def _key_fields(entry: Entry) -> Fields:
    fields = entry_fields(entry)
    del fields["value"]
    return fields


def _range(request: Any) -> tuple[kv.Range, Filter | None, Respond]:
    """Return the read of all that is needed to filter and sort, and the filter if that is the whole range."""
    order, target, limit = request.sort_order, request.sort_target, request.limit
    if not (0 <= order <= _DESCEND and 0 <= target <= _BY_VALUE):
        raise CallError(INVALID_SORT)
    bounds = (
        request.min_create_revision, request.max_create_revision,
        request.min_mod_revision, request.max_mod_revision,
    )  # fmt: skip
    asked = 0 if limit <= 0 else min(limit, _LIMIT_MAX) + 1  # one key more tells if there are more
    wanted = store_filter = None
    if target or order == _DESCEND or bounds != _NO_BOUNDS:
        wanted = Filter(_ORDERS[target], order == _DESCEND, asked, *bounds)
        if order or bounds != _NO_BOUNDS:  # with a target but no order, etcd sorts only within the limit
            asked, store_filter = 0, wanted
    keys_only = request.keys_only
    options = asked, request.revision, keys_only and target != _BY_VALUE, request.count_only
    respond = partial(_range_response, wanted, limit, _key_fields if keys_only else entry_fields)
    return _new(kv.Range, (request.key, request.range_end, *options)), store_filter, respond


def translate_range(request: Any) -> tuple[kv.Range | Filtered, Respond]:
    """Translate a RangeRequest."""
    read, wanted, respond = _range(request)
    return read if wanted is None else Filtered(read, {0: wanted}), respond


def _range_response(
    wanted: Filter | None, limit: int, convert: Callable[[Entry], Fields], found: kv.Found
) -> Fields:
    """Filter, sort and cut what the store has found."""
    entries: Sequence[Entry] = found.entries
    if wanted is not None:
        entries = pick(entries, select(entries, wanted))
    if 0 < limit < len(entries):
        return {"kvs": rows(convert, entries[:limit]), "more": True, "count": found.total}
    return {"kvs": rows(convert, entries), "count": found.total}


def translate_put(request: Any) -> tuple[kv.Put, Respond]:
    """Translate a PutRequest."""
    put = (
        request.key, request.value, request.lease, request.prev_kv, request.ignore_value, request.ignore_lease
    )  # fmt: skip
    return _new(kv.Put, put), _put_response


def _put_response(found: kv.Found) -> Fields:
    return {"prev_kv": entry_fields(found.entries[0])} if found.entries else {}


def translate_delete(request: Any) -> tuple[kv.Delete, Respond]:
    """Translate a DeleteRangeRequest."""
    return _new(kv.Delete, (request.key, request.range_end, request.prev_kv)), _delete_response


def _delete_response(found: kv.Found) -> Fields:
    return {"deleted": found.total, "prev_kvs": rows(entry_fields, found.entries)}


def _compare(compare: Any) -> kv.Compare:
    try:
        target, relation = _TARGETS[compare.target], _RELATIONS[compare.result]
    except KeyError:
        raise invalid("unknown target or result in a comparison") from None
    operand = getattr(compare, _OPERANDS[target])
    number, value = (0, operand) if target is _VALUE else (operand, b"")
    return _new(kv.Compare, (compare.key, target, relation, number, value, compare.range_end))


class _TxnReader:
    """Translates one transaction, and stops early if it has too many levels or items."""

    def __init__(self) -> None:
        self._items = self._ranges = 0
        self.filters: dict[int, Filter] = {}

    def txn(self, request: Any, depth: int) -> tuple[kv.Txn, Respond]:
        compares, success, failure = request.compare, request.success, request.failure
        self._items += len(compares) + len(success) + len(failure)
        if depth >= kv.DEPTH_MAX or self._items > kv.ITEMS_MAX:
            raise CallError(OF_STORE[Error.TOO_MANY_OPERATIONS])
        # Protobuf ends an iteration with an exception, which costs more than a slice.
        conditions = tuple(map(_compare, compares[:]))
        if_true, true_steps = self._branch(success[:], depth)
        if_false, false_steps = self._branch(failure[:], depth)
        return _new(kv.Txn, (conditions, if_true, if_false)), partial(_txn_response, true_steps, false_steps)

    def _branch(self, requests: list[Any], depth: int) -> tuple[tuple[kv.Operation, ...], list[_Step]]:
        operations: list[kv.Operation] = []
        operation: kv.Operation
        steps = []
        for request in requests:
            match request.WhichOneof(ONEOF):
                case "request_put":
                    operation, respond = translate_put(request.request_put)
                    steps.append(("response_put", respond))
                case "request_range":
                    operation, wanted, respond = _range(request.request_range)
                    steps.append(("response_range", respond))
                    if wanted is not None:
                        self.filters[self._ranges] = wanted
                    self._ranges += 1
                case "request_delete_range":
                    operation, respond = translate_delete(request.request_delete_range)
                    steps.append(("response_delete_range", respond))
                case "request_txn":
                    operation, respond = self.txn(request.request_txn, depth + 1)
                    steps.append(("response_txn", respond))
                case _:
                    raise CallError(OF_STORE[Error.KEY_NOT_FOUND])  # etcd's answer to an empty operation
            operations.append(operation)
        return tuple(operations), steps


def translate_txn(request: Any) -> tuple[kv.Txn | Filtered, Respond]:
    """Translate a TxnRequest."""
    reader = _TxnReader()
    txn, respond = reader.txn(request, 0)
    return Filtered(txn, reader.filters) if reader.filters else txn, respond


def _txn_response(success: list[_Step], failure: list[_Step], branch: kv.Branch) -> Fields:
    succeeded, results = branch
    responses = []
    for (name, respond), result in zip(success if succeeded else failure, results, strict=True):
        header = {"revision": result.revision} if type(result) is kv.Found else {}
        responses.append({name: {"header": header, **respond(result)}})
    return {"succeeded": succeeded, "responses": responses}
