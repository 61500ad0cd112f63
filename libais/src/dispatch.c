/* Event dispatch. The daemon writes each event to the event ring and then one notification byte to the
 * socket. An event is consumed only after its byte has arrived, and the byte is read before the callback runs
 * unless more events are pending. So the descriptor is readable exactly while there are events to
 * dispatch. */
#define _GNU_SOURCE
#include "connection.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "ipc_protocol.h"

/* Events up to this size are copied to the stack instead of the heap. */
#define SMALL_EVENT_BYTES 4096

struct event {
    void *data; /* points to `small` or to heap memory */
    size_t size;
    size_t room;
    uint64_t small[SMALL_EVENT_BYTES / 8];
};

/* Return 1 if an announced event is pending, 0 if none is, and -1 if none is and the daemon has hung up. */
static int count_announced(struct ais_connection *c)
{
    char bytes[AIS_EVENTS_ANNOUNCED_MAX];
    ssize_t count;

    if (c->received < c->announced)
        return 1;
    count = recv(c->fd, bytes, sizeof bytes, MSG_DONTWAIT | MSG_PEEK);
    if (count > 0)
        c->announced = (unsigned)count;
    else if (count == 0 || (errno != EAGAIN && errno != EINTR))
        return -1;
    return count > 0;
}

static SaAisErrorT allocate(struct event *event, size_t size)
{
    if (size > event->room) {
        void *data = malloc(size);

        if (data == NULL)
            return SA_AIS_ERR_NO_MEMORY;
        if (event->data != event->small)
            free(event->data);
        event->data = data;
        event->room = size;
    }
    event->size = size;
    return SA_AIS_OK;
}

static SaAisErrorT read_kept(struct ais_connection *c, struct event *event)
{
    struct ais_kept_event *kept = c->first_kept;
    SaAisErrorT result = allocate(event, kept->size);

    if (result != SA_AIS_OK)
        return result;
    memcpy(event->data, kept->data, kept->size);
    c->first_kept = kept->next;
    c->kept--;
    free(kept);
    return SA_AIS_OK;
}

static SaAisErrorT read_ring(struct ais_connection *c, struct event *event)
{
    const void *chunk;
    ssize_t size = ipc_ring_peek(c->event, &chunk, 0);
    SaAisErrorT result;

    if (size < 0) /* a notification byte without an event */
        return SA_AIS_ERR_LIBRARY;
    result = allocate(event, (size_t)size);
    if (result != SA_AIS_OK) {
        (void)ipc_ring_unpeek(c->event);
        return result;
    }
    return ipc_ring_take(c->event, event->data, (size_t)size) == 0 ? SA_AIS_OK : SA_AIS_ERR_LIBRARY;
}

static SaAisErrorT read_event(struct ais_connection *c, struct event *event)
{
    char bytes[AIS_EVENTS_ANNOUNCED_MAX];
    SaAisErrorT result = c->kept > 0 ? read_kept(c, event) : read_ring(c, event);

    if (result != SA_AIS_OK)
        return result;
    if (++c->received == c->announced) {
        (void)recv(c->fd, bytes, c->received, MSG_DONTWAIT);
        c->announced = c->received = 0;
    }
    return SA_AIS_OK;
}

void ais_set_filter(struct ais_connection *c, ais_filter_fn *event_filter, void *context)
{
    c->event_filter = event_filter;
    c->filter_context = context;
}

/* Move the next event from the ring to the kept ones, and return it. Its byte stays on the socket. */
static struct ais_kept_event *keep_event(struct ais_connection *c)
{
    const void *chunk;
    ssize_t size = ipc_ring_peek(c->event, &chunk, 0);
    struct ais_kept_event *kept;

    if (size < 0)
        return NULL;
    kept = malloc(sizeof *kept + (size_t)size);
    if (kept == NULL) {
        (void)ipc_ring_unpeek(c->event);
        return NULL;
    }
    if (ipc_ring_take(c->event, kept->data, (size_t)size) != 0) {
        free(kept);
        return NULL;
    }
    kept->next = NULL;
    kept->size = (size_t)size;
    if (c->kept++ == 0)
        c->first_kept = kept;
    else
        c->last_kept->next = kept;
    c->last_kept = kept;
    return kept;
}

void ais_read_ahead(struct ais_connection *c)
{
    struct ais_kept_event *kept;

    pthread_mutex_lock(&c->event_lock);
    while (c->kept < AIS_EVENTS_AHEAD_MAX && (kept = keep_event(c)) != NULL) {
        void *data = kept->data;

        (void)c->event_filter(c->filter_context, &data, &kept->size);
    }
    pthread_mutex_unlock(&c->event_lock);
}

/* Run the event filter. Return 0 if the event is dropped. */
static int is_for_program(struct ais_connection *c, struct event *event)
{
    void *data = event->data;
    int stays;

    if (event->size < sizeof(struct response_header))
        return 0;
    stays = c->event_filter == NULL || c->event_filter(c->filter_context, &data, &event->size);
    if (data != event->data) {
        if (event->data != event->small)
            free(event->data);
        event->data = data;
        event->room = event->size;
    }
    return stays;
}

/* Store the next event in `event`. Return TRY_AGAIN if none is pending. */
static SaAisErrorT take_event(struct ais_connection *c, struct event *event)
{
    SaAisErrorT result;
    int announced, cancel_state;

    /* A cancellation in recv() would lose the event, and leave the lock held. */
    pthread_testcancel();
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    pthread_mutex_lock(&c->event_lock);
    do {
        announced = ais_usable(c) == SA_AIS_OK ? count_announced(c) : -1;
        if (announced > 0)
            result = read_event(c, event);
        else
            result = announced == 0 ? SA_AIS_ERR_TRY_AGAIN : ais_gone(c);
    } while (result == SA_AIS_OK && !is_for_program(c, event));
    pthread_mutex_unlock(&c->event_lock);
    pthread_setcancelstate(cancel_state, NULL);
    return result;
}

static void wait_for_event(struct ais_connection *c)
{
    struct pollfd look = {.fd = c->fd, .events = POLLIN};

    (void)poll(&look, 1, -1);
}

enum mode {
    ONE,          /* one event, without waiting */
    ALL,          /* all pending events */
    BLOCKING,     /* until the connection is shut */
    ONE_BLOCKING, /* wait for one event */
};

/* Dispatch events. Return TRY_AGAIN if there was none, and BAD_HANDLE if the connection was shut
 * meanwhile. */
static SaAisErrorT dispatch(struct ais_connection *c, enum mode mode, ais_event_fn *handle, void *context,
                            int *handled)
{
    struct event event = {.room = sizeof event.small};
    SaAisErrorT result;

    *handled = 0;
    event.data = event.small;
    for (;;) {
        result = take_event(c, &event);
        if (result == SA_AIS_OK) {
            int seen = handle(context, event.data, event.size);

            *handled |= seen;
            if (seen && (mode == ONE || mode == ONE_BLOCKING))
                break;
        } else if (result == SA_AIS_ERR_TRY_AGAIN && (mode == BLOCKING || mode == ONE_BLOCKING)) {
            wait_for_event(c);
        } else {
            break;
        }
    }
    if (event.data != event.small)
        free(event.data);
    return result == SA_AIS_ERR_TRY_AGAIN && *handled ? SA_AIS_OK : result;
}

SaAisErrorT ais_dispatch(struct ais_connection *c, SaDispatchFlagsT flags, ais_event_fn *handle,
                         void *context)
{
    SaAisErrorT result;
    enum mode mode;
    int handled;

    if (flags == SA_DISPATCH_ONE)
        mode = ONE;
    else if (flags == SA_DISPATCH_ALL)
        mode = ALL;
    else if (flags == SA_DISPATCH_BLOCKING)
        mode = BLOCKING;
    else
        return SA_AIS_ERR_INVALID_PARAM;
    result = dispatch(c, mode, handle, context, &handled);
    if (result == SA_AIS_ERR_BAD_HANDLE && (handled || mode == BLOCKING))
        return SA_AIS_OK;
    return result == SA_AIS_ERR_TRY_AGAIN ? SA_AIS_OK : result;
}

SaAisErrorT ais_dispatch_cs(struct ais_connection *c, int flags, ais_event_fn *handle, void *context)
{
    SaAisErrorT result;
    int handled;

    switch (flags) {
    case 1:
        return dispatch(c, ONE_BLOCKING, handle, context, &handled);
    case 2:
        result = dispatch(c, ALL, handle, context, &handled);
        return result == SA_AIS_ERR_TRY_AGAIN ? SA_AIS_OK : result;
    case 3:
        return dispatch(c, BLOCKING, handle, context, &handled);
    case 4:
        return dispatch(c, ONE, handle, context, &handled);
    default:
        return SA_AIS_ERR_INVALID_PARAM;
    }
}
