from aisexec.node._dispatch cimport Dispatch
from aisexec.node._state cimport NodeState
from aisexec.services._admission cimport MulticastAdmission
from aisexec.turn._environment cimport Call, Environment
from aisexec_ipc._event_batch cimport EventBatch
from aisexec_ipc._histogram cimport Histogram
from aisexec_ipc.server._state cimport ConnectionState, RequestsState, ServerState

cdef enum:
    CALLS_MAX = 16

cdef class Clients:
    cdef ServerState server
    cdef Environment environment
    cdef NodeState executive
    cdef RequestsState requests
    cdef object totem
    cdef MulticastAdmission admission
    cdef Dispatch dispatch
    cdef Histogram requests_per_turn
    cdef Histogram events_per_notification
    cdef int epoll
    cdef int called
    cdef Call calls[CALLS_MAX]
    cdef bint more
    # Requests that were taken while others were waited for.
    cdef Py_ssize_t taken
    # Looks in vain in a row, and how often none is worth it after them.
    cdef int misses
    cdef long passed_over
    # Clients that have been answered since the turn has taken this.
    cdef set answered

    cdef bint are_polled(self) except -1
    cdef Py_ssize_t queued_bytes(self) except -1
    cdef bint have_plenty(self) except -1
    cdef int carry_out(self, list effects) except -1
    cdef int serve_stopped(self) except -1
    cdef bint go_on(self) except -1
    cdef int take_waiting(self, ConnectionState conn) except -1
    cdef list read(self, ConnectionState conn)
    cdef bint call(self) except -1
    cdef bint wait(self, double seconds, int unless) except -1
    cdef bint answer(self) except -1
    cdef int converse(self, double pause, double until) except -1
    cdef bint doze(self, double seconds, int unless) except -1
    cdef bint is_back(self) except -1
    cdef Py_ssize_t take(self, double now) except -1
    cdef bint want_more(self) noexcept
    cdef Py_ssize_t take_from(self, ConnectionState conn) except -1
    cdef int respond(self, client, message) except -1
    cdef int announce(self) except -1
