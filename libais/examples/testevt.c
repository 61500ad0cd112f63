/*
 * A tour of the Event Service: publishing, filtering by pattern, and retaining events for later subscribers.
 *
 *     cc $(python3 -m libais --cflags) -o testevt testevt.c $(python3 -m libais --libs evt)
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <openais/saEvt.h>

#include "retry.h"
#include "tour.h"

#define ALL_MODES (SA_EVT_CHANNEL_CREATE | SA_EVT_CHANNEL_PUBLISHER | SA_EVT_CHANNEL_SUBSCRIBER)
#define TIMEOUT (10 * (SaTimeT)SA_TIME_ONE_SECOND)
#define TIMEOUT_MS 10000

static SaEvtChannelHandleT opened;
static SaEvtEventIdT last_id;
static int delivered;

static void channel_opened(SaInvocationT invocation, SaEvtChannelHandleT channel, SaAisErrorT result)
{
    printf("  callback for invocation %llu\n", (unsigned long long)invocation);
    step("opened asynchronously", result, SA_AIS_OK);
    opened = channel;
}

static void event_delivered(SaEvtSubscriptionIdT subscription, SaEvtEventHandleT event, SaSizeT size)
{
    SaEvtEventPriorityT priority;
    char text[64] = "";

    step("get the event's attributes",
         saEvtEventAttributesGet(event, NULL, &priority, NULL, NULL, NULL, &last_id), SA_AIS_OK);
    size = sizeof text - 1;
    step("get the event's data", saEvtEventDataGet(event, text, &size), SA_AIS_OK);
    printf("  subscription %u, priority %u: %s\n", subscription, priority, text);
    step("free it", saEvtEventFree(event), SA_AIS_OK);
    delivered++;
}

/* Run callbacks until `events` events have arrived, or until nothing arrives for `timeout_ms`. */
static void dispatch(SaEvtHandleT handle, int events, int timeout_ms)
{
    struct pollfd watched = {.events = POLLIN};
    SaSelectionObjectT selection;

    step("get the descriptor for poll", saEvtSelectionObjectGet(handle, &selection), SA_AIS_OK);
    watched.fd = (int)selection;
    delivered = 0;
    while ((delivered < events || !opened) && poll(&watched, 1, timeout_ms) > 0)
        if (saEvtDispatch(handle, SA_DISPATCH_ALL) != SA_AIS_OK)
            exit(1);
    printf("  %d events\n", delivered);
}

static SaAisErrorT publish(SaEvtChannelHandleT channel, char *pattern, char *text, SaEvtEventPriorityT priority,
                           SaTimeT retention)
{
    SaEvtEventPatternT one = {strlen(pattern), strlen(pattern), (SaUint8T *)pattern};
    SaEvtEventPatternArrayT patterns = {1, 1, &one};
    SaEvtEventHandleT event;
    SaEvtEventIdT id;
    SaAisErrorT result = saEvtEventAllocate(channel, &event);

    if (result != SA_AIS_OK)
        return result;
    result = saEvtEventAttributesSet(event, &patterns, priority, retention, NULL);
    if (result == SA_AIS_OK)
        result = saEvtEventPublish(event, text, strlen(text), &id);
    saEvtEventFree(event);
    return result;
}

static SaAisErrorT subscribe(SaEvtChannelHandleT channel, char *prefix, SaEvtSubscriptionIdT subscription)
{
    SaEvtEventFilterT filter = {SA_EVT_PREFIX_FILTER, {0, strlen(prefix), (SaUint8T *)prefix}};
    SaEvtEventFilterArrayT filters = {1, &filter};

    return saEvtEventSubscribe(channel, &filters, subscription);
}

int main(void)
{
    SaEvtCallbacksT callbacks = {channel_opened, event_delivered};
    SaVersionT version = {'B', 1, 1};
    SaNameT name = {7, "testevt"};
    SaEvtChannelHandleT other;
    SaEvtHandleT handle;
    SaAisErrorT result;

    do
        result = saEvtInitialize(&handle, &callbacks, &version);
    while (try_again(result));
    step("initialise", result, SA_AIS_OK);
    step("open a channel asynchronously", saEvtChannelOpenAsync(handle, 7, &name, ALL_MODES), SA_AIS_OK);
    dispatch(handle, 0, TIMEOUT_MS);
    step("publish a retained event", publish(opened, "europe/rome", "sunny", 3, TIMEOUT), SA_AIS_OK);
    step("publish an event without retention", publish(opened, "europe/oslo", "rainy", 3, 0), SA_AIS_OK);
    step("subscribe to europe", subscribe(opened, "europe/", 1), SA_AIS_OK);
    dispatch(handle, 1, TIMEOUT_MS);
    step("publish an event that matches no filter", publish(opened, "africa/cairo", "hot", 3, 0), SA_AIS_OK);
    step("publish a high-priority event", publish(opened, "europe/rome", "tornado", 0, TIMEOUT), SA_AIS_OK);
    dispatch(handle, 1, TIMEOUT_MS);
    step("clear its retention time", saEvtEventRetentionTimeClear(opened, last_id), SA_AIS_OK);
    step("unlink the channel: its name is free", saEvtChannelUnlink(handle, &name), SA_AIS_OK);
    step("open it again without creating it",
         saEvtChannelOpen(handle, &name, SA_EVT_CHANNEL_PUBLISHER, TIMEOUT, &other), SA_AIS_ERR_NOT_EXIST);
    step("publish after the unlink: open handles still work", publish(opened, "europe/oslo", "snowy", 3, 0), SA_AIS_OK);
    dispatch(handle, 1, TIMEOUT_MS);
    step("close", saEvtChannelClose(opened), SA_AIS_OK);
    step("finalize", saEvtFinalize(handle), SA_AIS_OK);
    return 0;
}
