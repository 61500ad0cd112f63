# cython: language_level=3
"""Notices every fork without a system call.  See _forks.pyi."""

from posix.mman cimport MAP_ANONYMOUS, MAP_FAILED, MAP_PRIVATE, PROT_READ, PROT_WRITE, madvise, mmap
from posix.unistd cimport usleep

import os

cdef extern from "<pthread.h>" nogil:
    int pthread_atfork(void (*before)() noexcept, void (*parent)() noexcept, void (*child)() noexcept)

cdef extern from "<pythread.h>":
    unsigned long PyThread_get_thread_ident()

cdef enum:
    WIPE_ON_FORK = 18  # MADV_WIPEONFORK, which older C libraries do not define
    HOOKS_POLL_MICROSECONDS = 200

cdef enum State:
    FORKED = 0  # the content of a wiped page
    RUNNING_HOOKS
    CURRENT

# The GIL protects these.  A mutex could be inherited while it is held.
cdef State *state
cdef long generation = 0
cdef unsigned long hooks_thread = 0
cdef list hooks = []


def after_fork(hook):
    notice_fork()  # an earlier fork does not concern this hook
    hooks.append(hook)


cpdef long notice_fork() except -1:
    while state[0] != CURRENT:
        if state[0] == FORKED:
            run_hooks()
        elif hooks_thread == PyThread_get_thread_ident():
            break  # the caller is a hook, or a finalizer or signal handler that has interrupted one
        else:
            with nogil:
                usleep(HOOKS_POLL_MICROSECONDS)
    return generation


cdef run_hooks():
    global generation, hooks_thread
    generation += 1
    hooks_thread = PyThread_get_thread_ident()
    state[0] = RUNNING_HOOKS
    try:
        for hook in hooks:
            hook()
    except BaseException:
        state[0] = FORKED
        raise
    state[0] = CURRENT


cdef void mark_forked() noexcept nogil:
    state[0] = FORKED


state = <State *>mmap(NULL, sizeof(State), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
if <void *>state == MAP_FAILED:
    raise MemoryError("cannot map the page that detects a fork")
state[0] = CURRENT
# The kernel wipes the page even if a fork bypasses the C library.  The C library's handler covers emulators
# and kernels before 4.14, which ignore or refuse the advice.
madvise(state, sizeof(State), WIPE_ON_FORK)
if pthread_atfork(NULL, NULL, mark_forked):
    raise MemoryError("cannot register the handler that detects a fork")
os.register_at_fork(after_in_child=notice_fork)
