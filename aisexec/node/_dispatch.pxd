from aisexec.services._admission cimport MulticastAdmission
from aisexec.services._multicasts cimport Multicasts
from aisexec.totem._assembly cimport Sink

cdef class Dispatch(Sink):
    cdef object executive
    cdef object totem
    cdef Multicasts multicasts
    cdef dict requests
    cdef dict messages
    cdef object received
    cdef MulticastAdmission admission
    cdef public object watch
    cdef public object asked

    cdef bint hand_in(self, tuple known, message) except -1
    cdef bint hand_over(self, nodeid, bytes message) except -1
    cdef int deliver(self, nodeid, bytes message) except -1
    cdef int deliver_loopback(self) except -1
