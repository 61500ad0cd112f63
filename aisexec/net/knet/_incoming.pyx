# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Turns received datagrams into frames (see _incoming.pyi)."""

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_CheckExact
from cpython.bytes cimport (
    _PyBytes_Resize, PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_FromStringAndSize, PyBytes_GET_SIZE,
)
from cpython.object cimport PyObject
from cpython.ref cimport Py_DECREF, Py_INCREF
from libc.stdint cimport uint32_t
from libc.string cimport memcpy, memset

from aisexec.net._datagrams cimport Source, Batch, read_batch
from aisexec.net._libcrypto cimport TEXTS_MAX, Text
from aisexec.net.knet._seal cimport DATAGRAM_MAX, Seal
from aisexec.totem._wire cimport ORF_TOKEN

from aisexec.net.limits import RECEIVE_BYTES_MAX, RECEIVE_FRAMES_MAX
from aisexec.net.knet.limits import FRAME_BYTES_MAX, JOINS_MAX, LINKS_MAX, PIECES_MAX, WINDOW as NAMED_WINDOW
from aisexec.net.knet.wire import DATA as DATA_LAYOUT
from aisexec.net.knet.wire import HEADER, SEQ_MAX, VERSION as NAMED_VERSION, PacketType
from aisexec.totem.wire import HEADER as TOTEM_HEADER

cdef enum:
    # Offsets in a data packet; the assertions below check them.
    VERSION = 1
    DATA = 0
    TYPE = 1
    NODEID = 2
    SEQ = 6
    COMPRESSION = 8
    CYCLE = 9
    COUNT = 11
    PIECE = 12
    CHANNEL = 13
    HEAD_SIZE = 14
    # Offsets in a Totem frame.
    TOTEM_TYPE = 3
    TARGET = 9

assert [DATA_LAYOUT.offset_of(name) for name in ("seq", "compression", "cycle", "pieces", "piece", "channel")] == [
    SEQ, COMPRESSION, CYCLE, COUNT, PIECE, CHANNEL]
assert (HEADER.offset_of("type"), HEADER.offset_of("nodeid"), DATA_LAYOUT.size) == (TYPE, NODEID, HEAD_SIZE)
assert (NAMED_VERSION, PacketType.DATA) == (VERSION, DATA)
assert (TOTEM_HEADER.offset_of("type"), TOTEM_HEADER.offset_of("target_nodeid")) == (TOTEM_TYPE, TARGET)
assert (NAMED_WINDOW, LINKS_MAX, PIECES_MAX) == (WINDOW, LINKS, PIECES)

cdef long long _bytes_max = RECEIVE_BYTES_MAX
cdef Py_ssize_t _calls_max = RECEIVE_FRAMES_MAX
cdef int _seq_max = SEQ_MAX
cdef int _frame_max = FRAME_BYTES_MAX
cdef Py_ssize_t _joins_max = JOINS_MAX


cdef class Pieces:
    """The fragments of one frame that have arrived so far. All but the last have the same size."""

    def __cinit__(self, int cycle, int count):
        self.cycle = cycle
        self.count = self.missing = count
        memset(self.there, 0, PIECES + 1)

    cdef bytes put(self, int piece, const unsigned char *data, int size):
        """Add a fragment, and return the frame if it is now complete."""
        if self.there[piece]:
            return None
        if self.frame is None and piece < self.count:
            if size * (self.count - 1) > _frame_max or (self.last is not None and self.last_size > size):
                return None
            self.frame = PyBytes_FromStringAndSize(NULL, size * self.count)
            self.size = size
        if piece == self.count:
            if self.frame is not None and size > self.size:
                return None
            self.last_size = size
        elif size != self.size:
            return None
        if self.frame is None:
            self.last = PyBytes_FromStringAndSize(<const char *>data, size)
        else:
            memcpy(PyBytes_AS_STRING(self.frame) + (piece - 1) * self.size, data, size)
        self.there[piece] = True
        self.missing -= 1
        return None if self.missing else self.whole()

    cdef bytes whole(self):
        cdef Py_ssize_t before = self.size * (self.count - 1)
        cdef PyObject *frame = <PyObject *>self.frame
        if self.last is not None:
            memcpy(PyBytes_AS_STRING(self.frame) + before, PyBytes_AS_STRING(self.last), self.last_size)
        # _PyBytes_Resize requires the only reference.
        Py_INCREF(self.frame)
        self.frame = None
        _PyBytes_Resize(&frame, before + self.last_size)
        whole = <bytes>frame
        Py_DECREF(whole)
        return whole


cdef class Incoming:
    def __cinit__(self, int nodeid):
        self.nodeid = nodeid
        self.addresses = [None] * LINKS
        self.joining = {}
        self.newest = self.followed = -1
        memset(self.packets, 0, sizeof(self.packets))
        memset(self.sizes, 0, sizeof(self.sizes))

    def listen(self, int link, address):
        if not 0 <= link < LINKS:
            raise IndexError(f"link {link}")
        self.addresses[link] = address

    def counted(self, int link):
        if not 0 <= link < LINKS:
            raise IndexError(f"link {link}")
        return self.packets[link], self.sizes[link]

    def reset(self):
        self.newest = -1
        self.latest = None
        self.joining.clear()

    def begin(self):
        self.begins = True

    def follow(self, int seq):
        if seq == self.followed:
            return
        if not self.heard:
            self.start_at(seq)
        self.followed = seq
        self.heard = False

    def take(self, int seq, int pieces, int piece, bytes payload not None, unsigned char cycle=0):
        if not 0 < seq <= _seq_max or not 0 < pieces <= PIECES or not (0 < piece <= pieces or pieces == 1):
            raise ValueError(f"piece {piece} of {pieces} of frame {seq}")
        return self.take_piece(
            seq, cycle, pieces, piece, <const unsigned char *>PyBytes_AS_STRING(payload), <int>len(payload))

    cdef bytes take_piece(self, int seq, int cycle, int pieces, int piece, const unsigned char *data, int size):
        cdef long long place = self.place_of(seq)
        cdef Pieces found
        cdef bytes frame
        self.heard = True
        if self.closed[place % WINDOW]:
            return None
        if pieces == 1:
            self.closed[place % WINDOW] = True
            return PyBytes_FromStringAndSize(<const char *>data, size)
        found = self.pieces_of(place, cycle, pieces)
        frame = found.put(piece, data, size)
        if frame is not None:
            del self.joining[place]
            self.latest = None
            self.closed[place % WINDOW] = True
        return frame

    cdef Pieces pieces_of(self, long long place, int cycle, int pieces):
        """Return a frame's fragments and move them to the end of `joining`, which is in LRU order."""
        cdef Pieces found = self.latest
        if found is not None and self.latest_place == place and found.cycle == cycle and found.count == pieces:
            return found
        found = self.joining.pop(place, None)
        # A mismatch means that a link lags by a whole cycle, or that the node has restarted unnoticed.
        if found is None or found.cycle != cycle or found.count != pieces:
            if len(self.joining) >= _joins_max:
                stalest = next(iter(self.joining))
                del self.joining[stalest]
                self.closed[<long long>stalest % WINDOW] = True
            found = Pieces(cycle, pieces)
        self.joining[place] = self.latest = found
        self.latest_place = place
        return found

    cdef long long place_of(self, int seq):
        """Return `seq` extended to a counter that does not wrap, and advance the window."""
        cdef long long ahead, place, passed
        if self.newest < 0:
            return self.start_at(seq)
        ahead = (seq - 1 - self.newest) % _seq_max
        if ahead < 0:
            ahead += _seq_max
        if ahead > _seq_max // 2:
            ahead -= _seq_max
        if not -WINDOW < ahead < WINDOW or (self.begins and not 0 < ahead <= _joins_max):
            return self.start_at(seq)
        self.begins = False
        place = self.newest + ahead
        if ahead > 0:
            for passed in range(self.newest + 1, place + 1):
                self.closed[passed % WINDOW] = False
            self.newest = place
            if self.joining:
                self.drop_before(place - WINDOW + 1)
        return place

    cdef long long start_at(self, int seq):
        # Start one cycle ahead, so that the positions of earlier frames are not negative.
        self.newest = _seq_max + seq - 1
        self.begins = False
        self.followed = -1
        memset(self.closed, 0, WINDOW)
        self.latest = None
        self.joining.clear()
        return self.newest

    cdef int drop_before(self, long long oldest) except -1:
        self.latest = None
        for place in [place for place in self.joining if place < oldest]:
            del self.joining[place]
        return 0


cdef class Receiver:
    def __cinit__(self, int nodeid, dict nodes not None, decompress, stopwatch):
        self.nodeid = nodeid
        self.nodes = nodes
        self.decompress = decompress
        self.stopwatch = stopwatch

    def receive(self, Source source not None, bytearray buffer not None, int link, tuple seals, list others, *,
                bint until_token, bint wait=False):
        cdef Batch batch
        cdef list frames = []
        cdef list some
        cdef long long until = self.size + _bytes_max
        cdef Py_ssize_t calls
        self.errnum = 0
        for calls in range(_calls_max):
            sender = read_batch(source.fd, buffer, source.names, source.check_sender, wait and not calls, &batch)
            if sender is None:
                self.errnum = batch.errnum
                break
            some = self.read(buffer, batch.size, max(1, batch.step), sender, link, seals, others)
            frames += some
            # Usually nothing follows a token, and checking would cost a system call.
            if until_token and some and is_token(<bytes>(<tuple>some[len(some) - 1])[0]):
                break
            if self.size >= until:
                break
        return frames

    cpdef list read(self, data, Py_ssize_t total, Py_ssize_t size, sender, int link, tuple seals, list others):
        cdef list frames = []
        cdef Text datagrams[TEXTS_MAX]
        cdef unsigned char *start = content(data, total)
        cdef Py_ssize_t at = 0
        cdef Py_ssize_t count = 0
        if not 0 <= link < LINKS or size < 1:
            raise ValueError(f"datagrams of {size} bytes on link {link}")
        began = self.stopwatch()
        while at < total or (at == total == 0):  # an empty buffer counts as one datagram
            datagrams[count] = Text(start + at, min(size, total - at))
            count += 1
            at += size
            if count == TEXTS_MAX or at >= total:
                self.read_some(datagrams, count, sender, link, seals, others, frames)
                self.count += count
                count = 0
        self.size += total
        self.elapsed += self.stopwatch() - began
        return frames

    cdef int read_some(self, const Text *datagrams, Py_ssize_t count, sender, int link, tuple seals, list others,
                       list frames) except -1:
        cdef unsigned char room[DATAGRAM_MAX]
        cdef bint authentic[TEXTS_MAX]
        cdef const unsigned char *packet
        cdef Incoming node = None
        cdef Py_ssize_t each, size
        cdef int place
        (<Seal>seals[0]).verify(datagrams, count, authentic)
        for each in range(count):
            place = 0
            size = datagrams[each].size
            packet = (<Seal>seals[0]).packet(datagrams[each].data, &size, room) if authentic[each] else NULL
            if packet is NULL:
                place = find_seal(seals, &datagrams[each], room, &packet, &size)
            if place < 0:
                others.append((copy(datagrams[each].data, datagrams[each].size), sender, place))
                continue
            if node is None or not is_of(packet, size, node.nodeid):
                node = self.node_of(packet, size, link, sender)
            if node is None or place > 0:
                others.append((copy(packet, size), sender, place))
                continue
            if len(seals) > 1:
                others.append((b"", sender, place))
            node.packets[link] += 1
            node.sizes[link] += size
            self.take(node, packet, <int>size, sender, frames)
        return 0

    cdef Incoming node_of(self, const unsigned char *packet, Py_ssize_t size, int link, sender):
        """Return the sending node's state if this is a data packet from an accepted address, otherwise None.
        """
        cdef Incoming node
        cdef int nodeid = packet[NODEID] << 8 | packet[NODEID + 1] if size > HEAD_SIZE else 0
        if not is_of(packet, size, nodeid):
            return None
        node = self.nodes.get(nodeid)
        address = None if node is None else node.addresses[link]
        return node if address is not None and (address == sender or not address) else None

    cdef int take(self, Incoming node, const unsigned char *packet, int size, sender, list frames) except -1:
        cdef int seq = packet[SEQ] << 8 | packet[SEQ + 1]
        cdef int pieces = packet[COUNT]
        cdef int piece = packet[PIECE]
        cdef bytes frame
        cdef uint32_t target
        if not seq or not pieces or packet[CHANNEL] or not (0 < piece <= pieces or (pieces == 1 and piece == 0)):
            return 0
        frame = node.take_piece(seq, packet[CYCLE], pieces, piece, packet + HEAD_SIZE, size - HEAD_SIZE)
        if frame is not None and packet[COMPRESSION]:
            frame = self.decompress(packet[COMPRESSION], frame)
        if frame is None or PyBytes_GET_SIZE(frame) < TARGET + <int>sizeof(uint32_t):
            return 0
        memcpy(&target, PyBytes_AS_STRING(frame) + TARGET, sizeof(uint32_t))
        if target == 0 or target == <uint32_t>self.nodeid:
            frames.append((frame, sender))
        return 0


cdef inline bint is_token(bytes frame) noexcept:
    return PyBytes_AS_STRING(frame)[TOTEM_TYPE] == ORF_TOKEN


cdef inline bint is_of(const unsigned char *packet, Py_ssize_t size, int nodeid) noexcept:
    """Return whether this is a data packet with the given nodeid in its header."""
    return (size > HEAD_SIZE and packet[0] == VERSION and packet[TYPE] == DATA
            and (packet[NODEID] << 8 | packet[NODEID + 1]) == nodeid)


cdef int find_seal(tuple seals, const Text *datagram, unsigned char *room, const unsigned char **packet,
                   Py_ssize_t *size) except -2:
    """Try all seals but the first. Return the index of the one that opens the datagram, or -1."""
    cdef bint authentic
    cdef int place
    for place in range(1, <int>len(seals)):
        (<Seal>seals[place]).verify(datagram, 1, &authentic)
        if authentic:
            size[0] = datagram.size
            packet[0] = (<Seal>seals[place]).packet(datagram.data, size, room)
            if packet[0] is not NULL:
                return place
    return -1


cdef inline bytes copy(const unsigned char *data, Py_ssize_t size):
    return PyBytes_FromStringAndSize(<const char *>data, size)


cdef unsigned char *content(data, Py_ssize_t size) except NULL:
    if size > <Py_ssize_t>len(data):
        raise ValueError(f"{size} bytes of {len(data)}")
    if PyBytes_CheckExact(data):
        return <unsigned char *>PyBytes_AS_STRING(data)
    if PyByteArray_CheckExact(data):
        return <unsigned char *>PyByteArray_AS_STRING(data)
    raise TypeError("datagrams must be bytes or bytearray")
