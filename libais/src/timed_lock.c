#include "timed_lock.h"

#include <time.h>

void ais_timed_lock_init(struct ais_timed_lock *timed)
{
    pthread_condattr_t monotonic;

    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_mutex_init(&timed->lock, NULL);
    pthread_cond_init(&timed->released, &monotonic);
    pthread_condattr_destroy(&monotonic);
    timed->taken = 0;
}

void ais_timed_lock_destroy(struct ais_timed_lock *timed)
{
    pthread_mutex_destroy(&timed->lock);
    pthread_cond_destroy(&timed->released);
}

static void unlock(void *mutex)
{
    pthread_mutex_unlock(mutex);
}

static void await_release(struct ais_timed_lock *timed, SaTimeT deadline)
{
    const struct timespec limit = {.tv_sec = deadline / (SaTimeT)SA_TIME_ONE_SECOND,
                                   .tv_nsec = deadline % (SaTimeT)SA_TIME_ONE_SECOND};

    while (timed->taken) {
        if (deadline == SA_TIME_MAX)
            pthread_cond_wait(&timed->released, &timed->lock);
        else if (pthread_cond_timedwait(&timed->released, &timed->lock, &limit) != 0)
            return;
    }
}

/* A thread that is cancelled in a condition's wait holds the mutex again. */
static void await_cancellably(struct ais_timed_lock *timed, SaTimeT deadline)
{
    pthread_cleanup_push(unlock, &timed->lock);
    await_release(timed, deadline);
    pthread_cleanup_pop(0);
}

int ais_timed_lock_acquire(struct ais_timed_lock *timed, SaTimeT deadline)
{
    int late;

    pthread_mutex_lock(&timed->lock);
    if (timed->taken)
        await_cancellably(timed, deadline);
    late = timed->taken;
    timed->taken = 1;
    pthread_mutex_unlock(&timed->lock);
    return !late;
}

void ais_timed_lock_release(struct ais_timed_lock *timed)
{
    pthread_mutex_lock(&timed->lock);
    timed->taken = 0;
    pthread_cond_signal(&timed->released);
    pthread_mutex_unlock(&timed->lock);
}
