/* Publishing events and delivering them to callbacks. */
#include <stdlib.h>
#include <string.h>

#include "evt.h"

/* The limit in bytes for events sent without a response. They share the request ring with other threads'
 * requests. */
#define UNANSWERED_MAX (256 * 1024)

/* The limit in bytes for one batch of fetched events. A larger event is fetched alone. */
#define FETCHED_BYTES_MAX (128 * 1024)

static SaAisErrorT publish(struct evt_service *service, struct iovec *parts, int count)
{
    struct evt_publish_request *request = parts[0].iov_base;
    struct evt_publish_response response;
    SaAisErrorT result;

    request->id = EVT_REQUEST_PUBLISH;
    result = ais_call(service->base.connection, parts, count, SA_TIME_MAX, &response, sizeof response);
    if (result != SA_AIS_OK)
        return result;
    service->unanswered = 0;
    request->event.event_id = response.event_id;
    if (response.reserved > 0) {
        service->next_id = response.event_id + 1;
        service->ids = response.reserved;
    }
    return SA_AIS_OK;
}

/* Publish an event, with `publishing` held. While reserved ids remain, the library assigns the id and needs
 * no response. It still waits for one after UNANSWERED_MAX bytes, so that the daemon keeps up, and for every
 * retained event, because the daemon may have no room to retain it. */
static SaAisErrorT publish_locked(struct evt_service *service, struct iovec *parts, int count, size_t size)
{
    struct evt_publish_request *request = parts[0].iov_base;

    request->event.event_id = 0;
    if (service->ids > 0) {
        request->event.event_id = service->next_id++;
        service->ids--;
        if (request->event.retention_time == 0 && service->unanswered + size <= UNANSWERED_MAX) {
            request->id = EVT_REQUEST_PUBLISH_SILENTLY;
            service->unanswered += size;
            return ais_send(service->base.connection, parts, count);
        }
    }
    return publish(service, parts, count);
}

static SaAisErrorT publish_held(struct evt_held *event, const void *data, uint32_t size, SaEvtEventIdT *id)
{
    struct evt_channel *channel = event->object.owner;
    struct evt_service *service = evt_service_of(channel);
    struct evt_publish_request request = {.channel = channel->object.handle, .event = event->head};
    struct iovec parts[] = {
        {&request, sizeof request},
        {event->rest, evt_attributes_size(&event->head)},
        {(void *)data, size},
    };
    SaAisErrorT result = SA_AIS_ERR_ACCESS;

    request.event.data_size = size;
    if (channel->flags & SA_EVT_CHANNEL_PUBLISHER) {
        pthread_mutex_lock(&service->publishing);
        result = publish_locked(service, parts, 3, sizeof request + parts[1].iov_len + size);
        pthread_mutex_unlock(&service->publishing);
    }
    if (result == SA_AIS_OK)
        *id = request.event.event_id;
    return result;
}

/* Closing a channel invalidates its events, but another thread may still hold a reference to one. */
static int is_open(const struct evt_channel *channel)
{
    void *found = ais_handle_get(channel->object.handle, AIS_KIND_CHANNEL);

    if (found == NULL)
        return 0;
    ais_handle_put(found);
    return 1;
}

SaAisErrorT saEvtEventPublish(SaEvtEventHandleT eventHandle, const void *eventData, SaSizeT eventDataSize,
                              SaEvtEventIdT *eventId)
{
    struct evt_held *event;
    SaAisErrorT result = SA_AIS_ERR_BAD_HANDLE;
    int cancel_state;

    pthread_testcancel();
    if (eventId == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    if (eventDataSize > SA_EVT_DATA_MAX_LEN)
        return SA_AIS_ERR_TOO_BIG;
    event = ais_handle_get(eventHandle, AIS_KIND_EVENT);
    if (event == NULL)
        return result;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state); /* two mutexes are held across the call */
    pthread_mutex_lock(&event->lock);
    if (is_open(event->object.owner))
        result = publish_held(event, eventData, eventData != NULL ? (uint32_t)eventDataSize : 0, eventId);
    pthread_mutex_unlock(&event->lock);
    pthread_setcancelstate(cancel_state, NULL);
    ais_handle_put(event);
    return result;
}

/* A fetched event whose callback has not run yet. */
struct evt_fetched {
    struct evt_fetched *next;
    struct evt_delivery delivery;
    struct evt_event head;
    uint8_t *rest; /* as in struct evt_held */
};

static void drop(struct evt_fetched *event)
{
    free(event->rest);
    free(event);
}

/* Copy one event out of `size` bytes of a response. Return NULL if it is truncated or memory is exhausted. */
static struct evt_fetched *unpack(const uint8_t *from, size_t size)
{
    struct evt_fetched *event = calloc(1, sizeof *event);
    const size_t heads = sizeof event->delivery + sizeof event->head;
    size_t length;

    if (event == NULL || size < heads) {
        free(event);
        return NULL;
    }
    memcpy(&event->delivery, from, sizeof event->delivery);
    memcpy(&event->head, from + sizeof event->delivery, sizeof event->head);
    length = evt_attributes_size(&event->head) + event->head.data_size;
    event->rest = length <= size - heads ? malloc(length + 1) : NULL;
    if (event->rest == NULL) {
        drop(event);
        return NULL;
    }
    memcpy(event->rest, from + heads, length);
    return event;
}

/* Append the events of a response to the fetched list. */
static void append_fetched(struct evt_service *service, const void *answer, size_t size)
{
    const uint8_t *from = (const uint8_t *)answer + sizeof(struct evt_take_response);
    struct evt_take_response taken;
    struct evt_fetched **last = &service->fetched;
    struct evt_fetched *event;

    if (size < sizeof taken)
        return;
    memcpy(&taken, answer, sizeof taken);
    size -= sizeof taken;
    pthread_mutex_lock(&service->delivering);
    while (*last != NULL)
        last = &(*last)->next;
    while (taken.events-- > 0 && (event = unpack(from, size)) != NULL) {
        const size_t length = sizeof event->delivery + ((event->delivery.size + (size_t)7) & ~(size_t)7);

        *last = event;
        last = &event->next;
        if (length > size)
            break;
        from += length;
        size -= length;
    }
    pthread_mutex_unlock(&service->delivering);
}

static struct evt_fetched *next(struct evt_service *service)
{
    struct evt_fetched *event;

    pthread_mutex_lock(&service->delivering);
    event = service->fetched;
    if (event != NULL)
        service->fetched = event->next;
    pthread_mutex_unlock(&service->delivering);
    return event;
}

/* Run the event's callback. Return 0 if its channel has been closed or no handle can be allocated. */
static int run_callback(struct evt_service *service, struct evt_fetched *event)
{
    struct evt_channel *channel = ais_handle_get(event->delivery.channel, AIS_KIND_CHANNEL);
    SaEvtEventHandleT handle;

    if (channel == NULL)
        return 0;
    if (evt_hold(channel, &event->head, event->rest, 1, &handle) != SA_AIS_OK)
        return 0;
    event->rest = NULL;
    service->callbacks.saEvtEventDeliverCallback(event->delivery.subscription, handle, event->head.data_size);
    return 1;
}

int evt_deliver(struct evt_service *service, uint32_t at_most)
{
    struct evt_take_request request = {
        .id = EVT_REQUEST_EVENTS_TAKE, .events = at_most, .bytes = FETCHED_BYTES_MAX};
    struct iovec part = {&request, sizeof request};
    struct evt_fetched *event;
    const void *answer;
    size_t size;
    int delivered = 0;

    (void)ais_call_begin(service->base.connection, &part, 1, SA_TIME_MAX, &answer, &size);
    if (answer == NULL)
        return 0;
    append_fetched(service, answer, size);
    ais_call_end(service->base.connection);
    /* The list may include events fetched by other threads, so stop after one if only one was requested. */
    while (!(delivered && at_most == 1) && (event = next(service)) != NULL) {
        delivered |= run_callback(service, event);
        drop(event);
    }
    return delivered;
}

void evt_drop_fetched(struct evt_service *service, SaEvtChannelHandleT channel, SaEvtSubscriptionIdT subscription)
{
    struct evt_fetched **at = &service->fetched;

    pthread_mutex_lock(&service->delivering);
    while (*at != NULL) {
        struct evt_fetched *event = *at;

        if (event->delivery.channel == channel && event->delivery.subscription == subscription) {
            *at = event->next;
            drop(event);
        } else {
            at = &event->next;
        }
    }
    pthread_mutex_unlock(&service->delivering);
}
