# cython: language_level=3, cdivision=True
"""The calls on a gRPC connection: their headers, and the framing of their messages. See _grpc_call.pyi."""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.math cimport INFINITY
from libc.stdint cimport uint8_t
from libc.string cimport memcpy

from google.protobuf.message import DecodeError

from aisexec_tools.gateway import _http2, errors, limits, long_answers
from aisexec_tools.gateway.api import BY_GRPC_PATH
from aisexec_tools.gateway.errors import CallError, invalid
from aisexec_tools.gateway.long_answers import SharedEvents, packed_bytes
from aisexec_tools.gateway.messages import CLASSES, HeaderEncoder, with_header
from aisexec_tools.gateway.unsent import Unsent

cdef enum:
    PREFIX_BYTES = 5  # a flag for compression, and the size of the message in big-endian order
    TIMEOUT_DIGITS_MAX = 8

HEADER_NAMES = b":path", b"content-type", b"grpc-timeout", b"hasleader"

cdef int REQUEST = _http2.REQUEST, DATA = _http2.DATA, END = _http2.END
cdef dict SECONDS = dict(zip(b"HMSmun", (3600.0, 60.0, 1.0, 1e-3, 1e-6, 1e-9)))
cdef object encode_header = HeaderEncoder().encode


cdef double seconds_in(bytes timeout) except -1:
    """Return the value of the header grpc-timeout, or infinity if it is malformed."""
    cdef Py_ssize_t place, digits = len(timeout) - 1
    cdef long count = 0
    cdef int digit
    if not 1 <= digits <= TIMEOUT_DIGITS_MAX:
        return INFINITY
    for place in range(digits):
        digit = timeout[place]
        if not c"0" <= digit <= c"9":
            return INFINITY
        count = 10 * count + digit - c"0"
    unit = SECONDS.get(timeout[digits])
    return INFINITY if unit is None else count * <double>unit


cdef bytes framed(bytes head, bytes body, size_t more):
    """Return the beginning of a message, which has `more` bytes behind these two."""
    cdef size_t size = len(head) + len(body) + more
    cdef bytes result = PyBytes_FromStringAndSize(NULL, PREFIX_BYTES + len(head) + len(body))
    cdef uint8_t *start = <uint8_t *>PyBytes_AS_STRING(result)
    cdef int place
    assert size >> 32 == 0
    start[0] = 0
    for place in range(1, PREFIX_BYTES):
        start[place] = <uint8_t>(size >> 8 * (PREFIX_BYTES - 1 - place))
    memcpy(start + PREFIX_BYTES, <const char *>head, len(head))
    memcpy(start + PREFIX_BYTES + len(head), <const char *>body, len(body))
    return result


def _prefix(size):
    return framed(b"", b"", size)


@cython.final
cdef class GrpcCall:
    cdef object owner, budget, method
    cdef object call  # None unless the call has begun and has not ended.
    cdef bytearray received  # The beginning of the next request, or None. It counts in the budget.
    cdef bint has_request
    cdef readonly object stream, unsent, status
    cdef readonly bint is_local, needs_leader, has_ended
    cdef readonly double deadline
    cdef public double send_deadline
    cdef public bint has_sent_headers

    cdef int begin(self, owner, stream, tuple headers, double now) except -1:
        """Start the call, or refuse it."""
        cdef bytes path, content_type, timeout, needs_leader
        path, content_type, timeout, needs_leader = headers
        peer = owner.peer
        self.owner, self.stream, self.budget, self.is_local = owner, stream, peer.budget, peer.is_local
        self.needs_leader = needs_leader == b"true"
        self.deadline, self.send_deadline = now + seconds_in(timeout), INFINITY
        self.method = BY_GRPC_PATH.get(path)
        if peer.refusal is not None or self.method is None:
            self.end(peer.refusal or errors.unserved(path))
        elif not content_type.startswith(b"application/grpc"):
            self.end(errors.UNIMPLEMENTED)
        else:
            self.call = self.method.begin(peer.store, self)
        return 0

    cdef int on_data(self, bytes data) except -1:
        """Take a part of the requests."""
        cdef Py_ssize_t taken
        cdef bytearray rest
        if self.call is None:
            return 0
        if not self.budget.allows(0 if self.received is None else len(self.received), len(data)):
            self.end(errors.TOO_MANY_REQUESTS)
            return 0
        rest = self.take_received()
        try:
            if rest is None:
                taken = self.take_requests(data, len(data))
                rest = bytearray(data[taken:]) if taken < len(data) else None
            else:
                rest += data
                del rest[: self.take_requests(rest, len(rest))]
        except CallError as error:
            self.end(error.status)
        if rest and self.call is not None:
            self.received = rest
            self.budget.used += len(rest)
        return 0

    cdef bytearray take_received(self):
        received, self.received = self.received, None
        if received is not None:
            self.budget.used -= len(received)
        return received

    cdef Py_ssize_t take_requests(self, const uint8_t *data, Py_ssize_t total) except -1:
        """Pass on the whole requests with which these bytes begin, and return their size."""
        cdef Py_ssize_t at = 0, size
        while self.call is not None and total - at >= PREFIX_BYTES:
            size = <Py_ssize_t>data[at + 1] << 24 | data[at + 2] << 16 | data[at + 3] << 8 | data[at + 4]
            if data[at] or size > limits.BODY_BYTES_MAX:
                raise CallError(errors.COMPRESSED if data[at] else errors.TOO_LARGE)
            if size > total - at - PREFIX_BYTES:
                break
            at += PREFIX_BYTES + size
            self.call.on_request(self.decoded(data[at - size : at]))
        return at

    cdef decoded(self, bytes message):
        if self.has_request and not self.method.is_stream:
            raise invalid("this call takes only one request")
        self.has_request = True
        try:
            return CLASSES[self.method.request].FromString(message)
        except DecodeError:
            raise invalid(f"malformed {self.method.request}") from None

    cdef int on_last_data(self) except -1:
        """Learn that the client has closed its half of the stream."""
        if self.call is None:
            return 0
        if self.received is not None or not (self.has_request or self.method.is_stream):
            self.end(invalid("the request is incomplete").status)
        else:
            self.call.on_last_request()
        return 0

    def send(self, dict fields not None, header, bint is_last=False):
        if self.has_ended:
            return
        if fields and (held := packed_bytes(fields)):
            plan = long_answers.protobuf_plan(self.method.response, with_header(fields, header))
            has_room = self.queue().add_long(long_answers.framed(plan, _prefix), held)
        elif type(events := fields.get("events")) is SharedEvents:
            head = self.encoded({**fields, "events": ()}, header, len(events.protobuf))
            has_room = self.queue().add_shared(head, events.protobuf)
        else:
            data = self.encoded(fields, header, 0)
            if is_last and not self.method.is_stream and self.owner.finish_at_once(self.stream, data):
                self.stop()
                return
            has_room = self.queue().add(data)
        if not has_room:
            self.end(errors.BACKLOG)
        elif is_last:
            self.end()
        else:
            self.owner.schedule(self)

    cdef bytes encoded(self, dict fields, header, size_t more):
        body = CLASSES[self.method.response](**fields).SerializeToString() if fields else b""
        return framed(b"" if header is None else encode_header(header), body, more)

    cdef queue(self):
        if self.unsent is None:
            self.unsent = Unsent(self.budget)
        return self.unsent

    cpdef end(self, status=None):
        if not self.has_ended:
            self.stop()
            self.status = status
            self.owner.schedule(self)

    def members(self, nodeid):
        # gRPC clients put all sorts of names into :authority.
        return self.owner.peer.members(nodeid, b"")

    def abandon(self):
        self.close()
        self.status = errors.BACKLOG
        self.owner.schedule(self)

    cpdef close(self):
        self.stop()
        if self.unsent is not None:
            self.unsent.clear()

    cdef int stop(self) except -1:
        call, self.call, self.has_ended = self.call, None, True
        self.take_received()
        if call is not None:
            call.close()
        return 0


def dispatch(list events not None, owner, dict calls not None, double now):
    cdef GrpcCall call
    cdef int kind
    for kind, stream, value in events:
        if kind == REQUEST:
            call = calls[stream] = GrpcCall.__new__(GrpcCall)
            call.begin(owner, stream, value, now)
        elif kind != DATA and kind != END:
            owner.on_event(kind, stream, value)
        elif (call := calls.get(stream)) is None:
            continue
        elif kind == DATA:
            call.on_data(value)
        else:
            call.on_last_data()
