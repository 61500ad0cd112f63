# cython: language_level=3
"""The daemon's turn environment, based on system calls (see _kernel.pyi)."""

from libc.stdint cimport uint32_t
from posix.time cimport CLOCK_MONOTONIC, clock_gettime, timespec

from aisexec.turn._environment cimport Call, Environment

import os
import time

cdef extern from "<sys/epoll.h>" nogil:
    ctypedef union epoll_data_t:
        int fd
    struct epoll_event:
        uint32_t events
        epoll_data_t data
    int epoll_wait(int epfd, epoll_event *events, int maxevents, int timeout)
    uint32_t EPOLLIN

cdef extern from "<poll.h>" nogil:
    struct pollfd:
        int fd
        short events
        short revents
    int ppoll(pollfd *fds, unsigned long count, const timespec *timeout, const void *signals)
    short POLLIN

cdef extern from "<sys/socket.h>" nogil:
    ssize_t recv(int fd, void *buffer, size_t size, int flags)
    ssize_t send(int fd, const void *buffer, size_t size, int flags)
    int MSG_DONTWAIT
    int MSG_NOSIGNAL

cdef enum:
    CALLS_MAX = 16
    BYTES_AT_ONCE = 4096

cdef char zeros[BYTES_AT_ONCE]


cdef class Kernel(Environment):
    cdef object clock

    def __init__(self, clock=time.monotonic):
        self.clock = None if clock is time.monotonic else clock
        self.spare_processor = len(os.sched_getaffinity(0)) > 1

    cpdef double now(self) except? -1:
        cdef timespec at
        if self.clock is not None:
            return self.clock()
        clock_gettime(CLOCK_MONOTONIC, &at)
        return at.tv_sec + at.tv_nsec * 1e-9

    cpdef object pause(self, double seconds):
        time.sleep(seconds)

    cpdef double run_delay(self, int pid) except? -1:
        try:
            with open(f"/proc/{pid}/schedstat", "rb") as file:
                return int(file.read(128).split()[1]) / 1e9
        except (OSError, ValueError, IndexError):
            return 0.0

    cdef int calls(self, int clients, Call *found, int most) except -1:
        cdef epoll_event events[CALLS_MAX]
        cdef int count = epoll_wait(clients, events, min(most, CALLS_MAX), 0)
        cdef int i
        for i in range(count):
            found[i].fd = events[i].data.fd
            found[i].ordinary = events[i].events == EPOLLIN
        return max(0, count)

    cdef bint wait(self, int clients, int frames, double seconds) except -1:
        cdef pollfd ready[2]
        cdef timespec time
        ready[0].fd = clients
        ready[1].fd = frames
        ready[0].events = ready[1].events = POLLIN
        ready[0].revents = 0
        time.tv_sec = <long>seconds
        time.tv_nsec = <long>((seconds - time.tv_sec) * 1e9)
        with nogil:
            ppoll(ready, 1 if frames < 0 else 2, &time, NULL)
        return ready[0].revents != 0

    cdef Py_ssize_t take_announced(self, int fd, Py_ssize_t most) except? -1:
        cdef char taken[BYTES_AT_ONCE]
        cdef Py_ssize_t count
        with nogil:
            count = recv(fd, taken, min(most, <Py_ssize_t>BYTES_AT_ONCE), MSG_DONTWAIT)
        return max(0, count)

    cdef Py_ssize_t announce(self, int fd, Py_ssize_t events) except? -1:
        return max(0, send(fd, zeros, min(events, <Py_ssize_t>BYTES_AT_ONCE), MSG_DONTWAIT | MSG_NOSIGNAL))
