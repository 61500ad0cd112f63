# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Sends and receives many frames in one system call (see _datagrams.pyi)."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.list cimport PyList_GET_ITEM
from libc.errno cimport EAGAIN, EINTR, errno
from libc.stdint cimport int32_t, uint16_t, uint32_t
from libc.string cimport memcmp, memcpy

from aisexec.net._sealed_frame cimport is_for_me_alone
from aisexec.net._sealing cimport BatchSealer
from aisexec.net._transport cimport FrameCounts, FrameTransport
from aisexec.totem._wire cimport JOIN, ORF_TOKEN, VERSION, OrfTokenHead

from aisexec.net.limits import RECEIVE_BYTES_MAX, RECEIVE_FRAMES_MAX, RECEIVE_SIZE_MAX

cdef extern from "<sys/socket.h>" nogil:
    struct iovec:
        void *iov_base
        size_t iov_len
    struct sockaddr_storage:
        pass
    struct msghdr:
        void *msg_name
        unsigned int msg_namelen
        iovec *msg_iov
        size_t msg_iovlen
        void *msg_control
        size_t msg_controllen
        int msg_flags
    struct cmsghdr:
        size_t cmsg_len
        int cmsg_level
        int cmsg_type
    ssize_t recvmsg(int fd, msghdr *message, int flags)
    ssize_t sendmsg(int fd, const msghdr *message, int flags)
    cmsghdr *CMSG_FIRSTHDR(msghdr *message)
    cmsghdr *CMSG_NXTHDR(msghdr *message, cmsghdr *control)
    unsigned char *CMSG_DATA(cmsghdr *control)
    size_t CMSG_LEN(size_t length)
    size_t CMSG_SPACE(size_t length)
    int MSG_DONTWAIT
    int MSG_NOSIGNAL

cdef enum:
    C_SOL_UDP = 17
    C_UDP_SEGMENT = 103
    C_UDP_GRO = 104
    # The limit of kernels before 6.9; newer ones take 128.
    C_SEGMENTS_MAX = 64
    C_CALL_BYTES_MAX = 65507
    CONTROL_WORDS = 8
    CONTROL_SIZE = CONTROL_WORDS * sizeof(size_t)

cdef Py_ssize_t _frames_max = RECEIVE_FRAMES_MAX
cdef Py_ssize_t _bytes_max = RECEIVE_BYTES_MAX
cdef bytes _last_sender = b""

SOL_UDP = C_SOL_UDP
UDP_SEGMENT = C_UDP_SEGMENT
UDP_GRO = C_UDP_GRO
SEGMENTS_MAX = C_SEGMENTS_MAX
CALL_BYTES_MAX = C_CALL_BYTES_MAX


def receive(int fd, bytearray buffer not None, dict names not None, check_sender, *,
            Py_ssize_t frames_max, Py_ssize_t bytes_max):
    cdef Received received
    frames = receive_frames(fd, buffer, names, check_sender, frames_max, bytes_max, False, None, 0, False, &received)
    return frames, received.bytes, received.errnum


cdef list receive_frames(int fd, bytearray buffer, dict names, check_sender, Py_ssize_t frames_max,
                         Py_ssize_t bytes_max, bint until_token, BatchSealer sealing, uint32_t sealed_for,
                         bint wait, Received *received):
    """Read frames from a socket and, if `sealing` is given, authenticate and decrypt them.

    `until_token` stops at a token: usually nothing follows it, and checking would cost a system call. A
    non-zero `sealed_for` stops at a sealed frame addressed to that node, for the same reason. `wait` blocks
    for the first frame, up to the socket's timeout.
    """
    cdef unsigned char *data = buffer
    cdef list frames = []
    cdef Batch batch
    cdef Py_ssize_t size, step, at
    cdef Py_ssize_t calls
    cdef object name
    received.frames = received.bytes = 0
    received.errnum = 0
    for calls in range(frames_max):
        name = read_batch(fd, buffer, names, check_sender, wait, &batch)
        wait = False
        size, step = batch.size, batch.step
        if size < 0:
            received.errnum = batch.errnum
            break
        if name is None:
            continue
        if sealing is not None:
            sealing.open_batch(data, size, step, name, frames)
        elif step >= size:
            frames.append((PyBytes_FromStringAndSize(<char *>data, size), name))
        else:
            for at in range(0, size, step):
                frames.append((PyBytes_FromStringAndSize(<char *>data + at, min(step, size - at)), name))
        received.frames += 1 if step >= size else (size + step - 1) // step
        received.bytes += size
        if received.bytes >= bytes_max or received.frames >= frames_max:
            break
        if size > 0:
            at = (size - 1) // step * step
            if until_token and is_token(data + at, size - at):
                break
            if sealed_for and is_for_me_alone(data + at, size - at, sealed_for):
                break
    return frames


cdef object read_batch(int fd, bytearray buffer, dict names, check_sender, bint wait, Batch *batch):
    cdef size_t control[CONTROL_WORDS]
    cdef sockaddr_storage address
    cdef iovec part
    cdef msghdr message
    part.iov_base = <unsigned char *>buffer
    part.iov_len = len(buffer)
    message.msg_name = &address
    message.msg_namelen = sizeof(address)
    message.msg_iov = &part
    message.msg_iovlen = 1
    message.msg_control = control
    message.msg_controllen = CONTROL_SIZE
    batch.errnum = 0
    if wait:
        with nogil:
            batch.size = recvmsg(fd, &message, 0)
    else:
        batch.size = recvmsg(fd, &message, MSG_DONTWAIT)
    if batch.size < 0:
        batch.step = 0
        if errno != EAGAIN and errno != EINTR:
            batch.errnum = errno
        return None
    batch.step = segment_size(&message, batch.size)
    raw = sender_of(<char *>&address, message.msg_namelen)
    name = names.get(raw) if batch.step < <Py_ssize_t>part.iov_len else None
    return check_sender(raw, batch.step) if name is None else name


cdef bytes sender_of(const char *address, Py_ssize_t size):
    """Return the address as bytes, reusing the previous object if it is equal, because its hash is cached."""
    global _last_sender
    if size != PyBytes_GET_SIZE(_last_sender) or memcmp(address, PyBytes_AS_STRING(_last_sender), size):
        _last_sender = PyBytes_FromStringAndSize(address, size)
    return _last_sender


cdef inline bint is_token(const unsigned char *frame, Py_ssize_t size) noexcept:
    cdef const OrfTokenHead *token = <const OrfTokenHead *>frame
    return size >= <Py_ssize_t>sizeof(OrfTokenHead) and token.version == VERSION and token.type == ORF_TOKEN


cdef Py_ssize_t segment_size(msghdr *message, Py_ssize_t size) noexcept:
    """Return the size of each datagram in a GRO buffer of `size` bytes. The last one may be shorter."""
    cdef cmsghdr *control = CMSG_FIRSTHDR(message)
    cdef int32_t step
    while control is not NULL:
        if (control.cmsg_level == C_SOL_UDP and control.cmsg_type == C_UDP_GRO
                and control.cmsg_len >= CMSG_LEN(sizeof(int32_t))):
            memcpy(&step, CMSG_DATA(control), sizeof(step))
            return step if 0 < step < size else size
        control = CMSG_NXTHDR(message, control)
    return size


def send(int fd, list frames not None, Py_ssize_t start, bytes address not None, bint in_runs):
    cdef Sent sent
    send_run(fd, frames, start, address, in_runs, &sent)
    return sent.frames, sent.bytes, sent.errnum, sent.failed


cdef int send_run(int fd, list frames, Py_ssize_t start, bytes address, bint in_runs, Sent *sent) except -1:
    """Send frames[start:]. Set `sent.frames` to the first unsent index, `sent.failed` to a failed call's
    frame count.
    """
    cdef Py_ssize_t count = len(frames)
    cdef Py_ssize_t done = max(start, 0)
    cdef Py_ssize_t length = 0
    cdef Py_ssize_t size
    cdef iovec parts[C_SEGMENTS_MAX]
    sent.bytes = 0
    sent.errnum = 0
    sent.failed = 0
    while done < count:
        length = gather(frames, done, parts, C_SEGMENTS_MAX if in_runs else 1)
        size = send_parts(fd, address, parts, length, parts[0].iov_len if length > 1 else 0)
        if size < 0:
            sent.errnum = errno
            sent.failed = length
            break
        sent.bytes += size
        done += length
    sent.frames = done
    return 0


cdef Py_ssize_t send_parts(int fd, bytes address, iovec *parts, Py_ssize_t count, Py_ssize_t step) noexcept:
    """Make one sendmsg call. `step` is the GSO segment size, or 0 to send all parts as one datagram."""
    cdef uint16_t segment_size = <uint16_t>step
    cdef size_t control[CONTROL_WORDS]
    cdef Py_ssize_t size = -1
    cdef msghdr message
    cdef cmsghdr *segment
    message.msg_name = PyBytes_AS_STRING(address)
    message.msg_namelen = <unsigned int>PyBytes_GET_SIZE(address)
    message.msg_iov = parts
    message.msg_iovlen = count
    message.msg_flags = 0
    message.msg_control = NULL
    message.msg_controllen = 0
    if step:
        message.msg_control = control
        message.msg_controllen = CMSG_SPACE(sizeof(segment_size))
        segment = CMSG_FIRSTHDR(&message)
        segment.cmsg_level = C_SOL_UDP
        segment.cmsg_type = C_UDP_SEGMENT
        segment.cmsg_len = CMSG_LEN(sizeof(segment_size))
        memcpy(CMSG_DATA(segment), &segment_size, sizeof(segment_size))
    while True:
        size = sendmsg(fd, &message, MSG_DONTWAIT | MSG_NOSIGNAL)
        if size >= 0 or errno != EINTR:
            return size


def send_batches(int fd, list batches not None, bytes address not None):
    cdef iovec parts[C_SEGMENTS_MAX]
    cdef Py_ssize_t count = len(batches)
    cdef Py_ssize_t done = 0
    cdef Py_ssize_t datagrams = 0
    cdef Py_ssize_t sent = 0
    cdef Py_ssize_t step = 0
    cdef Py_ssize_t length, size
    while done < count:
        length = combine_batches(batches, done, parts, &step)
        size = send_parts(fd, address, parts, length, step)
        if size < 0:
            return done, datagrams, sent, errno
        datagrams += (size + step - 1) // step if step else 1
        sent += size
        done += length
    return done, datagrams, sent, 0


cdef Py_ssize_t combine_batches(list batches, Py_ssize_t start, iovec *parts, Py_ssize_t *step) except -1:
    """Return how many batches fit in one GSO call, and set `step` to the segment size (0 for a single
    datagram).
    """
    cdef Py_ssize_t length = 0
    cdef Py_ssize_t total = 0
    cdef Py_ssize_t size, each
    cdef bytes data
    while length < C_SEGMENTS_MAX and start + length < len(batches):
        data, each = <tuple>PyList_GET_ITEM(batches, start + length)
        size = PyBytes_GET_SIZE(data)
        if length == 0:
            step[0] = max(1, each)
        elif (size == 0 or each > step[0] or (each < step[0] and size > each) or total % step[0]
                or total + size > min(<Py_ssize_t>C_CALL_BYTES_MAX, C_SEGMENTS_MAX * step[0])):
            break
        parts[length].iov_base = PyBytes_AS_STRING(data)
        parts[length].iov_len = size
        total += size
        length += 1
    if total <= step[0]:
        step[0] = 0
    return length


def runs(list frames not None):
    cdef iovec parts[C_SEGMENTS_MAX]
    cdef Py_ssize_t start = 0
    cdef Py_ssize_t length
    cdef list lengths = []
    while start < len(frames):
        length = gather(frames, start, parts, C_SEGMENTS_MAX)
        lengths.append(length)
        start += length
    return lengths


cdef Py_ssize_t gather(list frames, Py_ssize_t start, iovec *parts, Py_ssize_t most) except -1:
    """Fill `parts` with frames of equal size, of which the last may be shorter. Return their number."""
    cdef Py_ssize_t length = 0
    cdef Py_ssize_t size
    cdef Py_ssize_t first = 0
    cdef object frame
    most = min(<Py_ssize_t>len(frames) - start, most)
    while length < most:
        frame = <object>PyList_GET_ITEM(frames, start + length)
        if not PyBytes_CheckExact(frame):
            raise TypeError("frames must be bytes")
        size = PyBytes_GET_SIZE(frame)
        if length == 0:
            first = size
            most = min(most, max(1, C_CALL_BYTES_MAX // max(1, first)))
        elif size > first or size == 0:
            break  # GSO would lose an empty datagram
        parts[length].iov_base = PyBytes_AS_STRING(frame)
        parts[length].iov_len = size
        length += 1
        if size < first:
            break
    return length


cdef class Source:
    def __init__(self, int fd, check_sender):
        self.fd = fd
        self.check_sender = check_sender
        self.names = {}


cdef class Datagrams(FrameTransport):
    def __cinit__(self, *arguments, **options):
        # One byte more than the limit, so that an oversized datagram can be detected.
        self.buffer = bytearray(RECEIVE_SIZE_MAX + 1)
        self.sender = -1
        self.addresses = {}
        self.orders = {}
        self.accepts_gso = True

    cpdef list receive(self, bint until_token=False, bint wait=False):
        cdef list frames
        if self.tokens is None:
            return []
        frames = self.read(self.tokens, until_token, wait)
        if wait and not frames:
            return frames
        if self.own_frames:
            frames += self.take_own()
        if self.messages is None:
            return frames
        # Read messages after the token, so that all that were sent before it have arrived.
        return in_order(self.read(self.messages, False, False), frames)

    cdef list read(self, Source source, bint until_token, bint wait):
        cdef Received received
        cdef FrameCounts stats = self.stats
        cdef BatchSealer sealing = self.sealing
        cdef list frames = receive_frames(
            source.fd, self.buffer, source.names, source.check_sender, _frames_max, _bytes_max,
            until_token and sealing is None, sealing, self.nodeid if until_token and sealing is not None else 0,
            wait, &received,
        )
        if received.errnum:
            self.receive_failed(received.errnum)
        if received.frames:
            stats.received_frames += received.frames
            stats.received_bytes += received.bytes
            if self.test_loss is not None:
                frames = self.apply_test_loss(frames)
        return frames

    cpdef object broadcast(self, list frames):
        self.send_to_all(frames if self.sealing is None else self.sealing.seal(frames, 0))

    cdef int send_to_all(self, list datagrams) except -1:
        if self.broadcast_address is not None:
            return self.send_to(self.broadcast_address, datagrams)
        for address in self.addresses.values():
            self.send_to(<bytes>address, datagrams)
        return 0

    cpdef object unicast(self, nodeid, list frames):
        cdef object address = self.addresses.get(nodeid)
        if address is None:
            self.unicast_elsewhere(nodeid, frames)
        else:
            self.send_to(<bytes>address, frames if self.sealing is None else self.sealing.seal(frames, nodeid))

    cpdef object broadcast_and_pass(self, list frames, nodeid, bytes token):
        """Multicast `frames` and forward the token, which shares one GSO call with the messages to its node.

        That node is served first and the others in ring order. Each then has the messages before the token
        arrives, and the token does not wait until all nodes have been served.
        """
        cdef object address = self.addresses.get(nodeid)
        cdef list datagrams = frames
        cdef list last = [token]
        if address is None or not frames:
            if frames:
                self.broadcast(frames)
            self.unicast(nodeid, last)
            return
        if self.sealing is not None:
            datagrams = self.sealing.seal(frames, 0)
            last = self.sealing.seal(last, nodeid)
        if self.broadcast_address is not None:
            self.send_to(self.broadcast_address, datagrams)
            self.send_to(<bytes>address, last)
            return
        self.send_to(<bytes>address, datagrams + last)
        for other in self.ring_order_after(nodeid):
            self.send_to(<bytes>other, datagrams)

    cdef list ring_order_after(self, nodeid):
        """Return the addresses of the other nodes in the order in which the token reaches them after
        `nodeid`.
        """
        cdef list order = self.orders.get(nodeid)
        cdef list others
        if order is None:
            others = sorted(self.addresses)
            others = others[others.index(nodeid) + 1:] + others[:others.index(nodeid)]
            self.orders[nodeid] = order = [self.addresses[other] for other in others]
        return order

    cdef int send_to(self, bytes address, list datagrams) except -1:
        cdef Sent sent
        cdef FrameCounts stats
        if self.sender < 0:
            return 0  # closed: the ring's leave message may come later
        if not self.accepts_gso:
            self.send_slow_path(datagrams, address)
            return 0
        send_run(self.sender, datagrams, 0, address, len(datagrams) > 1, &sent)
        if sent.frames:
            stats = self.stats
            stats.sent_frames += sent.frames
            stats.sent_bytes += sent.bytes
            stats.continuous_send_failures = 0
        if sent.errnum:
            self.send_slow_path(datagrams[sent.frames:], address)
        return 0


def in_order(list messages not None, list tokens not None):
    if not messages:
        return tokens
    if not tokens or not joins_among(messages):
        return messages + tokens
    joins = [received for received in messages if is_join(received)]
    return [received for received in messages if not is_join(received)] + tokens + joins


cdef bint joins_among(list frames) except -1:
    for received in frames:
        if is_join(received):
            return True
    return False


cdef bint is_join(received) except -1:
    cdef object frame = (<tuple>received)[0]
    return PyBytes_GET_SIZE(frame) > 3 and PyBytes_AS_STRING(frame)[3] == JOIN
