/* Queue groups, and tracking their membership. */
#include <stdlib.h>
#include <string.h>

#include "msg.h"

SaAisErrorT saMsgQueueGroupCreate(SaMsgHandleT msgHandle, const SaNameT *queueGroupName,
                                  SaMsgQueueGroupPolicyT queueGroupPolicy)
{
    struct msg_group_create_request request = {.id = MSG_REQUEST_GROUP_CREATE, .policy = queueGroupPolicy};
    struct response_header response;

    if (!ais_is_name(queueGroupName))
        return SA_AIS_ERR_INVALID_PARAM;
    ais_set_name(&request.name, queueGroupName);
    return msg_call(msgHandle, &request, sizeof request, &response, sizeof response);
}

static SaAisErrorT change_member(SaMsgHandleT handle, enum msg_request id, const SaNameT *group,
                                 const SaNameT *queue)
{
    struct msg_member_request request = {.id = (int32_t)id};
    struct response_header response;

    if (!ais_is_name(group) || !ais_is_name(queue))
        return SA_AIS_ERR_INVALID_PARAM;
    ais_set_name(&request.group, group);
    ais_set_name(&request.queue, queue);
    return msg_call(handle, &request, sizeof request, &response, sizeof response);
}

SaAisErrorT saMsgQueueGroupInsert(SaMsgHandleT msgHandle, const SaNameT *queueGroupName, const SaNameT *queueName)
{
    return change_member(msgHandle, MSG_REQUEST_GROUP_INSERT, queueGroupName, queueName);
}

SaAisErrorT saMsgQueueGroupRemove(SaMsgHandleT msgHandle, const SaNameT *queueGroupName, const SaNameT *queueName)
{
    return change_member(msgHandle, MSG_REQUEST_GROUP_REMOVE, queueGroupName, queueName);
}

SaAisErrorT saMsgQueueGroupDelete(SaMsgHandleT msgHandle, const SaNameT *queueGroupName)
{
    struct response_header response;

    return msg_call_named(msgHandle, MSG_REQUEST_GROUP_DELETE, queueGroupName, &response, sizeof response);
}

/* Items are copied with memcpy() because data in a ring is not aligned. */
static void copy_notifications(SaMsgQueueGroupNotificationT *to, const void *from, uint32_t count)
{
    struct msg_notification item;

    for (uint32_t i = 0; i < count; i++) {
        memcpy(&item, (const char *)from + i * sizeof item, sizeof item);
        to[i].member.queueName = item.queue;
        to[i].change = (SaMsgQueueGroupChangesT)item.change;
    }
}

static SaAisErrorT fill_buffer(SaMsgQueueGroupNotificationBufferT *buffer, const void *response, size_t size)
{
    struct msg_track_response head;

    memcpy(&head, response, sizeof head);
    if ((size - sizeof head) / sizeof(struct msg_notification) < head.notification_count)
        return SA_AIS_ERR_LIBRARY;
    if (buffer->notification == NULL)
        buffer->notification = malloc((head.notification_count + (size_t)1) * sizeof *buffer->notification);
    if (buffer->notification == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    buffer->numberOfItems = head.notification_count;
    buffer->queueGroupPolicy = (SaMsgQueueGroupPolicyT)head.policy;
    copy_notifications(buffer->notification, (const char *)response + sizeof head, head.notification_count);
    return SA_AIS_OK;
}

static SaAisErrorT track(const struct msg_service *service, const SaNameT *group, SaUint8T flags,
                         SaMsgQueueGroupNotificationBufferT *buffer)
{
    struct msg_track_request request = {.id = MSG_REQUEST_GROUP_TRACK, .flags = flags, .room = MSG_ANY_NUMBER};
    const struct iovec part = {&request, sizeof request};
    struct msg_track_response head;
    const void *response;
    SaAisErrorT result;
    size_t size;

    ais_set_name(&request.name, group);
    if (buffer == NULL)
        request.room = 0;
    else if (buffer->notification != NULL)
        request.room = buffer->numberOfItems;
    result = ais_call_begin(service->base.connection, &part, 1, SA_TIME_MAX, &response, &size);
    if (response == NULL)
        return result;
    if (buffer != NULL && size >= sizeof head) {
        memcpy(&head, response, sizeof head);
        if (result == SA_AIS_OK)
            result = fill_buffer(buffer, response, size);
        else if (result == SA_AIS_ERR_NO_SPACE)
            buffer->numberOfItems = head.member_count;
    }
    ais_call_end(service->base.connection);
    return result;
}

SaAisErrorT saMsgQueueGroupTrack(SaMsgHandleT msgHandle, const SaNameT *queueGroupName, SaUint8T trackFlags,
                                 SaMsgQueueGroupNotificationBufferT *notificationBuffer)
{
    SaMsgQueueGroupNotificationBufferT *buffer = trackFlags & SA_TRACK_CURRENT ? notificationBuffer : NULL;
    struct msg_service *service;
    SaAisErrorT result;

    if (!ais_is_name(queueGroupName))
        return SA_AIS_ERR_INVALID_PARAM;
    service = ais_handle_get(msgHandle, AIS_KIND_MSG);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = ais_check_track(trackFlags, service->callbacks.saMsgQueueGroupTrackCallback != NULL, buffer,
                             buffer != NULL ? buffer->notification : NULL,
                             buffer != NULL ? buffer->numberOfItems : 0);
    if (result == SA_AIS_OK)
        result = track(service, queueGroupName, trackFlags, buffer);
    ais_handle_put(service);
    return result;
}

int msg_on_group_changed(struct msg_service *service, const struct msg_group_changed_notice *notice, size_t size)
{
    SaMsgQueueGroupNotificationBufferT buffer = {
        .numberOfItems = notice->notification_count,
        .queueGroupPolicy = (SaMsgQueueGroupPolicyT)notice->policy,
    };
    SaAisErrorT result = (SaAisErrorT)notice->error;

    if ((size - sizeof *notice) / sizeof(struct msg_notification) < notice->notification_count)
        return 0;
    buffer.notification = calloc(notice->notification_count + (size_t)1, sizeof *buffer.notification);
    if (buffer.notification != NULL) {
        copy_notifications(buffer.notification, notice + 1, notice->notification_count);
    } else if (result == SA_AIS_OK) {
        buffer.numberOfItems = 0;
        result = SA_AIS_ERR_NO_MEMORY;
    }
    service->callbacks.saMsgQueueGroupTrackCallback(&notice->group, &buffer, notice->member_count, result);
    free(buffer.notification);
    return 1;
}

SaAisErrorT saMsgQueueGroupTrackStop(SaMsgHandleT msgHandle, const SaNameT *queueGroupName)
{
    struct ais_stopped *stopped;
    struct msg_number_response response;
    struct msg_service *service;
    SaAisErrorT result = SA_AIS_ERR_NO_MEMORY;

    if (!ais_is_name(queueGroupName))
        return SA_AIS_ERR_INVALID_PARAM;
    service = ais_handle_get(msgHandle, AIS_KIND_MSG);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    stopped = ais_stopped_make(queueGroupName);
    if (stopped != NULL)
        result = msg_call_named(msgHandle, MSG_REQUEST_GROUP_TRACK_STOP, queueGroupName, &response, sizeof response);
    if (result == SA_AIS_OK)
        ais_tracking_stop(&service->tracking, stopped, response.number);
    else
        free(stopped);
    ais_handle_put(service);
    return result;
}
