# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Ordinary requests of clients, and their events (see _clients.pyi)."""

from cpython.list cimport PyList_GET_SIZE

from aisexec.node._dispatch cimport Dispatch
from aisexec.totem._state cimport CoreState
from aisexec.turn._environment cimport Call, Environment
from aisexec_ipc._event_batch cimport EventBatch
from aisexec_ipc._histogram cimport Histogram
from aisexec_ipc.server._state cimport ConnectionState, RequestsState

from aisexec.node.effects import Respond
from aisexec.turn import callers, pacing
from aisexec_ipc.limits import REFUSALS_PER_TURN, REQUESTS_PER_TURN

cdef enum:
    # Times that a wait is as long as it was to be, when questions are answered in it.
    ANSWERS_MAX = 3
    NOT_ORDINARY = -2

cdef Py_ssize_t _per_turn = REQUESTS_PER_TURN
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
        self.server.tell(batch)
        self.announce()

    cdef bint are_polled(self) except -1:
        return self.server.waits_for_poll and not self.server.is_busy() and not self.requests.queue

    cdef Py_ssize_t queued_bytes(self) except -1:
        return self.server.queued_bytes

    cdef bint have_plenty(self) except -1:
        """Somebody has more to read than his ring takes, and much in it."""
        return len(self.server.waiting) > self.server.eager

    cdef int carry_out(self, list effects) except -1:
        """Events, then answers: who has his answer finds what came of his request, and need not sleep again."""
        cdef Py_ssize_t answers = 0
        self.server.flush_follows = True
        try:
            for effect in effects:
                if type(effect) is EventBatch:
                    self.server.tell(<EventBatch>effect)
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
        """There may be room for those who wait, and time to close others."""
        if self.server.closing or (self.requests.without_room and not self.go_on()):
            self.server.flush()
            self.server.resume()
        return 0

    cdef bint go_on(self) except -1:
        """Take what waits for room; False when there is more to it than multicasts, or none waits any more.

        As Requests.resume: who got nothing keeps its place, the others go behind those who were not asked.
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
        """How many of its requests were taken until there was no room; NOT_ORDINARY, if that is not what ended it."""
        cdef tuple known = self.executive.clients.get(conn.id)
        cdef bytes head = None if known is None else (<dict>known[1].heads).get(conn.id)
        cdef int total = 0
        cdef Py_ssize_t taken
        if head is None or conn.doomed is not None:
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
        """Requests that have been announced, into `held`."""
        conn.held = conn.read(True)
        return conn.held

    cdef bint call(self) except -1:
        """Look whether somebody has something to say."""
        if self.epoll < 0:
            self.epoll = self.server.descriptor  # it is there after the start
        self.called = self.environment.calls(self.epoll, self.calls, CALLS_MAX)
        return self.called > 0 or <bint>self.requests.queue

    cdef bint wait(self, double seconds, int unless) except -1:
        """Until somebody has something to say; less than a second, and no longer than `unless` is silent.

        Who only asks is answered meanwhile: mostly it is what a program has to know before it goes on.
        """
        cdef double now = self.environment.now()
        cdef double until = now + (seconds if unless >= 0 else ANSWERS_MAX * seconds)
        cdef bint asked = False
        while now < until and self.doze(min(seconds, until - now), unless):
            if not self.answer():
                return True
            asked = True
            now = self.environment.now()
        # Who asks while the token is away is worth to be listened to; nobody has to wait for more of it.
        return asked and unless >= 0

    cdef bint answer(self) except -1:
        """Have those who call only asked?  What else they have said is taken, for the next `take` to count."""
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

    cdef int converse(self, double pause, double until) except -1:
        """Answer who asks, and who may yet take back what he has said, as long as it goes on without a pause."""
        cdef double now = self.environment.now()
        # If it is to be cut short, then not when something would have to be said.
        while now < until or (now < until + pause and self.executive.core.staging.tentative):
            if not self.doze(pause, -1) or not self.answer():
                break
            now = self.environment.now()
        return 0

    cdef bint doze(self, double seconds, int unless) except -1:
        if unless < 0 and self.is_back():
            return True
        return self.environment.wait(self.epoll, unless, seconds) and self.call()

    cdef bint is_back(self) except -1:
        """Busy-poll for a moment, if that is mostly enough."""
        cdef double until
        if not self.environment.spare_processor:
            return False
        if self.passed_over:
            self.passed_over -= 1
            return False
        until = self.environment.now() + (_at_once if len(self.executive.core.memb) > 1 else _alone)
        while self.environment.now() < until:
            if self.call():
                self.misses = 0
                return True
        self.misses = min(self.misses + 1, MISSES_MAX)
        self.passed_over = (1 << self.misses) - 1
        return False

    cdef bint want_more(self) noexcept:
        """The server has to look at them; said once, they may not call again for a long time."""
        cdef bint more = self.more
        self.more = False
        return more

    cdef Py_ssize_t take(self, double now) except -1:
        """How many requests of those that have called were taken; `more` if the server has to go on."""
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
        self.executive.now = self.executive.core.now = now
        self.admission.begin(self.server.queued_bytes == 0)
        for i in range(self.called):
            conn = by_fd.get(self.calls[i].fd)
            if conn is not None and conn.stopped and self.calls[i].ordinary:
                continue  # it waits for room
            if (conn is None or not requests.has_room or not self.calls[i].ordinary or conn.doomed is not None
                    or conn.unread or conn.held):
                self.more = True  # the set is level-triggered: it will call again
            else:
                taken += self.take_from(conn)
                if conn.held:
                    # If it is room that there is none of, nobody else's requests should wait in memory.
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
        unread = self.environment.take_announced(conn.fd, _per_turn)
        if unread <= 0:
            self.more = True
            return 0
        conn.unread = unread
        known = self.executive.clients.get(conn.id)
        if known is not None:
            head = (<dict>known[1].heads).get(conn.id)
        if (conn.event_queue or conn.response_queue) and not conn.has_plenty():
            conn.retry()
        while True:
            messages = self.read(conn)
            if conn.doomed is not None:
                self.more = True
                return taken
            some = 0
            if head is not None:
                some = self.admission.take(self.totem, head, messages, 0)
            if (not some and PyList_GET_SIZE(messages) == 1 and known is not None
                    and self.dispatch.hand_in(known, messages[0])):
                some = 1
            taken += some
            if some < PyList_GET_SIZE(messages):
                conn.held = messages[some:]
                break
            conn.held = []
            if not conn.unread:
                return taken
            if not some or self.called > 1:
                break  # the others are asked before it says more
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
        """As Server.flush."""
        cdef list owing = self.server.pending_notifications
        cdef Py_ssize_t owed
        cdef ConnectionState conn
        if not owing:
            return 0
        self.server.pending_notifications = []
        for conn in owing:
            owed = conn.owed
            self.events_per_notification.count(owed)
            if owed > 0 and conn.doomed is None:
                owed -= self.environment.announce(conn.fd, owed)
                conn.owed = owed
            if owed and not conn.announce():
                conn.blocked = True
                self.server.set_interest(conn)
        return 0
