/* The extended virtual synchrony (EVS) client library. */
#include <string.h>

#include <evs.h>

#include "evs_protocol.h"
#include "ipc_protocol.h"
#include "service.h"

struct evs_service {
    struct ais_service base;
    evs_callbacks_t callbacks;
    void *context;
    uint32_t joined; /* number of joined groups */
};

static struct evs_service *get(evs_handle_t handle)
{
    return ais_handle_get(handle, AIS_KIND_EVS);
}

/* ------------------------------------------------------------------ local calls */

cs_error_t evs_context_get(evs_handle_t handle, void **context)
{
    struct evs_service *service;

    if (context == NULL)
        return CS_ERR_INVALID_PARAM;
    service = get(handle);
    if (service == NULL)
        return CS_ERR_BAD_HANDLE;
    *context = __atomic_load_n(&service->context, __ATOMIC_ACQUIRE);
    ais_handle_put(service);
    return CS_OK;
}

cs_error_t evs_context_set(evs_handle_t handle, void *context)
{
    struct evs_service *service = get(handle);

    if (service == NULL)
        return CS_ERR_BAD_HANDLE;
    __atomic_store_n(&service->context, context, __ATOMIC_RELEASE);
    ais_handle_put(service);
    return CS_OK;
}

/* ------------------------------------------------------------------ groups and members */

static cs_error_t change_groups(evs_handle_t handle, int id, const struct evs_group *groups, size_t count)
{
    struct evs_groups_request request = {.id = id, .group_count = (uint32_t)count};
    const struct iovec parts[2] = {{&request, sizeof request}, {(void *)groups, count * sizeof *groups}};
    struct evs_groups_response response;
    struct evs_service *service;
    SaAisErrorT result;

    if (groups == NULL && count > 0)
        return CS_ERR_INVALID_PARAM;
    service = get(handle);
    if (service == NULL)
        return CS_ERR_BAD_HANDLE;
    if (count > ais_message_max(service->base.connection) / sizeof *groups)
        result = SA_AIS_ERR_INVALID_PARAM;
    else
        result = ais_call(service->base.connection, parts, 2, SA_TIME_MAX, &response, sizeof response);
    if (result == SA_AIS_OK)
        __atomic_store_n(&service->joined, response.joined_count, __ATOMIC_RELEASE);
    ais_handle_put(service);
    return (cs_error_t)result;
}

cs_error_t evs_join(evs_handle_t handle, const struct evs_group *groups, size_t group_cnt)
{
    return change_groups(handle, EVS_REQUEST_JOIN, groups, group_cnt);
}

cs_error_t evs_leave(evs_handle_t handle, const struct evs_group *groups, size_t group_cnt)
{
    return change_groups(handle, EVS_REQUEST_LEAVE, groups, group_cnt);
}

struct members {
    struct evs_membership_response head;
    uint32_t nodeids[EVS_MEMBERS_MAX];
};

/* The response has a variable length, so ais_call() cannot be used. */
static SaAisErrorT fetch_members(struct evs_service *service, struct members *members)
{
    struct request_header request = {.id = EVS_REQUEST_MEMBERSHIP_GET};
    const struct iovec part = {&request, sizeof request};
    const void *response;
    SaAisErrorT result;
    size_t size;

    result = ais_call_begin(service->base.connection, &part, 1, SA_TIME_MAX, &response, &size);
    if (response == NULL)
        return result;
    if (result == SA_AIS_OK) {
        memcpy(members, response, size < sizeof *members ? size : sizeof *members);
        if (size < sizeof members->head
            || (size - sizeof members->head) / sizeof *members->nodeids < members->head.member_count)
            result = SA_AIS_ERR_LIBRARY;
    }
    ais_call_end(service->base.connection);
    return result;
}

cs_error_t evs_membership_get(evs_handle_t handle, unsigned int *local_nodeid, unsigned int *member_list,
                              size_t *member_list_entries)
{
    struct members members = {.head = {.member_count = 0}};
    struct evs_service *service;
    SaAisErrorT result;

    if (member_list_entries == NULL)
        return CS_ERR_INVALID_PARAM;
    service = get(handle);
    if (service == NULL)
        return CS_ERR_BAD_HANDLE;
    result = fetch_members(service, &members);
    if (result == SA_AIS_OK) {
        if (local_nodeid != NULL)
            *local_nodeid = members.head.local_nodeid;
        if (*member_list_entries > members.head.member_count)
            *member_list_entries = members.head.member_count;
        if (member_list != NULL)
            memcpy(member_list, members.nodeids, *member_list_entries * sizeof *member_list);
    }
    ais_handle_put(service);
    return (cs_error_t)result;
}

/* ------------------------------------------------------------------ sending */

static cs_error_t check_message(evs_guarantee_t guarantee, size_t group_count, const struct iovec *parts,
                                unsigned count, size_t *size)
{
    *size = 0;
    if ((unsigned)guarantee > EVS_TYPE_SAFE || (parts == NULL && count > 0))
        return CS_ERR_INVALID_PARAM;
    if (group_count > EVS_GROUPS_PER_MESSAGE_MAX)
        return CS_ERR_TOO_MANY_GROUPS;
    for (unsigned i = 0; i < count; i++)
        if (__builtin_add_overflow(*size, parts[i].iov_len, size) || *size > EVS_MESSAGE_MAX)
            return CS_ERR_TOO_BIG;
    return CS_OK;
}

cs_error_t evs_mcast_joined(evs_handle_t handle, evs_guarantee_t guarantee, const struct iovec *iovec,
                            unsigned int iov_len)
{
    struct evs_mcast_joined_request request = {.id = EVS_REQUEST_MCAST_JOINED, .guarantee = guarantee};
    struct evs_service *service = get(handle);
    cs_error_t result;
    size_t size;

    if (service == NULL)
        return CS_ERR_BAD_HANDLE;
    result = check_message(guarantee, __atomic_load_n(&service->joined, __ATOMIC_ACQUIRE), iovec, iov_len,
                           &size);
    request.message_size = (uint32_t)size;
    if (result == CS_OK) {
        const struct iovec head = {&request, sizeof request};

        result = (cs_error_t)ais_send_message(service->base.connection, &head, 1, iovec, iov_len);
    }
    ais_handle_put(service);
    return result;
}

cs_error_t evs_mcast_groups(evs_handle_t handle, evs_guarantee_t guarantee, const struct evs_group *groups,
                            size_t group_cnt, const struct iovec *iovec, unsigned int iov_len)
{
    struct evs_mcast_groups_request request = {
        .id = EVS_REQUEST_MCAST_GROUPS, .guarantee = guarantee, .group_count = (uint32_t)group_cnt};
    struct evs_service *service;
    cs_error_t result;
    size_t size;

    if (groups == NULL && group_cnt > 0)
        return CS_ERR_INVALID_PARAM;
    service = get(handle);
    if (service == NULL)
        return CS_ERR_BAD_HANDLE;
    result = check_message(guarantee, group_cnt, iovec, iov_len, &size);
    request.message_size = (uint32_t)size;
    if (result == CS_OK) {
        const struct iovec heads[2] = {{&request, sizeof request}, {(void *)groups, group_cnt * sizeof *groups}};

        result = (cs_error_t)ais_send_message(service->base.connection, heads, 2, iovec, iov_len);
    }
    ais_handle_put(service);
    return result;
}

/* ------------------------------------------------------------------ callbacks */

static int on_confchg(struct evs_service *service, const struct evs_confchg_event *event, size_t size)
{
    const struct evs_ring_id ring_id = {event->ring_nodeid, event->ring_seq};
    const uint32_t *members = (const uint32_t *)(event + 1);
    size_t listed = (size_t)event->member_count + event->left_count + event->joined_count;

    if (service->callbacks.evs_confchg_fn == NULL || (size - sizeof *event) / sizeof *members < listed)
        return 0;
    service->callbacks.evs_confchg_fn(service->base.object.handle, members, event->member_count,
                                      members + event->member_count, event->left_count,
                                      members + event->member_count + event->left_count, event->joined_count,
                                      &ring_id);
    return 1;
}

static int on_event(void *context, const void *event, size_t size)
{
    const struct response_header *head = event;
    struct evs_service *service = context;

    if (head->id == EVS_EVENT_CONFCHG && size >= sizeof(struct evs_confchg_event))
        return on_confchg(service, event, size);
    if (head->id == EVS_EVENT_DELIVER && size >= sizeof(struct evs_deliver_event)) {
        const struct evs_deliver_event *message = event;

        if (service->callbacks.evs_deliver_fn == NULL || size - sizeof *message < message->message_size)
            return 0;
        service->callbacks.evs_deliver_fn(service->base.object.handle, message->nodeid, message + 1,
                                          message->message_size);
        return 1;
    }
    return 0;
}

static const struct ais_service_type TYPE = {
    .kind = AIS_KIND_EVS,
    .name = EVS_SERVICE_NAME,
    .size = sizeof(struct evs_service),
    .callbacks = offsetof(struct evs_service, callbacks),
    .callbacks_size = sizeof(evs_callbacks_t),
    .on_event = on_event,
};

cs_error_t evs_initialize(evs_handle_t *handle, evs_callbacks_t *callbacks)
{
    return (cs_error_t)ais_service_open(&TYPE, handle, callbacks);
}

cs_error_t evs_fd_get(evs_handle_t handle, int *fd)
{
    SaSelectionObjectT object;
    SaAisErrorT result = ais_service_selection_object(&TYPE, handle, fd == NULL ? NULL : &object);

    if (result == SA_AIS_OK)
        *fd = (int)object;
    return (cs_error_t)result;
}

cs_error_t evs_dispatch(evs_handle_t handle, cs_dispatch_flags_t dispatch_types)
{
    struct evs_service *service = get(handle);
    SaAisErrorT result;

    if (service == NULL)
        return CS_ERR_BAD_HANDLE;
    pthread_cleanup_push(ais_handle_put, service);
    result = ais_dispatch_cs(service->base.connection, (int)dispatch_types, on_event, service);
    pthread_cleanup_pop(1);
    return (cs_error_t)result;
}

cs_error_t evs_finalize(evs_handle_t handle)
{
    return (cs_error_t)ais_service_finalize(&TYPE, handle);
}
