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
    # Requests taken during a wait, which the next take() adds to its count.
    cdef Py_ssize_t taken
    # Consecutive busy-polls that found nothing, and how many busy-polls to skip because of them.
    cdef int misses
    cdef long skips_left
    # The clients that have been answered since the turn last collected this set.
    cdef set answered
    # The socket of the last request, and when a request last came from another socket than the one before.
    cdef int caller
    cdef double caller_changed_at

    cdef bint are_polled(self) except -1
    cdef Py_ssize_t queued_bytes(self) except -1
    cdef bint has_backlogged_reader(self) except -1
    cdef int carry_out(self, list effects) except -1
    cdef int serve_stopped(self) except -1
    cdef bint take_deferred(self) except -1
    cdef int take_waiting(self, ConnectionState conn) except -1
    cdef list read(self, ConnectionState conn)
    cdef bint call(self) except -1
    cdef bint wait(self, double seconds, int unless) except -1
    cdef bint answer_queries(self) except -1
    cdef int serve_until_quiet(self, double pause, double until) except -1
    cdef bint wait_once(self, double seconds, int unless) except -1
    cdef bint busy_poll(self) except -1
    cdef Py_ssize_t take(self, double now) except -1
    cdef bint want_more(self) noexcept
    cdef Py_ssize_t take_from(self, ConnectionState conn) except -1
    cdef int respond(self, client, message) except -1
    cdef int announce(self) except -1
