# cython: language_level=3
"""Encodes the records of a commit.  See _record_packing.pyi."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport UINT16_MAX, UINT32_MAX, uint8_t, uint16_t, uint32_t, uint64_t
from libc.string cimport memcpy

cdef struct Record:  # records._RECORD
    uint8_t kind, padding
    uint16_t key_size
    uint32_t size
    uint64_t offset


cdef char *copy(char *at, const char *end, const void *source, Py_ssize_t size) except NULL:
    """Write bytes, and return the place behind them.  All writing goes through this check."""
    if size > end - at:
        raise ValueError("the records have grown while they were encoded")
    memcpy(at, source, size)
    return at + size


cdef char *copy_buffer(char *at, const char *end, data, Py_ssize_t size) except NULL:
    cdef Py_buffer view
    PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
    try:
        if view.len != size:
            raise ValueError(f"a key or value of {size} items has {view.len} bytes")
        return copy(at, end, view.buf, size)
    finally:
        PyBuffer_Release(&view)


cpdef Py_ssize_t records_size(records) except -1:
    cdef Py_ssize_t size = 0
    for _, key, _, data in records:
        size += <Py_ssize_t>sizeof(Record) + len(key) + len(data)
    return size


def pack_records(records):
    cdef Py_ssize_t size = records_size(records), key_size, data_size
    cdef bytes packed = PyBytes_FromStringAndSize(NULL, size)
    cdef char *at = PyBytes_AS_STRING(packed)
    cdef const char *end = at + size
    cdef Record record
    for kind, key, offset, data in records:
        key_size, data_size = len(key), len(data)
        if key_size > UINT16_MAX or data_size > <Py_ssize_t>UINT32_MAX:
            raise OverflowError(f"a record cannot have {key_size} bytes of key and {data_size} of data")
        record = Record(kind, 0, key_size, data_size, offset)
        at = copy(at, end, &record, sizeof(Record))
        at = copy_buffer(at, end, key, key_size)
        at = copy_buffer(at, end, data, data_size)
    if at != end:
        raise ValueError("the records have shrunk while they were encoded")
    return packed
