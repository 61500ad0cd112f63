# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Ordinary turns of the loop (see _turn.pyi)."""

from libc.math cimport INFINITY

from aisexec.diagnostics._timing cimport Timing
from aisexec.turn._clients cimport Clients
from aisexec.turn._environment cimport Environment
from aisexec.turn._token_hold cimport TokenHold
from aisexec.net._transport cimport FrameTransport
from aisexec.node._state cimport NodeState
from aisexec.totem._reception cimport deliver_due, receive_frames, token_among
from aisexec.totem._state cimport CoreState
from aisexec.totem._visit cimport is_for_us_alone
from aisexec_ipc._event_batch cimport EventBatch
from aisexec_ipc._histogram cimport Histogram

from aisexec.turn.pacing import (
    ASKS_AGAIN, MISSES_MAX, PAUSES_MAX, REPLY_MAX, REPLY_MIN, SINGLE_MAX, STREAM_MIN, TALK_MAX)
from aisexec.turn.slow_readers import BEHIND
from aisexec.turn.starvation import LOOK_EVERY
from aisexec.net.limits import TURN_MAX, TURN_PATIENCE
from aisexec.node.effects import Respond
from aisexec.totem._visit import send_early
from aisexec.totem.core import State
from aisexec.totem.types import Broadcast, Broadcasts, Unicast

cdef enum:
    C_QUIET
    C_EFFECTS
    C_CLIENTS
    C_TIMER
    # Visits after which it is looked whether there is garbage to collect.
    VISITS_BETWEEN_LOOKS = 64

QUIET, EFFECTS, CLIENTS, TIMER = C_QUIET, C_EFFECTS, C_CLIENTS, C_TIMER

cdef object OPERATIONAL = State.OPERATIONAL
cdef Py_ssize_t _behind = BEHIND
cdef Py_ssize_t _stream_min = STREAM_MIN
cdef Py_ssize_t _single_max = SINGLE_MAX
cdef int _pauses_max = PAUSES_MAX
cdef int _misses_max = MISSES_MAX
cdef double _look_every = LOOK_EVERY
cdef double _asks_again = ASKS_AGAIN
cdef double _reply_min = REPLY_MIN
cdef double _reply_max = REPLY_MAX
cdef double _turn_max = TURN_MAX
cdef double _talk_max = TALK_MAX
cdef double _turn_patience = TURN_PATIENCE


cdef class Turn:
    cdef NodeState executive
    cdef FrameTransport transport
    cdef Clients clients
    cdef Environment environment
    cdef Timing timing
    cdef object polling
    cdef object look_beside
    cdef object begin_beside
    # When the last visit began, and whether clients had so much for it that there is no use in listening to one.
    cdef double visited_at
    cdef bint streams
    cdef TokenHold token_hold
    # Requests that clients had made when the token was last here.
    cdef long long heard
    cdef object garbage
    cdef object ring
    cdef CoreState core
    cdef Histogram frames_per_receive
    cdef unsigned long long visits
    cdef public bint polled
    cdef public int flow_level
    # What has been received, and how much of it was handled.
    cdef list frames
    cdef Py_ssize_t place
    # Clients have been told something since the last look at them.
    cdef bint answered
    # Looks between two visits in vain in a row, and how many are left out after them.
    cdef int silences
    cdef long passed_over
    # There was enough for the last visit: clients are looked at when the token has gone.
    cdef bint later
    # When programs that call again and again are looked at next, and whether they waited for processors.
    cdef double callers_due
    cdef bint crowded
    # When a question was answered last for which the token was not needed.
    cdef double asked_at
    cdef public double timer_at
    cdef object arm_timer

    def __init__(self, executive, FrameTransport transport not None, Clients clients not None,
                 Environment environment not None, Timing timing not None, polling, garbage, look_beside,
                 begin_beside, arm_timer):
        totem = executive.totem
        self.executive = executive
        self.transport = transport
        self.clients = clients
        self.environment = environment
        self.timing = timing
        self.polling = polling
        self.look_beside = look_beside
        self.begin_beside = begin_beside
        self.token_hold = TokenHold()
        self.garbage = garbage
        self.ring = totem.ring
        self.core = totem.core
        self.frames_per_receive = timing.loop.frames_per_receive
        self.frames = []
        self.arm_timer = arm_timer
        self.timer_at = INFINITY
        self.asked_at = -INFINITY

    @property
    def unfinished(self):
        return self.has_more()

    cdef bint has_more(self) except -1:
        return self.place < len(self.frames) or self.core.delivery_due

    def run(self):
        cdef double until = self.environment.now() + _turn_max
        cdef int reason
        if self.has_more():
            return self.go_on()
        self.receive(False)
        reason = self.go_on()
        # The loop and its watchers are a long way for a token that is back before they are needed.
        while reason == C_QUIET and self.may_wait(until):
            if (self.answered or self.is_asked()) and not self.listen():
                return C_CLIENTS
            if not self.receive(True):
                break
            reason = self.go_on()
        return reason

    cdef bint may_wait(self, double until) except -1:
        """The token goes round, and nobody but the network has anything to do for us."""
        cdef double now
        if self.environment.called_away or not self.clients.are_polled() or not self.circulates() or self.core.taken_up or self.transport.own_frames:
            return False
        now = self.environment.now()
        return now < until and now + _turn_patience < self.executive.next_due()

    cdef bint circulates(self) except -1:
        cdef CoreState core = self.core
        return core.state is OPERATIONAL and not core.token_held and len(core.memb) > 1

    # Between turns.

    def was_all(self):
        return self.clients.server.waits_for_poll == self.circulates() and self.is_all()

    cpdef bint is_all(self) except -1:
        cdef double due = self.executive.next_due()
        if self.waits_for_somebody() or due == INFINITY or due <= self.environment.now():
            return False
        self.set_timer()
        return True

    cdef bint waits_for_somebody(self) except -1:
        """Something does, to be handed in or to ask for the token."""
        cdef CoreState core = self.core
        return bool(core.loopback_queue or core.staging.tentative or core.taken_up or core.own_token is not None
                    or self.transport.own_frames or self.executive.next_journal_step is not None)

    def left_something(self):
        self.executive.multicasts.batch = None
        return bool(self.executive.effects or self.core.effects or self.has_more() or self.waits_for_somebody())

    cpdef set_timer(self):
        cdef double due = self.executive.next_due()
        if due < self.timer_at or (self.timer_at < due < INFINITY and not self.circulates()):
            self.timer_at = due
            self.arm_timer(max(0.0, due - self.environment.now()))

    # Frames.

    cdef bint receive(self, bint wait) except -1:
        """Look what has come; False when nothing came in time."""
        cdef CoreState core = self.core
        cdef double now
        cdef list frames
        # After a pause all that waits has to be looked at together.
        if wait:
            self.timing.sleeps()
            frames = self.transport.receive(True, True)
            self.timing.wakes()
            now = self.environment.now()
            if frames and now - core.last_pause_check > core.pause:
                frames += self.transport.receive(False, False)
        else:
            now = self.environment.now()
            frames = self.transport.receive(now - core.last_pause_check <= core.pause, False)
        if not frames:
            return False
        self.frames_per_receive.count(len(frames))
        if now - core.last_pause_check > core.pause:
            frames = self.ring.without_stale(frames, now)
        self.executive.now = now
        self.frames = frames
        self.place = 0
        if token_among(frames):
            self.token_came(now)
        return True

    cdef int go_on(self) except -1:
        """Handle what has been received, send and deliver what comes of it."""
        cdef double now = self.executive.now
        if self.core.delivery_due:  # effects that came before it have been carried out
            deliver_due(self.core)
        if not self.core.wide and not self.tell_first(now):
            return C_EFFECTS
        while self.place < len(self.frames):
            self.place = receive_frames(self.core, self.frames, self.place, now)
            if not self.send():
                return C_EFFECTS
            if self.core.delivery_due:
                deliver_due(self.core)
        if self.frames:
            self.frames = []
            self.place = 0
        return self.finish()

    cdef bint tell_first(self, double now) except -1:
        """Beside stock, programs hear of a single message before the token goes; False when there is more to do."""
        cdef Py_ssize_t last = len(self.frames) - 1
        if self.place or not 0 < last <= _single_max or not token_among(self.frames[last:]):
            return True
        self.place = receive_frames(self.core, self.frames[:last], 0, now)
        if not self.send():
            return False
        if self.core.delivery_due:
            deliver_due(self.core)
        if not self.tell_clients():
            return False
        self.clients.announce()
        return True

    cdef bint send(self) except -1:
        """Frames leave before anything else is done; False when there are other effects."""
        cdef list effects = self.core.effects
        cdef Py_ssize_t sent
        if not effects:
            return True
        if not self.only_for_clients():
            return False
        sent = send_frames(self.transport, effects, self.timing, self.core.flow.queued_last_visit)
        if sent < len(effects):
            self.core.effects = effects[sent:]
            return False
        self.core.effects = []
        return True

    cdef bint only_for_clients(self) except -1:
        for effect in <list>self.executive.effects:
            if type(effect) is not EventBatch and type(effect) is not Respond:
                return False
        return True

    cdef int finish(self) except -1:
        """Tell clients, and see whether anything else is to be done."""
        if not self.send() or not self.tell_clients():
            return C_EFFECTS
        self.clients.announce()
        if (writing := self.executive.take_journal_step()) is not None:
            self.begin_beside(writing)
        if self.timing.over():
            self.visits += 1
            if self.visits % VISITS_BETWEEN_LOOKS == 0:
                self.garbage.token_passed()
        if self.later:
            self.later = False
            self.clients.call()
            self.clients.take(self.executive.now)
        self.clients.serve_stopped()
        if self.clients.want_more() or self.level_changed():
            return C_CLIENTS
        return C_TIMER if self.executive.next_due() <= self.executive.now else C_QUIET

    # Clients.

    cdef bint tell_clients(self) except -1:
        """Answers and events go to clients; False when there is more to do than that."""
        cdef list effects = self.executive.effects
        if not effects:
            return True
        if not self.only_for_clients():
            return False
        self.answered = True
        self.clients.carry_out(self.executive.take_client_effects())
        return True

    cpdef bint level_changed(self) except -1:
        """Clients are to be stopped, or let go on."""
        cdef CoreState core = self.core
        if not self.flow_level and 2 * len(core.send_queue) < core.queue_slots and not self.executive.sync.running:
            return False
        return self.executive.flow_level() != self.flow_level

    cdef int token_came(self, double now) except -1:
        """What clients want to say goes out with the token that has just come."""
        self.timing.token_came(now)
        if self.environment.called_away:
            self.look_beside()  # what comes of it goes out with this token
        if self.clients.queued_bytes() > _behind:
            self.polling.wait_for_readers()
        elif self.core.wide and self.clients.have_plenty():
            self.polling.let_them_read()
        if not self.clients.server.waits_for_poll:
            return 0
        self.polled = True
        if self.clients.call():
            self.take_requests(now)
        if self.core.wide:
            self.let_callers_run(now)
        if len(self.frames) == 1 and self.core.staging.in_doubt():
            self.hesitate((<tuple>self.frames[0])[0], now)
        if len(self.frames) == 1 and (self.core.send_queue or self.core.staging.staged):
            self.hold((<tuple>self.frames[0])[0], now)
        self.heard = self.clients.requests.taken
        return 0

    cdef int let_callers_run(self, double now) except -1:
        """See aisexec.turn.callers."""
        cdef set answered = self.clients.answered
        if now >= self.callers_due:
            self.callers_due = now + _look_every
            self.clients.answered = set()
            self.crowded = len(answered) > 1 and self.polling.are_crowded(answered, now)
        while self.crowded and not self.is_full() and self.tell_clients():
            self.clients.announce()
            if not self.polling.waited_for_callers(self.environment.now() - now):
                break
            if self.clients.call():
                self.fill_visit(now)
        return 0

    cdef int take_requests(self, double now) except -1:
        cdef Py_ssize_t taken
        cdef int pauses
        cdef double since = now - self.visited_at
        if self.is_full():
            self.later = True  # everybody waits for the token
            return 0
        taken = self.fill_visit(now)
        if taken:
            self.note_questions()
        self.visited_at = now
        self.streams = taken >= _stream_min
        if self.streams:
            # Who sends alone keeps nobody waiting.
            pauses = _pauses_max if self.core.sent_by_all <= self.core.flow.sent_last_visit else 1
            while pauses and self.polling.waited(taken, since) and self.clients.call():
                self.fill_visit(now)
                pauses -= 1
        return 0

    cdef bint is_full(self) except -1:
        """What is queued is enough for a visit."""
        return len(self.core.send_queue) >= self.core.visit_max()

    cdef Py_ssize_t fill_visit(self, double now) except -1:
        """Take what clients have to say, and what they say meanwhile if it is much."""
        cdef Py_ssize_t taken = 0
        cdef Py_ssize_t more = self.clients.take(now)
        while more >= _stream_min and not self.clients.more and not self.is_full() and self.clients.call():
            taken += more
            more = self.clients.take(now)
        taken += more
        if self.clients.want_more():
            taken += self.polling.take_requests()
        return taken

    cdef bint is_asked(self) except -1:
        """A program asks one thing after the other, as one that reads a queue."""
        return self.executive.now - self.asked_at < _asks_again

    cdef int note_questions(self) except -1:
        """Requests have just been taken: have they left nothing for the token?"""
        if not (self.core.send_queue or self.core.staging.staged):
            self.asked_at = self.executive.now
        return 0

    cdef bint listen(self) except -1:
        """Who has just been answered may say what is for the token's next visit, while it is away."""
        cdef bint called
        self.answered = False
        if self.passed_over and not self.is_asked():
            self.passed_over -= 1
            return True
        if self.core.send_queue or self.core.staging.firm or self.streams:
            return True
        self.timing.sleeps()
        called = self.clients.wait(_turn_patience, self.transport.descriptor)
        self.timing.wakes()
        if called:
            self.silences = 0
            self.clients.take(self.environment.now())
            self.note_questions()
        else:
            self.silences = min(self.silences + 1, _misses_max)
            self.passed_over = (1 << self.silences) - 1
        return not self.clients.want_more()

    cdef int hesitate(self, bytes token, double now) except -1:
        """What may be taken back waits for the client's next word, while nobody else has anything to say."""
        if is_for_us_alone(self.core, token) and self.tell_clients():
            self.clients.announce()
            self.clients.converse(_reply_min, now + _talk_max)
        return 0

    cdef int hold(self, bytes token, double now) except -1:
        """Keep the token for programs that say the next thing when they have heard the one before."""
        cdef TokenHold hold = self.token_hold
        cdef bint replied = False
        if not hold.begin(now, now - self.timing.left_at, self.clients.requests.taken - self.heard):
            return 0
        while hold.goes_on(now) and self.send_early(token, hold.reserve(self.core.max_messages), now):
            replied = self.clients.wait(hold.reply_time, -1)
            if not replied:
                hold.ended(False)
                break
            now = self.environment.now()
            self.take_requests(now)
        if replied:
            hold.ended(True)
            # Before the token goes: then what the program says next is here when it is back.
            self.send_early(token, 0, now)
        self.timing.has_token = True
        return 0

    cdef int take_up_token(self, double now) except -1:
        """Nobody else waits for the token of an idle ring: it goes when those have run who have just been told."""
        cdef bytes token = self.core.own_token
        self.core.own_token = None
        self.executive.now = now
        if (len(self.core.memb) > 1 and self.send_early(token, 0, now)
                and self.clients.wait(_reply_max, self.transport.descriptor)):
            now = self.environment.now()
            self.clients.take(now)
        self.executive.now = now
        self.frames = [(token, "")]
        self.place = 0
        return 0

    cdef bint send_early(self, bytes token, Py_ssize_t reserve, double now) except -1:
        """Send what is queued and keep the token; False if that is not to be, or if no client has heard of it."""
        cdef CoreState core = self.core
        core.now = now
        if not send_early(core, token, reserve) or not self.send():
            return False
        deliver_due(core)
        if not self.executive.effects or core.effects or not self.tell_clients():
            return False
        self.clients.announce()
        return True

    def serve_clients(self):
        cdef double now = self.environment.now()
        cdef double until = now + _turn_max
        cdef int reason
        if self.has_more() or not self.clients.call():
            return C_CLIENTS
        while True:
            self.clients.take(now)
            if self.clients.want_more():
                return C_CLIENTS
            if self.core.loopback_queue:
                self.clients.dispatch.deliver_loopback()
            if self.core.own_token is not None:
                self.take_up_token(now)
            elif self.transport.own_frames and self.executive.totem.in_hurry_alone:
                self.executive.now = now
                self.frames = self.transport.take_own()
                self.place = 0
            reason = self.go_on()
            if reason != C_QUIET or not self.answered:
                break
            if self.core.staging.tentative:
                self.clients.converse(_reply_min, now + _talk_max)
                break
            # On a larger ring the token has to come first.
            if len(self.core.memb) > 1 or not self.clients.wait(_reply_min, -1):
                break
            self.answered = False
            now = self.environment.now()
            if now >= until:
                break
        return C_CLIENTS if self.clients.want_more() else reason


cpdef Py_ssize_t send_frames(FrameTransport transport, list effects, Timing timing, long long backlog) except -1:
    cdef list together = None
    cdef Py_ssize_t place = 0
    cdef object effect
    while place < len(effects):
        effect = effects[place]
        if type(effect) is Broadcasts:
            together = <list>(<tuple>effect)[0] if together is None else together + <list>(<tuple>effect)[0]
        elif type(effect) is Broadcast:
            together = [(<tuple>effect)[0]] if together is None else together + [(<tuple>effect)[0]]
        elif type(effect) is Unicast:
            if together is None:
                transport.unicast((<tuple>effect)[0], [(<tuple>effect)[1]])
            else:
                transport.broadcast_and_pass(together, (<tuple>effect)[0], (<tuple>effect)[1])
                together = None
            timing.passed_on(backlog)
        else:
            break
        place += 1
    if together is not None:
        transport.broadcast(together)
    return place
