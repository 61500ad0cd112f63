/*
 * Timer Service, SA Forum AIS A.01.01.
 *
 * Timers are local to the process and need no daemon. Their callbacks run in saTmrDispatch().
 *
 * Times are in nanoseconds. All functions are thread-safe and may be called from callbacks.
 */
#ifndef LIBAIS_SATMR_H
#define LIBAIS_SATMR_H

#include "saAis.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef SaUint64T SaTmrHandleT;  /* a set of timers */
typedef SaUint64T SaTmrTimerIdT;

typedef enum {
    SA_TIME_ABSOLUTE = 1, /* time since the Unix epoch; follows changes of the system clock */
    SA_TIME_DURATION = 2  /* time relative to the call */
} SaTmrTimeTypeT;

typedef struct {
    SaTmrTimeTypeT type;
    SaTimeT initialExpirationTime;
    SaTimeT timerPeriodDuration; /* 0: a one-shot timer, deleted when its callback returns */
} SaTmrTimerAttributesT;

/* expirationCount is the number of expirations since the timer was started or rescheduled. Expirations that
 * were not dispatched in time are merged into one callback. */
typedef void (*SaTmrTimerExpiredCallbackT)(SaTmrTimerIdT timerId, const void *timerData,
                                           SaUint64T expirationCount);

typedef struct {
    SaTmrTimerExpiredCallbackT saTmrTimerExpiredCallback;
} SaTmrCallbacksT;

SaAisErrorT saTmrInitialize(SaTmrHandleT *tmrHandle, const SaTmrCallbacksT *timerCallbacks, SaVersionT *version);
SaAisErrorT saTmrSelectionObjectGet(SaTmrHandleT tmrHandle, SaSelectionObjectT *selectionObject);
SaAisErrorT saTmrDispatch(SaTmrHandleT tmrHandle, SaDispatchFlagsT dispatchFlags);
SaAisErrorT saTmrFinalize(SaTmrHandleT tmrHandle);

/* Start a timer. *callTime receives the start time since the Unix epoch. */
SaAisErrorT saTmrTimerStart(SaTmrHandleT tmrHandle, const SaTmrTimerAttributesT *timerAttributes,
                            const void *timerData, SaTmrTimerIdT *timerId, SaTimeT *callTime);
SaAisErrorT saTmrTimerReschedule(SaTmrHandleT tmrHandle, SaTmrTimerIdT timerId,
                                 const SaTmrTimerAttributesT *timerAttributes, SaTimeT *callTime);
SaAisErrorT saTmrTimerCancel(SaTmrHandleT tmrHandle, SaTmrTimerIdT timerId, void **timerDataP);

/* Suppress the callback for the next expiration. The expiration is still counted. */
SaAisErrorT saTmrPeriodicTimerSkip(SaTmrHandleT tmrHandle, SaTmrTimerIdT timerId);

SaAisErrorT saTmrTimerRemainingTimeGet(SaTmrHandleT tmrHandle, SaTmrTimerIdT timerId, SaTimeT *remainingTime);
SaAisErrorT saTmrTimerAttributesGet(SaTmrHandleT tmrHandle, SaTmrTimerIdT timerId,
                                    SaTmrTimerAttributesT *timerAttributes);
SaAisErrorT saTmrTimeGet(SaTmrHandleT tmrHandle, SaTimeT *currentTime);
SaAisErrorT saTmrClockTickGet(SaTmrHandleT tmrHandle, SaTimeT *clockTick);

#ifdef __cplusplus
}
#endif

#endif
