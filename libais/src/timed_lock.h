/* A lock that can be acquired with a deadline on the monotonic clock. */
#ifndef AIS_TIMED_LOCK_H
#define AIS_TIMED_LOCK_H

#include <pthread.h>

#include "saAis.h"

struct ais_timed_lock {
    pthread_mutex_t lock; /* protects `taken` */
    pthread_cond_t released;
    int taken;
};

void ais_timed_lock_init(struct ais_timed_lock *timed);
void ais_timed_lock_destroy(struct ais_timed_lock *timed);

/* Acquire the lock. Return 0 if `deadline` passes first (nanoseconds; SA_TIME_MAX waits for ever). */
int ais_timed_lock_acquire(struct ais_timed_lock *timed, SaTimeT deadline);
void ais_timed_lock_release(struct ais_timed_lock *timed);

#endif
