# cython: language_level=3
"""Compiled base classes with the fields that the fast paths read. See _state.pyi."""


cdef class SectionState:
    pass


cdef class CheckpointState:
    pass


cdef class OutboxState:
    pass


cdef class Pending:
    def __init__(self, user, function, checkpoint, request, number=0):
        self.user = user
        self.function = function
        self.checkpoint = checkpoint
        self.request = request
        self.number = number
