# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Packs messages into packets, fragmenting them where corosync does (see _packing.pyi)."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.memoryview cimport PyMemoryView_Check, PyMemoryView_GET_BUFFER
from libc.stdint cimport uint16_t, uintptr_t
from libc.stdlib cimport free, malloc
from libc.string cimport memcmp, memcpy

import copy

from aisexec.totem._wire cimport PacketHead

from aisexec.totem.limits import VIEW_SIZE_MIN

cdef enum:
    C_PARTS_MAX = 16
    C_NET_MTU_MIN = 64
    # The length of a piece is a 16-bit field.
    C_NET_MTU_MAX = 65536
    HEAD_SIZE = sizeof(PacketHead)
    LENGTH_SIZE = sizeof(uint16_t)

cdef size_t _view_min = VIEW_SIZE_MIN

PARTS_MAX = C_PARTS_MAX
NET_MTU_MIN = C_NET_MTU_MIN
NET_MTU_MAX = C_NET_MTU_MAX


cdef class Packer:
    def __cinit__(self, Py_ssize_t net_mtu, enqueue):
        if not C_NET_MTU_MIN <= net_mtu <= C_NET_MTU_MAX:
            raise ValueError(f"packet size {net_mtu} is outside {C_NET_MTU_MIN} to {C_NET_MTU_MAX}")
        if isinstance(enqueue, CoreState):
            self.core = enqueue
        else:
            self.enqueue = enqueue
        self.room = self.packet_size = net_mtu - HEAD_SIZE
        self.next_fragment = 1
        self.data = <unsigned char *>malloc(self.room)
        # Each piece uses up its length field and at least one byte, so this is large enough.
        self.lengths = <uint16_t *>malloc(self.room)
        if self.data is NULL or self.lengths is NULL:
            raise MemoryError

    def __dealloc__(self):
        free(self.data)
        free(self.lengths)

    def __deepcopy__(self, memo):
        cdef Packer copied = Packer.__new__(Packer, self.room + HEAD_SIZE, None)
        copied.packet_size = self.packet_size
        memo[id(self)] = copied
        copied.enqueue = copy.deepcopy(self.enqueue, memo)
        copied.core = copy.deepcopy(self.core, memo)
        memcpy(copied.data, self.data, self.used)
        memcpy(copied.lengths, self.lengths, self.count * LENGTH_SIZE)
        copied.used = self.used
        copied.count = self.count
        copied.pending_continuation = self.pending_continuation
        copied.next_fragment = self.next_fragment
        copied.guarantee = self.guarantee
        copied.tentative = self.tentative
        copied.taken_back = self.taken_back
        return copied

    @property
    def staged(self):
        return self.count > 0

    @property
    def firm(self):
        return self.count > 0 and not self.tentative

    def may_cancel(self):
        cdef bint taken_back = self.taken_back
        self.taken_back = False
        return self.tentative or taken_back

    def add(self, parts, int guarantee):
        cdef iovec vector[C_PARTS_MAX]
        cdef tuple kept = tuple(parts)
        cdef Py_ssize_t count = len(kept)
        cdef Py_ssize_t i
        cdef object part
        cdef object owner
        cdef bytes source = None
        if count > C_PARTS_MAX:
            raise ValueError(f"message of {count} parts, limit {C_PARTS_MAX}")
        for i in range(count):
            part = kept[i]
            if PyBytes_CheckExact(part):
                owner = part
                vector[i] = iovec(PyBytes_AS_STRING(part), PyBytes_GET_SIZE(part))
            elif PyMemoryView_Check(part) and PyBytes_CheckExact(part.obj) and part.c_contiguous:
                owner = part.obj
                vector[i] = iovec(PyMemoryView_GET_BUFFER(part).buf, PyMemoryView_GET_BUFFER(part).len)
            else:
                raise TypeError("the parts of a message must be bytes or contiguous views of bytes")
            if vector[i].iov_len >= _view_min:
                source = owner
        self.add_vector(vector, <int>count, guarantee, source)

    def cancel(self, bytes message not None):
        cdef Py_ssize_t size = PyBytes_GET_SIZE(message)
        # The first piece may be the tail of a message whose earlier fragments are already queued.
        if (not size or self.count <= (self.pending_continuation != 0) or self.lengths[self.count - 1] != size
                or memcmp(self.data + self.used - size, PyBytes_AS_STRING(message), size)):
            return False
        self.tentative = False
        self.taken_back = True
        self.count -= 1
        self.used -= size
        return True

    def flush(self):
        cdef int continuation
        self.tentative = False
        if self.count:
            continuation = self.pending_continuation
            self.pending_continuation = 0
            self.emit(0, continuation, iovec(NULL, 0), None)

    cdef int add_vector(self, const iovec *parts, int count, int guarantee, bytes source) except -1:
        cdef Py_ssize_t limit
        cdef Py_ssize_t piece = 0
        cdef Py_ssize_t base
        cdef Py_ssize_t size
        cdef Py_ssize_t taken
        cdef const unsigned char *part
        cdef int index
        cdef iovec rest
        self.tentative = False
        if self.core is not None and self.core.packet_size != self.packet_size + HEAD_SIZE:
            self.flush()
            self.packet_size = min(self.room, self.core.packet_size - HEAD_SIZE)
        if guarantee != self.guarantee:
            self.flush()
            self.guarantee = guarantee
        while count and parts[count - 1].iov_len == 0:
            count -= 1
        limit = self.packet_size - LENGTH_SIZE * (self.count + 1)
        for index in range(count):
            part = <const unsigned char *>parts[index].iov_base
            size = <Py_ssize_t>parts[index].iov_len
            base = 0
            while base < size:
                # corosync compares the size of the whole part even if some of it is already sent, and
                # therefore sends the tail of a long message in a packet of its own.
                if size - base + self.used < limit - LENGTH_SIZE:
                    taken = size - base
                    memcpy(self.data + self.used, part + base, taken)
                    self.used += taken
                    piece += taken
                    self.next_fragment = 1
                    break
                # The condition above always leaves at least one free byte in the packet.
                taken = min(size - base, limit - self.used)
                rest = iovec(<void *>(part + base), taken)
                base += taken
                self.close_packet(piece + taken, base < size or index < count - 1, rest, source)
                piece = 0
                limit = self.packet_size - LENGTH_SIZE
        if piece:
            self.lengths[self.count] = <uint16_t>piece
            self.count += 1
        return 0

    cdef int close_packet(self, Py_ssize_t piece, bint more, iovec rest, bytes source) except -1:
        cdef int continuation = self.pending_continuation
        cdef int fragmented = 0
        self.lengths[self.count] = <uint16_t>piece
        self.count += 1
        if more:
            fragmented = self.next_fragment or 1
            self.next_fragment = (fragmented + 1) & 0xFF
        self.pending_continuation = fragmented
        return self.emit(fragmented, continuation, rest, source)

    cdef int emit(self, int fragmented, int continuation, iovec rest, bytes source) except -1:
        """Enqueue a packet of the staged data followed by `rest`."""
        cdef object view = view_of(rest, source) if rest.iov_len >= _view_min and self.core is not None else None
        cdef size_t copied = rest.iov_len if view is None else 0
        cdef Py_ssize_t lengths_size = LENGTH_SIZE * self.count
        cdef bytes packet = PyBytes_FromStringAndSize(NULL, HEAD_SIZE + lengths_size + self.used + copied)
        cdef unsigned char *at = <unsigned char *>PyBytes_AS_STRING(packet)
        cdef PacketHead *head = <PacketHead *>at
        head.version = 0
        head.type = 0
        head.fragmented = <unsigned char>fragmented
        head.continuation = <unsigned char>continuation
        head.msg_count = <uint16_t>self.count
        memcpy(at + HEAD_SIZE, self.lengths, lengths_size)
        memcpy(at + HEAD_SIZE + lengths_size, self.data, self.used)
        if copied:
            memcpy(at + HEAD_SIZE + lengths_size + self.used, rest.iov_base, copied)
        self.count = 0
        self.used = 0
        if self.core is None:
            self.enqueue(packet, self.guarantee)
        elif view is None:
            self.core.send_queue.append((packet, self.guarantee))
        else:
            self.core.send_queue.append((packet, self.guarantee, view))
        return 0


cdef object view_of(iovec part, bytes source):
    """Return a view of `part`, or None if it does not lie within `source`."""
    cdef uintptr_t start
    if source is None:
        return None
    start = <uintptr_t>part.iov_base - <uintptr_t>PyBytes_AS_STRING(source)  # wraps around for a lower address
    if start >= <uintptr_t>PyBytes_GET_SIZE(source):
        return None
    return memoryview(source)[start : start + part.iov_len]
