# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The fast path for clients' requests and events (see _clients.pyi)."""

from cpython.list cimport PyList_GET_SIZE

from aisexec.node._dispatch cimport Dispatch
from aisexec.totem._state cimport CoreState
from aisexec.turn._environment cimport Call, Environment
from aisexec_ipc._event_batch cimport EventBatch
from aisexec_ipc._histogram cimport Histogram
from aisexec_ipc.server._state cimport ConnectionState, RequestsState

from aisexec.node.effects import Respond
from aisexec.turn import callers, pacing
from aisexec_ipc.limits import REFUSALS_PER_TURN

cdef enum:
    # Answering queries may extend a wait by this multiple of its length on a LAN.
    EXTENSIONS_MAX = 2
    NOT_ORDINARY = -2

cdef double _client_wait = pacing.CLIENT_WAIT
cdef Py_ssize_t _callers_max = callers.CALLERS_MAX
cdef int REFUSALS_MAX = REFUSALS_PER_TURN
cdef int MISSES_MAX = pacing.MISSES_MAX
cdef double _at_once = pacing.REPLY_AT_ONCE
cdef double _alone = pacing.REPLY_ALONE


cdef class Clients:
    def __init__(self, executive, server, Environment environment not None):
        self.executive = executive
        self.environment = environment
        self.totem = executive.totem
        self.admission = executive.admission
        self.dispatch = executive.dispatch
        self.server = server
        self.requests = server.requests
        self.requests_per_turn = server.stats.requests_per_turn
        self.events_per_notification = server.stats.events_per_notification
        self.epoll = -1
        self.answered = set()

    def poll(self, double now):
        self.call()
        return self.take(now), self.want_more()

    def listen(self, double seconds):
        return self.wait(seconds, -1)

    def send(self, EventBatch batch not None):
        self.server.send_events(batch)
        self.announce()

    cdef bint are_polled(self) except -1:
        return self.server.waits_for_poll and not self.server.is_busy() and not self.requests.queue

    cdef Py_ssize_t queued_bytes(self) except -1:
        return self.server.queued_bytes

    cdef bint has_backlogged_reader(self) except -1:
        """Return whether a client has more events than fit in its ring, and a large part of the ring is
        unread.
        """
        return len(self.server.waiting) > self.server.eager

    cdef int carry_out(self, list effects) except -1:
        """Send events before responses, so that a woken client finds both and need not sleep again."""
        cdef Py_ssize_t answers = 0
        self.server.flush_follows = True
        try:
            for effect in effects:
                if type(effect) is EventBatch:
                    self.server.send_events(<EventBatch>effect)
                else:
                    answers += 1
            if answers:
                if answers < len(effects):
                    self.announce()
                for effect in effects:
                    if type(effect) is not EventBatch:
                        self.respond((<tuple>effect)[0], (<tuple>effect)[1])
        finally:
            self.server.flush_follows = False
        return 0

    def resume(self):
        self.serve_stopped()

    cdef int serve_stopped(self) except -1:
        """Resume the clients that wait for queue space, and finish closing connections."""
        if self.server.closing or (self.requests.without_room and not self.take_deferred()):
            self.server.flush()
            self.server.resume()
        return 0

    cdef bint take_deferred(self) except -1:
        """Take multicasts that waited for queue space. Return False if the server must handle the waiting
        clients.

        As in Requests.resume, a client that got no space keeps its place, and the others move to the end.
        """
        cdef dict waiting = self.requests.without_room
        cdef int refusals = 0
        cdef int taken
        cdef ConnectionState conn
        if self.executive.sync.running:
            return False
        for conn in list(waiting.values()):
            taken = self.take_waiting(conn)
            if taken < 0:
                return False
            if taken:
                del waiting[conn.id]
                waiting[conn.id] = conn
                continue
            refusals += 1
            if refusals == REFUSALS_MAX:
                break
        return True

    cdef int take_waiting(self, ConnectionState conn) except -1:
        """Return how many requests were taken before the queue filled, or NOT_ORDINARY if taking ended
        otherwise.
        """
        cdef tuple known = self.executive.clients.get(conn.id)
        cdef bytes head = None if known is None else (<dict>known[1].heads).get(conn.id)
        cdef int total = 0
        cdef Py_ssize_t taken
        if head is None or conn.close_reason is not None:
            return NOT_ORDINARY
        while conn.held or (conn.unread and self.read(conn)):
            taken = self.admission.take(self.totem, head, conn.held, 0)
            if taken:
                total += <int>taken
                self.requests.taken += taken
                self.requests_per_turn.count(taken)
            if taken == PyList_GET_SIZE(conn.held):
                conn.held = []
                continue
            conn.held = conn.held[taken:]
            if not self.admission.lacks_room(self.totem.core, conn.held[0]):
                break
            self.server.stats.put_off += 1
            conn.stats.overload += 1
            return total
        return NOT_ORDINARY

    cdef list read(self, ConnectionState conn):
        """Read the announced requests into `conn.held` and return them."""
        conn.held = conn.read(True)
        return conn.held

    cdef bint call(self) except -1:
        """Poll without blocking, and return whether any client has requests."""
        if self.epoll < 0:
            self.epoll = self.server.descriptor  # it exists only once the server has started
        self.called = self.environment.calls(self.epoll, self.calls, CALLS_MAX)
        return self.called > 0 or <bint>self.requests.queue

    cdef bint wait(self, double seconds, int unless) except -1:
        """Wait up to `seconds` (less than one) for a request, or until descriptor `unless` is readable.

        Local queries are answered during the wait, because a client often needs the answer before it can
        send.
        """
        cdef double now = self.environment.now()
        cdef double until = now + seconds + (0 if unless >= 0 else EXTENSIONS_MAX * min(seconds, _client_wait))
        cdef bint asked = False
        while now < until and self.wait_once(min(seconds, until - now), unless):
            if not self.answer_queries():
                return True
            asked = True
            now = self.environment.now()
        # A query while the token is away makes listening worthwhile, but is no reason to hold the token.
        return asked and unless >= 0

    cdef bint answer_queries(self) except -1:
        """Take the requests, and answer them and return True if all were local queries.

        Otherwise the requests stay taken, and the next `take` counts them.
        """
        cdef NodeState executive = self.executive
        cdef CoreState core = executive.core
        if executive.effects or core.effects:
            return False
        self.taken = self.take(executive.now)
        if self.more or not executive.effects or core.effects or core.send_queue or core.staging.firm:
            return False
        if core.loopback_queue:
            return False
        for effect in executive.effects:
            if type(effect) is not Respond and type(effect) is not EventBatch:
                return False
        self.taken = 0
        self.carry_out(executive.take_client_effects())
        self.announce()
        return True

    cdef int serve_until_quiet(self, double pause, double until) except -1:
        """Answer queries and tentative requests until `until`, or until the clients are quiet for `pause`
        seconds.
        """
        cdef double now = self.environment.now()
        # Allow one more `pause` after the deadline, so as not to stop while a tentative message would have to
        # be sent.
        while now < until or (now < until + pause and self.executive.core.staging.tentative):
            if not self.wait_once(pause, -1) or not self.answer_queries():
                break
            now = self.environment.now()
        return 0

    cdef bint wait_once(self, double seconds, int unless) except -1:
        if unless < 0 and self.busy_poll():
            return True
        return self.environment.wait(self.epoll, unless, seconds) and self.call()

    cdef bint busy_poll(self) except -1:
        """Busy-poll briefly for a request, unless recent busy-polls have found nothing."""
        cdef double until
        if not self.environment.spare_processor:
            return False
        if self.skips_left:
            self.skips_left -= 1
            return False
        until = self.environment.now() + (_at_once if len(self.executive.core.memb) > 1 else _alone)
        while self.environment.now() < until:
            if self.call():
                self.misses = 0
                return True
        self.misses = min(self.misses + 1, MISSES_MAX)
        self.skips_left = (1 << self.misses) - 1
        return False

    cdef bint want_more(self) noexcept:
        """Return whether the server must poll, and clear the flag: the clients may not signal again for long.
        """
        cdef bint more = self.more
        self.more = False
        return more

    cdef Py_ssize_t take(self, double now) except -1:
        """Take the ready clients' requests and return their number. Set `more` if the server must continue.
        """
        cdef RequestsState requests = self.requests
        cdef dict by_fd = self.server.by_fd
        cdef Py_ssize_t taken = 0
        cdef Py_ssize_t before = self.taken
        cdef int i
        cdef ConnectionState conn
        self.taken = 0
        if self.more:
            return before
        self.more = True
        if requests.queue or self.called == CALLS_MAX or self.executive.sync.running:
            return before
        self.more = False
        self.executive.core.now = now
        self.executive.now = max(self.executive.now, now)
        self.admission.begin(self.server.queued_bytes == 0)
        for i in range(self.called):
            conn = by_fd.get(self.calls[i].fd)
            if conn is not None and conn.stopped and self.calls[i].ordinary:
                continue  # it waits for queue space
            if (conn is None or not requests.has_room or not self.calls[i].ordinary or conn.close_reason is not None
                    or conn.unread or conn.held):
                self.more = True  # epoll is level-triggered and will report it again
            else:
                taken += self.take_from(conn)
                if conn.held:
                    # If the send queue is full, other clients' requests should stay in their rings, not in
                    # memory.
                    self.more = True
                    break
        self.called = 0
        self.admission.begin(False)
        if taken:
            requests.taken += taken
            self.requests_per_turn.count(taken)
        return before + taken

    cdef Py_ssize_t take_from(self, ConnectionState conn) except -1:
        cdef Py_ssize_t unread
        cdef Py_ssize_t taken = 0
        cdef Py_ssize_t some
        cdef list messages
        cdef tuple known
        cdef object head = None
        unread = self.environment.take_announced(conn.fd, conn.per_turn)
        if unread <= 0:
            self.more = True
            return 0
        conn.unread = unread
        if conn.fd != self.caller:
            self.caller, self.caller_changed_at = conn.fd, self.executive.now
        known = self.executive.clients.get(conn.id)
        if known is not None:
            head = (<dict>known[1].heads).get(conn.id)
        if (conn.event_queue or conn.response_queue) and not conn.has_backlog():
            conn.retry()
        while True:
            messages = self.read(conn)
            if conn.close_reason is not None:
                self.more = True
                return taken
            some = 0
            if head is not None:
                some = self.admission.take(self.totem, head, messages, 0)
            if not some and PyList_GET_SIZE(messages) == 1 and known is not None:
                # A service must not handle a request at a time before it was sent, or it misses an expired
                # deadline. The daemon may have waited or been paused since the turn last read the clock.
                self.executive.now = self.environment.now()
                some = self.dispatch.hand_in(known, messages[0])
            taken += some
            if some < PyList_GET_SIZE(messages):
                conn.held = messages[some:]
                break
            conn.held = []
            if not conn.unread:
                return taken
            if not some or self.called > 1:
                break  # serve the other clients before reading more
        self.requests.ready(conn)
        self.more = True
        return taken

    cdef int respond(self, client, message) except -1:
        conn = self.server.connections.get(client)
        if conn is not None:
            conn.respond(message)
            if len(self.answered) < _callers_max:
                self.answered.add(client)
        return 0

    cdef int announce(self) except -1:
        """Notify clients of their new events, as Server.flush does."""
        cdef list pending = self.server.pending_notifications
        cdef Py_ssize_t unnotified
        cdef ConnectionState conn
        if not pending:
            return 0
        self.server.pending_notifications = []
        for conn in pending:
            unnotified = conn.unnotified
            self.events_per_notification.count(unnotified)
            if unnotified > 0 and conn.close_reason is None:
                unnotified -= self.environment.announce(conn.fd, unnotified)
                conn.unnotified = unnotified
            if unnotified and not conn.announce():
                conn.blocked = True
                self.server.set_interest(conn)
        return 0
