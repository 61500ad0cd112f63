# cython: language_level=3
"""Writes and syncs the journal's commits (see _sync_thread.pyi).

The thread never takes the GIL, so it cannot block the event loop. It uses almost no CPU time, but needs a
high priority: on a busy machine a client would otherwise wait twice for it to be scheduled.
"""

from libc.errno cimport EINTR, ENOSPC, errno
from libc.stdint cimport uint64_t
from libc.stdlib cimport calloc, free
from posix.types cimport off_t
from posix.unistd cimport fdatasync, getpid, pwrite, write

from cpython.ref cimport Py_INCREF

from aisexec.turn._environment cimport Environment

import errno as numbers
import os

cdef extern from "<semaphore.h>" nogil:
    ctypedef struct sem_t:
        pass
    int sem_init(sem_t *semaphore, int shared, unsigned int value)
    int sem_wait(sem_t *semaphore)
    int sem_post(sem_t *semaphore)
    int sem_destroy(sem_t *semaphore)

cdef extern from "<sched.h>" nogil:
    struct sched_param:
        int sched_priority
    int sched_setscheduler(int pid, int policy, const sched_param *param)
    int sched_getscheduler(int pid)
    int sched_get_priority_min(int policy)
    int SCHED_RR
    int SCHED_RESET_ON_FORK

cdef extern from "<sys/resource.h>" nogil:
    int setpriority(int which, int who, int priority)
    int getpriority(int which, int who)
    int PRIO_PROCESS

cdef extern from *:
    """
    #include <pthread.h>
    #include <signal.h>

    #define THREAD_STACK_SIZE (64 * 1024)  /* small, because it is locked in memory */

    static int start_thread(void *(*run)(void *), void *argument)
    {
        pthread_t thread;
        pthread_attr_t attributes;
        sigset_t all, before;
        int error = pthread_attr_init(&attributes);
        if (error)
            return error;
        pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
        pthread_attr_setstacksize(&attributes, THREAD_STACK_SIZE);
        sigfillset(&all);  /* signals are for the event loop */
        pthread_sigmask(SIG_SETMASK, &all, &before);
        error = pthread_create(&thread, &attributes, run, argument);
        pthread_sigmask(SIG_SETMASK, &before, NULL);
        pthread_attr_destroy(&attributes);
        return error;
    }
    """
    int start_thread(void *(*run)(void *) noexcept nogil, void *argument) nogil

cdef struct Job:
    sem_t wanted
    int done  # an eventfd
    bint *journal_done
    int stop
    int file
    off_t offset
    const char *data
    size_t size
    const char *confirmation
    size_t confirmation_size
    int error

cdef int write_all(int file, const char *data, size_t size, off_t offset) noexcept nogil:
    cdef ssize_t written
    while size:
        written = pwrite(file, data, size, offset)
        if written < 0:
            if errno != EINTR:
                return errno
        elif written == 0:
            return ENOSPC
        else:
            data += written
            size -= written
            offset += written
    return 0

cdef void schedule_below(int loop) noexcept nogil:
    """Give this thread the lowest real-time priority if the loop is real-time, otherwise the loop's nice
    value.
    """
    cdef sched_param lowest
    if sched_getscheduler(loop) & ~SCHED_RESET_ON_FORK == SCHED_RR:
        lowest.sched_priority = sched_get_priority_min(SCHED_RR)
        sched_setscheduler(0, SCHED_RR, &lowest)
    else:
        setpriority(PRIO_PROCESS, 0, getpriority(PRIO_PROCESS, loop))

cdef void *run(void *argument) noexcept nogil:
    cdef Job *job = <Job *>argument
    cdef uint64_t one = 1
    schedule_below(getpid())
    while True:
        while sem_wait(&job.wanted) != 0:
            pass
        if job.stop:
            break
        job.error = write_all(job.file, job.data, job.size, job.offset)
        if job.error == 0 and fdatasync(job.file) != 0:
            job.error = errno
        if job.error == 0:
            # Losing the confirmation is harmless, so errors are ignored.
            write_all(job.file, job.confirmation, job.confirmation_size, job.offset + <off_t>job.size)
        job.journal_done[0] = True
        write(job.done, &one, sizeof(one))
    sem_destroy(&job.wanted)
    free(job)
    return NULL


cdef class SyncThread:
    cdef Job *job
    cdef object data, confirmation
    cdef Environment environment
    cdef public bint busy

    def __init__(self, int done, Environment environment not None):
        self.job = <Job *>calloc(1, sizeof(Job))
        if self.job == NULL:
            raise MemoryError
        self.job.done = done
        self.environment = environment
        self.job.journal_done = &environment.journal_done
        sem_init(&self.job.wanted, 0, 0)
        cdef int error = start_thread(run, self.job)
        if error:
            free(self.job)
            self.job = NULL
            raise OSError(error, os.strerror(error))

    def start(self, int file, off_t offset, bytes data, bytes confirmation):
        if self.job == NULL or self.busy:
            raise ValueError("the sync thread is closed or busy")
        self.data, self.confirmation = data, confirmation  # keep them alive until the write ends
        self.job.file, self.job.offset = file, offset
        self.job.data, self.job.size = data, len(data)
        self.job.confirmation, self.job.confirmation_size = confirmation, len(confirmation)
        self.busy = True
        sem_post(&self.job.wanted)

    def finish(self):
        self.busy = self.environment.journal_done = False
        self.data = self.confirmation = None
        return self.job.error

    def close(self):
        if self.job == NULL:
            return
        if self.busy:
            Py_INCREF(self.environment)  # the thread will still write to it
            return
        self.job.stop = True
        sem_post(&self.job.wanted)
        self.job = NULL
