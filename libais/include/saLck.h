/*
 * Lock Service, SA Forum AIS B.03.01.
 *
 * A resource is a cluster-wide name that programs can lock, either shared (any number of holders) or
 * exclusive (one holder).
 *
 * Times are in nanoseconds. All functions are thread-safe, and a thread that waits for a lock does not block
 * the others. See docs/programming/locks.md for the guarantees when nodes fail.
 */
#ifndef LIBAIS_SALCK_H
#define LIBAIS_SALCK_H

#include "saAis.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ------------------------------------------------------------------ handles and ids */

typedef SaUint64T SaLckHandleT;         /* a connection to the service */
typedef SaUint64T SaLckResourceHandleT; /* an open resource */
typedef SaUint64T SaLckLockIdT;         /* a held lock or a pending request */
typedef SaUint64T SaLckWaiterSignalT;   /* passed to the holders that block a request */

/* ------------------------------------------------------------------ flags and modes */

#define SA_LCK_RESOURCE_CREATE 0x1 /* create the resource if it does not exist */

typedef SaUint32T SaLckResourceOpenFlagsT;

#define SA_LCK_LOCK_NO_QUEUE 0x1 /* do not wait if the lock is unavailable */
#define SA_LCK_LOCK_ORPHAN 0x2   /* keep the lock if the program exits without releasing it */

typedef SaUint32T SaLckLockFlagsT;

#define SA_LCK_OPT_ORPHAN_LOCKS 0x1
#define SA_LCK_OPT_DEADLOCK_DETECTION 0x2

typedef SaUint32T SaLckOptionsT;

typedef enum {
    SA_LCK_PR_LOCK_MODE = 1, /* shared */
    SA_LCK_EX_LOCK_MODE = 2  /* exclusive */
} SaLckLockModeT;

/* Check the status even after SA_AIS_OK: the program holds the lock only if it is SA_LCK_LOCK_GRANTED. */
typedef enum {
    SA_LCK_LOCK_GRANTED = 1,
    SA_LCK_LOCK_DEADLOCK = 2,     /* the holder waits, directly or indirectly, for this thread */
    SA_LCK_LOCK_NOT_QUEUED = 3,   /* unavailable with NO_QUEUE, or the request was cancelled */
    SA_LCK_LOCK_ORPHANED = 4,     /* blocked by an orphan lock; see saLckLockPurge() */
    SA_LCK_LOCK_NO_MORE = 5,      /* a limit is reached; comes with SA_AIS_ERR_NO_RESOURCES */
    SA_LCK_LOCK_DUPLICATE_EX = 6  /* this handle already holds the exclusive lock */
} SaLckLockStatusT;

typedef enum { SA_LCK_MAX_NUM_LOCKS_ID = 1 } SaLckLimitIdT;

/* ------------------------------------------------------------------ callbacks */

typedef void (*SaLckResourceOpenCallbackT)(SaInvocationT invocation, SaLckResourceHandleT lockResourceHandle,
                                           SaAisErrorT error);
typedef void (*SaLckLockGrantCallbackT)(SaInvocationT invocation, SaLckLockStatusT lockStatus,
                                        SaAisErrorT error);
typedef SaLckLockGrantCallbackT SaLckLockGrantcallbackT; /* OpenAIS spelling */

/* Called when another request waits for lockId, which this program holds and may choose to release. */
typedef void (*SaLckLockWaiterCallbackT)(SaLckWaiterSignalT waiterSignal, SaLckLockIdT lockId,
                                         SaLckLockModeT modeHeld, SaLckLockModeT modeRequested);
typedef void (*SaLckResourceUnlockCallbackT)(SaInvocationT invocation, SaAisErrorT error);

typedef struct {
    SaLckResourceOpenCallbackT saLckResourceOpenCallback;
    SaLckLockGrantCallbackT saLckLockGrantCallback;
    SaLckLockWaiterCallbackT saLckLockWaiterCallback;
    SaLckResourceUnlockCallbackT saLckResourceUnlockCallback;
} SaLckCallbacksT;

/* ------------------------------------------------------------------ functions */

SaAisErrorT saLckInitialize(SaLckHandleT *lckHandle, const SaLckCallbacksT *lckCallbacks, SaVersionT *version);
SaAisErrorT saLckSelectionObjectGet(SaLckHandleT lckHandle, SaSelectionObjectT *selectionObject);
SaAisErrorT saLckDispatch(SaLckHandleT lckHandle, SaDispatchFlagsT dispatchFlags);
SaAisErrorT saLckFinalize(SaLckHandleT lckHandle);

SaAisErrorT saLckOptionCheck(SaLckHandleT lckHandle, SaLckOptionsT *lckOptions);
SaAisErrorT saLckLimitGet(SaLckHandleT lckHandle, SaLckLimitIdT limitId, SaLimitValueT *limitValue);

SaAisErrorT saLckResourceOpen(SaLckHandleT lckHandle, const SaNameT *lockResourceName,
                              SaLckResourceOpenFlagsT resourceFlags, SaTimeT timeout,
                              SaLckResourceHandleT *lockResourceHandle);
SaAisErrorT saLckResourceOpenAsync(SaLckHandleT lckHandle, SaInvocationT invocation,
                                   const SaNameT *lockResourceName, SaLckResourceOpenFlagsT resourceFlags);
SaAisErrorT saLckResourceClose(SaLckResourceHandleT lockResourceHandle);

/* *lockId is set before the request is sent, so another thread can cancel the wait by unlocking it. */
SaAisErrorT saLckResourceLock(SaLckResourceHandleT lockResourceHandle, SaLckLockIdT *lockId,
                              SaLckLockModeT lockMode, SaLckLockFlagsT lockFlags, SaLckWaiterSignalT waiterSignal,
                              SaTimeT timeout, SaLckLockStatusT *lockStatus);
SaAisErrorT saLckResourceLockAsync(SaLckResourceHandleT lockResourceHandle, SaInvocationT invocation,
                                   SaLckLockIdT *lockId, SaLckLockModeT lockMode, SaLckLockFlagsT lockFlags,
                                   SaLckWaiterSignalT waiterSignal);
SaAisErrorT saLckResourceUnlock(SaLckLockIdT lockId, SaTimeT timeout);
SaAisErrorT saLckResourceUnlockAsync(SaInvocationT invocation, SaLckLockIdT lockId);
SaAisErrorT saLckLockPurge(SaLckResourceHandleT lockResourceHandle);

/* Get the lock's fencing token (an aisexec extension): a number higher than that of every lock granted
 * earlier. An external resource that rejects lower tokens is safe from writes by former holders.
 * A token can repeat or decrease in two cases. A partition takes over, but none of its aisexec nodes was in the
 * partition that last granted locks. Or every node that knew the latest token has lost its state directory, or has
 * restarted while that directory's disk was full. */
SaAisErrorT aisLckNumberGet(SaLckLockIdT lockId, SaUint64T *number);

#ifdef __cplusplus
}
#endif

#endif
