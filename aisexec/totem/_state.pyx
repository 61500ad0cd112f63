# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The state that every token visit reads, as C fields (see _state.pyi)."""

from libc.math cimport INFINITY

from aisexec.totem._wire cimport lt

from aisexec.totem.limits import (
    FRAME_OVERHEAD, GROUP_ROOM, RESEND_FORMING, RESEND_MIN, RESEND_ROTATIONS, SEND_QUEUE_BYTES,
    WIDE_ROTATION, WIDE_VISITS,
)
from aisexec.totem.timers import Timer

cdef enum:
    # Slots of the send queue that stay unused, as in corosync.
    SLOTS_KEPT = 2

cdef list _kinds = list(Timer)
cdef int MERGE = _kinds.index(Timer.MERGE)
cdef int PAUSE = _kinds.index(Timer.PAUSE)
cdef Py_ssize_t _group_room = GROUP_ROOM
cdef Py_ssize_t _frame_overhead = FRAME_OVERHEAD
cdef Py_ssize_t _queue_bytes = SEND_QUEUE_BYTES
cdef long long _wide_visits = WIDE_VISITS
cdef double _wide_rotation = WIDE_ROTATION
cdef double _resend_rotations = RESEND_ROTATIONS
cdef double _resend_min = RESEND_MIN
cdef double _resend_forming = RESEND_FORMING


cdef class VisitCounts:
    # Stops the dataclass that derives from this class from creating slots of its own for these fields.
    __slots__ = ("orf_token_tx", "orf_token_rx", "mcast_tx", "mcast_rx")


cdef class CoreState:
    @property
    def settings(self):
        return self.chosen

    @settings.setter
    def settings(self, settings):
        self.chosen = settings
        self.token = settings.token
        self.token_warning = settings.token * settings.token_warning / 100
        self.token_retransmit = settings.token_retransmit
        self.hold = settings.hold
        self.merge = settings.merge
        self.pause = settings.token / 2
        self.fail_recv_const = settings.fail_recv_const
        self.seqno_unchanged_const = settings.seqno_unchanged_const
        self.miss_count_const = settings.miss_count_const
        self.window_size = settings.window_size
        self.max_messages = settings.max_messages
        self.widest_visit = settings.widest_visit
        # Sent in one burst, this many would overflow socket buffers; early sends are spread out. The window
        # must keep room for one visit of another member.
        self.max_early = max(settings.max_messages, settings.window_size - settings.max_messages)
        self.accelerated_window = settings.accelerated_window
        self.heartbeat = settings.heartbeat_failures_allowed > 0
        self.cancel_token_hold_on_retransmit = settings.cancel_token_hold_on_retransmit
        self.widen(self.wide)

    @property
    def ring_id(self):
        return self.ring

    @ring_id.setter
    def ring_id(self, ring_id):
        self.ring = ring_id
        self.ring_rep, self.ring_seq = ring_id

    @property
    def waiting_trans_ack(self):
        return self.synchronising

    @waiting_trans_ack.setter
    def waiting_trans_ack(self, bint waiting):
        self.synchronising = waiting
        self.send_queue = self.q_trans if waiting else self.q_new
        self.cut_message = self.interrupted_trans if waiting else self.interrupted

    cpdef void widen(self, bint wide) except *:
        self.wide = wide
        self.grown = 0
        self.last_sent_seq = -1
        self.resend_after = self.token_retransmit
        self.packet_size = self.chosen.packet_size
        if not wide and 0 < self.chosen.uncut_packet < self.packet_size:
            self.packet_size = self.chosen.uncut_packet
        # The queue holds the same number of bytes whatever the packet size.
        self.queue_slots = _queue_bytes // <Py_ssize_t>self.chosen.net_mtu
        self.queue_slots *= <Py_ssize_t>self.chosen.packet_size // self.packet_size
        self.frame_room = self.packet_size - _frame_overhead

    cpdef void restart_pause_check(self) except *:
        self.last_pause_check = self.now
        self.timers.deadlines[PAUSE] = self.now + self.token / 5

    cpdef void note_running(self) except *:
        if self.now < self.timers.deadlines[PAUSE] < INFINITY:
            self.restart_pause_check()

    cpdef void schedule_merge_detect(self) except *:
        cdef double delay = self.merge
        if self.timers.deadlines[MERGE] < INFINITY or (self.ring_rep != self.me and not self.connectivity.excluded):
            return
        if self.my_seq_unchanged > self.seqno_unchanged_const or (
                self.parking > 1 and self.now - self.last_token_at > self.hold / 2):
            delay = max(delay, self.hold)
        self.timers.deadlines[MERGE] = self.now + delay

    cpdef bint keeps_token(self, uint32_t seq) except -1:
        if not self.wide:
            return self.ring_rep == self.me
        # By now all other members know that the token is about to be held.
        if self.last_sent_seq == seq:
            return self.my_seq_unchanged > self.seqno_unchanged_const
        # The last sender would have held the token by now.
        return (self.ring_rep == self.me and self.my_seq_unchanged > self.seqno_unchanged_const + 1
                and self.now - self.last_token_at < self.hold / 2)

    cpdef void adapt(self, uint32_t aru) except *:
        cdef double rotation = self.now - self.last_token_at
        if not (self.wide or (self.synchronising and self.resends_fast_in_sync)):
            return
        if self.parking > 1:
            rotation = self.last_rotation  # the time for which the token was parked predicts nothing
        else:
            # Use the shorter of two rotations: one that was slow because of a lost token predicts nothing.
            self.expected_rotation = min(rotation, self.last_rotation)
        self.resend_after = min(
            self.token_retransmit, max(_resend_min, _resend_rotations * <double>self.expected_rotation))
        self.last_rotation = rotation
        if not self.wide:
            return
        if lt(aru, self.passed_on):
            self.grown //= 2
        elif rotation > _wide_rotation * len(self.memb):
            self.grown -= (self.grown + 7) // 8
        elif self.flow.queued_last_visit > self.flow.sent_last_visit and self.visit_max() < self.widest_visit:
            self.grown += 1

    cpdef double resend_delay(self) except? -1:
        if self.token_held and self.hold_cancels <= 1:
            return self.token_retransmit
        if self.resend_after > _resend_forming and (self.old_saved or self.synchronising or self.wide):
            if self.now < <double>self.steady_until:
                return _resend_forming
        return self.resend_after

    cpdef long long visit_max(self) except? -1:
        return self.max_messages + self.grown

    cpdef long long window(self) except? -1:
        return self.window_size + _wide_visits * self.grown

    cpdef Py_ssize_t slots_free(self) except? -1:
        return self.queue_slots - len(self.send_queue) - SLOTS_KEPT

    cpdef bint wants_staged(self) except -1:
        return len(self.send_queue) < self.visit_max() and self.slots_free() > 0

    cpdef bint has_room(self, Py_ssize_t size) except -1:
        return self.slots_free() > (size + _group_room) // self.frame_room + 1

    cpdef void deliver(self, uint32_t to, bint safe_only) except *:
        cdef list frames
        if self.loopback_queue:
            self.take_loopback()
        frames = self.regular_q.ordered(self.my_high_delivered, to, safe_only, self.safe_aru)
        if frames:
            self.my_high_delivered += <uint32_t>len(frames)
            self.deliver_packet(frames)

    cpdef void deliver_packet(self, list frames) except *:
        cdef Py_ssize_t done = 0
        while done < len(frames):
            done = self.assembly.frames(frames, done)
