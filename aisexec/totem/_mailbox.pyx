# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Passes submitted messages down to the ring (see _mailbox.pyi)."""

from cpython.bytes cimport PyBytes_CheckExact, PyBytes_GET_SIZE

from aisexec.totem._packing cimport Packer
from aisexec.totem._state cimport CoreState
from aisexec.totem._visit cimport take_up

import struct

from aisexec.totem.core import State
from aisexec.totem.limits import EXECUTIVE_MESSAGE_MAX, OWN_MESSAGES_MAX

cdef object OPERATIONAL = State.OPERATIONAL
cdef Py_ssize_t _message_max = EXECUTIVE_MESSAGE_MAX
cdef Py_ssize_t _loopback_max = OWN_MESSAGES_MAX
cdef object _one_group = struct.Struct("<HH").pack


cdef class Mailbox:
    cdef CoreState core
    cdef Packer packer
    cdef object wake

    def __init__(self, CoreState core not None, Packer packer not None, wake):
        self.core = core
        self.packer = packer
        self.wake = wake

    def submit(self, bytes group not None, parts, *, bint safe=False, bint tentative=False):
        cdef CoreState core = self.core
        cdef Py_ssize_t size = 0
        for part in parts:
            size += PyBytes_GET_SIZE(part) if PyBytes_CheckExact(part) else len(<memoryview?>part)
        if size > _message_max:
            raise ValueError(f"message of {size} bytes exceeds the limit of {_message_max}")
        if not core.has_room(size):
            return False
        if (not tentative and core.take_loopback is not None and self.alone()
                and len(core.loopback_queue) < _loopback_max):
            core.loopback_queue.append((group, b"".join(parts)))
            return True
        if not tentative and (core.token_held or core.own_frames) and not take_up(core):
            self.wake()
        self.packer.add([_one_group(1, len(group)), group, *parts], safe)
        self.packer.tentative = tentative
        return True

    def cancel(self, bytes group not None, parts):
        return self.packer.cancel(b"".join([_one_group(1, len(group)), group, *parts]))

    cdef bint alone(self) except -1:
        """Return whether this node is the only member and has no message in flight that could be overtaken.
        """
        cdef CoreState core = self.core
        return (len(core.memb) == 1 and core.state is OPERATIONAL and not core.waiting_trans_ack
                and not core.send_queue and self.packer.count == 0 and core.my_high_delivered == core.my_high_seq)
