/* Operations on message queues: open, close, unlink, status and thresholds. */
#include <string.h>

#include "msg.h"

#define OPEN_FLAGS (SA_MSG_QUEUE_CREATE | SA_MSG_QUEUE_RECEIVE_CALLBACK | SA_MSG_QUEUE_EMPTY)

static SaAisErrorT check_open(const SaNameT *name, const SaMsgQueueCreationAttributesT *attributes,
                              SaMsgQueueOpenFlagsT flags)
{
    if (flags & ~(SaMsgQueueOpenFlagsT)OPEN_FLAGS)
        return SA_AIS_ERR_BAD_FLAGS;
    if (!ais_is_name(name) || (attributes != NULL) != ((flags & SA_MSG_QUEUE_CREATE) != 0))
        return SA_AIS_ERR_INVALID_PARAM;
    return SA_AIS_OK;
}

/* Create a queue object with a reference for the caller. On failure return NULL and set *result. */
static struct msg_queue *make(SaMsgHandleT handle, SaMsgQueueOpenFlagsT flags, int async, SaAisErrorT *result)
{
    struct msg_service *service = ais_handle_get(handle, AIS_KIND_MSG);

    *result = SA_AIS_ERR_BAD_HANDLE;
    if (service == NULL)
        return NULL;
    if ((!async || service->callbacks.saMsgQueueOpenCallback != NULL)
        && (!(flags & SA_MSG_QUEUE_RECEIVE_CALLBACK) || service->callbacks.saMsgMessageReceivedCallback != NULL))
        return ais_owned_make(service, AIS_KIND_QUEUE, sizeof(struct msg_queue), NULL, result);
    *result = SA_AIS_ERR_INIT;
    ais_handle_put(service);
    return NULL;
}

static SaAisErrorT request_open(const struct msg_queue *queue, enum msg_request id, const SaNameT *name,
                            const SaMsgQueueCreationAttributesT *attributes, SaMsgQueueOpenFlagsT flags,
                            SaTimeT timeout)
{
    const struct ais_service *service = &msg_service_of(queue)->base;
    struct msg_open_request request = {.id = (int32_t)id, .queue = queue->object.handle, .open_flags = flags};
    struct msg_queue_request undo = {.id = MSG_REQUEST_QUEUE_CLOSE, .queue = queue->object.handle};
    struct iovec part = {&undo, sizeof undo};
    SaAisErrorT result;

    ais_set_name(&request.name, name);
    if (attributes != NULL) {
        request.attributes.retention_time = attributes->retentionTime;
        request.attributes.creation_flags = attributes->creationFlags;
        memcpy(request.attributes.area_sizes, attributes->size, sizeof attributes->size);
    }
    result = ais_service_call(service, &request, sizeof request, timeout);
    if (result == SA_AIS_ERR_TIMEOUT)
        (void)ais_call_no_wait(service->connection, &part, 1);
    return result;
}

SaAisErrorT saMsgQueueOpen(SaMsgHandleT msgHandle, const SaNameT *queueName,
                           const SaMsgQueueCreationAttributesT *creationAttributes, SaMsgQueueOpenFlagsT openFlags,
                           SaTimeT timeout, SaMsgQueueHandleT *queueHandle)
{
    SaAisErrorT result = check_open(queueName, creationAttributes, openFlags);
    struct msg_queue *queue;

    if (result != SA_AIS_OK)
        return result;
    if (queueHandle == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    queue = make(msgHandle, openFlags, 0, &result);
    if (queue == NULL)
        return result;
    result = request_open(queue, MSG_REQUEST_QUEUE_OPEN, queueName, creationAttributes, openFlags, timeout);
    if (result == SA_AIS_OK)
        *queueHandle = queue->object.handle;
    else
        (void)ais_handle_remove(queue);
    ais_handle_put(queue);
    return result;
}

SaAisErrorT saMsgQueueOpenAsync(SaMsgHandleT msgHandle, SaInvocationT invocation, const SaNameT *queueName,
                                const SaMsgQueueCreationAttributesT *creationAttributes,
                                SaMsgQueueOpenFlagsT openFlags)
{
    SaAisErrorT result = check_open(queueName, creationAttributes, openFlags);
    struct msg_queue *queue;

    if (result != SA_AIS_OK)
        return result;
    queue = make(msgHandle, openFlags, 1, &result);
    if (queue == NULL)
        return result;
    queue->invocation = invocation;
    result = request_open(queue, MSG_REQUEST_QUEUE_OPEN_ASYNC, queueName, creationAttributes, openFlags, SA_TIME_MAX);
    if (result != SA_AIS_OK)
        (void)ais_handle_remove(queue);
    ais_handle_put(queue);
    return result;
}

int msg_on_opened(struct msg_service *service, const struct msg_opened_notice *notice)
{
    struct msg_queue *queue = ais_handle_get(notice->queue, AIS_KIND_QUEUE);
    SaMsgQueueHandleT handle = SA_HANDLE_INVALID;

    if (queue == NULL)
        return 0;
    if (notice->error == SA_AIS_OK)
        handle = queue->object.handle;
    else
        (void)ais_handle_remove(queue);
    service->callbacks.saMsgQueueOpenCallback(queue->invocation, handle, (SaAisErrorT)notice->error);
    ais_handle_put(queue);
    return 1;
}

SaAisErrorT saMsgQueueClose(SaMsgQueueHandleT queueHandle)
{
    struct msg_queue_request request = {.id = MSG_REQUEST_QUEUE_CLOSE, .queue = queueHandle};
    struct msg_queue *queue = ais_handle_get(queueHandle, AIS_KIND_QUEUE);
    SaAisErrorT result;

    if (queue == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = ais_service_call(&msg_service_of(queue)->base, &request, sizeof request, SA_TIME_MAX);
    if (result == SA_AIS_OK || result == SA_AIS_ERR_BAD_HANDLE)
        (void)ais_handle_remove(queue);
    ais_handle_put(queue);
    return result;
}

SaAisErrorT saMsgQueueRetentionTimeSet(SaMsgQueueHandleT queueHandle, SaTimeT *retentionTime)
{
    struct msg_retention_request request = {.id = MSG_REQUEST_RETENTION_TIME_SET, .queue = queueHandle};
    struct response_header response;

    if (retentionTime == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    request.retention_time = *retentionTime;
    return msg_queue_call(queueHandle, &request, sizeof request, &response, sizeof response);
}

SaAisErrorT saMsgQueueCapacityThresholdsSet(SaMsgQueueHandleT queueHandle, const SaMsgQueueThresholdsT *thresholds)
{
    struct msg_thresholds_request request = {.id = MSG_REQUEST_THRESHOLDS_SET, .queue = queueHandle};
    struct response_header response;

    if (thresholds == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    memcpy(request.thresholds.reached, thresholds->capacityReached, sizeof thresholds->capacityReached);
    memcpy(request.thresholds.available, thresholds->capacityAvailable, sizeof thresholds->capacityAvailable);
    return msg_queue_call(queueHandle, &request, sizeof request, &response, sizeof response);
}

SaAisErrorT saMsgQueueCapacityThresholdsGet(SaMsgQueueHandleT queueHandle, SaMsgQueueThresholdsT *thresholds)
{
    struct msg_queue_request request = {.id = MSG_REQUEST_THRESHOLDS_GET, .queue = queueHandle};
    struct msg_thresholds_response response;
    SaAisErrorT result;

    if (thresholds == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    result = msg_queue_call(queueHandle, &request, sizeof request, &response, sizeof response);
    if (result != SA_AIS_OK)
        return result;
    memcpy(thresholds->capacityReached, response.thresholds.reached, sizeof thresholds->capacityReached);
    memcpy(thresholds->capacityAvailable, response.thresholds.available, sizeof thresholds->capacityAvailable);
    return result;
}

SaAisErrorT saMsgQueueUnlink(SaMsgHandleT msgHandle, const SaNameT *queueName)
{
    struct response_header response;

    return msg_call_named(msgHandle, MSG_REQUEST_QUEUE_UNLINK, queueName, &response, sizeof response);
}

SaAisErrorT saMsgQueueStatusGet(SaMsgHandleT msgHandle, const SaNameT *queueName, SaMsgQueueStatusT *queueStatus)
{
    struct msg_status_response response;
    SaAisErrorT result;

    if (queueStatus == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    result = msg_call_named(msgHandle, MSG_REQUEST_STATUS_GET, queueName, &response, sizeof response);
    if (result != SA_AIS_OK)
        return result;
    queueStatus->creationFlags = response.creation_flags;
    queueStatus->retentionTime = response.retention_time;
    queueStatus->closeTime = response.close_time;
    for (int priority = 0; priority < MSG_PRIORITIES; priority++)
        queueStatus->saMsgQueueUsage[priority] = (SaMsgQueueUsageT){
            .queueSize = response.usage.area_sizes[priority],
            .queueUsed = response.usage.used[priority],
            .numberOfMessages = response.usage.messages[priority],
        };
    return result;
}
