from libc.stdint cimport uint32_t, uint64_t

from aisexec.totem._assembly cimport Assembly
from aisexec.totem._flow_control cimport FlowControl
from aisexec.totem._sort_queue cimport SortQueue
from aisexec.totem._timers cimport Timers


cdef class VisitCounts:
    cdef public long long orf_token_tx
    cdef public long long orf_token_rx
    cdef public long long mcast_tx
    cdef public long long mcast_rx


cdef class CoreState:
    cdef object chosen
    # Copies of the settings that every token visit reads.
    cdef double token
    cdef double token_warning
    cdef double token_retransmit
    cdef double hold
    cdef double merge
    cdef double pause
    cdef long long fail_recv_const
    cdef long long seqno_unchanged_const
    cdef long long miss_count_const
    cdef long long window_size
    cdef long long max_messages
    cdef long long widest_visit
    cdef long long max_early
    cdef long long accelerated_window
    cdef bint heartbeat
    cdef bint cancel_token_hold_on_retransmit

    # Ring's handlers for a token, for any other frame, and for the frames in own_frames.
    cdef public object visit
    cdef public object on_frame
    cdef public object take_own_frames
    # True while a frame is handled or a message delivered; own_frames is processed afterwards.
    cdef public bint busy

    cdef public object state
    cdef object ring
    # The fields of `ring`, for fast comparison.
    cdef uint32_t ring_rep
    cdef uint64_t ring_seq
    cdef public object user
    cdef public object effects
    cdef public object own_frames
    cdef public Timers timers
    cdef public object connectivity
    cdef public FlowControl flow
    cdef public VisitCounts stats
    cdef public object memb
    cdef public object memb_set
    cdef public SortQueue regular_q
    cdef public Assembly assembly
    cdef public object staging
    cdef public object q_new
    cdef public object q_trans
    cdef public object interrupted
    cdef public object interrupted_trans
    # The active send queue and its partly sent message; waiting_trans_ack selects them.
    cdef readonly object send_queue
    cdef readonly object cut_message
    cdef public Py_ssize_t queue_slots
    cdef public Py_ssize_t frame_room
    cdef readonly Py_ssize_t packet_size
    cdef bint synchronising
    # See widen() and adapt().
    cdef readonly bint wide
    cdef readonly long long grown
    cdef public double resend_after
    cdef double last_rotation
    cdef public uint32_t passed_on
    cdef public uint32_t sent_by_all
    cdef public object last_token_frame
    cdef public double now
    cdef public double last_token_at
    cdef public double token_resumed_at
    cdef public double rotation_began_at
    cdef public double last_pause_check
    cdef public uint64_t global_seqno
    cdef public long long my_seq_unchanged
    cdef public long long hold_cancels
    cdef public long long aru_count
    cdef public long long usual_size
    cdef public uint32_t me
    cdef public uint32_t next_hop
    cdef public uint32_t my_aru
    cdef public uint32_t my_high_seq
    cdef public uint32_t my_high_delivered
    cdef public uint32_t last_released
    cdef public uint32_t safe_aru
    cdef public uint32_t my_last_aru
    cdef public uint32_t my_token_seq
    cdef public uint32_t my_last_seq
    cdef public uint32_t sent_early
    cdef public uint32_t sent_early_with
    cdef public bint token_held
    cdef public bint held_here
    cdef public bint token_reclaimed
    cdef public bytes own_token
    cdef public long long last_sent_seq
    cdef public bint old_saved
    cdef public bint discard_token
    cdef public bint token_callback_wanted
    cdef public bint token_has_passed
    cdef public bint delivery_due
    cdef public list loopback_queue
    cdef public object take_loopback

    cpdef void widen(self, bint wide) except *
    cpdef void restart_pause_check(self) except *
    cpdef void note_running(self) except *
    cpdef void schedule_merge_detect(self) except *
    cpdef bint keeps_token(self, uint32_t seq) except -1
    cpdef void adapt(self, uint32_t aru) except *
    cpdef double resend_delay(self) except? -1
    cpdef long long visit_max(self) except? -1
    cpdef long long window(self) except? -1
    cpdef Py_ssize_t slots_free(self) except? -1
    cpdef bint wants_staged(self) except -1
    cpdef bint has_room(self, Py_ssize_t size) except -1
    cpdef void deliver(self, uint32_t to, bint safe_only) except *
    cpdef void deliver_packet(self, list frames) except *
