/* Handle objects and helpers shared by the msg_*.c files. */
#ifndef AIS_MSG_H
#define AIS_MSG_H

#include "ipc_protocol.h"
#include "msg_protocol.h"
#include "saMsg.h"
#include "service.h"
#include "tracking.h"
#include "waiting.h"

/* The object behind a SaMsgHandleT. */
struct msg_service {
    struct ais_service base;
    SaMsgCallbacksT callbacks;
    struct ais_waiting waiting;
    struct ais_tracking tracking; /* tracked queue groups */
};

/* The object behind a SaMsgQueueHandleT, owned by the service. The daemon uses the same handle. */
struct msg_queue {
    struct ais_object object;
    SaInvocationT invocation;
};

static inline struct msg_service *msg_service_of(const struct msg_queue *queue)
{
    return queue->object.owner;
}

/* Send a single-buffer request on a service or queue handle and wait for the response. */
SaAisErrorT msg_call(SaMsgHandleT handle, void *request, size_t size, void *response, size_t response_size);
SaAisErrorT msg_queue_call(SaMsgQueueHandleT handle, void *request, size_t size, void *response,
                           size_t response_size);

/* Send a request whose only argument is a name. */
SaAisErrorT msg_call_named(SaMsgHandleT handle, enum msg_request id, const SaNameT *name, void *response,
                           size_t response_size);

/* Handle one notice each. Return 0 if no callback ran. */
int msg_on_opened(struct msg_service *service, const struct msg_opened_notice *notice);
int msg_on_group_changed(struct msg_service *service, const struct msg_group_changed_notice *notice, size_t size);

#endif
