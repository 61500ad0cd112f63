/* The message library's life cycle, callback dispatch and limits. */
#include <stdlib.h>

#include "msg.h"

static int is_group_notice(const struct response_header *head, size_t size)
{
    return (head->id == MSG_NOTICE_GROUP_CHANGED || head->id == MSG_NOTICE_GROUP_DELETED)
        && size >= sizeof(struct msg_group_changed_notice);
}

static int is_wanted(void *context, void **notice, size_t *size)
{
    const struct msg_group_changed_notice *changed = *notice;
    struct msg_service *service = context;

    return !is_group_notice(*notice, *size) || ais_tracking_wants(&service->tracking, &changed->group, changed->number);
}

static void prepare(void *object)
{
    struct msg_service *service = object;

    ais_waiting_init(&service->waiting, MSG_SERVICE_NAME);
    ais_tracking_init(&service->tracking);
}

static void clean(void *object)
{
    struct msg_service *service = object;

    ais_waiting_destroy(&service->waiting);
    ais_tracking_destroy(&service->tracking);
}

static void invalidate_all(void *object)
{
    struct msg_service *service = object;

    ais_waiting_shut(&service->waiting);
    ais_owned_remove(service);
}

static int on_received(struct msg_service *service, const struct msg_received_notice *notice)
{
    struct msg_queue *queue = ais_handle_get(notice->queue, AIS_KIND_QUEUE);

    if (queue == NULL)
        return 0;
    ais_handle_put(queue);
    service->callbacks.saMsgMessageReceivedCallback(notice->queue);
    return 1;
}

static int on_notice(void *context, const void *notice, size_t size)
{
    const struct response_header *head = notice;
    struct msg_service *service = context;

    if (head->id == MSG_NOTICE_RECEIVED && size >= sizeof(struct msg_received_notice))
        return on_received(service, notice);
    if (head->id == MSG_NOTICE_OPENED && size >= sizeof(struct msg_opened_notice))
        return msg_on_opened(service, notice);
    if (is_group_notice(head, size))
        return msg_on_group_changed(service, notice, size);
    if (head->id == MSG_NOTICE_DELIVERED && size >= sizeof(struct msg_delivered_notice)) {
        const struct msg_delivered_notice *delivered = notice;

        service->callbacks.saMsgMessageDeliveredCallback(delivered->invocation, (SaAisErrorT)delivered->error);
        return 1;
    }
    return 0;
}

static const struct ais_service_type TYPE = {
    .kind = AIS_KIND_MSG,
    .name = MSG_SERVICE_NAME,
    .major = 3,
    .size = sizeof(struct msg_service),
    .callbacks = offsetof(struct msg_service, callbacks),
    .callbacks_size = sizeof(SaMsgCallbacksT),
    .on_event = on_notice,
    .event_filter = is_wanted,
    .prepare = prepare,
    .clean = clean,
    .invalidate = invalidate_all,
};

SaAisErrorT saMsgInitialize(SaMsgHandleT *msgHandle, const SaMsgCallbacksT *msgCallbacks, SaVersionT *version)
{
    return ais_service_initialize(&TYPE, msgHandle, msgCallbacks, version);
}

SaAisErrorT saMsgSelectionObjectGet(SaMsgHandleT msgHandle, SaSelectionObjectT *selectionObject)
{
    return ais_service_selection_object(&TYPE, msgHandle, selectionObject);
}

SaAisErrorT saMsgDispatch(SaMsgHandleT msgHandle, SaDispatchFlagsT dispatchFlags)
{
    return ais_service_dispatch(&TYPE, msgHandle, dispatchFlags);
}

SaAisErrorT saMsgFinalize(SaMsgHandleT msgHandle)
{
    return ais_service_finalize(&TYPE, msgHandle);
}

static SaAisErrorT call(const struct msg_service *service, void *request, size_t size, void *response,
                        size_t response_size)
{
    struct iovec part = {request, size};

    return ais_call(service->base.connection, &part, 1, SA_TIME_MAX, response, response_size);
}

SaAisErrorT msg_call(SaMsgHandleT handle, void *request, size_t size, void *response, size_t response_size)
{
    struct msg_service *service = ais_handle_get(handle, AIS_KIND_MSG);
    SaAisErrorT result;

    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = call(service, request, size, response, response_size);
    ais_handle_put(service);
    return result;
}

SaAisErrorT msg_queue_call(SaMsgQueueHandleT handle, void *request, size_t size, void *response,
                           size_t response_size)
{
    struct msg_queue *queue = ais_handle_get(handle, AIS_KIND_QUEUE);
    SaAisErrorT result;

    if (queue == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = call(msg_service_of(queue), request, size, response, response_size);
    ais_handle_put(queue);
    return result;
}

SaAisErrorT msg_call_named(SaMsgHandleT handle, enum msg_request id, const SaNameT *name, void *response,
                           size_t response_size)
{
    struct msg_name_request request = {.id = (int32_t)id};

    if (!ais_is_name(name))
        return SA_AIS_ERR_INVALID_PARAM;
    ais_set_name(&request.name, name);
    return msg_call(handle, &request, sizeof request, response, response_size);
}

SaAisErrorT saMsgLimitGet(SaMsgHandleT msgHandle, SaMsgLimitIdT limitId, SaLimitValueT *limitValue)
{
    struct msg_limit_request request = {.id = MSG_REQUEST_LIMIT_GET, .limit = limitId};
    struct msg_number_response response;
    SaAisErrorT result;

    if (limitValue == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    result = msg_call(msgHandle, &request, sizeof request, &response, sizeof response);
    if (result == SA_AIS_OK)
        limitValue->uint64Value = response.number;
    return result;
}

static SaAisErrorT check(SaMsgHandleT handle, const void *pointer)
{
    struct msg_service *service;

    if (pointer == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = ais_handle_get(handle, AIS_KIND_MSG);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    ais_handle_put(service);
    return SA_AIS_OK;
}

/* The metadata size is 0 because only message data counts against a queue's capacity. */
SaAisErrorT saMsgMetadataSizeGet(SaMsgHandleT msgHandle, SaUint32T *metadataSize)
{
    SaAisErrorT result = check(msgHandle, metadataSize);

    if (result == SA_AIS_OK)
        *metadataSize = 0;
    return result;
}

SaAisErrorT saMsgMessageDataFree(SaMsgHandleT msgHandle, void *data)
{
    SaAisErrorT result = check(msgHandle, data);

    if (result == SA_AIS_OK)
        free(data);
    return result;
}

SaAisErrorT saMsgQueueGroupNotificationFree(SaMsgHandleT msgHandle, SaMsgQueueGroupNotificationT *notification)
{
    return saMsgMessageDataFree(msgHandle, notification);
}
