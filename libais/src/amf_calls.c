#include "amf.h"

#include <stdlib.h>
#include <string.h>

SaAisErrorT amf_call(uint64_t handle, void *request, size_t size, void *response, size_t response_size)
{
    struct ais_service *service = ais_handle_get(handle, AIS_KIND_AMF);
    const struct iovec part = {request, size};
    SaAisErrorT result;

    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = ais_call(service->connection, &part, 1, SA_TIME_MAX, response, response_size);
    ais_handle_put(service);
    return result;
}

SaAisErrorT amf_component(uint64_t handle, enum amf_request id, uint32_t callbacks, const SaNameT *component,
                          const SaNameT *proxy)
{
    struct amf_component_request request = {.id = (int32_t)id, .callbacks = callbacks};
    struct response_header response;

    if (!ais_is_name(component) || (proxy != NULL && !ais_is_name(proxy)))
        return SA_AIS_ERR_INVALID_PARAM;
    ais_set_name(&request.component, component);
    if (proxy != NULL)
        ais_set_name(&request.proxy, proxy);
    return amf_call(handle, &request, sizeof request, &response, sizeof response);
}

SaAisErrorT amf_ha_state(uint64_t handle, const SaNameT *component, const SaNameT *csi, uint32_t *state)
{
    struct amf_state_request request = {.id = AMF_REQUEST_HA_STATE_GET};
    struct amf_state_response response;
    SaAisErrorT result;

    if (!ais_is_name(component) || !ais_is_name(csi))
        return SA_AIS_ERR_INVALID_PARAM;
    ais_set_name(&request.component, component);
    ais_set_name(&request.csi, csi);
    result = amf_call(handle, &request, sizeof request, &response, sizeof response);
    if (result == SA_AIS_OK)
        *state = response.state;
    return result;
}

SaAisErrorT amf_report(uint64_t handle, const SaNameT *component, SaTimeT detected, uint32_t recovery)
{
    struct amf_error_request request = {
        .id = AMF_REQUEST_ERROR_REPORT, .detected = detected, .recovery = recovery};
    struct response_header response;

    if (!ais_is_name(component))
        return SA_AIS_ERR_INVALID_PARAM;
    ais_set_name(&request.component, component);
    return amf_call(handle, &request, sizeof request, &response, sizeof response);
}

SaAisErrorT amf_respond(uint64_t handle, enum amf_request id, SaInvocationT invocation, SaAisErrorT error)
{
    struct amf_response_request request = {.id = (int32_t)id, .invocation = invocation, .error = error};
    struct response_header response;

    return amf_call(handle, &request, sizeof request, &response, sizeof response);
}

int amf_is_wanted(void *client, void **notice, size_t *size)
{
    const struct amf_track_notice *changed = *notice;
    struct amf_client *amf = client;

    return changed->id != AMF_NOTICE_TRACK || *size < sizeof *changed
        || ais_tracking_wants(&amf->tracking, &changed->csi, changed->number);
}

SaAisErrorT amf_track_stop(uint64_t handle, const SaNameT *csi)
{
    struct amf_track_request request = {.id = AMF_REQUEST_TRACK_STOP};
    struct amf_track_stop_response response;
    struct ais_stopped *stopped;
    struct amf_client *client;
    SaAisErrorT result = SA_AIS_ERR_NO_MEMORY;

    if (!ais_is_name(csi))
        return SA_AIS_ERR_INVALID_PARAM;
    client = ais_handle_get(handle, AIS_KIND_AMF);
    if (client == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    ais_set_name(&request.csi, csi);
    stopped = ais_stopped_make(csi);
    if (stopped != NULL)
        result = amf_call(handle, &request, sizeof request, &response, sizeof response);
    if (result == SA_AIS_OK)
        ais_tracking_stop(&client->tracking, stopped, response.last);
    else
        free(stopped);
    ais_handle_put(client);
    return result;
}

SaAisErrorT amf_own_name(SaNameT *name)
{
    const char *own = getenv("SA_AMF_COMPONENT_NAME");
    size_t length = own != NULL ? strlen(own) : 0;

    if (name == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    if (length == 0 || length > SA_MAX_NAME_LENGTH)
        return SA_AIS_ERR_NOT_EXIST;
    memset(name, 0, sizeof *name);
    name->length = (SaUint16T)length;
    memcpy(name->value, own, length);
    return SA_AIS_OK;
}

struct amf_member *amf_members(const void *from, size_t size, uint32_t listed)
{
    struct amf_member *members;

    if (size / sizeof *members < listed)
        return NULL;
    members = calloc(listed + (size_t)1, sizeof *members);
    if (members != NULL)
        memcpy(members, from, listed * sizeof *members);
    return members;
}
