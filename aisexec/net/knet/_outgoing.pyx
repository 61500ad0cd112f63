# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Turns frames into datagrams (see _outgoing.pyi)."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport uint32_t
from libc.string cimport memcpy

from aisexec.net._libcrypto cimport TEXTS_MAX, Text
from aisexec.net.knet._seal cimport DATAGRAM_MAX, Seal

from aisexec.net._datagrams import CALL_BYTES_MAX, SEGMENTS_MAX
from aisexec.net.knet.limits import PIECES_SENT_MAX
from aisexec.net.knet.wire import DATA, SEQ_MAX, DataHeader, PacketType, VERSION
from aisexec.net.knet.wire import Header as PacketHeader
from aisexec.totem.wire import HEADER

cdef enum:
    # Offsets in a data packet; the assertions below check them.
    NODEID = 2
    SEQ = 6
    COMPRESSION = 8
    CYCLE = 9
    TO_ALL = 10
    PIECES = 11
    PIECE = 12
    HEAD_SIZE = 14
    # Offsets in a Totem frame.
    TARGET = 9

assert [DATA.offset_of(name) for name in ("seq", "compression", "cycle", "to_all", "pieces", "piece")] == [
    SEQ, COMPRESSION, CYCLE, TO_ALL, PIECES, PIECE]
assert DATA.size == HEAD_SIZE
assert HEADER.offset_of("target_nodeid") == TARGET

cdef Py_ssize_t _segments_max = SEGMENTS_MAX
cdef Py_ssize_t _call_max = CALL_BYTES_MAX
cdef int _pieces_max = PIECES_SENT_MAX
cdef int _seq_max = SEQ_MAX


cdef class Outgoing:
    def __cinit__(self, int nodeid, unsigned char cycle=0):
        head = DATA.pack(DataHeader(PacketHeader(VERSION, PacketType.DATA, nodeid, VERSION), 0, 0, 0, 0, 0, 0, 0))
        memcpy(self.head, PyBytes_AS_STRING(head), HEAD_SIZE)
        self.head[CYCLE] = cycle

    cpdef list batches(self, list frames, uint32_t target, int payload, Seal seal, int compression=0):
        cdef list out = []
        cdef bytes frame
        if not 0 < payload <= DATAGRAM_MAX - HEAD_SIZE:
            raise ValueError(f"invalid payload size of {payload} bytes per datagram")
        self.target = target
        self.head[COMPRESSION] = compression
        self.head[TO_ALL] = target == 0
        self.ready = 0
        for frame in frames:
            if PyBytes_GET_SIZE(frame) > <Py_ssize_t>payload * _pieces_max:
                raise ValueError(f"frame of {len(frame)} bytes needs too many datagrams of {payload} bytes")
            if self.seq == _seq_max:
                self.head[CYCLE] = (self.head[CYCLE] + 1) & 0xFF
            self.seq = self.seq % _seq_max + 1
            self.head[SEQ] = self.seq >> 8
            self.head[SEQ + 1] = self.seq & 0xFF
            self.cut(frame, payload, seal, out)
        seal.close(self.packets, self.ready)
        return out

    cdef int cut(self, bytes frame, Py_ssize_t payload, Seal seal, list out) except -1:
        """Fragment a frame into one GSO batch, or into several if it exceeds what one system call takes."""
        cdef Py_ssize_t left = PyBytes_GET_SIZE(frame)
        cdef const char *data = PyBytes_AS_STRING(frame)
        cdef Py_ssize_t whole = seal.sealed_size(HEAD_SIZE + payload)
        cdef Py_ssize_t most = max(1, min(_segments_max, _call_max // whole))
        cdef Py_ssize_t pieces = max(1, (left + payload - 1) // payload)
        cdef Py_ssize_t piece = 0
        cdef Py_ssize_t before, last, each
        cdef bytes batch
        self.head[PIECES] = <unsigned char>pieces
        while piece < pieces:
            before = min(most, pieces - piece) - 1
            last = min(payload, left - before * payload)
            batch = PyBytes_FromStringAndSize(NULL, before * whole + seal.sealed_size(HEAD_SIZE + last))
            for each in range(before + 1):
                piece += 1
                self.head[PIECE] = <unsigned char>piece if pieces > 1 else 0
                self.put(PyBytes_AS_STRING(batch) + each * whole, data, payload if each < before else last, seal)
                data += payload
            left -= before * payload + last
            self.count += before + 1
            self.size += PyBytes_GET_SIZE(batch)
            out.append((batch, whole if before else PyBytes_GET_SIZE(batch)))
        return 0

    cdef int put(self, char *datagram, const char *data, Py_ssize_t size, Seal seal) except -1:
        """Write a packet into its datagram. Packets are sealed in groups of TEXTS_MAX."""
        cdef char *packet = datagram + seal.front
        memcpy(packet, self.head, HEAD_SIZE)
        memcpy(packet + HEAD_SIZE, data, size)
        if self.head[PIECE] <= 1 and not self.head[COMPRESSION] and size >= TARGET + <int>sizeof(uint32_t):
            memcpy(packet + HEAD_SIZE + TARGET, &self.target, sizeof(uint32_t))
        if self.ready == TEXTS_MAX:
            seal.close(self.packets, self.ready)
            self.ready = 0
        self.packets[self.ready] = Text(<unsigned char *>datagram, HEAD_SIZE + size)
        self.ready += 1
        return 0
