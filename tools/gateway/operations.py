"""Translates etcd's Range, Put, DeleteRange and Txn into the store's requests, and their results back."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from aisexec_ipc import kv
from aisexec_ipc.kv import Entry, Error, Header
from aisexec_ipc.kv_filters import CREATED, KEY, MODIFIED, VALUE, VERSION, Filter, Filtered, select
from aisexec_tools.gateway.errors import INVALID_SORT, OF_STORE, CallError, invalid
from aisexec_tools.gateway.long_answers import pick, rows
from aisexec_tools.gateway.messages import ENUMS, ONEOF, Fields

_DESCEND: Final = ENUMS["SortOrder"].index("DESCEND")
_BY_VALUE: Final = ENUMS["SortTarget"].index("VALUE")
_ORDERS: Final = KEY, VERSION, CREATED, MODIFIED, VALUE
"""The field of an entry for each SortTarget."""
_OPERANDS: Final = ("version", "create_revision", "mod_revision", "value", "lease")
"""The operand's field for each kv.Target."""
_LIMIT_MAX: Final = kv.KEYS_MAX + kv.RESERVED_KEYS


def header_fields(header: Header) -> Fields:
    """Return the header of an answer."""
    cluster, nodeid, revision, term = header
    return {"cluster_id": cluster, "member_id": nodeid, "revision": revision, "raft_term": term}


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


def _bounds(request: Any) -> tuple[int, int, int, int]:
    created = request.min_create_revision, request.max_create_revision
    return *created, request.min_mod_revision, request.max_mod_revision


def _limit(request: Any) -> int:
    """Return the keys to ask for. One key beyond the client's limit tells if there are more."""
    return 0 if request.limit <= 0 else int(min(request.limit, _LIMIT_MAX)) + 1


def _filter(request: Any) -> Filter:
    is_descending = request.sort_order == _DESCEND
    return Filter(_ORDERS[request.sort_target], is_descending, _limit(request), *_bounds(request))


def _range(request: Any) -> tuple[kv.Range, Filter | None]:
    """Return the read of all that is needed to filter and sort, and the filter if that is the whole range."""
    order, target = request.sort_order, request.sort_target
    if not (0 <= order <= _DESCEND and 0 <= target <= _BY_VALUE):
        raise CallError(INVALID_SORT)
    # With a target but no order, etcd too sorts only the keys within the limit.
    needs_all = order == _DESCEND or (order and target) or any(_bounds(request))
    limit, wanted = (0, _filter(request)) if needs_all else (_limit(request), None)
    keys_only = request.keys_only and target != _BY_VALUE
    read = kv.Range(request.key, request.range_end, limit, request.revision, keys_only, request.count_only)
    return read, wanted


def range_request(request: Any) -> kv.Range | Filtered:
    """Translate a RangeRequest."""
    read, wanted = _range(request)
    return read if wanted is None else Filtered(read, {0: wanted})


def range_response(request: Any, found: kv.Found) -> Fields:
    """Filter, sort and cut what the store has found."""
    entries: Sequence[Entry] = found.entries
    if request.sort_target or request.sort_order == _DESCEND or any(_bounds(request)):
        entries = pick(entries, select(entries, _filter(request)))
    has_more = 0 < request.limit < len(entries)
    convert = _key_fields if request.keys_only else entry_fields
    kvs = rows(convert, entries[: request.limit] if has_more else entries)
    return {"kvs": kvs, "more": has_more, "count": found.total}


def put_request(request: Any) -> kv.Put:
    """Translate a PutRequest."""
    options = request.prev_kv, request.ignore_value, request.ignore_lease
    return tuple.__new__(kv.Put, (request.key, request.value, request.lease, *options))


def put_response(request: Any, found: kv.Found) -> Fields:
    """Return a PutResponse without its header."""
    return {"prev_kv": entry_fields(found.entries[0])} if found.entries else {}


def delete_request(request: Any) -> kv.Delete:
    """Translate a DeleteRangeRequest."""
    return kv.Delete(request.key, request.range_end, request.prev_kv)


def delete_response(request: Any, found: kv.Found) -> Fields:
    """Return a DeleteRangeResponse without its header."""
    return {"deleted": found.total, "prev_kvs": rows(entry_fields, found.entries)}


def _compare(compare: Any) -> kv.Compare:
    try:
        target, relation = kv.Target(compare.target), kv.Relation(compare.result)
    except ValueError:
        raise invalid("unknown target or result in a comparison") from None
    if target is kv.Target.VALUE:
        return kv.Compare(compare.key, target, relation, 0, compare.value, compare.range_end)
    number = getattr(compare, _OPERANDS[target])
    return kv.Compare(compare.key, target, relation, number, b"", compare.range_end)


class _TxnReader:
    """Translates one transaction, and stops early if it has too many levels or items."""

    def __init__(self) -> None:
        self._items = self._ranges = 0
        self.filters: dict[int, Filter] = {}

    def txn(self, request: Any, depth: int) -> kv.Txn:
        self._items += len(request.compare) + len(request.success) + len(request.failure)
        if depth >= kv.DEPTH_MAX or self._items > kv.ITEMS_MAX:
            raise CallError(OF_STORE[Error.TOO_MANY_OPERATIONS])
        return kv.Txn(
            tuple(map(_compare, request.compare)),
            tuple([self._operation(one, depth) for one in request.success]),
            tuple([self._operation(one, depth) for one in request.failure]),
        )

    def _operation(self, operation: Any, depth: int) -> kv.Operation:
        match operation.WhichOneof(ONEOF):
            case "request_range":
                read, wanted = _range(operation.request_range)
                if wanted is not None:
                    self.filters[self._ranges] = wanted
                self._ranges += 1
                return read
            case "request_put":
                return put_request(operation.request_put)
            case "request_delete_range":
                return delete_request(operation.request_delete_range)
            case "request_txn":
                return self.txn(operation.request_txn, depth + 1)
        raise CallError(OF_STORE[Error.KEY_NOT_FOUND])  # etcd's answer to an empty operation


def txn_request(request: Any) -> kv.Txn | Filtered:
    """Translate a TxnRequest."""
    reader = _TxnReader()
    txn = reader.txn(request, 0)
    return Filtered(txn, reader.filters) if reader.filters else txn


def txn_response(request: Any, branch: kv.Branch) -> Fields:
    """Return a TxnResponse without its header."""
    responses = []
    operations = request.success if branch.succeeded else request.failure
    for operation, result in zip(operations, branch.results, strict=True):
        asked = operation.WhichOneof(ONEOF)
        name, respond = _RESPONSES[asked]
        header = {"revision": result.revision} if isinstance(result, kv.Found) else {}
        responses.append({name: {"header": header, **respond(getattr(operation, asked), result)}})
    return {"succeeded": branch.succeeded, "responses": responses}


_RESPONSES: Final[dict[str, tuple[str, Any]]] = {
    "request_range": ("response_range", range_response),
    "request_put": ("response_put", put_response),
    "request_delete_range": ("response_delete_range", delete_response),
    "request_txn": ("response_txn", txn_response),
}
