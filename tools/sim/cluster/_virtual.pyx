# cython: language_level=3
"""The simulated replacements for the kernel that a turn uses (see _virtual.pyi)."""

from aisexec.net._transport cimport FrameTransport
from aisexec_tools.sim.cluster._process cimport Process
from aisexec.totem._reception cimport contains_token
from aisexec.turn._environment cimport Call, Environment

from aisexec.net.limits import OWN_FRAMES_PAUSE


cdef class Virtual(Environment):
    cdef Process process
    cdef object sockets

    def __init__(self, Process process not None):
        self.process = process
        self.sockets = process.sockets

    cpdef double now(self) except? -1:
        return self.process.now()

    cpdef object pause(self, double seconds):
        self.process.pause(seconds)

    cpdef double run_delay(self, int pid) except? -1:
        """Return a client's run-queue delay. On an overloaded node, clients always wait for a CPU."""
        return self.process.now() if self.process.pace else 0.0

    cdef int calls(self, int clients, Call *found, int most) except -1:
        cdef int count = 0
        if not self.sockets.calling:
            return 0
        for fd, ordinary in self.sockets.calls(clients):
            if count == most:
                break
            found[count].fd = fd
            found[count].ordinary = ordinary
            count += 1
        return count

    cdef bint wait(self, int clients, int frames, double seconds) except -1:
        return self.process.wait(clients, frames >= 0, seconds)

    cdef Py_ssize_t take_announced(self, int fd, Py_ssize_t most) except? -1:
        return self.sockets.by_fd[fd].take(most)

    cdef Py_ssize_t announce(self, int fd, Py_ssize_t events) except? -1:
        return events


cdef class VirtualTransport(FrameTransport):
    cdef object network
    cdef object nodeid
    cdef Process process
    cdef object opened
    cdef object ready
    cdef object left
    # The token of a dissolved ring does not count, because no node waits for it.
    cdef bint has_token
    cdef object own_timer

    def __init__(self, network, nodeid, Process process not None, opened, ready, left):
        self.network = network
        self.nodeid = nodeid
        self.process = process
        self.opened = opened
        self.ready = ready
        self.left = left
        self.own_timer = process.timer(OWN_FRAMES_PAUSE)
        self.descriptor = 0

    cpdef list receive(self, bint until_token=False, bint wait=False):
        """Return all queued frames without blocking."""
        cdef list frames = self.process.frames
        if not frames:
            return [] if wait else self.take_own()
        self.process.frames = []
        frames = self.opened(frames)
        if contains_token(frames):
            self.process.waited = 0.0
            self.has_token = True
        return frames + self.take_own()

    cpdef object broadcast(self, list frames):
        for frame in frames:
            self.network.broadcast(self.nodeid, frame)

    cpdef object unicast(self, nodeid, list frames):
        if nodeid != self.nodeid:
            if self.has_token:
                self.left(self.process.waited)
            self.has_token = False
            for frame in frames:
                self.network.unicast(self.nodeid, nodeid, frame)
            return
        self.own_frames += [(frame, "ourselves") for frame in frames]
        if not self.own_timer.active:
            self.own_timer.start(self._own_ready)

    def _own_ready(self):
        if self.own_frames:
            self.ready()
