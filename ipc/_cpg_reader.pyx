# cython: language_level=3, boundscheck=False, wraparound=False
"""Decodes the short messages of a process group for a client.  See _cpg_reader.pyi."""

from cpython.object cimport PyObject_GenericSetAttr
from libc.stdint cimport uint32_t
from libc.string cimport memcmp, memcpy

from aisexec_ipc.layouts.cpg import DELIVER_EVENT, GROUP_NAME_MAX, CpgEvent

cdef uint32_t DELIVER = CpgEvent.DELIVER
cdef size_t NAME_SIZE_MAX = GROUP_NAME_MAX
cdef size_t HEAD_SIZE = DELIVER_EVENT.size
cdef size_t ID_AT = DELIVER_EVENT.offset_of("id")
cdef size_t NAME_SIZE_AT = DELIVER_EVENT.offset_of("group_length")
cdef size_t NAME_AT = DELIVER_EVENT.offset_of("group")
cdef size_t SIZE_AT = DELIVER_EVENT.offset_of("msglen")
cdef size_t NODEID_AT = DELIVER_EVENT.offset_of("nodeid")
cdef size_t PID_AT = DELIVER_EVENT.offset_of("pid")

cdef object new_object = object.__new__


cdef inline uint32_t word(const char *data) noexcept:
    cdef uint32_t value
    memcpy(&value, data, sizeof(value))
    return value


cdef class Reader:
    cdef object kind, decode_other
    cdef bytes name  # the group of the previous message
    cdef str group

    def __cinit__(self, kind, decode_other):
        self.kind, self.decode_other = kind, decode_other
        self.name, self.group = b"", ""

    def decode(self, message):
        if type(message) is not bytes or <size_t>len(message) < HEAD_SIZE:
            return self.decode_other(message)
        cdef const char *data = message
        cdef size_t name_size = word(data + NAME_SIZE_AT)
        cdef size_t size = word(data + SIZE_AT)
        if word(data + ID_AT) != DELIVER or name_size > NAME_SIZE_MAX or size > len(message) - HEAD_SIZE:
            return self.decode_other(message)
        # The constructor of a frozen dataclass would take longer than all the rest.
        event = new_object(self.kind)
        PyObject_GenericSetAttr(event, "group", self.group_of(data + NAME_AT, name_size))
        PyObject_GenericSetAttr(event, "nodeid", word(data + NODEID_AT))
        PyObject_GenericSetAttr(event, "pid", word(data + PID_AT))
        PyObject_GenericSetAttr(event, "message", data[HEAD_SIZE : HEAD_SIZE + size])
        return event

    cdef str group_of(self, const char *name, size_t size):
        if size != <size_t>len(self.name) or memcmp(name, <const char *>self.name, size):
            self.name, self.group = name[:size], name[:size].decode("utf-8", "surrogateescape")
        return self.group
