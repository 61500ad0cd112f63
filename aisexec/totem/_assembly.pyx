# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Reassembles each sender's messages from packets (see _assembly.pyi)."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer, Py_buffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.memoryview cimport PyMemoryView_GET_BUFFER
from libc.stdint cimport uint8_t, uint16_t, uint32_t
from libc.stdlib cimport free, malloc, realloc
from libc.string cimport memcpy

from aisexec.totem._wire cimport McastHead, PacketHead

from aisexec.totem.limits import ASSEMBLY_SIZE_MAX, UNJOINED_SIZE_MIN, VIEW_SIZE_MIN

cdef size_t SIZE_MAX = ASSEMBLY_SIZE_MAX
cdef size_t _unjoined_min = UNJOINED_SIZE_MIN
cdef size_t _view_min = VIEW_SIZE_MIN

cdef enum:
    FIRST_CAPACITY = 4096


class PacketError(ValueError):
    """The piece count and lengths in a packet do not match the packet's size."""


cdef class Sink:
    cdef int take(self, uint32_t nodeid, const unsigned char *message, size_t size) except -1:
        return 0

    cdef int take_parts(self, uint32_t nodeid, list parts) except -1:
        return 0


cdef class OpenMessage:
    def __cinit__(self):
        self.views = []

    def __dealloc__(self):
        free(self.data)

    cdef int add(self, const unsigned char *piece, size_t size, bytes frame, bint is_last) except -1:
        """Add a piece, which lies in `frame` unless that is None."""
        cdef Py_ssize_t start
        # A short piece is copied unless it ends the message, because its view would pin a much longer frame.
        if frame is not None and (size >= _view_min or (is_last and self.views)):
            start = <const char *>piece - PyBytes_AS_STRING(frame)
            self.views.append(memoryview(frame)[start : start + size])
        else:
            self.gather()
            self.append(piece, size)
        self.size += size
        return 0

    cdef int gather(self) except -1:
        """Copy the views into `data`."""
        cdef const Py_buffer *piece
        if self.views:
            for view in self.views:
                piece = PyMemoryView_GET_BUFFER(view)
                self.append(<const unsigned char *>piece.buf, piece.len)
            self.views = []
        return 0

    cdef list parts(self):
        return [self.data[:self.used], *self.views] if self.used else list(self.views)

    cdef int append(self, const unsigned char *piece, size_t size) except -1:
        cdef size_t capacity = self.capacity
        cdef unsigned char *data
        if self.data is NULL or self.used + size > capacity:  # memcpy needs a valid pointer even for 0 bytes
            capacity = max(2 * capacity, self.used + size, <size_t>FIRST_CAPACITY)
            data = <unsigned char *>realloc(self.data, capacity)
            if data is NULL:
                raise MemoryError
            self.data = data
            self.capacity = capacity
        memcpy(self.data + self.used, piece, size)
        self.used += size
        return 0


cdef class Assembly:
    def __init__(self, deliver, on_malformed=None, Sink sink=None):
        self.upper = deliver
        self.on_malformed = on_malformed
        self.sink = sink
        self.opened = {}
        self.spare = None
        self.stop = False

    @property
    def open_sizes(self):
        return {nodeid: (<OpenMessage>message).size for nodeid, message in self.opened.items()}

    def forget(self, uint32_t nodeid):
        self.opened.pop(nodeid, None)

    def packet(self, uint32_t nodeid, payload):
        cdef Py_buffer view
        cdef object problem
        PyObject_GetBuffer(payload, &view, PyBUF_SIMPLE)
        try:
            problem = self.take_packet(nodeid, <const unsigned char *>view.buf, view.len,
                                       <bytes>payload if PyBytes_CheckExact(payload) else None)
        finally:
            PyBuffer_Release(&view)
        if problem is not None:
            raise PacketError(problem)

    cpdef Py_ssize_t frames(self, list frames, Py_ssize_t start=0) except -1:
        cdef Py_ssize_t i = start
        cdef Py_ssize_t count = len(frames)
        cdef bytes frame
        cdef const unsigned char *data
        cdef uint32_t nodeid
        cdef object problem
        self.stop = False
        while i < count and not self.stop:
            frame = <bytes?>frames[i]
            i += 1
            if PyBytes_GET_SIZE(frame) < <Py_ssize_t>sizeof(McastHead):
                raise ValueError("frame is shorter than an mcast header")
            data = <const unsigned char *>PyBytes_AS_STRING(frame)
            nodeid = (<const McastHead *>data).nodeid
            problem = self.take_packet(
                nodeid, data + sizeof(McastHead), PyBytes_GET_SIZE(frame) - sizeof(McastHead), frame)
            if problem is not None:
                self.on_malformed(nodeid, problem)
        return i

    cdef object take_packet(self, uint32_t nodeid, const unsigned char *packet, size_t size, bytes frame):
        # Return an error text if the packet is malformed, otherwise None.
        cdef const PacketHead *head = <const PacketHead *>packet
        cdef const unsigned char *lengths = packet + sizeof(PacketHead)
        cdef const unsigned char *piece
        cdef size_t total
        cdef uint16_t length
        cdef int count, i, whole_end
        cdef uint8_t fragmented, continuation
        if size < sizeof(PacketHead):
            return f"packet of {size} bytes"
        fragmented = head.fragmented
        continuation = head.continuation
        count = head.msg_count
        total = sizeof(PacketHead) + 2 * <size_t>count
        if total > size:
            return f"{count} pieces in a packet of {size} bytes"
        piece = packet + total
        for i in range(count):
            memcpy(&length, lengths + 2 * i, 2)
            total += length
        if total != size:
            return f"pieces end at {total} in a packet of {size} bytes"
        if count == 0:
            return None
        i = 0
        if continuation:
            memcpy(&length, lengths, 2)
            problem = self.continue_message(nodeid, piece, length, continuation,
                                 0 if count > 1 or fragmented == 0 else fragmented, frame)
            if problem is not None:
                return problem
            piece += length
            i = 1
        elif self.opened:
            self.opened.pop(nodeid, None)
        whole_end = count - 1 if fragmented and count > i else count
        while i < whole_end:
            memcpy(&length, lengths + 2 * i, 2)
            self.whole(nodeid, piece, length)
            piece += length
            i += 1
        if i < count:
            memcpy(&length, lengths + 2 * i, 2)
            self.begin(nodeid, piece, length, fragmented, frame)
        return None

    cdef int whole(self, uint32_t nodeid, const unsigned char *message, size_t size) except -1:
        if self.sink is not None and self.sink.take(nodeid, message, size):
            return 0
        self.upper(nodeid, PyBytes_FromStringAndSize(<const char *>message, size))
        return 0

    cdef int begin(self, uint32_t nodeid, const unsigned char *piece, size_t size, uint8_t fragment,
                   bytes frame) except -1:
        cdef OpenMessage message = self.spare
        if message is None:
            message = OpenMessage.__new__(OpenMessage)
        self.spare = None
        message.size = message.used = 0
        message.add(piece, size, frame, False)
        message.fragment = fragment
        self.opened[nodeid] = message
        return 0

    cdef object continue_message(self, uint32_t nodeid, const unsigned char *piece, size_t size, uint8_t continuation,
                      uint8_t fragmented, bytes frame):
        cdef OpenMessage message = self.opened.get(nodeid)
        if message is None:
            return None
        if message.fragment != continuation:
            del self.opened[nodeid]
            return None
        if message.size + size > SIZE_MAX:
            del self.opened[nodeid]
            return f"message longer than {SIZE_MAX} bytes"
        message.add(piece, size, frame, not fragmented)
        if fragmented:
            message.fragment = fragmented
            return None
        del self.opened[nodeid]
        if (message.views and message.size >= _unjoined_min and self.sink is not None
                and self.sink.take_parts(nodeid, message.parts())):
            message.views = []
        else:
            message.gather()
            self.whole(nodeid, message.data, message.size)
        self.spare = message
        return None
