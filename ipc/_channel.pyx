# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The part of a client's connection that every request and event passes.  See _channel.pyi."""

from libc.errno cimport EAGAIN, EINTR, errno

from aisexec_ipc._ring cimport Ring

from time import monotonic

from aisexec_ipc import deadline
from aisexec_ipc._ring import RingError

cdef extern from "<poll.h>" nogil:
    struct pollfd:
        int fd
        short events
        short revents

    enum: POLLIN, POLLOUT, POLLHUP, POLLERR, POLLNVAL
    int poll(pollfd *fds, unsigned long count, int timeout)

cdef extern from "<sys/socket.h>" nogil:
    enum: MSG_DONTWAIT, MSG_NOSIGNAL
    Py_ssize_t c_send "send"(int fd, const void *data, size_t size, int flags)
    Py_ssize_t recv(int fd, void *data, size_t size, int flags)

cdef enum:
    BYTES_PER_CALL = 4096

cdef int GONE = POLLHUP | POLLERR | POLLNVAL
cdef char ZEROS[BYTES_PER_CALL]

ALIVE_CHECK_INTERVAL = 0.25
LIMIT_NORMAL = 1


cdef int poll_now(int fd, short events) noexcept:
    cdef pollfd polled = pollfd(fd, events, 0)
    while poll(&polled, 1, 0) < 0:
        if errno != EINTR:
            return 0
    return polled.revents


cdef class Channel:
    cdef int fd
    cdef Ring requests, events
    cdef object waiter_
    cdef readonly object _send_lock
    cdef readonly Py_ssize_t _users
    cdef readonly bint _closed, _foreign
    cdef public Py_ssize_t _unanswered
    cdef Py_ssize_t unannounced, unreceived

    def __cinit__(self):
        self.fd, self._closed = -1, True

    def __init__(self, int fd, Ring requests not None, Ring events not None, waiter):
        self.fd, self.requests, self.events, self.waiter_ = fd, requests, events, waiter
        self._send_lock, self._closed = waiter.lock(), False

    # --- life cycle -------------------------------------------------------------------------------

    @property
    def closed(self):
        return self._closed or self._foreign

    @property
    def is_broken(self):
        return self._closed or self._foreign or poll_now(self.fd, 0) & GONE != 0

    def _is_gone(self):
        return poll_now(self.fd, 0) & GONE != 0

    cpdef check_usable(self):
        if self._closed or self._foreign:
            raise self._unusable()

    cpdef _enter(self):
        self.check_usable()
        self._users += 1

    cpdef _leave(self):
        self._users -= 1
        if self._closed and not self._users:
            self.fd = -1
            self._tear_down()

    def _enter_last(self):
        if self._closed or self._foreign:
            return False
        self._users += 1
        self._closed = True
        return True

    def _disown(self):
        self._foreign, self.fd = True, -1

    # --- requests ---------------------------------------------------------------------------------

    def send(self, parts, *, limit=LIMIT_NORMAL, bint wait=True):
        self._enter()
        try:
            self._post(parts, limit, False, wait)
        finally:
            self._leave()

    def send_some(self, list messages not None):
        cdef Py_ssize_t count = 0
        self._enter()
        try:
            with self._send_lock:
                try:
                    self.check_accepting(LIMIT_NORMAL)
                    while count < len(messages) and self.requests.write(messages[count]):
                        count += 1
                except RingError as error:
                    raise self._ring_failed(error) from None
                self.unannounced += count
                self._announce()
        finally:
            self._leave()
        return count

    cdef check_accepting(self, long limit):
        if self.requests.ref_count != 2:
            raise self._gone()
        level = self.requests.flow_level
        if 0 < level <= limit:
            raise self._try_again(
                f"is not accepting requests (flow level {level}): "
                "its send queue is full or the membership is changing"
            )

    cpdef _post(self, parts, long limit, bint answered, bint wait):
        with self._send_lock:
            try:
                self.check_accepting(limit)
                if not wait and not poll_now(self.fd, POLLOUT) & POLLOUT:
                    raise self._try_again("does not keep up with requests")
                if not self.requests.write(parts):
                    raise self._try_again("has a full request ring")
            except RingError as error:
                raise self._ring_failed(error) from None
            self.unannounced += 1
            self._unanswered += answered
            self._announce()

    cpdef _announce(self):
        cdef Py_ssize_t sent, count
        while self.unannounced:
            count = min(self.unannounced, <Py_ssize_t>BYTES_PER_CALL)
            sent = c_send(self.fd, ZEROS, count, MSG_NOSIGNAL | MSG_DONTWAIT)
            if sent >= 0:
                self.unannounced -= sent
            elif errno != EAGAIN:
                raise self._gone()
            elif deadline.poll(self.waiter_, self.fd, POLLOUT, ALIVE_CHECK_INTERVAL) & GONE:
                raise self._gone()

    # --- events -----------------------------------------------------------------------------------

    def take_event(self):
        self.check_usable()
        try:
            event = self.events.read(0)
        except RingError as error:
            raise self._ring_failed(error) from None
        if event is not None:
            self.unreceived += 1
        return event

    def acknowledge(self, Py_ssize_t leave=0):
        self.check_usable()
        self.unreceived -= self.receive(self.unreceived - leave)

    def wait_event(self, timeout):
        cdef int flags = 0
        end = None if timeout is None else monotonic() + timeout
        self._enter()
        try:
            while not self.has_event():
                if self.unreceived:
                    self.unreceived -= self.receive(self.unreceived)
                elif flags:
                    self.receive(1)  # a notification byte without an event would cause a busy loop
                    flags = 0
                    continue  # its event may have arrived just now
                left = None if end is None else max(0.0, end - monotonic())
                flags = deadline.poll(self.waiter_, self.fd, POLLIN, left)
                self.check_usable()
                if flags & GONE and not self.has_event():
                    raise self._gone()
                if not flags:
                    return False
            return True
        finally:
            self._leave()

    cdef bint has_event(self) except -1:
        try:
            return self.events.pending() > 0
        except RingError as error:
            raise self._ring_failed(error) from None

    cdef Py_ssize_t receive(self, Py_ssize_t count) noexcept:
        """Drop up to `count` notification bytes, and return their number."""
        cdef char dropped[BYTES_PER_CALL]
        cdef Py_ssize_t got, total = 0
        while total < count:
            got = recv(self.fd, dropped, min(count - total, <Py_ssize_t>BYTES_PER_CALL), MSG_DONTWAIT)
            total += max(got, 0)
            if got < BYTES_PER_CALL:
                break
        return total
