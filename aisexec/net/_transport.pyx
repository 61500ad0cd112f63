# cython: language_level=3
"""The base class for sending and receiving batches of frames (see _transport.pyi)."""


cdef class FrameCounts:
    # Stops the dataclass that derives from this class from creating slots of its own for these fields.
    __slots__ = ("received_frames", "received_bytes", "sent_frames", "sent_bytes", "continuous_send_failures")


cdef class FrameTransport:
    def __cinit__(self, *arguments, **options):
        self.own_frames = []
        self.descriptor = -1

    cpdef list receive(self, bint until_token=False, bint wait=False):
        return self.take_own()

    cpdef list take_own(self):
        cdef list taken = self.own_frames
        if taken:
            self.own_frames = []
        return taken

    cpdef object broadcast(self, list frames):
        raise TypeError("this transport cannot send")

    cpdef object unicast(self, nodeid, list frames):
        raise TypeError("this transport cannot send")

    cpdef object broadcast_and_pass(self, list frames, nodeid, bytes token):
        if frames:
            self.broadcast(frames)
        self.unicast(nodeid, [token])
