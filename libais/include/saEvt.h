/*
 * Event Service, SA Forum AIS B.03.01.
 *
 * Programs publish events on cluster-wide channels. Subscribers filter events by pattern. An event can be
 * retained for later subscribers.
 *
 * Times are in nanoseconds, absolute times since the Unix epoch. Sizes are in bytes. All functions are
 * thread-safe. See docs/programming/events.md.
 */
#ifndef LIBAIS_SAEVT_H
#define LIBAIS_SAEVT_H

#include "saAis.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ------------------------------------------------------------------ handles */

typedef SaUint64T SaEvtHandleT;        /* a connection to the service */
typedef SaUint64T SaEvtChannelHandleT; /* an open channel */
typedef SaUint64T SaEvtEventHandleT;   /* an allocated or delivered event */
typedef SaUint32T SaEvtSubscriptionIdT; /* chosen by the program; unique per channel handle */

/* ------------------------------------------------------------------ callbacks */

/* The program owns the event and must release it with saEvtEventFree(). */
typedef void (*SaEvtEventDeliverCallbackT)(SaEvtSubscriptionIdT subscriptionId,
                                           const SaEvtEventHandleT eventHandle,
                                           const SaSizeT eventDataSize);

typedef void (*SaEvtChannelOpenCallbackT)(SaInvocationT invocation, SaEvtChannelHandleT channelHandle,
                                          SaAisErrorT error);

typedef struct {
    SaEvtChannelOpenCallbackT saEvtChannelOpenCallback;
    SaEvtEventDeliverCallbackT saEvtEventDeliverCallback;
} SaEvtCallbacksT;

/* ------------------------------------------------------------------ channels */

/* Open flags: the access that the program needs, and whether to create a missing channel. */
#define SA_EVT_CHANNEL_PUBLISHER 0X1
#define SA_EVT_CHANNEL_SUBSCRIBER 0X2
#define SA_EVT_CHANNEL_CREATE 0X4

typedef SaUint8T SaEvtChannelOpenFlagsT;

/* ------------------------------------------------------------------ events */

typedef SaUint64T SaEvtEventIdT;

#define SA_EVT_EVENTID_NONE 0 /* the event has not been published */
#define SA_EVT_EVENTID_LOST 1 /* reports missed events: the program was too slow, or a partition healed */

/* The pattern of the SA_EVT_EVENTID_LOST event. The pattern includes the terminating NUL. */
#define SA_EVT_LOST_EVENT "SA_EVT_LOST_EVENT_PATTERN"

#define SA_EVT_DATA_MAX_LEN (64 * 1024)

/* Events of higher priority (lower number) are delivered first and dropped last. */
typedef SaUint8T SaEvtEventPriorityT;

#define SA_EVT_HIGHEST_PRIORITY 0
#define SA_EVT_LOWEST_PRIORITY 3

typedef struct {
    SaSizeT allocatedSize; /* capacity of `pattern` when the library fills it */
    SaSizeT patternSize;
    SaUint8T *pattern;
} SaEvtEventPatternT;

typedef struct {
    SaSizeT allocatedNumber; /* capacity of `patterns` when the library fills it */
    SaSizeT patternsNumber;
    SaEvtEventPatternT *patterns;
} SaEvtEventPatternArrayT;

/* ------------------------------------------------------------------ filters */

typedef enum {
    SA_EVT_PREFIX_FILTER = 1,
    SA_EVT_SUFFIX_FILTER = 2,
    SA_EVT_EXACT_FILTER = 3,
    SA_EVT_PASS_ALL_FILTER = 4
} SaEvtEventFilterTypeT;

typedef struct {
    SaEvtEventFilterTypeT filterType;
    SaEvtEventPatternT filter;
} SaEvtEventFilterT;

/* Filter i applies to the event's pattern i. An event is delivered only if all filters match. */
typedef struct {
    SaSizeT filtersNumber;
    SaEvtEventFilterT *filters;
} SaEvtEventFilterArrayT;

/* ------------------------------------------------------------------ limits */

typedef enum {
    SA_EVT_MAX_NUM_CHANNELS_ID = 1,
    SA_EVT_MAX_EVT_SIZE_ID = 2,           /* size of an event's data */
    SA_EVT_MAX_PATTERN_SIZE_ID = 3,       /* total size of an event's patterns */
    SA_EVT_MAX_NUM_PATTERNS_ID = 4,
    SA_EVT_MAX_RETENTION_DURATION_ID = 5, /* a timeValue; the other limits are uint64Value */
} SaEvtLimitIdT;

/* ------------------------------------------------------------------ functions */

SaAisErrorT saEvtInitialize(SaEvtHandleT *evtHandle, const SaEvtCallbacksT *callbacks,
                            SaVersionT *version);
SaAisErrorT saEvtSelectionObjectGet(SaEvtHandleT evtHandle, SaSelectionObjectT *selectionObject);
SaAisErrorT saEvtDispatch(SaEvtHandleT evtHandle, SaDispatchFlagsT dispatchFlags);
SaAisErrorT saEvtFinalize(SaEvtHandleT evtHandle);

SaAisErrorT saEvtLimitGet(SaEvtHandleT evtHandle, SaEvtLimitIdT limitId, SaLimitValueT *limitValue);

SaAisErrorT saEvtChannelOpen(SaEvtHandleT evtHandle, const SaNameT *channelName,
                             SaEvtChannelOpenFlagsT channelOpenFlags, SaTimeT timeout,
                             SaEvtChannelHandleT *channelHandle);
SaAisErrorT saEvtChannelOpenAsync(SaEvtHandleT evtHandle, SaInvocationT invocation,
                                  const SaNameT *channelName, SaEvtChannelOpenFlagsT channelOpenFlags);
SaAisErrorT saEvtChannelClose(SaEvtChannelHandleT channelHandle);
SaAisErrorT saEvtChannelUnlink(SaEvtHandleT evtHandle, const SaNameT *channelName);

SaAisErrorT saEvtEventAllocate(SaEvtChannelHandleT channelHandle, SaEvtEventHandleT *eventHandle);
SaAisErrorT saEvtEventFree(SaEvtEventHandleT eventHandle);
SaAisErrorT saEvtEventAttributesSet(SaEvtEventHandleT eventHandle,
                                    const SaEvtEventPatternArrayT *patternArray,
                                    SaEvtEventPriorityT priority, SaTimeT retentionTime,
                                    const SaNameT *publisherName);
SaAisErrorT saEvtEventAttributesGet(SaEvtEventHandleT eventHandle, SaEvtEventPatternArrayT *patternArray,
                                    SaEvtEventPriorityT *priority, SaTimeT *retentionTime,
                                    SaNameT *publisherName, SaTimeT *publishTime, SaEvtEventIdT *eventId);
/* Free the patterns, and their array, that saEvtEventAttributesGet() allocated. */
SaAisErrorT saEvtEventPatternFree(SaEvtEventHandleT eventHandle, SaEvtEventPatternT *patterns);
SaAisErrorT saEvtEventDataGet(SaEvtEventHandleT eventHandle, void *eventData, SaSizeT *eventDataSize);
SaAisErrorT saEvtEventPublish(SaEvtEventHandleT eventHandle, const void *eventData, SaSizeT eventDataSize,
                              SaEvtEventIdT *eventId);

SaAisErrorT saEvtEventSubscribe(SaEvtChannelHandleT channelHandle, const SaEvtEventFilterArrayT *filters,
                                SaEvtSubscriptionIdT subscriptionId);
SaAisErrorT saEvtEventUnsubscribe(SaEvtChannelHandleT channelHandle, SaEvtSubscriptionIdT subscriptionId);
SaAisErrorT saEvtEventRetentionTimeClear(SaEvtChannelHandleT channelHandle, SaEvtEventIdT eventId);

#ifdef __cplusplus
}
#endif

#endif
