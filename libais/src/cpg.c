/* The CPG client library: handles, membership and simple request/response calls. */
#define _GNU_SOURCE
#include "cpg_handle.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "connection.h"
#include "ipc_protocol.h"

/* Retries while an earlier join or leave is not yet ordered, which a membership change can delay. */
#define BUSY_RETRIES 60000
#define BUSY_PAUSE_NS 1000000L

struct cpg_handle *cpg_handle_get(cpg_handle_t handle)
{
    return ais_handle_get(handle, AIS_KIND_CPG);
}

void cpg_handle_put(struct cpg_handle *handle)
{
    ais_handle_put(handle);
}

cs_error_t cpg_call(struct cpg_handle *h, void *request, size_t request_size, void *response,
                    size_t response_size)
{
    const struct iovec part = {request, request_size};

    return (cs_error_t)ais_call(h->connection, &part, 1, SA_TIME_MAX, response, response_size);
}

cs_error_t cpg_copy_name(const struct cpg_name *from, uint32_t *length, uint8_t *value)
{
    if (from == NULL)
        return CS_ERR_INVALID_PARAM;
    if (from->length > CPG_MAX_NAME_LENGTH)
        return CS_ERR_NAME_TOO_LONG;
    *length = from->length;
    memcpy(value, from->value, from->length);
    return CS_OK;
}

/* ------------------------------------------------------------------ library life cycle */

static void destroy(struct ais_object *object)
{
    struct cpg_handle *h = (struct cpg_handle *)object;

    ais_disconnect(h->connection);
    cpg_free_fragments(h);
    cpg_free_buffers(h);
    pthread_mutex_destroy(&h->long_lock);
    pthread_mutex_destroy(&h->buffer_lock);
    free(h);
}

cs_error_t cpg_model_initialize(cpg_handle_t *handle, cpg_model_t model, cpg_model_data_t *model_data,
                                void *context)
{
    struct cpg_handle *h;
    SaAisErrorT result;

    if (handle == NULL || model != CPG_MODEL_V1)
        return CS_ERR_INVALID_PARAM;
    h = calloc(1, sizeof *h);
    if (h == NULL)
        return CS_ERR_NO_MEMORY;
    if (model_data != NULL)
        memcpy(&h->model, model_data, sizeof h->model);
    h->context = context;
    if (h->model.flags & ~(unsigned)CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF)
        result = SA_AIS_ERR_INVALID_PARAM;
    else
        result = ais_connect(&h->connection, CPG_SERVICE_NAME, SA_AIS_ERR_LIBRARY);
    if (result != SA_AIS_OK) {
        free(h);
        return (cs_error_t)result;
    }
    pthread_mutex_init(&h->long_lock, NULL);
    pthread_mutex_init(&h->buffer_lock, NULL);
    ais_set_filter(h->connection, cpg_collect_fragments, h);
    result = ais_handle_add(&h->object, AIS_KIND_CPG, destroy);
    if (result != SA_AIS_OK) {
        destroy(&h->object);
        return (cs_error_t)result;
    }
    *handle = h->object.handle;
    return CS_OK;
}

cs_error_t cpg_initialize(cpg_handle_t *handle, cpg_callbacks_t *callbacks)
{
    cpg_model_v1_data_t model = {.model = CPG_MODEL_V1};

    if (callbacks != NULL) {
        model.cpg_deliver_fn = callbacks->cpg_deliver_fn;
        model.cpg_confchg_fn = callbacks->cpg_confchg_fn;
    }
    return cpg_model_initialize(handle, CPG_MODEL_V1, (cpg_model_data_t *)&model, NULL);
}

cs_error_t cpg_finalize(cpg_handle_t handle)
{
    struct request_header request = {.id = CPG_REQUEST_FINALIZE};
    const struct iovec part = {&request, sizeof request};
    struct cpg_handle *h = cpg_handle_get(handle);
    struct response_header response;
    cs_error_t result = CS_ERR_BAD_HANDLE;

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    if (ais_handle_remove(h)) {
        const SaTimeT deadline = ais_deadline(FINALIZE_TIMEOUT);

        /* Other threads' calls may delay the request. The daemon notices the disconnect in any case. */
        result = (cs_error_t)ais_call(h->connection, &part, 1, FINALIZE_TIMEOUT, &response, sizeof response);
        ais_shut_and_wait(h->connection, deadline - ais_now());
        ais_owned_remove(h);
    }
    cpg_handle_put(h);
    return result;
}

/* ------------------------------------------------------------------ local calls */

cs_error_t cpg_fd_get(cpg_handle_t handle, int *fd)
{
    struct cpg_handle *h = cpg_handle_get(handle);

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    *fd = ais_fd(h->connection);
    cpg_handle_put(h);
    return CS_OK;
}

cs_error_t cpg_context_get(cpg_handle_t handle, void **context)
{
    struct cpg_handle *h = cpg_handle_get(handle);

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    *context = __atomic_load_n(&h->context, __ATOMIC_ACQUIRE);
    cpg_handle_put(h);
    return CS_OK;
}

cs_error_t cpg_context_set(cpg_handle_t handle, void *context)
{
    struct cpg_handle *h = cpg_handle_get(handle);

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    __atomic_store_n(&h->context, context, __ATOMIC_RELEASE);
    cpg_handle_put(h);
    return CS_OK;
}

cs_error_t cpg_max_atomic_msgsize_get(cpg_handle_t handle, uint32_t *size)
{
    struct cpg_handle *h = cpg_handle_get(handle);

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    *size = CPG_ATOMIC_MESSAGE_MAX;
    cpg_handle_put(h);
    return CS_OK;
}

/* Always report DISABLED, as corosync does. Senders learn of flow control from TRY_AGAIN. */
cs_error_t cpg_flow_control_state_get(cpg_handle_t handle, cpg_flow_control_state_t *flow_control_enabled)
{
    struct cpg_handle *h = cpg_handle_get(handle);

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    *flow_control_enabled = CPG_FLOW_CONTROL_DISABLED;
    cpg_handle_put(h);
    return CS_OK;
}

/* ------------------------------------------------------------------ requests to the daemon */

static cs_error_t call_while_busy(struct cpg_handle *h, void *request, size_t size)
{
    const struct timespec pause = {.tv_nsec = BUSY_PAUSE_NS};
    struct response_header response;
    cs_error_t result;

    for (int tries = 0;; tries++) {
        result = cpg_call(h, request, size, &response, sizeof response);
        if (result != CS_ERR_BUSY || tries == BUSY_RETRIES)
            return result;
        (void)nanosleep(&pause, NULL);
    }
}

cs_error_t cpg_join(cpg_handle_t handle, const struct cpg_name *group)
{
    struct join_request request = {.id = CPG_REQUEST_JOIN, .pid = (uint32_t)getpid()};
    struct cpg_handle *h = cpg_handle_get(handle);
    cs_error_t result;

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    request.flags = h->model.flags;
    result = cpg_copy_name(group, &request.group_length, request.group);
    if (result == CS_OK)
        result = call_while_busy(h, &request, sizeof request);
    cpg_handle_put(h);
    return result;
}

cs_error_t cpg_leave(cpg_handle_t handle, const struct cpg_name *group)
{
    struct leave_request request = {.id = CPG_REQUEST_LEAVE, .pid = (uint32_t)getpid()};
    struct cpg_handle *h = cpg_handle_get(handle);
    cs_error_t result;

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    result = cpg_copy_name(group, &request.group_length, request.group);
    if (result == CS_OK)
        result = call_while_busy(h, &request, sizeof request);
    cpg_handle_put(h);
    return result;
}

cs_error_t cpg_local_get(cpg_handle_t handle, unsigned int *local_nodeid)
{
    struct request_header request = {.id = CPG_REQUEST_LOCAL_GET};
    struct cpg_handle *h = cpg_handle_get(handle);
    struct local_get_response response;
    cs_error_t result;

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    result = cpg_call(h, &request, sizeof request, &response, sizeof response);
    if (result == CS_OK)
        *local_nodeid = response.local_nodeid;
    cpg_handle_put(h);
    return result;
}

struct membership {
    struct membership_get_response head;
    struct address members[CPG_MEMBERSHIP_LIST_MAX];
};

cs_error_t cpg_membership_get(cpg_handle_t handle, struct cpg_name *groupName,
                              struct cpg_address *member_list, int *member_list_entries)
{
    struct membership_get_request request = {.id = CPG_REQUEST_MEMBERSHIP_GET};
    struct cpg_handle *h = cpg_handle_get(handle);
    struct membership response;
    cs_error_t result;
    uint32_t count;

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    result = cpg_copy_name(groupName, &request.group_length, request.group);
    if (result == CS_OK && (member_list == NULL || member_list_entries == NULL))
        result = CS_ERR_INVALID_PARAM;
    if (result == CS_OK)
        result = cpg_call(h, &request, sizeof request, &response, sizeof response);
    if (result == CS_OK) {
        count = response.head.member_count;
        if (count > CPG_MEMBERS_MAX)
            count = CPG_MEMBERS_MAX;
        for (uint32_t i = 0; i < count; i++)
            member_list[i] = (struct cpg_address){response.members[i].nodeid, response.members[i].pid,
                                                  response.members[i].reason};
        *member_list_entries = (int)count;
    }
    cpg_handle_put(h);
    return result;
}
