# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The part of a client's connection that every request and event passes.  See _channel.pyi."""

from libc.errno cimport EAGAIN, EINTR, errno

from aisexec_ipc._collector cimport refuse_if_interrupting
from aisexec_ipc._forks cimport notice_fork
from aisexec_ipc._ring cimport Ring

from time import monotonic

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import complete
from aisexec_ipc._ring import RingError

cdef extern from "<poll.h>" nogil:
    struct pollfd:
        int fd
        short events
        short revents

    enum: POLLIN, POLLOUT, POLLHUP, POLLERR, POLLNVAL
    int poll(pollfd *fds, unsigned long count, int timeout)

cdef extern from "<sys/socket.h>" nogil:
    enum: MSG_DONTWAIT, MSG_NOSIGNAL, SHUT_RDWR, SHUT_WR
    int shutdown(int fd, int how)
    Py_ssize_t c_send "send"(int fd, const void *data, size_t size, int flags)
    Py_ssize_t recv(int fd, void *data, size_t size, int flags)

cdef enum:
    BYTES_PER_CALL = 4096
    DEFERRED_MAX = 128  # the daemon starts on a longer burst while the client writes the rest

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


cdef class Responses:
    """The response ring as a waiter sees it.  It keeps what it has read, in case the waiter is interrupted."""

    cdef Ring ring
    cdef object kept
    cdef long generation

    cpdef read(self, int timeout_ms=0):
        # A fork copies a waiting greenlet, which must not take the parent's response.
        if self.kept is None and self.generation == notice_fork():
            self.kept = self.ring.read(timeout_ms)
        return self.kept


cdef class Pinned:
    cdef Channel channel

    def __cinit__(self, Channel channel not None):
        self.channel = channel

    def __enter__(self):
        self.channel._enter()
        return self.channel.fd

    def __exit__(self, kind, value, trace):
        self.channel._leave()


cdef class Channel:
    cdef int fd
    cdef Ring requests, events
    cdef Responses responses
    cdef object waiter_
    cdef object announcer  # the event loop that will announce the deferred requests
    cdef object late, on_response  # the callbacks of the call that is unanswered
    cdef readonly object _send_lock, _call_lock
    cdef readonly Py_ssize_t _users
    cdef readonly bint _closed, _hung_up, has_unanswered
    cdef long generation  # the fork generation of the process that has connected
    cdef Py_ssize_t unannounced, unreceived
    cdef public unsigned long long lowest_serial
    # The total bytes of requests with a serial: so far, before the last call, and before the last response.
    cdef unsigned long long numbered, confirming, confirmed

    def __cinit__(self):
        self.fd, self._closed = -1, True
        self.generation = notice_fork()

    def __init__(self, int fd, Ring requests not None, Ring responses not None, Ring events not None, waiter):
        self.fd, self.requests, self.events, self.waiter_ = fd, requests, events, waiter
        self.responses = Responses()
        self.responses.ring = responses
        self.responses.generation = self.generation
        self._send_lock, self._call_lock, self._closed = waiter.lock(), waiter.lock(), False

    # --- life cycle -------------------------------------------------------------------------------

    cdef inline bint is_foreign(self) except -1:
        return self.generation != notice_fork()

    cdef inline int check_owner(self) except -1:
        """Call this after each wait, because a fork copies the waiting greenlets."""
        if self.is_foreign():
            raise self._unusable()
        return 0

    @property
    def _foreign(self):
        return self.is_foreign()

    @property
    def closed(self):
        return self.is_foreign() or self._closed

    @property
    def is_broken(self):
        return self.is_foreign() or self._closed or poll_now(self.fd, 0) & GONE != 0

    def _is_gone(self):
        return poll_now(self.fd, 0) & GONE != 0

    cpdef check_usable(self):
        if self.is_foreign() or self._closed:
            raise self._unusable()

    cdef _enter(self):
        self.check_usable()
        self._users += 1

    cdef _leave(self):
        self._users -= 1
        if self._closed and not self._users and not self.is_foreign():
            self.fd = -1
            complete(self._tear_down)

    def pinned(self):
        return Pinned(self)

    def close(self, *, bint only_sending=False):
        if self.is_foreign() or self._closed:
            return
        self._enter()
        self._closed, self._hung_up = True, poll_now(self.fd, 0) & GONE != 0
        self.announce_deferred()
        # This wakes polling threads.  The descriptor stays open until its last user has finished.
        shutdown(self.fd, SHUT_WR if only_sending else SHUT_RDWR)
        self._leave()

    def _disown(self):
        self.fd = -1

    # --- requests ---------------------------------------------------------------------------------

    def call(self, parts, *, long limit=LIMIT_NORMAL, late=None, on_response=None):
        bound = deadline.current.get()
        self.begin_call(bound)
        try:
            self.take_late(bound)
            self.late, self.on_response = late, on_response
            self._post(parts, limit, True, True)
            return self.take_response(bound)
        finally:
            self.end_call()

    def settle(self):
        bound = deadline.current.get()
        self.begin_call(bound)
        try:
            self.take_late(bound)
        finally:
            self.end_call()

    cdef begin_call(self, bound):
        refuse_if_interrupting()
        self._enter()
        try:
            if bound is None:
                self._call_lock.acquire()
            else:
                while not self._call_lock.acquire(True, bound.check()):
                    pass
        except BaseException:
            self._leave()
            raise

    cdef end_call(self):
        if not self.has_unanswered:
            self.late = self.on_response = None
        self._call_lock.release()
        self._leave()

    cdef take_late(self, bound):
        if self.has_unanswered:
            with self._send_lock:
                self._announce()
            response = self.take_response(bound)
            if self.late is not None:
                self.late(response)

    cdef take_response(self, bound):
        cdef Responses responses = self.responses
        try:
            while responses.kept is None:
                self.waiter_.response(responses, ALIVE_CHECK_INTERVAL if bound is None else bound.check())
                self.check_owner()
                # The daemon may have responded just before it exited.
                if responses.kept is None and self._is_gone() and responses.read() is None:
                    raise self._gone()
        except RingError as error:
            raise self._ring_failed(error) from None
        response, responses.kept, self.has_unanswered = responses.kept, None, False
        self.confirmed = self.confirming
        if self.on_response is not None:
            complete(self.on_response, response)
        return response

    def send(self, parts, *, limit=LIMIT_NORMAL, bint wait=True, loop=None):
        refuse_if_interrupting()
        self._enter()
        try:
            self._post(parts, limit, False, wait, loop)
        finally:
            self._leave()

    def try_send(self, parts, long limit, unsigned long long serial=0, bint announce=True):
        cdef size_t size = 0
        refuse_if_interrupting()
        if serial:
            for part in parts:
                size += len(part)
        if self._send_lock.locked() or self.is_broken or (self.unannounced and not serial):
            return False
        # Nothing below runs bytecode or releases the GIL, so it needs no lock.
        if serial < self.lowest_serial:
            return False
        try:
            if self.requests.ref_count != 2 or 0 < <long>self.requests.flow_level <= limit:
                return False
            if not self.requests.write(parts):
                return False
        except RingError:
            return False
        if serial:
            self.lowest_serial = serial + 1
            self.numbered += size
        self.unannounced += 1
        if announce:
            self.announce_deferred()
        return True

    def try_flush(self):
        if not self.closed:
            self.announce_deferred()

    @property
    def unconfirmed(self):
        return self.numbered - self.confirmed

    @property
    def needs_flush(self):
        return self.unannounced != 0

    def flush(self):
        refuse_if_interrupting()
        with self.pinned(), self._send_lock:
            self._announce()

    def send_some(self, list messages not None):
        cdef Py_ssize_t count = 0
        refuse_if_interrupting()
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
        self.check_owner()
        if self.requests.ref_count != 2:
            raise self._gone()
        level = self.requests.flow_level
        if 0 < level <= limit:
            raise self._try_again(
                f"is not accepting requests (flow level {level}): "
                "its send queue is full or the membership is changing"
            )

    cdef _post(self, parts, long limit, bint answered, bint wait, loop=None):
        with self._send_lock:
            try:
                self.check_accepting(limit)
                # The first deferred request has found room in the socket, and nothing was sent since.
                if not wait and self.announcer is None and not poll_now(self.fd, POLLOUT) & POLLOUT:
                    raise self._try_again("does not keep up with requests")
                if not self.requests.write(parts):
                    raise self._try_again("has a full request ring")
            except RingError as error:
                raise self._ring_failed(error) from None
            self.unannounced += 1
            if answered:
                self.has_unanswered, self.confirming = True, self.numbered
            if loop is None or self.unannounced >= DEFERRED_MAX:
                self._announce()
            elif loop is not self.announcer:
                loop.call_soon(self._on_next_turn)
                self.announcer = loop

    def _on_next_turn(self):
        if not self.closed and not self.announce_deferred() and not self._is_gone():
            self.flush()

    cdef bint announce_deferred(self) noexcept:
        """Announce without blocking, and return True if no request is left."""
        cdef Py_ssize_t sent, count = min(self.unannounced, <Py_ssize_t>BYTES_PER_CALL)
        if count:
            sent = c_send(self.fd, ZEROS, count, MSG_NOSIGNAL | MSG_DONTWAIT)
            self.unannounced -= max(sent, 0)
        self.announcer = None
        return not self.unannounced

    cdef _announce(self):
        cdef Py_ssize_t sent, count
        self.announcer = None
        while self.unannounced:
            self.check_owner()
            count = min(self.unannounced, <Py_ssize_t>BYTES_PER_CALL)
            sent = c_send(self.fd, ZEROS, count, MSG_NOSIGNAL | MSG_DONTWAIT)
            if sent >= 0:
                self.unannounced -= sent
            elif errno != EAGAIN:
                raise self._gone()
            elif deadline.poll(self.waiter_, self.fd, POLLOUT, ALIVE_CHECK_INTERVAL) & GONE:
                raise self._gone()

    # --- events -----------------------------------------------------------------------------------

    cpdef take_event(self):
        refuse_if_interrupting()
        self.check_usable()
        try:
            event = self.events.read(0)
        except RingError as error:
            raise self._ring_failed(error) from None
        if event is not None:
            self.unreceived += 1
        return event

    def process_events(self, step):
        while (event := self.take_event()) is not None:
            if (result := complete(step, event)) is not None:
                return result
        return None

    def acknowledge(self, Py_ssize_t leave=0):
        self.check_usable()
        self.unreceived -= self.receive(self.unreceived - leave)

    def wait_event(self, timeout):
        cdef int flags = 0
        refuse_if_interrupting()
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
