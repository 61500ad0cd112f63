/* What the other services need to know about a thread's locks. */
#ifndef AIS_HELD_LOCKS_H
#define AIS_HELD_LOCKS_H

/* Return whether the calling thread has lost a lock from saLckResourceLock() that the program has not given
 * up. This sends no request, and never waits for the daemon. */
int ais_has_lost_lock(void);

#endif
