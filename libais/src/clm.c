/* The cluster membership (CLM) client library. */
#include <stdlib.h>
#include <string.h>

#include <saClm.h>

#include "clm_protocol.h"
#include "ipc_protocol.h"
#include "service.h"

struct clm_service {
    struct ais_service base;
    SaClmCallbacksT callbacks;
    uint64_t stopped_at; /* tracking events up to this number are dropped */
};

static struct clm_service *get(SaClmHandleT handle)
{
    return ais_handle_get(handle, AIS_KIND_CLM);
}

/* ------------------------------------------------------------------ nodes */

static void copy_node(SaClmClusterNodeT *to, const struct clm_node *from)
{
    memset(to, 0, sizeof *to);
    to->nodeId = from->nodeid;
    to->nodeAddress.family = (SaClmNodeAddressFamilyT)from->address_family;
    to->nodeAddress.length = (SaUint16T)from->address_length;
    memcpy(to->nodeAddress.value, from->address, sizeof to->nodeAddress.value);
    to->nodeName = from->name;
    to->member = from->member ? SA_TRUE : SA_FALSE;
    to->bootTimestamp = from->boot_timestamp;
    to->initialViewNumber = from->initial_view_number;
}

/* Items are copied with memcpy() because data in a ring is not aligned. */
static void copy_notifications(SaClmClusterNotificationT *to, const void *from, uint32_t count)
{
    struct clm_notification item;

    for (uint32_t i = 0; i < count; i++) {
        memcpy(&item, (const char *)from + i * sizeof item, sizeof item);
        copy_node(&to[i].clusterNode, &item.node);
        to[i].clusterChange = (SaClmClusterChangesT)item.change;
    }
}

SaAisErrorT saClmClusterNodeGet(SaClmHandleT clmHandle, SaClmNodeIdT nodeId, SaTimeT timeout,
                                SaClmClusterNodeT *clusterNode)
{
    struct clm_node_get_request request = {.id = CLM_REQUEST_NODE_GET, .nodeid = nodeId};
    const struct iovec part = {&request, sizeof request};
    struct clm_node_get_response response;
    struct clm_service *service;
    SaAisErrorT result;

    if (clusterNode == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = get(clmHandle);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = SA_AIS_ERR_TIMEOUT;
    if (timeout > 0)
        result = ais_call(service->base.connection, &part, 1, ais_effective_timeout(timeout), &response, sizeof response);
    if (result == SA_AIS_OK)
        copy_node(clusterNode, &response.node);
    ais_handle_put(service);
    return result;
}

SaAisErrorT saClmClusterNodeGetAsync(SaClmHandleT clmHandle, SaInvocationT invocation, SaClmNodeIdT nodeId)
{
    struct clm_node_get_async_request request = {
        .id = CLM_REQUEST_NODE_GET_ASYNC, .invocation = invocation, .nodeid = nodeId};
    const struct iovec part = {&request, sizeof request};
    struct clm_service *service = get(clmHandle);
    SaAisErrorT result = SA_AIS_ERR_INIT;
    struct response_header response;

    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    if (service->callbacks.saClmClusterNodeGetCallback != NULL)
        result = ais_call(service->base.connection, &part, 1, SA_TIME_MAX, &response, sizeof response);
    ais_handle_put(service);
    return result;
}

/* ------------------------------------------------------------------ tracking */

static SaAisErrorT fill_buffer(SaClmClusterNotificationBufferT *buffer, const void *response, size_t size)
{
    struct clm_track_response head;

    memcpy(&head, response, sizeof head);
    if ((size - sizeof head) / sizeof(struct clm_notification) < head.notification_count)
        return SA_AIS_ERR_LIBRARY;
    if (buffer->notification == NULL)
        buffer->notification = malloc((head.notification_count + (size_t)1) * sizeof *buffer->notification);
    if (buffer->notification == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    buffer->viewNumber = head.view_number;
    buffer->numberOfItems = head.member_count;
    copy_notifications(buffer->notification, (const char *)response + sizeof head, head.notification_count);
    return SA_AIS_OK;
}

static SaAisErrorT track(struct clm_service *service, SaUint8T flags, SaClmClusterNotificationBufferT *buffer)
{
    struct clm_track_request request = {.id = CLM_REQUEST_TRACK, .flags = flags, .room = CLM_ANY_NUMBER};
    const struct iovec part = {&request, sizeof request};
    struct clm_track_response head;
    const void *response;
    SaAisErrorT result;
    size_t size;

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

SaAisErrorT saClmClusterTrack(SaClmHandleT clmHandle, SaUint8T trackFlags,
                              SaClmClusterNotificationBufferT *notificationBuffer)
{
    SaClmClusterNotificationBufferT *buffer = trackFlags & SA_TRACK_CURRENT ? notificationBuffer : NULL;
    struct clm_service *service = get(clmHandle);
    SaAisErrorT result;

    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = ais_check_track(trackFlags, service->callbacks.saClmClusterTrackCallback != NULL, buffer,
                             buffer != NULL ? buffer->notification : NULL,
                             buffer != NULL ? buffer->numberOfItems : 0);
    if (result == SA_AIS_OK)
        result = track(service, trackFlags, buffer);
    ais_handle_put(service);
    return result;
}

SaAisErrorT saClmClusterTrackStop(SaClmHandleT clmHandle)
{
    struct request_header request = {.id = CLM_REQUEST_TRACK_STOP};
    const struct iovec part = {&request, sizeof request};
    struct clm_service *service = get(clmHandle);
    struct clm_track_stop_response response;
    SaAisErrorT result;

    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = ais_call(service->base.connection, &part, 1, SA_TIME_MAX, &response, sizeof response);
    if (result == SA_AIS_OK)
        __atomic_store_n(&service->stopped_at, response.last_number, __ATOMIC_RELEASE);
    ais_handle_put(service);
    return result;
}

/* ------------------------------------------------------------------ callbacks */

static int on_track(struct clm_service *service, const struct clm_track_event *event, size_t size)
{
    SaClmClusterNotificationBufferT buffer = {event->view_number, event->notification_count, NULL};
    uint32_t room = event->notification_count;

    if (service->callbacks.saClmClusterTrackCallback == NULL
        || event->number <= __atomic_load_n(&service->stopped_at, __ATOMIC_ACQUIRE)
        || (size - sizeof *event) / sizeof(struct clm_notification) < event->notification_count)
        return 0;
    /* OpenAIS programs read numberOfMembers items, even if the buffer has fewer. */
    if (room < event->member_count)
        room = event->member_count;
    buffer.notification = calloc(room, sizeof *buffer.notification);
    if (buffer.notification == NULL) {
        buffer.numberOfItems = 0;
        service->callbacks.saClmClusterTrackCallback(&buffer, event->member_count, SA_AIS_ERR_NO_MEMORY);
        return 1;
    }
    copy_notifications(buffer.notification, event + 1, event->notification_count);
    service->callbacks.saClmClusterTrackCallback(&buffer, event->member_count, SA_AIS_OK);
    free(buffer.notification);
    return 1;
}

static int on_event(void *context, const void *event, size_t size)
{
    const struct response_header *head = event;
    struct clm_service *service = context;

    if (head->id == CLM_EVENT_TRACK && size >= sizeof(struct clm_track_event))
        return on_track(service, event, size);
    if (head->id == CLM_EVENT_NODE_GET && size >= sizeof(struct clm_node_get_event)) {
        const struct clm_node_get_event *found = event;
        SaClmClusterNodeT node;

        copy_node(&node, &found->node);
        service->callbacks.saClmClusterNodeGetCallback(found->invocation, &node, (SaAisErrorT)found->error);
        return 1;
    }
    return 0;
}

static const struct ais_service_type TYPE = {
    .kind = AIS_KIND_CLM,
    .name = CLM_SERVICE_NAME,
    .size = sizeof(struct clm_service),
    .callbacks = offsetof(struct clm_service, callbacks),
    .callbacks_size = sizeof(SaClmCallbacksT),
    .on_event = on_event,
};

SaAisErrorT saClmInitialize(SaClmHandleT *clmHandle, const SaClmCallbacksT *clmCallbacks, SaVersionT *version)
{
    return ais_service_initialize(&TYPE, clmHandle, clmCallbacks, version);
}

SaAisErrorT saClmSelectionObjectGet(SaClmHandleT clmHandle, SaSelectionObjectT *selectionObject)
{
    return ais_service_selection_object(&TYPE, clmHandle, selectionObject);
}

SaAisErrorT saClmDispatch(SaClmHandleT clmHandle, SaDispatchFlagsT dispatchFlags)
{
    return ais_service_dispatch(&TYPE, clmHandle, dispatchFlags);
}

SaAisErrorT saClmFinalize(SaClmHandleT clmHandle)
{
    return ais_service_finalize(&TYPE, clmHandle);
}
