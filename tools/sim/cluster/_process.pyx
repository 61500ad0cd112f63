# cython: language_level=3
"""The process of a simulated daemon (see _process.pyi)."""

from libc.math cimport INFINITY

from collections import deque
from functools import partial

from aisexec_tools.sim.cluster.sockets import Sockets

# Seconds added to each timer, so that rounding between clocks cannot make it fire early.
cdef double ROUNDING = 1e-9
# Seconds by which each clock read advances the clock, so that time-limited loops terminate.
cdef double LOOK = 0.000001
# The limit of consecutive callbacks while virtual time does not advance.
cdef int CALLBACKS_MAX = 100_000


class EndedError(BaseException):
    """Unwinds the stack of a process that was killed while it was blocked."""


cdef class Process:
    def __init__(self, Agenda network not None, clock, receive):
        self.network = network
        self.zero, self.rate = clock
        self.shown = -INFINITY
        self.receive = receive
        self.frames = []
        self.sockets = Sockets(self.advance)
        self.soon = deque()
        self.watchers = []

    cpdef double now(self) except? -1:
        self.shown = max(self.shown + LOOK, self.zero + self.network.now * self.rate)
        return self.shown

    # External events.

    cpdef object do(self, callback):
        self.soon.append(callback)
        self.advance()

    def arrive(self, frame, sender):
        self.frames.append((frame, sender))
        self.advance()

    def suspend(self):
        self.suspended = True

    def resume(self):
        self.suspended = False
        self.advance()

    def end(self):
        self.ended = True
        if self.waiting != NOT_WAITING:
            self.wake()

    cpdef object advance(self):
        if self.suspended or self.ended:
            return
        if self.waiting != NOT_WAITING:
            if self.is_ready(self.waiting):
                self.wake()
        elif not self.runs:
            if not self.pace:
                self.run()
            elif not self.paced:
                self.paced = True
                self.network.push(self.network.now + self.pace, self._paced_turn, ())

    def _paced_turn(self):
        self.paced = False
        if not (self.suspended or self.ended or self.runs):
            self.run()

    cdef int run(self) except -1:
        """Run callbacks until none is pending."""
        self.runs = True
        try:
            for _ in range(CALLBACKS_MAX):
                callback = self.next_callback()
                if callback is None:
                    return 0
                callback()
            raise RuntimeError("the loop of a node does not come to rest")
        except EndedError:
            return 0
        finally:
            self.runs = False

    cdef object next_callback(self):
        cdef Watcher watcher
        if self.suspended or self.ended:
            return None
        if self.soon:
            return self.soon.popleft()
        if self.frames:
            return self.receive
        if self.sockets.calling or self.sockets.has_room:
            for watcher in self.watchers:
                if watcher.callback is not None and self.sockets.is_readable(watcher.fd):
                    return watcher.callback
        return None

    # Blocking.

    def pause(self, double seconds):
        self.wait_for(FOR_TIME, seconds)

    cpdef bint wait(self, int clients, bint frames, double seconds) except -1:
        self.clients = clients
        self.wait_for(FOR_CLIENTS_OR_FRAMES if frames else FOR_CLIENTS, seconds)
        return self.is_ready(FOR_CLIENTS)

    cdef bint is_ready(self, Waiting waiting) except -1:
        if waiting == TIME_IS_OVER or (waiting == FOR_CLIENTS_OR_FRAMES and self.frames):
            return True
        return waiting != FOR_TIME and self.sockets.is_readable(self.clients)

    cdef int wait_for(self, Waiting waiting, double seconds) except -1:
        cdef double begin = self.network.now
        if self.is_ready(waiting):
            return 0
        self.waits += 1
        self.waiting = waiting
        self.network.push(begin + seconds / self.rate, self._time_over, (self.waits,))
        self.network.park(self)
        self.waited += self.network.now - begin
        if self.ended:
            raise EndedError
        return 0

    def _time_over(self, long long number):
        if number == self.waits and self.waiting != NOT_WAITING:
            self.waiting = TIME_IS_OVER
            self.advance()

    cdef int wake(self) except -1:
        self.waiting = NOT_WAITING
        self.network.woken.append(self)
        return 0

    # The interface of gevent's loop.

    def run_callback(self, func):
        self.soon.append(func)

    def timer(self, double after, double repeat=0.0):
        return Timer(self, after, repeat)

    def io(self, fd, events):
        watcher = Watcher(fd)
        self.watchers.append(watcher)
        return watcher


cdef class Watcher:
    cdef object fd
    cdef object callback

    def __init__(self, fd):
        self.fd = fd

    def start(self, callback):
        self.callback = callback

    def stop(self):
        self.callback = None

    def close(self):
        self.callback = None


cdef class Timer:
    cdef Process process
    cdef double after
    cdef double repeat
    cdef object callback
    # Incremented on each start and stop, which invalidates expiries that are already scheduled.
    cdef long long number
    cdef readonly bint active

    def __init__(self, Process process not None, double after, double repeat):
        self.process = process
        self.after = after
        self.repeat = repeat

    def start(self, callback, *, update=True):
        self.callback = callback
        self.run_for(self.after)

    cdef int run_for(self, double seconds) except -1:
        cdef Agenda network = self.process.network
        self.number += 1
        self.active = True
        network.push(network.now + (seconds / self.process.rate + ROUNDING), self._over, (self.number,))
        return 0

    def _over(self, long long number):
        if number == self.number:
            self.process.do(partial(self._go_off, number))

    def _go_off(self, long long number):
        if number != self.number:
            return
        self.active = False
        if self.repeat:
            self.run_for(self.repeat)
        self.callback()

    def stop(self):
        self.number += 1
        self.active = False

    def close(self):
        self.number += 1
        self.active = False
