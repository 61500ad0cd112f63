/* Handle objects and helpers shared by the evt_*.c files. */
#ifndef AIS_EVT_H
#define AIS_EVT_H

#include <pthread.h>

#include "evt_protocol.h"
#include "ipc_protocol.h"
#include "saEvt.h"
#include "service.h"

/* The object behind a SaEvtHandleT. */
struct evt_service {
    struct ais_service base;
    SaEvtCallbacksT callbacks;
    pthread_mutex_t publishing; /* protects next_id, ids and unanswered */
    uint64_t next_id;           /* the next event id reserved for this client */
    uint32_t ids;               /* number of reserved ids left */
    size_t unanswered;          /* bytes of events sent since the daemon last responded */
    unsigned dispatching;       /* number of threads in saEvtDispatch() */
    pthread_mutex_t delivering; /* protects `fetched` */
    struct evt_fetched *fetched; /* events whose callbacks are still to run */
};

/* The object behind a SaEvtChannelHandleT, owned by the service. The daemon identifies the channel by the
 * same handle. During an asynchronous open the program does not have the handle yet. */
struct evt_channel {
    struct ais_object object;
    SaInvocationT invocation;
    SaEvtChannelOpenFlagsT flags;
};

static inline struct evt_service *evt_service_of(const struct evt_channel *channel)
{
    return channel->object.owner;
}

/* The object behind a SaEvtEventHandleT, owned by the channel. It stores the event in wire format. */
struct evt_held {
    struct ais_object object;
    int delivered;               /* set for a received event, which is read-only */
    pthread_mutex_t lock;        /* protects `head` and `rest` */
    struct evt_event head;
    uint8_t *rest; /* pattern sizes, publisher name, patterns, and the data of a received event */
};

/* Return the size of `rest` in bytes, excluding the event's data. */
size_t evt_attributes_size(const struct evt_event *head);

/* Create an event handle. Consumes the reference to the channel, and takes ownership of `rest` on success. */
SaAisErrorT evt_hold(struct evt_channel *channel, const struct evt_event *head, uint8_t *rest, int delivered,
                     SaEvtEventHandleT *handle);

/* Handle the notice that completes saEvtChannelOpenAsync(). */
int evt_on_opened(struct evt_service *service, const struct evt_opened_notice *notice);

/* Fetch pending events from the daemon and run their callbacks. Return 0 if no callback ran. */
int evt_deliver(struct evt_service *service, uint32_t at_most);

/* Discard the fetched events of a cancelled subscription. */
void evt_drop_fetched(struct evt_service *service, SaEvtChannelHandleT channel, SaEvtSubscriptionIdT subscription);

#endif
