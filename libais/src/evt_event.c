/* Allocating events, and setting and getting their attributes and data. */
#include <stdlib.h>
#include <string.h>

#include "evt.h"

size_t evt_attributes_size(const struct evt_event *head)
{
    return sizeof(uint32_t) * head->patterns + head->publisher_size + head->pattern_bytes;
}

static void clean(void *object)
{
    struct evt_held *event = object;

    pthread_mutex_destroy(&event->lock);
    free(event->rest);
}

SaAisErrorT evt_hold(struct evt_channel *channel, const struct evt_event *head, uint8_t *rest, int delivered,
                     SaEvtEventHandleT *handle)
{
    SaAisErrorT result;
    struct evt_held *event = ais_owned_make(channel, AIS_KIND_EVENT, sizeof *event, clean, &result);

    if (event == NULL)
        return result;
    event->delivered = delivered;
    event->head = *head;
    event->rest = rest;
    pthread_mutex_init(&event->lock, NULL);
    *handle = event->object.handle;
    ais_handle_put(event);
    return result;
}

SaAisErrorT saEvtEventAllocate(SaEvtChannelHandleT channelHandle, SaEvtEventHandleT *eventHandle)
{
    const struct evt_event head = {
        .event_id = SA_EVT_EVENTID_NONE,
        .publish_time = (int64_t)SA_TIME_UNKNOWN,
        .priority = SA_EVT_LOWEST_PRIORITY,
    };
    struct evt_channel *channel;

    if (eventHandle == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    channel = ais_handle_get(channelHandle, AIS_KIND_CHANNEL);
    if (channel == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    return evt_hold(channel, &head, NULL, 0, eventHandle);
}

SaAisErrorT saEvtEventFree(SaEvtEventHandleT eventHandle)
{
    struct evt_held *event = ais_handle_get(eventHandle, AIS_KIND_EVENT);
    SaAisErrorT result = SA_AIS_ERR_BAD_HANDLE;

    if (event == NULL)
        return result;
    if (ais_handle_remove(event))
        result = SA_AIS_OK;
    ais_handle_put(event);
    return result;
}

/* ------------------------------------------------------------------ setting attributes */

/* Validate the patterns against the limits and store their total size in *size. */
static SaAisErrorT measure(const SaEvtEventPatternArrayT *patterns, uint32_t *size)
{
    *size = 0;
    if (patterns->patternsNumber > 0 && patterns->patterns == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    if (patterns->patternsNumber > EVT_PATTERNS_MAX)
        return SA_AIS_ERR_TOO_BIG;
    for (SaSizeT i = 0; i < patterns->patternsNumber; i++) {
        const SaEvtEventPatternT *pattern = &patterns->patterns[i];

        if (pattern->patternSize > 0 && pattern->pattern == NULL)
            return SA_AIS_ERR_INVALID_PARAM;
        if (pattern->patternSize > EVT_PATTERN_BYTES_MAX - *size)
            return SA_AIS_ERR_TOO_BIG;
        *size += (uint32_t)pattern->patternSize;
    }
    return SA_AIS_OK;
}

static void pack_patterns(const SaEvtEventPatternArrayT *patterns, uint8_t *sizes, uint8_t *bytes)
{
    for (SaSizeT i = 0; i < patterns->patternsNumber; i++) {
        uint32_t size = (uint32_t)patterns->patterns[i].patternSize;

        memcpy(sizes + i * sizeof size, &size, sizeof size);
        if (size > 0)
            memcpy(bytes, patterns->patterns[i].pattern, size);
        bytes += size;
    }
}

/* Replace the event's patterns and publisher name. A NULL argument leaves that attribute unchanged. */
static SaAisErrorT set_attributes(struct evt_held *event, const SaEvtEventPatternArrayT *patterns,
                            const SaNameT *publisher)
{
    const struct evt_event old = event->head;
    const uint8_t *old_name = event->rest + sizeof(uint32_t) * old.patterns;
    struct evt_event head = old;
    SaAisErrorT result = SA_AIS_OK;
    uint8_t *rest, *name;

    if (patterns != NULL) {
        result = measure(patterns, &head.pattern_bytes);
        head.patterns = (uint32_t)patterns->patternsNumber;
    }
    if (result != SA_AIS_OK)
        return result;
    if (publisher != NULL)
        head.publisher_size = publisher->length;
    rest = malloc(evt_attributes_size(&head) + 1);
    if (rest == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    name = rest + sizeof(uint32_t) * head.patterns;
    if (patterns != NULL) {
        pack_patterns(patterns, rest, name + head.publisher_size);
    } else if (event->rest != NULL) {
        memcpy(rest, event->rest, sizeof(uint32_t) * old.patterns);
        memcpy(name + head.publisher_size, old_name + old.publisher_size, old.pattern_bytes);
    }
    if (head.publisher_size > 0)
        memcpy(name, publisher != NULL ? publisher->value : old_name, head.publisher_size);
    free(event->rest);
    event->rest = rest;
    event->head = head;
    return SA_AIS_OK;
}

SaAisErrorT saEvtEventAttributesSet(SaEvtEventHandleT eventHandle,
                                    const SaEvtEventPatternArrayT *patternArray,
                                    SaEvtEventPriorityT priority, SaTimeT retentionTime,
                                    const SaNameT *publisherName)
{
    struct evt_held *event;
    SaAisErrorT result = SA_AIS_ERR_ACCESS;

    if (priority > SA_EVT_LOWEST_PRIORITY || retentionTime < 0
        || (publisherName != NULL && publisherName->length > SA_MAX_NAME_LENGTH))
        return SA_AIS_ERR_INVALID_PARAM;
    event = ais_handle_get(eventHandle, AIS_KIND_EVENT);
    if (event == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    pthread_mutex_lock(&event->lock);
    if (!event->delivered)
        result = set_attributes(event, patternArray, publisherName);
    if (result == SA_AIS_OK) {
        event->head.priority = priority;
        event->head.retention_time = retentionTime;
    }
    pthread_mutex_unlock(&event->lock);
    ais_handle_put(event);
    return result;
}

/* ------------------------------------------------------------------ getting attributes and data */

static void free_patterns(SaEvtEventPatternArrayT *patterns, SaSizeT count)
{
    while (count > 0)
        free(patterns->patterns[--count].pattern);
    free(patterns->patterns);
    patterns->patterns = NULL;
}

/* Allocate the pattern array and buffers for a program that supplied none. The program frees them. */
static SaAisErrorT allocate(const struct evt_held *event, SaEvtEventPatternArrayT *patterns)
{
    uint32_t size;

    patterns->allocatedNumber = event->head.patterns;
    if (event->head.patterns == 0)
        return SA_AIS_OK;
    /* Add an empty entry as a terminator, because saEvtEventPatternFree() is not given a count. */
    patterns->patterns = calloc(event->head.patterns + (size_t)1, sizeof *patterns->patterns);
    if (patterns->patterns == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    for (uint32_t i = 0; i < event->head.patterns; i++) {
        memcpy(&size, event->rest + i * sizeof size, sizeof size);
        patterns->patterns[i].allocatedSize = size;
        patterns->patterns[i].pattern = malloc(size + 1);
        if (patterns->patterns[i].pattern == NULL) {
            free_patterns(patterns, i);
            return SA_AIS_ERR_NO_MEMORY;
        }
    }
    return SA_AIS_OK;
}

/* Copy as much of the patterns as fits. The sizes and the count report the full amounts. */
static SaAisErrorT copy_patterns(const struct evt_held *event, SaEvtEventPatternArrayT *patterns)
{
    const uint8_t *from = event->rest + sizeof(uint32_t) * event->head.patterns + event->head.publisher_size;
    SaAisErrorT result = SA_AIS_OK;
    uint32_t size;

    if (patterns->patterns == NULL)
        result = allocate(event, patterns);
    if (result != SA_AIS_OK)
        return result;
    patterns->patternsNumber = event->head.patterns;
    for (uint32_t i = 0; i < event->head.patterns; i++, from += size) {
        SaEvtEventPatternT *to = &patterns->patterns[i];

        if (i == patterns->allocatedNumber)
            return SA_AIS_ERR_NO_SPACE;
        memcpy(&size, event->rest + i * sizeof size, sizeof size);
        if (to->pattern != NULL)
            memcpy(to->pattern, from, size < to->allocatedSize ? size : to->allocatedSize);
        if (size > to->allocatedSize || (size > 0 && to->pattern == NULL))
            result = SA_AIS_ERR_NO_SPACE;
        to->patternSize = size;
    }
    return result;
}

static void copy_publisher(const struct evt_held *event, SaNameT *name)
{
    memset(name, 0, sizeof *name);
    name->length = event->head.publisher_size;
    if (name->length > 0)
        memcpy(name->value, event->rest + sizeof(uint32_t) * event->head.patterns, name->length);
}

SaAisErrorT saEvtEventAttributesGet(SaEvtEventHandleT eventHandle, SaEvtEventPatternArrayT *patternArray,
                                    SaEvtEventPriorityT *priority, SaTimeT *retentionTime,
                                    SaNameT *publisherName, SaTimeT *publishTime, SaEvtEventIdT *eventId)
{
    struct evt_held *event = ais_handle_get(eventHandle, AIS_KIND_EVENT);
    SaAisErrorT result = SA_AIS_OK;

    if (event == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    pthread_mutex_lock(&event->lock);
    if (priority != NULL)
        *priority = event->head.priority;
    if (retentionTime != NULL)
        *retentionTime = event->head.retention_time;
    if (publisherName != NULL)
        copy_publisher(event, publisherName);
    if (publishTime != NULL)
        *publishTime = event->head.publish_time;
    if (eventId != NULL)
        *eventId = event->head.event_id;
    if (patternArray != NULL)
        result = copy_patterns(event, patternArray);
    pthread_mutex_unlock(&event->lock);
    ais_handle_put(event);
    return result;
}

SaAisErrorT saEvtEventPatternFree(SaEvtEventHandleT eventHandle, SaEvtEventPatternT *patterns)
{
    struct evt_held *event;

    if (patterns == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    event = ais_handle_get(eventHandle, AIS_KIND_EVENT);
    if (event == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    for (SaEvtEventPatternT *one = patterns; one->pattern != NULL; one++)
        free(one->pattern);
    free(patterns);
    ais_handle_put(event);
    return SA_AIS_OK;
}

static SaAisErrorT copy_data(const struct evt_held *event, void *data, SaSizeT *size)
{
    SaSizeT room = data != NULL ? *size : 0;

    if (data != NULL && !event->delivered)
        return SA_AIS_ERR_BAD_HANDLE;
    *size = event->head.data_size;
    if (room > *size)
        room = *size;
    if (room > 0)
        memcpy(data, event->rest + evt_attributes_size(&event->head), room);
    return data == NULL || room < *size ? SA_AIS_ERR_NO_SPACE : SA_AIS_OK;
}

SaAisErrorT saEvtEventDataGet(SaEvtEventHandleT eventHandle, void *eventData, SaSizeT *eventDataSize)
{
    struct evt_held *event;
    SaAisErrorT result;

    if (eventDataSize == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    event = ais_handle_get(eventHandle, AIS_KIND_EVENT);
    if (event == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = copy_data(event, eventData, eventDataSize);
    ais_handle_put(event);
    return result;
}
