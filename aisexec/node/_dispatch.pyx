# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Dispatches valid requests and messages to their service. _dispatch.pyi documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport int32_t, uint32_t
from libc.string cimport memcmp, memcpy

from aisexec.services._admission cimport MulticastAdmission
from aisexec.services._multicasts cimport Multicasts
from aisexec.totem._assembly cimport Sink
from aisexec.totem._state cimport CoreState

import struct

from aisexec.services.base.messages import EXEC_HEADER, GROUP_SERVICES
from aisexec.services.base.service import AnomalyError
from aisexec.totem.limits import EXECUTIVE_MESSAGE_MAX
from aisexec_ipc.layouts.cpg import BadMessageError
from aisexec_ipc.layout import ShortBufferError
from aisexec_ipc.layouts.headers import REQUEST_HEADER

cdef enum:
    HEADER = 16

assert EXEC_HEADER.size == REQUEST_HEADER.size == HEADER
assert EXEC_HEADER.offset_of("id") == REQUEST_HEADER.offset_of("id") == 0
assert REQUEST_HEADER.offset_of("size") == 8

cdef bytes GROUP = GROUP_SERVICES
cdef bytes PREFIX = struct.pack("<HH", 1, len(GROUP_SERVICES)) + GROUP_SERVICES
cdef size_t PREFIX_SIZE = len(PREFIX)
cdef Py_ssize_t REQUEST_MAX = EXECUTIVE_MESSAGE_MAX


cdef class Dispatch(Sink):
    def __init__(self, executive, Multicasts multicasts not None, requests, received,
                 MulticastAdmission admission not None):
        self.executive = executive
        self.totem = executive.totem
        self.multicasts = multicasts
        self.requests = requests
        self.messages = {}
        self.received = received
        self.admission = admission

    def route(self, messages):
        self.messages = {
            service << 16 | function: tuple(entry)
            for service, entries in messages.items()
            for function, entry in entries.items()
        }

    def request(self, known, message):
        return self.hand_in(known, message)

    cdef bint hand_in(self, tuple known, message) except -1:
        cdef int32_t ident, announced
        cdef Py_ssize_t size
        cdef object entry
        cdef tuple request  # A Request. Indexing is faster than attribute access.
        if not PyBytes_CheckExact(message):
            return False
        size = PyBytes_GET_SIZE(message)
        if size < HEADER or size >= REQUEST_MAX:
            return False
        memcpy(&ident, PyBytes_AS_STRING(message), 4)
        memcpy(&announced, PyBytes_AS_STRING(message) + 8, 4)
        entry = self.requests[known[1].id].get(ident)
        if entry is None or announced != size:
            return False
        request = <tuple>entry
        if size < <Py_ssize_t>request[1]:
            return False
        if request[2] and (self.executive.sync.running or not self.admission.has_room(self.totem.core, size)):
            return False
        if request[4] and self.executive.sync.running:
            return False
        if self.asked is not None:
            self.asked(message)
        request[0](known[0], message)
        return True

    def take_loopback(self):
        self.deliver_loopback()

    cdef int deliver_loopback(self) except -1:
        cdef CoreState core = self.totem.core
        cdef object here = self.executive.nodeid
        cdef list waiting = core.loopback_queue
        core.loopback_queue = []
        for group, message in waiting:
            if group == GROUP:
                self.deliver(here, message)
            else:
                self.executive.deliver(group, here, message)
        return 0

    cdef int deliver(self, nodeid, bytes message) except -1:
        """Deliver a message to the services' group, whose prefix has been removed."""
        cdef const unsigned char *content = <const unsigned char *>PyBytes_AS_STRING(message)
        if self.multicasts.take_message(nodeid, content, PyBytes_GET_SIZE(message)):
            return 0
        if self.watch is not None:
            self.watch(nodeid, message)
        if not self.hand_over(nodeid, message):
            self.executive.complain(nodeid, message)
        return 0

    cdef int take_parts(self, uint32_t nodeid, list parts) except -1:
        if parts[0][:PREFIX_SIZE] != PREFIX:
            return 0
        parts[0] = parts[0][PREFIX_SIZE:]
        if not self.multicasts.take_unjoined(nodeid, parts):
            self.deliver(nodeid, b"".join(parts))
        return 1

    def message(self, nodeid, bytes message not None):
        return self.hand_over(nodeid, message)

    cdef int take(self, uint32_t nodeid, const unsigned char *message, size_t size) except -1:
        cdef bytes content
        if self.multicasts.take(nodeid, message, size):
            return 1
        if size < PREFIX_SIZE + HEADER or memcmp(message, PyBytes_AS_STRING(PREFIX), PREFIX_SIZE) != 0:
            return 0
        content = PyBytes_FromStringAndSize(<const char *>message + PREFIX_SIZE, size - PREFIX_SIZE)
        if self.watch is not None:
            self.watch(nodeid, content)
        if not self.hand_over(nodeid, content):
            self.executive.complain(nodeid, content)
        return 1

    cdef bint hand_over(self, nodeid, bytes message) except -1:
        cdef int32_t ident
        cdef object entry
        if PyBytes_GET_SIZE(message) < HEADER:
            return False
        memcpy(&ident, PyBytes_AS_STRING(message), 4)
        entry = self.messages.get(ident)
        if entry is None or PyBytes_GET_SIZE(message) < <Py_ssize_t>(<tuple>entry)[1]:
            return False
        self.received[ident] += 1
        try:
            (<tuple>entry)[0](nodeid, message)
        except (AnomalyError, BadMessageError, ShortBufferError) as error:
            self.executive.anomaly(nodeid, f"message {ident & 0xFFFF} of service {ident >> 16}: {error}")
        return True
