from aisexec.net._libcrypto cimport Text

cdef enum:
    # Duplicates are detected among this many of a node's most recent frames.
    WINDOW = 4096
    LINKS = 8
    PIECES = 255


cdef class Pieces:
    # Allocated as if the last fragment were as long as the others.
    cdef bytes frame
    # The last fragment, if it arrived before all others.
    cdef bytes last
    cdef int count
    cdef int cycle
    cdef int missing
    cdef int size
    cdef int last_size
    cdef unsigned char there[PIECES + 1]

    cdef bytes put(self, int piece, const unsigned char *data, int size)
    cdef bytes whole(self)


cdef class Incoming:
    cdef readonly int nodeid
    # The accepted sender address on each link, or None if the link accepts no frames.
    cdef readonly list addresses
    cdef readonly bint heard
    # The last argument of follow(); the same ping arrives on every link.
    cdef int followed
    # See begin().
    cdef bint begins
    cdef readonly dict joining
    # A cache of the last entry of `joining`, or None, and its key.
    cdef Pieces latest
    cdef long long latest_place
    cdef long long newest
    cdef unsigned char closed[WINDOW]
    cdef unsigned long long packets[LINKS]
    cdef unsigned long long sizes[LINKS]

    cdef Pieces pieces_of(self, long long place, int cycle, int pieces)
    cdef long long place_of(self, int seq)
    cdef long long start_at(self, int seq)
    cdef int drop_before(self, long long oldest) except -1
    cdef bytes take_piece(self, int seq, int cycle, int pieces, int piece, const unsigned char *data, int size)


cdef class Receiver:
    cdef readonly long long count
    cdef readonly long long size
    cdef readonly long long elapsed
    cdef readonly int errnum
    cdef int nodeid
    cdef dict nodes
    cdef object decompress
    cdef object stopwatch

    cpdef list read(self, data, Py_ssize_t total, Py_ssize_t size, sender, int link, tuple seals, list others)
    cdef int read_some(self, const Text *datagrams, Py_ssize_t count, sender, int link, tuple seals, list others,
                       list frames) except -1
    cdef Incoming node_of(self, const unsigned char *packet, Py_ssize_t size, int link, sender)
    cdef int take(self, Incoming node, const unsigned char *packet, int size, sender, list frames) except -1
