/*
 * The AMF client library, release A. It sends the same requests as release B.
 *
 * Several functions of release A take no handle; they use any handle that the program has open.
 */
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include <ais_amf.h>

#include "amf.h"

struct amf_a {
    struct amf_client client;
    SaAmfCallbacksT callbacks;
    struct amf_a *next;
};

/* Release A inserts SA_ERR_SYSTEM after INTERRUPT, so its higher codes are one more than release B's. */
static SaErrorT result_of(SaAisErrorT error)
{
    return (SaErrorT)(error > SA_AIS_ERR_INTERRUPT ? (int)error + 1 : (int)error);
}

static SaAisErrorT error_of(SaErrorT result)
{
    return (SaAisErrorT)(result > SA_ERR_SYSTEM ? (int)result - 1 : (int)result);
}

/* ------------------------------------------------------------------ list of open handles */

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct amf_a *all;

static void add_to_list(void *service)
{
    struct amf_a *made = service;

    ais_tracking_init(&made->client.tracking);
    pthread_mutex_lock(&lock);
    made->next = all;
    all = made;
    pthread_mutex_unlock(&lock);
}

static void remove_from_list(void *service)
{
    struct amf_a **each = &all;

    pthread_mutex_lock(&lock);
    while (*each != service)
        each = &(*each)->next;
    *each = (*each)->next;
    pthread_mutex_unlock(&lock);
    ais_tracking_destroy(&((struct amf_a *)service)->client.tracking);
}

/* Return the open handle at this index, or 0 past the end of the list. */
static uint64_t handle_at(unsigned place)
{
    struct amf_a *each;
    uint64_t handle = 0;

    pthread_mutex_lock(&lock);
    for (each = all; each != NULL && place > 0; place--)
        each = each->next;
    if (each != NULL)
        handle = each->client.base.object.handle;
    pthread_mutex_unlock(&lock);
    return handle;
}

/* ------------------------------------------------------------------ callbacks */

static void respond_ok(const struct amf_a *service, SaInvocationT invocation)
{
    amf_respond(service->client.base.object.handle, AMF_REQUEST_RESPONSE, invocation, SA_AIS_OK);
}

static int on_component_notice(const struct amf_a *service, const struct amf_component_notice *notice)
{
    const SaAmfCallbacksT *callbacks = &service->callbacks;

    if (notice->id == AMF_NOTICE_HEALTHCHECK && callbacks->saAmfHealthcheckCallback != NULL)
        callbacks->saAmfHealthcheckCallback(notice->invocation, &notice->component, SA_AMF_HEARTBEAT);
    else if (notice->id == AMF_NOTICE_READINESS_SET)
        callbacks->saAmfReadinessStateSetCallback(notice->invocation, &notice->component,
                                                  (SaAmfReadinessStateT)notice->state);
    else if (notice->id == AMF_NOTICE_TERMINATE && callbacks->saAmfComponentTerminateCallback != NULL)
        callbacks->saAmfComponentTerminateCallback(notice->invocation, &notice->component);
    else
        respond_ok(service, notice->invocation);
    return 1;
}

static int on_csi_notice(const struct amf_a *service, const struct amf_csi_notice *notice)
{
    SaAmfCSIFlagsT flags = notice->flags & CSI_FLAG_TARGET_ALL ? SA_AMF_CSI_ALL_INSTANCES : SA_AMF_CSI_ADD_NEW_ISTANCE;
    SaAmfHAStateT state = (SaAmfHAStateT)notice->role;
    SaNameT active = notice->active;

    if (notice->id == AMF_NOTICE_CSI_SET)
        service->callbacks.saAmfCSISetCallback(notice->invocation, &notice->component, &notice->csi, flags, &state,
                                               &active, (SaAmfCSITransitionDescriptorT)notice->transition);
    else if (service->callbacks.saAmfCSIRemoveCallback != NULL)
        service->callbacks.saAmfCSIRemoveCallback(notice->invocation, &notice->component, &notice->csi, &flags);
    else
        respond_ok(service, notice->invocation);
    return 1;
}

static int on_group_changed(const struct amf_a *service, const struct amf_track_notice *notice, size_t size)
{
    struct amf_member *members = amf_members(notice + 1, size - sizeof *notice, notice->listed);
    SaAmfProtectionGroupNotificationT *items = calloc(notice->listed + (size_t)1, sizeof *items);
    uint32_t listed = members != NULL && items != NULL ? notice->listed : 0;

    for (uint32_t i = 0; i < listed; i++) {
        items[i].member.compName = members[i].component;
        items[i].member.readinessState = SA_AMF_IN_SERVICE; /* only components in service have an HA state */
        items[i].member.haState = (SaAmfHAStateT)members[i].role;
        items[i].change = (SaAmfProtectionGroupChangesT)members[i].change;
    }
    service->callbacks.saAmfProtectionGroupTrackCallback(
        &notice->csi, items, listed, notice->members,
        listed == notice->listed ? result_of((SaAisErrorT)notice->error) : SA_ERR_NO_MEMORY);
    free(items);
    free(members);
    return 1;
}

static int on_notice(void *context, const void *notice, size_t size)
{
    const struct response_header *head = notice;

    if (head->id == AMF_NOTICE_TRACK)
        return size >= sizeof(struct amf_track_notice) ? on_group_changed(context, notice, size) : 0;
    if (head->id == AMF_NOTICE_CSI_SET || head->id == AMF_NOTICE_CSI_REMOVE)
        return size >= sizeof(struct amf_csi_notice) ? on_csi_notice(context, notice) : 0;
    return size >= sizeof(struct amf_component_notice) ? on_component_notice(context, notice) : 0;
}

/* ------------------------------------------------------------------ library life cycle */

static const struct ais_service_type TYPE = {
    .kind = AIS_KIND_AMF,
    .name = AMF_SERVICE_NAME,
    .size = sizeof(struct amf_a),
    .callbacks = offsetof(struct amf_a, callbacks),
    .callbacks_size = sizeof(SaAmfCallbacksT),
    .on_event = on_notice,
    .event_filter = amf_is_wanted,
    .prepare = add_to_list,
    .clean = remove_from_list,
};

SaErrorT saAmfInitialize(SaAmfHandleT *amfHandle, const SaAmfCallbacksT *amfCallbacks, const SaVersionT *version)
{
    if (version == NULL)
        return SA_ERR_INVALID_PARAM;
    if (version->releaseCode != 'A' || version->majorVersion > 1)
        return SA_ERR_VERSION;
    return result_of(ais_service_open(&TYPE, amfHandle, amfCallbacks));
}

SaErrorT saAmfSelectionObjectGet(const SaAmfHandleT *amfHandle, SaSelectionObjectT *selectionObject)
{
    if (amfHandle == NULL)
        return SA_ERR_INVALID_PARAM;
    return result_of(ais_service_selection_object(&TYPE, *amfHandle, selectionObject));
}

SaErrorT saAmfDispatch(const SaAmfHandleT *amfHandle, SaDispatchFlagsT dispatchFlags)
{
    return amfHandle == NULL ? SA_ERR_INVALID_PARAM
                             : result_of(ais_service_dispatch(&TYPE, *amfHandle, dispatchFlags));
}

SaErrorT saAmfFinalize(const SaAmfHandleT *amfHandle)
{
    return amfHandle == NULL ? SA_ERR_INVALID_PARAM : result_of(ais_service_finalize(&TYPE, *amfHandle));
}

/* ------------------------------------------------------------------ calls with a handle */

SaErrorT saAmfComponentRegister(const SaAmfHandleT *amfHandle, const SaNameT *compName, const SaNameT *proxyCompName)
{
    uint32_t callbacks = CALLBACKS_HEALTHCHECK | CALLBACKS_TERMINATE | CALLBACKS_CSI_REMOVE;
    struct amf_a *service = amfHandle != NULL ? ais_handle_get(*amfHandle, AIS_KIND_AMF) : NULL;
    SaAisErrorT result = SA_AIS_ERR_INIT;

    if (service == NULL)
        return amfHandle == NULL ? SA_ERR_INVALID_PARAM : SA_ERR_BAD_HANDLE;
    if (service->callbacks.saAmfCSISetCallback != NULL && service->callbacks.saAmfReadinessStateSetCallback != NULL)
        result = amf_component(*amfHandle, AMF_REQUEST_REGISTER,
                               callbacks | CALLBACKS_CSI_SET | CALLBACKS_READINESS_SET, compName, proxyCompName);
    ais_handle_put(service);
    return result_of(result);
}

SaErrorT saAmfComponentUnregister(const SaAmfHandleT *amfHandle, const SaNameT *compName,
                                  const SaNameT *proxyCompName)
{
    if (amfHandle == NULL)
        return SA_ERR_INVALID_PARAM;
    return result_of(amf_component(*amfHandle, AMF_REQUEST_UNREGISTER, 0, compName, proxyCompName));
}

SaErrorT saAmfCompNameGet(const SaAmfHandleT *amfHandle, SaNameT *compName)
{
    return amfHandle == NULL ? SA_ERR_INVALID_PARAM : result_of(amf_own_name(compName));
}

static SaAisErrorT track(SaAmfHandleT handle, SaUint8T flags, const SaNameT *csi)
{
    struct amf_track_request request = {.id = AMF_REQUEST_TRACK, .flags = flags};
    struct response_header response;

    if (!ais_is_name(csi))
        return SA_AIS_ERR_INVALID_PARAM;
    ais_set_name(&request.csi, csi);
    return amf_call(handle, &request, sizeof request, &response, sizeof response);
}

SaErrorT saAmfProtectionGroupTrackStart(const SaAmfHandleT *amfHandle, const SaNameT *csiName, SaUint8T trackFlags,
                                        const SaAmfProtectionGroupNotificationT *notificationBuffer,
                                        SaUint32T numberOfItems)
{
    struct amf_a *service = amfHandle != NULL ? ais_handle_get(*amfHandle, AIS_KIND_AMF) : NULL;
    SaErrorT result = SA_ERR_INIT;

    (void)notificationBuffer;
    (void)numberOfItems;
    if (service == NULL)
        return amfHandle == NULL ? SA_ERR_INVALID_PARAM : SA_ERR_BAD_HANDLE;
    if (service->callbacks.saAmfProtectionGroupTrackCallback != NULL)
        result = result_of(track(*amfHandle, trackFlags, csiName));
    ais_handle_put(service);
    return result;
}

SaErrorT saAmfProtectionGroupTrackStop(const SaAmfHandleT *amfHandle, const SaNameT *csiName)
{
    return amfHandle == NULL ? SA_ERR_INVALID_PARAM : result_of(amf_track_stop(*amfHandle, csiName));
}

/* ------------------------------------------------------------------ calls without a handle */

SaErrorT saAmfReadinessStateGet(const SaNameT *compName, SaAmfReadinessStateT *readinessState)
{
    struct amf_component_request request = {.id = AMF_REQUEST_READINESS_GET};
    struct amf_state_response response;
    SaAisErrorT result;

    if (!ais_is_name(compName) || readinessState == NULL)
        return SA_ERR_INVALID_PARAM;
    ais_set_name(&request.component, compName);
    result = amf_call(handle_at(0), &request, sizeof request, &response, sizeof response);
    if (result == SA_AIS_OK)
        *readinessState = (SaAmfReadinessStateT)response.state;
    return result_of(result);
}

SaErrorT saAmfHAStateGet(const SaNameT *compName, const SaNameT *csiName, SaAmfHAStateT *haState)
{
    uint32_t state;
    SaAisErrorT result;

    if (haState == NULL)
        return SA_ERR_INVALID_PARAM;
    result = amf_ha_state(handle_at(0), compName, csiName, &state);
    if (result == SA_AIS_OK)
        *haState = (SaAmfHAStateT)state;
    return result_of(result);
}

/* An invocation belongs to one handle, so try each open handle until one knows it. */
SaErrorT saAmfResponse(SaInvocationT invocation, SaErrorT error)
{
    SaAisErrorT result = SA_AIS_ERR_BAD_HANDLE;
    uint64_t handle;

    for (unsigned place = 0; (handle = handle_at(place)) != 0; place++) {
        result = amf_respond(handle, AMF_REQUEST_RESPONSE, invocation, error_of(error));
        if (result != SA_AIS_ERR_INVALID_PARAM && result != SA_AIS_ERR_BAD_HANDLE)
            break;
    }
    return result_of(result);
}

SaErrorT saAmfStoppingComplete(SaInvocationT invocation, SaErrorT error)
{
    return saAmfResponse(invocation, error);
}

/* Map a recovery to release B's numbering, which lacks SA_AMF_INTERNALLY_RECOVERED (2). */
static uint32_t recovery_of(const SaAmfErrorDescriptorT *descriptor)
{
    if (descriptor->recommendedRecovery <= SA_AMF_INTERNALLY_RECOVERED
        || descriptor->recommendedRecovery > SA_AMF_CLUSTER_RESET)
        return SA_AMF_NO_RECOMMENDATION;
    return (uint32_t)descriptor->recommendedRecovery - 1;
}

SaErrorT saAmfErrorReport(const SaNameT *reportingComponent, const SaNameT *erroneousComponent,
                          SaTimeT errorDetectionTime, const SaAmfErrorDescriptorT *errorDescriptor,
                          const SaAmfAdditionalDataT *additionalData)
{
    (void)reportingComponent;
    (void)additionalData;
    if (errorDescriptor == NULL)
        return SA_ERR_INVALID_PARAM;
    return result_of(
        amf_report(handle_at(0), erroneousComponent, errorDetectionTime, recovery_of(errorDescriptor)));
}

SaErrorT saAmfErrorCancelAll(const SaNameT *compName)
{
    return result_of(amf_component(handle_at(0), AMF_REQUEST_ERROR_CLEAR, 0, compName, NULL));
}

SaErrorT saAmfComponentCapabilityModelGet(const SaNameT *compName,
                                          SaAmfComponentCapabilityModelT *componentCapabilityModel)
{
    (void)compName;
    (void)componentCapabilityModel;
    return SA_ERR_NOT_SUPPORTED;
}

SaErrorT saAmfPendingOperationGet(const SaNameT *compName, SaAmfPendingOperationFlagsT *pendingOperationFlags)
{
    (void)compName;
    (void)pendingOperationFlags;
    return SA_ERR_NOT_SUPPORTED;
}
