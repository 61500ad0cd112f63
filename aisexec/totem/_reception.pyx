# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Dispatches received frames (see _reception.pyi)."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_GET_SIZE
from libc.stdint cimport uint32_t

from aisexec.totem._sort_queue cimport SortQueue
from aisexec.totem._state cimport CoreState
from aisexec.totem._visit cimport visit
from aisexec.totem._wire cimport ORF_TOKEN, McastHead, OrfTokenHead, is_token, lt

from aisexec.totem._visit import token_arrived
from aisexec.totem.core import State

cdef object OPERATIONAL = State.OPERATIONAL


def receive(CoreState core not None, list frames not None, Py_ssize_t place, double now):
    return receive_frames(core, frames, place, now)


cdef Py_ssize_t receive_frames(CoreState core, list frames, Py_ssize_t place, double now) except -1:
    cdef bint token = False
    core.now = now
    core.busy = True
    try:
        while place < len(frames) and not token:
            if not take_ordinary(core, frames, &place, &token):
                if core.delivery_due:
                    break
                received = <tuple>frames[place]
                core.on_frame(received[0], received[1])
                token = is_some_token(received[0])
                place += 1
            if core.own_frames:
                core.take_own_frames()
    finally:
        core.busy = False
    return place


cdef bint take_ordinary(CoreState core, list frames, Py_ssize_t *place, bint *token) except -1:
    """Handle a token or a run of messages of the current ring. Return False for any other frame."""
    cdef Py_ssize_t taken
    cdef object frame
    cdef tuple received
    if core.state is not OPERATIONAL:
        return False
    received = frames[place[0]]
    frame = received[0]
    if not is_token(frame):
        taken = messages(core, frames, place[0])
        place[0] += taken
        return taken > 0
    token[0] = (visit(core, frame, received[1]) if core.visit is token_arrived
                else core.visit(core, frame, received[1]))
    place[0] += 1
    return True


def deliver(CoreState core not None):
    deliver_due(core)


cdef int deliver_due(CoreState core) except -1:
    core.delivery_due = False
    core.busy = True
    try:
        if core.state is OPERATIONAL and core.my_high_delivered != core.my_high_seq:
            core.deliver(core.my_high_seq, True)
        if core.token_has_passed:
            core.token_has_passed = core.token_callback_wanted = False
            core.user.token_passed()
        if core.own_frames:
            core.take_own_frames()
    finally:
        core.busy = False
    return 0


def holds_token(list frames not None):
    return contains_token(frames)


cdef bint contains_token(list frames) except -1:
    for received in frames:
        if is_some_token((<tuple>received)[0]):
            return True
    return False


cdef inline bint is_some_token(frame) noexcept:
    return (PyBytes_CheckExact(frame) and PyBytes_GET_SIZE(frame) >= <Py_ssize_t>sizeof(OrfTokenHead)
            and (<const OrfTokenHead *>PyBytes_AS_STRING(frame)).type == ORF_TOKEN)


cdef Py_ssize_t messages(CoreState core, list frames, Py_ssize_t start) except -1:
    cdef SortQueue queue
    cdef Py_ssize_t taken
    cdef uint32_t high = core.my_high_seq
    if core.old_saved:
        return 0
    queue = core.regular_q
    taken = queue.take_frames(
        frames, start, core.ring_rep, core.ring_seq, core.memb_set, core.usual_size, &core.my_high_seq
    )
    if taken:
        if core.aru_count:
            note_retransmitted(core, frames[start:start + taken], high)
        core.stats.mcast_rx += taken
        core.my_aru = queue.contiguous_from(core.my_aru)
        core.delivery_due = True
    return taken


cdef int note_retransmitted(CoreState core, list frames, uint32_t high) except -1:
    """Remember those of these valid messages that are not beyond `high`, for stall.py."""
    cdef const McastHead *head
    for received in frames:
        head = <const McastHead *>PyBytes_AS_STRING((<tuple>received)[0])
        if not lt(high, head.seq):
            core.retransmitted.append((head.ring_seq, head.seq))
    return 0
