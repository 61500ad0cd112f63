from aisexec.totem._state cimport CoreState

cdef Py_ssize_t receive_frames(CoreState core, list frames, Py_ssize_t place, double now) except -1
cdef int deliver_due(CoreState core) except -1
cdef bint contains_token(list frames) except -1
