cdef class FrameCounts:
    cdef public long long received_frames
    cdef public long long received_bytes
    cdef public long long sent_frames
    cdef public long long sent_bytes
    cdef public long long continuous_send_failures


cdef class FrameTransport:
    # (frame, sender name) pairs that this node has sent to itself and not yet received.
    cdef public list own_frames
    # A descriptor that is readable when frames have arrived, or -1 if the transport must be polled.
    cdef public int descriptor

    cpdef list receive(self, bint until_token=*, bint wait=*)
    cpdef list take_own(self)
    cpdef object broadcast(self, list frames)
    cpdef object unicast(self, nodeid, list frames)
    cpdef object broadcast_and_pass(self, list frames, nodeid, bytes token)
