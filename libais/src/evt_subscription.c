/* Event subscriptions, and clearing the retention time of an event. */
#include <stdlib.h>
#include <string.h>

#include "evt.h"

/* Validate the filters against the limits and store the total size of their patterns in *size. */
static SaAisErrorT measure(const SaEvtEventFilterArrayT *filters, size_t *size)
{
    *size = 0;
    if (filters->filtersNumber > 0 && filters->filters == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    if (filters->filtersNumber > EVT_PATTERNS_MAX)
        return SA_AIS_ERR_NO_RESOURCES;
    for (SaSizeT i = 0; i < filters->filtersNumber; i++) {
        const SaEvtEventPatternT *filter = &filters->filters[i].filter;

        if (filter->patternSize > 0 && filter->pattern == NULL)
            return SA_AIS_ERR_INVALID_PARAM;
        if (filter->patternSize > EVT_PATTERN_BYTES_MAX - *size)
            return SA_AIS_ERR_NO_RESOURCES;
        *size += filter->patternSize;
    }
    return SA_AIS_OK;
}

static void pack(const SaEvtEventFilterArrayT *filters, uint8_t *to)
{
    uint8_t *patterns = to + filters->filtersNumber * sizeof(struct evt_filter);

    for (SaSizeT i = 0; i < filters->filtersNumber; i++) {
        const SaEvtEventPatternT *filter = &filters->filters[i].filter;
        struct evt_filter head = {
            .type = (uint32_t)filters->filters[i].filterType,
            .size = (uint32_t)filter->patternSize,
        };

        memcpy(to + i * sizeof head, &head, sizeof head);
        if (filter->patternSize > 0)
            memcpy(patterns, filter->pattern, filter->patternSize);
        patterns += filter->patternSize;
    }
}

static SaAisErrorT subscribe(struct evt_channel *channel, const SaEvtEventFilterArrayT *filters,
                             SaEvtSubscriptionIdT subscription)
{
    struct evt_subscribe_request request = {
        .id = EVT_REQUEST_SUBSCRIBE,
        .channel = channel->object.handle,
        .subscription = subscription,
        .filters = (uint32_t)filters->filtersNumber,
    };
    struct iovec parts[] = {{&request, sizeof request}, {NULL, 0}};
    struct response_header response;
    SaAisErrorT result;
    size_t size;

    result = measure(filters, &size);
    if (result != SA_AIS_OK)
        return result;
    parts[1].iov_len = filters->filtersNumber * sizeof(struct evt_filter) + size;
    parts[1].iov_base = malloc(parts[1].iov_len + 1);
    if (parts[1].iov_base == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    pack(filters, parts[1].iov_base);
    result = ais_call(evt_service_of(channel)->base.connection, parts, 2, SA_TIME_MAX, &response, sizeof response);
    free(parts[1].iov_base);
    return result;
}

SaAisErrorT saEvtEventSubscribe(SaEvtChannelHandleT channelHandle, const SaEvtEventFilterArrayT *filters,
                                SaEvtSubscriptionIdT subscriptionId)
{
    struct evt_channel *channel;
    SaAisErrorT result = SA_AIS_ERR_INIT;

    if (filters == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    channel = ais_handle_get(channelHandle, AIS_KIND_CHANNEL);
    if (channel == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    if (evt_service_of(channel)->callbacks.saEvtEventDeliverCallback != NULL)
        result = subscribe(channel, filters, subscriptionId);
    ais_handle_put(channel);
    return result;
}

SaAisErrorT saEvtEventUnsubscribe(SaEvtChannelHandleT channelHandle, SaEvtSubscriptionIdT subscriptionId)
{
    struct evt_channel *channel = ais_handle_get(channelHandle, AIS_KIND_CHANNEL);
    struct evt_unsubscribe_request request = {
        .id = EVT_REQUEST_UNSUBSCRIBE,
        .channel = channelHandle,
        .subscription = subscriptionId,
    };
    SaAisErrorT result;

    if (channel == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = ais_service_call(&evt_service_of(channel)->base, &request, sizeof request, SA_TIME_MAX);
    if (result == SA_AIS_OK)
        evt_drop_fetched(evt_service_of(channel), channelHandle, subscriptionId);
    ais_handle_put(channel);
    return result;
}

SaAisErrorT saEvtEventRetentionTimeClear(SaEvtChannelHandleT channelHandle, SaEvtEventIdT eventId)
{
    struct evt_channel *channel = ais_handle_get(channelHandle, AIS_KIND_CHANNEL);
    struct evt_clear_request request = {
        .id = EVT_REQUEST_RETENTION_TIME_CLEAR,
        .channel = channelHandle,
        .event_id = eventId,
    };
    SaAisErrorT result;

    if (channel == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = ais_service_call(&evt_service_of(channel)->base, &request, sizeof request, SA_TIME_MAX);
    ais_handle_put(channel);
    return result;
}
