# cython: language_level=3
"""Translates etcd's Range, Put, DeleteRange and Txn. See _operations.pyi."""

cimport cython
from libc.stdint cimport int64_t

from aisexec_ipc import kv
from aisexec_ipc.kv_filters import CREATED, KEY, MODIFIED, VALUE, VERSION, Filter, Filtered, select
from aisexec_tools.gateway.errors import INVALID_SORT, OF_STORE, CallError, invalid
from aisexec_tools.gateway.long_answers import pick, rows
from aisexec_tools.gateway.messages import ENUMS, ONEOF

cdef object new = tuple.__new__
cdef object Compare = kv.Compare, Delete = kv.Delete, Found = kv.Found, Put = kv.Put, Range = kv.Range
cdef object Txn = kv.Txn
cdef int DESCEND = ENUMS["SortOrder"].index("DESCEND"), BY_VALUE = ENUMS["SortTarget"].index("VALUE")
cdef tuple ORDERS = (KEY, VERSION, CREATED, MODIFIED, VALUE)  # the field of an entry for each SortTarget
cdef tuple OPERANDS = ("version", "create_revision", "mod_revision", "value", "lease")  # for each kv.Target
cdef tuple TARGETS = tuple(kv.Target), RELATIONS = tuple(kv.Relation)
cdef int ON_VALUE = kv.Target.VALUE
cdef int64_t LIMIT_MAX = kv.KEYS_MAX + kv.RESERVED_KEYS
cdef Py_ssize_t DEPTH_MAX = kv.DEPTH_MAX, ITEMS_MAX = kv.ITEMS_MAX


cpdef dict entry_fields(entry):
    key, value, created, modified, version, lease = entry
    return {
        "key": key, "create_revision": created, "mod_revision": modified, "version": version, "value": value,
        "lease": lease,
    }


def _key_fields(entry):
    fields = entry_fields(entry)
    del fields["value"]
    return fields


cdef class Response:
    """Makes the fields of an answer from the store's result."""

    cdef dict fields(self, result):
        raise NotImplementedError

    cdef str name(self):
        """Return the field of a ResponseOp that takes this answer."""
        raise NotImplementedError

    def __call__(self, result):
        return self.fields(result)


@cython.final
cdef class RangeResponse(Response):
    cdef object wanted  # The Filter, or None if the store's order is right and all keys count.
    cdef bint is_filtered_by_store, keys_only
    cdef int64_t limit

    cdef read(self, request):
        """Return the read of all that is needed to filter and sort, and note what the answer needs."""
        cdef int order = request.sort_order, target = request.sort_target
        if not (0 <= order <= DESCEND and 0 <= target <= BY_VALUE):
            raise CallError(INVALID_SORT)
        self.limit, self.keys_only = request.limit, request.keys_only
        cdef int64_t asked = 0 if self.limit <= 0 else min(self.limit, LIMIT_MAX) + 1  # one more shows `more`
        min_created, max_created = request.min_create_revision, request.max_create_revision
        min_modified, max_modified = request.min_mod_revision, request.max_mod_revision
        cdef bint has_bounds = min_created or max_created or min_modified or max_modified
        if target or order == DESCEND or has_bounds:
            bounds = min_created, max_created, min_modified, max_modified
            self.wanted = Filter(ORDERS[target], order == DESCEND, asked, *bounds)
            if order or has_bounds:  # with a target but no order, etcd sorts only within the limit
                asked, self.is_filtered_by_store = 0, True
        cdef bint keys_only = self.keys_only and target != BY_VALUE
        key, end = request.key, request.range_end
        return new(Range, (key, end, asked, request.revision, keys_only, request.count_only))

    cdef dict fields(self, found):
        """Filter, sort and cut what the store has found."""
        entries, convert = found.entries, _key_fields if self.keys_only else ENTRY_FIELDS
        if self.wanted is not None:
            entries = pick(entries, select(entries, self.wanted))
        if 0 < self.limit < len(entries):
            return {"kvs": rows(convert, entries[: self.limit]), "more": True, "count": found.total}
        return {"kvs": rows(convert, entries), "count": found.total}

    cdef str name(self):
        return "response_range"


@cython.final
cdef class PutResponse(Response):
    cdef dict fields(self, found):
        return {"prev_kv": entry_fields(found.entries[0])} if found.entries else {}

    cdef str name(self):
        return "response_put"


@cython.final
cdef class DeleteResponse(Response):
    cdef dict fields(self, found):
        return {"deleted": found.total, "prev_kvs": rows(ENTRY_FIELDS, found.entries)}

    cdef str name(self):
        return "response_delete_range"


@cython.final
cdef class TxnResponse(Response):
    cdef list success, failure  # A Response for each operation.

    cdef dict fields(self, branch):
        cdef Response response
        cdef list responses = []
        cdef list own = self.success if branch.succeeded else self.failure
        results = branch.results
        assert len(results) == len(own)
        for place, response in enumerate(own):
            result = results[place]
            fields = {"header": {"revision": result.revision} if type(result) is Found else {}}
            fields.update(response.fields(result))
            responses.append({response.name(): fields})
        return {"succeeded": branch.succeeded, "responses": responses}

    cdef str name(self):
        return "response_txn"


cdef object ENTRY_FIELDS = globals()["entry_fields"]
cdef Response PUT_RESPONSE = PutResponse(), DELETE_RESPONSE = DeleteResponse()


def translate_range(request):
    cdef RangeResponse response = RangeResponse.__new__(RangeResponse)
    read = response.read(request)
    return Filtered(read, {0: response.wanted}) if response.is_filtered_by_store else read, response


cpdef tuple translate_put(request):
    key, value, lease = request.key, request.value, request.lease
    put = new(Put, (key, value, lease, request.prev_kv, request.ignore_value, request.ignore_lease))
    return put, PUT_RESPONSE


cpdef tuple translate_delete(request):
    return new(Delete, (request.key, request.range_end, request.prev_kv)), DELETE_RESPONSE


cdef comparison(compare):
    cdef int target = compare.target, relation = compare.result
    if not (0 <= target < len(TARGETS) and 0 <= relation < len(RELATIONS)):
        raise invalid("unknown target or result in a comparison")
    operand = getattr(compare, OPERANDS[target])
    number, value = (0, operand) if target == ON_VALUE else (operand, b"")
    return new(Compare, (compare.key, TARGETS[target], RELATIONS[relation], number, value, compare.range_end))


@cython.final
cdef class TxnReader:
    """Translates one transaction, and stops early if it has too many levels or items."""

    cdef Py_ssize_t items, ranges
    cdef dict filters

    cdef tuple txn(self, request, Py_ssize_t depth):
        cdef TxnResponse response = TxnResponse.__new__(TxnResponse)
        cdef Py_ssize_t place
        compares, success, failure = request.compare, request.success, request.failure
        self.items += len(compares) + len(success) + len(failure)
        if depth >= DEPTH_MAX or self.items > ITEMS_MAX:
            raise CallError(OF_STORE[kv.Error.TOO_MANY_OPERATIONS])
        # Protobuf ends an iteration with an exception, which costs more than the indexes.
        conditions = tuple([comparison(compares[place]) for place in range(len(compares))])
        if_true, response.success = self.branch(success, depth)
        if_false, response.failure = self.branch(failure, depth)
        return new(Txn, (conditions, if_true, if_false)), response

    cdef tuple branch(self, requests, Py_ssize_t depth):
        cdef list operations = [], responses = []
        cdef Py_ssize_t place
        for place in range(len(requests)):
            operation, response = self.operation(requests[place], depth)
            operations.append(operation)
            responses.append(response)
        return tuple(operations), responses

    cdef tuple operation(self, request, Py_ssize_t depth):
        kind = request.WhichOneof(ONEOF)
        if kind == "request_put":
            return translate_put(request.request_put)
        if kind == "request_range":
            return self.read(request.request_range)
        if kind == "request_delete_range":
            return translate_delete(request.request_delete_range)
        if kind == "request_txn":
            return self.txn(request.request_txn, depth + 1)
        raise CallError(OF_STORE[kv.Error.KEY_NOT_FOUND])  # etcd's answer to an empty operation

    cdef tuple read(self, request):
        cdef RangeResponse response = RangeResponse.__new__(RangeResponse)
        read = response.read(request)
        if response.is_filtered_by_store:
            self.filters[self.ranges] = response.wanted
        self.ranges += 1
        return read, response


def translate_txn(request):
    cdef TxnReader reader = TxnReader.__new__(TxnReader)
    reader.filters = {}
    txn, response = reader.txn(request, 0)
    return Filtered(txn, reader.filters) if reader.filters else txn, response
