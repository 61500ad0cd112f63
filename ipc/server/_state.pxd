from aisexec_ipc._event_batch cimport EventBatch
from aisexec_ipc._ring cimport Ring


cdef class ClientCounts:
    cdef public long long requests
    cdef public long long responses
    cdef public long long dispatched


cdef class ServerState


cdef class ConnectionState:
    cdef public object id
    cdef public ClientCounts stats
    cdef public object close_reason
    cdef public object event_queue
    cdef public object response_queue
    cdef public Ring request_ring
    cdef public Ring event_ring
    cdef public list held
    cdef public Py_ssize_t per_turn
    cdef public Py_ssize_t unread
    cdef public Py_ssize_t unnotified
    cdef public int fd
    cdef public bint stopped
    cdef public ServerState owner

    cdef list read(self, bint has_room)
    cdef int send_events(self, EventBatch batch, Py_ssize_t first, Py_ssize_t last) except -1
    cdef int note_written(self, Py_ssize_t events) except -1


cdef class RequestsState:
    cdef public object queue
    cdef public dict without_room
    cdef public bint has_room
    cdef public long long taken


cdef class ServerState:
    cdef public RequestsState requests
    cdef public dict connections
    cdef public dict by_fd
    cdef public dict waiting
    cdef public list pending_notifications
    cdef public object closing
    cdef public long long queued_bytes
    cdef public int urgent_timers
    cdef public int eager
    cdef public bint waits_for_poll
    cdef public bint flush_follows
    cdef public bint flush_scheduled

    cdef int send_events(self, EventBatch batch) except -1
    cdef bint is_busy(self) except -1
