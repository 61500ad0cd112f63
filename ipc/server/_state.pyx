# cython: language_level=3, boundscheck=False, wraparound=False
"""The server's per-request and per-event state and operations, compiled for speed.  See _state.pyi."""

from cpython.list cimport PyList_GET_SIZE

from aisexec_ipc._event_batch cimport EventBatch

from aisexec_ipc._ring import RingError
from aisexec_ipc.limits import READ_BYTES_MAX, READ_BYTES_WITHOUT_ROOM

cdef Py_ssize_t _bytes_max = READ_BYTES_MAX
cdef Py_ssize_t _bytes_without_room = READ_BYTES_WITHOUT_ROOM


cdef class ClientCounts:
    # This keeps the dataclass subclass from creating its own slots for these fields.
    __slots__ = ("requests", "responses", "dispatched")


cdef class ConnectionState:
    def read_requests(self, bint has_room):
        return self.read(has_room)

    cdef list read(self, bint has_room):
        cdef list messages
        if self.event_queue:
            self.limit_sender()
        try:
            messages = self.request_ring.read_many(self.unread, _bytes_max if has_room else _bytes_without_room)
            if not messages and has_room:
                messages = self.request_ring.read_many(1)
            self.unread -= PyList_GET_SIZE(messages)
            if self.unread and not self.request_ring.pending():
                self.unread = 0
                self.stats.recv_retries += 1
        except RingError as error:
            self.unread = 0
            self.ring_failed(error)
            return []
        self.stats.requests += PyList_GET_SIZE(messages)
        return messages

    def events(self, EventBatch batch not None, Py_ssize_t first, Py_ssize_t last):
        self.send_events(batch, first, last)

    cdef int send_events(self, EventBatch batch, Py_ssize_t first, Py_ssize_t last) except -1:
        cdef Py_ssize_t written = 0
        if self.close_reason is not None:
            return 0
        if not self.event_queue:
            try:
                written = self.event_ring.write_batch(batch, first, last)
            except RingError as error:
                self.ring_failed(error)
                return 0
            self.note_written(written)
        if first + written < last:
            self.keep(batch, first + written, last)
        return 0

    def record_written(self, Py_ssize_t events):
        self.note_written(events)

    cdef int note_written(self, Py_ssize_t events) except -1:
        if not events:
            return 0
        self.stats.dispatched += events
        if not self.unnotified:
            self.owner.pending_notifications.append(self)
            if not self.owner.flush_follows:
                self.owner.schedule_flush()
        self.unnotified += events
        return 0


cdef class RequestsState:
    pass


cdef class ServerState:
    @property
    def busy(self):
        return self.is_busy()

    def events(self, EventBatch batch not None):
        self.send_events(batch)

    cdef int send_events(self, EventBatch batch) except -1:
        cdef Py_ssize_t first = 0
        cdef Py_ssize_t last
        cdef ConnectionState conn
        while first < batch.count:
            last = first + 1
            while last < batch.count and batch.spans[last].receivers == batch.spans[first].receivers:
                last += 1
            for client in <tuple>batch.receivers[batch.spans[first].receivers]:
                conn = self.connections.get(client)
                if conn is not None:
                    conn.send_events(batch, first, last)
            first = last
        return 0

    cdef bint is_busy(self) except -1:
        return self.flush_scheduled or self.urgent_timers > 0 or self.eager > 0
