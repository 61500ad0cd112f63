"""Builds the structures of aisexec_ipc.structure without running Python code."""

from cpython.object cimport PyObject

cdef extern from "Python.h":
    ctypedef struct _TupleType "PyTypeObject":
        object (*tp_new)(_TupleType *kind, object arguments, PyObject *options)

    _TupleType PyTuple_Type


cdef inline object structure(type kind, tuple fields):
    """Return `tuple.__new__(kind, fields)`.  `kind` must be a subclass of tuple."""
    return PyTuple_Type.tp_new(<_TupleType *>kind, (fields,), NULL)
