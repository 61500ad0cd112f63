# cython: language_level=3
"""Carries out reads, writes and transactions.  See _transactions.pyi."""

cimport cython
from cpython.object cimport Py_EQ, Py_GT, Py_LT, Py_NE, PyObject_RichCompareBool
from libc.stdint cimport int64_t

from aisexec.services.data.kv._writes cimport StoreCore
from aisexec_ipc._structures cimport structure

from aisexec.services.data.kv import transactions
from aisexec_ipc import kv
from aisexec_ipc.kv import Error, RefusedError

cdef enum:  # the fields of an Entry, and the first two of each request
    KEY = 0, VALUE = 1, END = 1
cdef enum:  # the further fields of a Put
    LEASE = 2, WANTS_PREVIOUS, KEEPS_VALUE, KEEPS_LEASE
cdef enum:  # the further fields of a Range
    LIMIT = 2, REVISION, KEYS_ONLY, COUNT_ONLY

cdef type Branch = kv.Branch, Compare = kv.Compare, Delete = kv.Delete, Entry = kv.Entry, Found = kv.Found
cdef type Put = kv.Put, Range = kv.Range, Txn = kv.Txn
cdef object MISSING = Entry(b"", b"", 0, 0, 0, 0)
cdef int64_t EVENT_WORK = transactions.EVENT_WORK
cdef tuple RELATIONS = (Py_EQ, Py_GT, Py_LT, Py_NE)
cdef tuple PROPERTIES = tuple(
    map(Entry._fields.index, ("version", "create_revision", "mod_revision", "value", "lease"))
)
"""The field of an entry for each `Target`."""


cdef inline tuple fields_of(item, type kind):
    if type(item) is not kind:
        raise TypeError(f"{item!r} is not a {kind.__name__}")
    return <tuple>item


@cython.final
cdef class Transaction:
    """Carries out one call after another.  A branch that `choose` has selected is a plain tuple."""

    cdef StoreCore store
    cdef bint has_client
    cdef int64_t keys_max, size_max, keys_per_call, keys_left
    cdef object answer_bytes
    cdef list puts, deletes, reads

    def __cinit__(self, StoreCore store not None, limits, bint has_client):
        self.store, self.has_client = store, has_client
        self.keys_max, self.size_max = limits.keys, limits.size
        self.keys_per_call, self.answer_bytes = limits.keys_per_call, limits.answer_bytes

    cdef run(self, operation):
        cdef int64_t deletions = 0
        if type(operation) is Put:
            self.check_lease(<tuple>operation)  # etcd checks this first, except in a transaction
        self.puts, self.deletes, self.reads = [], [], []
        self.keys_left = self.keys_per_call
        step = self.choose(operation)
        self.check_puts()
        for delete in self.deletes:
            deletions += self.store.count_keys(delete.key, delete.end)
        for read in self.reads:
            self.check_range(<tuple>read, len(self.puts) + deletions)
        if len(self.reads) > 1:
            self.check_answer(deletions)
        return self.apply(step)

    cdef choose(self, operation):
        """Evaluate all comparisons, also the nested ones, against the store as it was before the call.

        The operations of the selected branches are added to `puts`, `deletes` and `reads`.
        """
        cdef bint succeeded = True
        if type(operation) is Put:
            self.puts.append(operation)
        elif type(operation) is Range:
            self.reads.append(operation)
        elif type(operation) is Delete:
            self.deletes.append(operation)
        else:
            compares, success, failure = fields_of(operation, Txn)
            for compare in compares:
                if not self.holds(fields_of(compare, Compare)):
                    succeeded = False
                    break
            return succeeded, [self.choose(one) for one in (success if succeeded else failure)]
        return operation

    cdef bint holds(self, tuple compare) except -1:
        key, target, relation, number, value, end = compare
        cdef Py_ssize_t field = PROPERTIES[<Py_ssize_t>target]
        cdef int comparison = RELATIONS[<Py_ssize_t>relation]
        self.spend(self.store.count_keys(key, end))
        entries = self.store.read_keys(key, end, 0)
        if not entries and field == VALUE:
            return False
        operand = value if field == VALUE else number
        for entry in entries or [MISSING]:
            if not PyObject_RichCompareBool(fields_of(entry, Entry)[field], operand, comparison):
                return False
        return True

    cdef spend(self, int64_t keys):
        self.keys_left -= keys
        if self.keys_left < 0:
            raise RefusedError(Error.TOO_MANY_OPERATIONS)

    cdef check_lease(self, tuple put):
        if put[LEASE] and put[LEASE] not in self.store.leases:
            raise RefusedError(Error.LEASE_NOT_FOUND)

    cdef check_puts(self):
        cdef int64_t keys = 0, size = 0
        cdef tuple put
        table = self.store.table
        for one in self.puts:
            put = <tuple>one
            previous = table.find(put[KEY])
            if previous is None and (put[KEEPS_VALUE] or put[KEEPS_LEASE]):
                raise RefusedError(Error.KEY_NOT_FOUND)
            self.check_lease(put)
            if previous is None:
                keys += 1
                size += len(put[KEY]) + len(put[VALUE])
            elif not put[KEEPS_VALUE]:
                size += len(put[VALUE]) - len(fields_of(previous, Entry)[VALUE])
        if keys > 0 and table._count + keys > self.keys_max:
            raise RefusedError(Error.NO_SPACE)
        if size > 0 and table.size + size > self.size_max:
            raise RefusedError(Error.NO_SPACE)

    cdef check_range(self, tuple read, int64_t own_events):
        revision = read[REVISION]
        if revision > self.store.revision:
            raise RefusedError(Error.FUTURE_REVISION)
        if 0 < revision < self.store.log.compacted:
            raise RefusedError(Error.COMPACTED)
        self.spend(work_of(self.store, read) + (EVENT_WORK * own_events if revision > 0 else 0))

    cdef check_answer(self, int64_t deletions):
        """Refuse reads that may return too much, in whatever order they and the writes come."""
        left = self.answer_bytes
        is_current = max([read.revision for read in self.reads]) <= 0
        if is_current and len(self.reads) * (self.store.table.size + kv.REQUEST_BYTES_MAX) <= left:
            return
        for read in self.reads:
            if read.count_only:
                continue
            later = deletions if read.limit > 0 and read.end else 0  # these keys may move within the limit
            self.spend(later)
            for entry in self.read(fields_of(read._replace(limit=read.limit + later), Range)).entries:
                left -= len(entry.key) + len(entry.value)
            for put in self.puts:
                if kv.is_in_range(put.key, read.key, read.end):
                    left -= len(put.key) + len(put.value)
            if left < 0:
                raise RefusedError(Error.TOO_LARGE)

    cdef apply(self, step):
        if type(step) is Put:
            return self.put(<tuple>step)
        if type(step) is Range:
            return self.read(<tuple>step) if self.has_client else self.found(0, ())
        if type(step) is Delete:
            deleted = self.store.delete(step.key, step.end)
            chunks = deleted.chunks if step.wants_previous and self.has_client else ()
            return self.found(deleted.total, tuple([entry for chunk in chunks for entry in chunk.read()]))
        succeeded, steps = step
        return structure(Branch, (succeeded, tuple([self.apply(one) for one in steps])))

    cdef found(self, total, tuple entries):
        """Return a result with the revision that it sees, which includes the call's earlier changes."""
        revision = self.store.revision + 1 if self.store._events else self.store.revision
        return structure(Found, (revision, total, entries))

    cdef put(self, tuple put):
        key, value, lease, wants_previous, keeps_value, keeps_lease = put
        if keeps_value or keeps_lease:
            kept = self.store.table.find(key) or MISSING
            value, lease = kept.value if keeps_value else value, kept.lease * keeps_lease or lease
        previous = self.store.write(key, value, lease)
        if previous is None:
            return self.found(0, ())
        return self.found(1, (previous,) if wants_previous else ())

    cdef read(self, tuple read):
        cdef list entries
        key, end, limit, revision, keys_only, count_only = read
        if count_only:
            limit = 1
        if revision > 0:
            total, entries = self.store.read_at(key, end, revision, limit)
        else:
            total, entries = self.store.count_keys(key, end), self.store.read_keys(key, end, limit)
        if count_only:
            entries = []
        elif keys_only:
            entries = [without_value(fields_of(entry, Entry)) for entry in entries]
        return self.found(total, tuple(entries))


cdef without_value(tuple entry):
    key, _, created, modified, version, lease = entry
    return structure(Entry, (key, b"", created, modified, version, lease))


cdef int64_t work_of(StoreCore store, tuple read) except -1:
    cdef int64_t keys = 0 if read[COUNT_ONLY] else store.count_keys(read[KEY], read[END])
    if 0 < read[LIMIT] < keys:
        keys = read[LIMIT]
    if read[KEYS_ONLY]:
        keys *= 2
    if read[REVISION] > 0:
        keys += EVENT_WORK * <int64_t>store.log.count_since(read[REVISION] + 1)
    return keys


def work_of_read(StoreCore store not None, read):
    return work_of(store, fields_of(read, Range))


def carry_out(store, operation, limits, has_client):
    return (<Transaction>Transaction.__new__(Transaction, store, limits, has_client)).run(operation)


def carry_out_each(StoreCore store not None, operations, limits, has_client, on_replaced):
    cdef Transaction transaction = Transaction.__new__(Transaction, store, limits, has_client)
    cdef list results = [], events = [], deleted = []
    for operation in operations:
        try:
            result = transaction.run(operation)
        except RefusedError as refusal:
            result = store.failure(refusal.error)
        if store._events:
            deleted.extend(store.selections)
            events.extend(store.end_revision())
        results.append((store.revision, result))
        if store.replaced:
            on_replaced()
    return results, events, deleted
