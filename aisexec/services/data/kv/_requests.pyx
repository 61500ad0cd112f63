# cython: language_level=3
"""Checks the operations of clients, and finds those that can be joined.  See _requests.pyi."""

from cpython.bytes cimport PyBytes_AS_STRING
from libc.stdint cimport int32_t, uint32_t, uint64_t
from libc.string cimport memcpy

from aisexec.services.data.kv.overlaps import written_by
from aisexec_ipc import kv, kv_codec
from aisexec_ipc.kv import Error, RefusedError
from aisexec_ipc.layouts.calls import BadMessageError

cdef struct TimedCall:
    int32_t kind
    uint32_t high
    int32_t size
    uint32_t low
    uint64_t number

cdef enum:  # the fields of the operations
    KEY = 0, VALUE = 1, LEASE = 2, KEEPS_VALUE = 4, KEEPS_LEASE = 5, END = 1, REVISION = 3, COMPARED_END = 5

cdef type Compare = kv.Compare, Delete = kv.Delete, Put = kv.Put, Range = kv.Range, Txn = kv.Txn
cdef object Reader = kv_codec.Reader, is_late = kv_codec.is_late
cdef int32_t CALL_ID = kv_codec.CALL_ID
cdef Py_ssize_t KEY_BYTES_MAX = kv.KEY_BYTES_MAX, OPERATIONS_MAX = kv.OPERATIONS_MAX

JOINED_CALLS_MAX = 128
JOINED_BYTES_MAX = 4096
JOINED_ITEMS_MAX = 512
TXN_ITEMS_MAX = 8

assert sizeof(TimedCall) == kv_codec.TIMED_CALL.size


cdef check_items(operation, Py_ssize_t allowed):
    cdef Py_ssize_t count
    cdef tuple put
    if type(operation) is Txn:
        compares, success, failure = <tuple>operation
        count = max(len(compares), len(success), len(failure))
        if count > allowed:
            raise RefusedError(Error.TOO_MANY_OPERATIONS)
        for compare in compares:
            if not compare[KEY]:
                raise RefusedError(Error.EMPTY_KEY)
        for one in success + failure:
            check_items(one, allowed - count)
    elif not operation[KEY]:
        raise RefusedError(Error.EMPTY_KEY)
    elif type(operation) is Put:
        put = <tuple>operation
        if put[KEEPS_VALUE] and put[VALUE]:
            raise RefusedError(Error.VALUE_PROVIDED)
        if put[KEEPS_LEASE] and put[LEASE]:
            raise RefusedError(Error.LEASE_PROVIDED)
        if len(put[KEY]) > KEY_BYTES_MAX:
            raise RefusedError(Error.TOO_LARGE)


cpdef validate_operation(operation):
    check_items(operation, OPERATIONS_MAX)
    if type(operation) is Txn:
        _, success, failure = <tuple>operation
        for branch in (success, failure):
            if len(branch) > 1 or (branch and type(branch[0]) is Txn):  # else nothing can overlap
                written_by(branch)


cdef bint is_small(item) except -1:
    if type(item) is Put:
        return not (<tuple>item)[KEEPS_VALUE]
    if type(item) is Range:
        return not ((<tuple>item)[END] or (<tuple>item)[REVISION])
    if type(item) is Delete:
        return not (<tuple>item)[END]
    return type(item) is Compare and not (<tuple>item)[COMPARED_END]


cdef Py_ssize_t items_of(request, bint *may_write) except -1:
    """Return the number of items in a small operation, or else zero."""
    cdef tuple items = (request,)
    cdef bint is_txn = type(request) is Txn
    if is_txn:
        compares, success, failure = <tuple>request
        items = compares + success + failure
        if len(items) > TXN_ITEMS_MAX:
            return 0
    may_write[0] = False
    for item in items:
        if not is_small(item):
            return 0
        may_write[0] |= type(item) is Put or type(item) is Delete
    return is_txn + len(items)


def read_series(list messages not None, Py_ssize_t first, now):
    cdef list numbers = [], requests = [], bodies = [], writes = []
    cdef Py_ssize_t items, total = 0, bytes_max = JOINED_BYTES_MAX, items_max = JOINED_ITEMS_MAX
    cdef bint may_write = False
    cdef bytes message, body
    cdef TimedCall head
    for message in messages[first : first + JOINED_CALLS_MAX]:
        if not <Py_ssize_t>sizeof(head) < len(message) <= bytes_max:
            break
        memcpy(&head, PyBytes_AS_STRING(message), sizeof(head))
        if head.kind != CALL_ID or head.size != len(message):
            break
        if (head.high or head.low) and is_late(head.high, head.low, now):
            break
        body = message[sizeof(head) :]
        reader = Reader(body)
        try:
            request = reader.request()
            items = items_of(request, &may_write)
            # The other nodes find each request behind the previous one, so a body has no further bytes.
            if not items or total + items > items_max or reader.at != len(body):
                break
            validate_operation(request)
        except (BadMessageError, RefusedError):
            break
        if may_write and writes and not writes[0]:
            break
        numbers.append(head.number)
        requests.append(request)
        bodies.append(body)
        writes.append(may_write)
        total += items
    return numbers, requests, bodies, writes, total


def unpack_writes(bytes body not None):
    cdef list operations = []
    cdef Py_ssize_t items, total = 0, items_max = JOINED_ITEMS_MAX
    cdef bint may_write = False
    reader = Reader(body)
    while reader.at < len(body):
        operation = reader.request()
        items = items_of(operation, &may_write)
        if not (items and may_write):
            raise ValueError("a joined request is not a small write")
        total += items
        if total > items_max:
            raise ValueError(f"the joined requests have more than {items_max} items")
        validate_operation(operation)
        operations.append(operation)
    return operations
