/* The AMF client library, release B. */
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include <saAmf.h>

#include "amf_b.h"

struct amf_service {
    struct amf_client client;
    SaAmfCallbacksT callbacks;
    int by_pointer; /* pass the CSI descriptor by pointer, as OpenAIS does */
    amf_group_adapter *adapter;
};

/* ------------------------------------------------------------------ callbacks */

typedef void csi_set_by_pointer(SaInvocationT invocation, const SaNameT *component, SaAmfHAStateT state,
                                SaAmfCSIDescriptorT *descriptor);

static void copy_state(SaAmfCSIStateDescriptorT *to, const struct amf_csi_notice *notice)
{
    if (notice->role == SA_AMF_HA_ACTIVE) {
        to->activeDescriptor.transitionDescriptor = (SaAmfCSITransitionDescriptorT)notice->transition;
        to->activeDescriptor.activeCompName = notice->active;
    } else if (notice->role == SA_AMF_HA_STANDBY) {
        to->standbyDescriptor.activeCompName = notice->active;
        to->standbyDescriptor.standbyRank = notice->rank;
    }
}

/* Point `to` at the name/value string pairs that follow the notice. Return 0 if they are truncated. */
static int parse_attributes(SaAmfCSIAttributeT *to, uint32_t number, SaUint8T *text, const SaUint8T *end)
{
    for (uint32_t i = 0; i < 2 * number; i++) {
        SaUint8T *nul = memchr(text, 0, (size_t)(end - text));

        if (nul == NULL)
            return 0;
        *(i % 2 == 0 ? &to[i / 2].attrName : &to[i / 2].attrValue) = text;
        text = nul + 1;
    }
    return 1;
}

static int on_csi_set(struct amf_service *service, struct amf_csi_notice *notice, size_t size)
{
    SaAmfCSIDescriptorT descriptor = {.csiFlags = notice->flags, .csiName = notice->csi};
    SaUint8T *text = (SaUint8T *)(notice + 1);
    SaAmfHAStateT state = (SaAmfHAStateT)notice->role;

    if (notice->attributes > size - sizeof *notice)
        return 0;
    copy_state(&descriptor.csiStateDescriptor, notice);
    descriptor.csiAttr.attr = calloc(notice->attributes + (size_t)1, sizeof *descriptor.csiAttr.attr);
    descriptor.csiAttr.number = notice->attributes;
    if (descriptor.csiAttr.attr == NULL
        || !parse_attributes(descriptor.csiAttr.attr, notice->attributes, text, (SaUint8T *)notice + size)) {
        free(descriptor.csiAttr.attr);
        amf_respond(service->client.base.object.handle, AMF_REQUEST_RESPONSE, notice->invocation,
                    SA_AIS_ERR_FAILED_OPERATION);
        return 0;
    }
    if (service->by_pointer) {
        void (*callback)(void) = (void (*)(void))service->callbacks.saAmfCSISetCallback;

        ((csi_set_by_pointer *)callback)(notice->invocation, &notice->component, state, &descriptor);
    } else {
        service->callbacks.saAmfCSISetCallback(notice->invocation, &notice->component, state, descriptor);
    }
    free(descriptor.csiAttr.attr);
    return 1;
}

static void copy_notifications(SaAmfProtectionGroupNotificationT *to, const struct amf_member *from, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        to[i].member.compName = from[i].component;
        to[i].member.haState = (SaAmfHAStateT)from[i].role;
        to[i].member.rank = from[i].rank;
        to[i].change = (SaAmfProtectionGroupChangesT)from[i].change;
    }
}

static int on_group_changed(struct amf_service *service, const struct amf_track_notice *notice, size_t size)
{
    struct amf_member *members = amf_members(notice + 1, size - sizeof *notice, notice->listed);
    SaAmfProtectionGroupTrackCallbackT callback = service->callbacks.saAmfProtectionGroupTrackCallback;
    SaAmfProtectionGroupNotificationBufferT buffer = {.numberOfItems = notice->listed};
    SaAisErrorT error = (SaAisErrorT)notice->error;

    buffer.notification = calloc(notice->listed + (size_t)1, sizeof *buffer.notification);
    if (members != NULL && buffer.notification != NULL) {
        copy_notifications(buffer.notification, members, notice->listed);
    } else {
        buffer.numberOfItems = 0;
        error = SA_AIS_ERR_NO_MEMORY;
    }
    if (service->adapter != NULL)
        service->adapter((amf_any_callback *)callback, &notice->csi, &buffer, notice->members, error);
    else
        callback(&notice->csi, &buffer, notice->members, error);
    free(buffer.notification);
    free(members);
    return 1;
}

static int on_component_notice(const SaAmfCallbacksT *callbacks, const struct amf_component_notice *notice)
{
    SaAmfHealthcheckKeyT key = {.keyLen = notice->key.length};

    switch (notice->id) {
    case AMF_NOTICE_HEALTHCHECK:
        memcpy(key.key, notice->key.key, sizeof key.key);
        callbacks->saAmfHealthcheckCallback(notice->invocation, &notice->component, &key);
        return 1;
    case AMF_NOTICE_TERMINATE:
        callbacks->saAmfComponentTerminateCallback(notice->invocation, &notice->component);
        return 1;
    case AMF_NOTICE_PROXIED_INSTANTIATE:
        callbacks->saAmfProxiedComponentInstantiateCallback(notice->invocation, &notice->component);
        return 1;
    case AMF_NOTICE_PROXIED_CLEANUP:
        callbacks->saAmfProxiedComponentCleanupCallback(notice->invocation, &notice->component);
        return 1;
    default:
        return 0;
    }
}

/* No callback is NULL here: the daemon sends notices only for the callbacks that were registered. */
static int on_notice(void *context, const void *notice, size_t size)
{
    const struct response_header *head = notice;
    struct amf_service *service = context;

    if (head->id == AMF_NOTICE_TRACK && size >= sizeof(struct amf_track_notice))
        return on_group_changed(service, notice, size);
    if (head->id == AMF_NOTICE_CSI_SET && size >= sizeof(struct amf_csi_notice))
        return on_csi_set(service, (struct amf_csi_notice *)notice, size);
    if (head->id == AMF_NOTICE_CSI_REMOVE && size >= sizeof(struct amf_csi_notice)) {
        const struct amf_csi_notice *removed = notice;

        service->callbacks.saAmfCSIRemoveCallback(removed->invocation, &removed->component, &removed->csi,
                                                  removed->flags);
        return 1;
    }
    return size >= sizeof(struct amf_component_notice) ? on_component_notice(&service->callbacks, notice) : 0;
}

static uint32_t callbacks_of(const SaAmfCallbacksT *callbacks)
{
    uint32_t found = 0;

    if (callbacks->saAmfHealthcheckCallback != NULL)
        found |= CALLBACKS_HEALTHCHECK;
    if (callbacks->saAmfComponentTerminateCallback != NULL)
        found |= CALLBACKS_TERMINATE;
    if (callbacks->saAmfCSISetCallback != NULL)
        found |= CALLBACKS_CSI_SET;
    if (callbacks->saAmfCSIRemoveCallback != NULL)
        found |= CALLBACKS_CSI_REMOVE;
    if (callbacks->saAmfProxiedComponentInstantiateCallback != NULL)
        found |= CALLBACKS_PROXIED_INSTANTIATE;
    if (callbacks->saAmfProxiedComponentCleanupCallback != NULL)
        found |= CALLBACKS_PROXIED_CLEANUP;
    return found;
}

/* ------------------------------------------------------------------ library life cycle */

static void prepare(void *object)
{
    struct amf_service *service = object;

    ais_tracking_init(&service->client.tracking);
}

static void prepare_openais(void *object)
{
    struct amf_service *service = object;

    prepare(service);
    service->by_pointer = 1;
}

static void clean(void *object)
{
    struct amf_service *service = object;

    ais_tracking_destroy(&service->client.tracking);
}

/* Major version 4 is accepted; amf_4.c has the functions that B.03 and B.04 renamed. */
#define SERVICE_TYPE                                                                                                   \
    .kind = AIS_KIND_AMF, .name = AMF_SERVICE_NAME, .major = 4, .size = sizeof(struct amf_service),                     \
    .callbacks = offsetof(struct amf_service, callbacks), .callbacks_size = sizeof(SaAmfCallbacksT),                   \
    .on_event = on_notice, .event_filter = amf_is_wanted, .clean = clean

static const struct ais_service_type TYPE = {SERVICE_TYPE, .prepare = prepare};
static const struct ais_service_type OPENAIS_TYPE = {SERVICE_TYPE, .prepare = prepare_openais};

SaAisErrorT amf_initialize_with(amf_group_adapter *adapter, SaAmfHandleT *handle, const SaAmfCallbacksT *callbacks,
                                SaVersionT *version)
{
    SaAisErrorT result = ais_service_initialize(&TYPE, handle, callbacks, version);
    struct amf_service *service = result == SA_AIS_OK ? ais_handle_get(*handle, AIS_KIND_AMF) : NULL;

    if (service != NULL) {
        service->adapter = adapter;
        ais_handle_put(service);
    }
    return result;
}

/* Programs linked against OpenAIS bind to its version of saAmfInitialize; newly linked ones get this
 * default. */
SaAisErrorT amf_initialize(SaAmfHandleT *amfHandle, const SaAmfCallbacksT *amfCallbacks, SaVersionT *version);
__asm__(".symver amf_initialize, saAmfInitialize@@SA_AMF_B.02.01");

SaAisErrorT amf_initialize(SaAmfHandleT *amfHandle, const SaAmfCallbacksT *amfCallbacks, SaVersionT *version)
{
    return ais_service_initialize(&TYPE, amfHandle, amfCallbacks, version);
}

SaAisErrorT aisAmfInitializeOpenais(SaAmfHandleT *amfHandle, const SaAmfCallbacksT *amfCallbacks,
                                    SaVersionT *version);
SaAisErrorT amf_initialize_openais(SaAmfHandleT *amfHandle, const SaAmfCallbacksT *amfCallbacks,
                                   SaVersionT *version);
__asm__(".symver amf_initialize_openais, saAmfInitialize@OPENAIS_AMF_B.01.01");

SaAisErrorT aisAmfInitializeOpenais(SaAmfHandleT *amfHandle, const SaAmfCallbacksT *amfCallbacks,
                                    SaVersionT *version)
{
    return ais_service_initialize(&OPENAIS_TYPE, amfHandle, amfCallbacks, version);
}

SaAisErrorT amf_initialize_openais(SaAmfHandleT *amfHandle, const SaAmfCallbacksT *amfCallbacks,
                                   SaVersionT *version)
{
    return aisAmfInitializeOpenais(amfHandle, amfCallbacks, version);
}

SaAisErrorT saAmfSelectionObjectGet(SaAmfHandleT amfHandle, SaSelectionObjectT *selectionObject)
{
    return ais_service_selection_object(&TYPE, amfHandle, selectionObject);
}

SaAisErrorT saAmfDispatch(SaAmfHandleT amfHandle, SaDispatchFlagsT dispatchFlags)
{
    return ais_service_dispatch(&TYPE, amfHandle, dispatchFlags);
}

SaAisErrorT saAmfFinalize(SaAmfHandleT amfHandle)
{
    return ais_service_finalize(&TYPE, amfHandle);
}

/* ------------------------------------------------------------------ components */

SaAisErrorT saAmfComponentRegister(SaAmfHandleT amfHandle, const SaNameT *compName, const SaNameT *proxyCompName)
{
    struct amf_service *service = ais_handle_get(amfHandle, AIS_KIND_AMF);
    SaAisErrorT result;

    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = amf_component(amfHandle, AMF_REQUEST_REGISTER, callbacks_of(&service->callbacks), compName,
                           proxyCompName);
    ais_handle_put(service);
    return result;
}

SaAisErrorT saAmfComponentUnregister(SaAmfHandleT amfHandle, const SaNameT *compName, const SaNameT *proxyCompName)
{
    return amf_component(amfHandle, AMF_REQUEST_UNREGISTER, 0, compName, proxyCompName);
}

SaAisErrorT saAmfComponentNameGet(SaAmfHandleT amfHandle, SaNameT *compName)
{
    struct amf_service *service = ais_handle_get(amfHandle, AIS_KIND_AMF);

    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    ais_handle_put(service);
    return amf_own_name(compName);
}

SaAisErrorT saAmfHAStateGet(SaAmfHandleT amfHandle, const SaNameT *compName, const SaNameT *csiName,
                            SaAmfHAStateT *haState)
{
    uint32_t state;
    SaAisErrorT result;

    if (haState == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    result = amf_ha_state(amfHandle, compName, csiName, &state);
    if (result == SA_AIS_OK)
        *haState = (SaAmfHAStateT)state;
    return result;
}

SaAisErrorT saAmfCSIQuiescingComplete(SaAmfHandleT amfHandle, SaInvocationT invocation, SaAisErrorT error)
{
    return amf_respond(amfHandle, AMF_REQUEST_QUIESCING_COMPLETE, invocation, error);
}

SaAisErrorT saAmfResponse(SaAmfHandleT amfHandle, SaInvocationT invocation, SaAisErrorT error)
{
    return amf_respond(amfHandle, AMF_REQUEST_RESPONSE, invocation, error);
}

/* ------------------------------------------------------------------ monitoring and health checks */

static SaAisErrorT call_pm(SaAmfHandleT handle, struct amf_pm_request *request, const SaNameT *component)
{
    struct response_header response;

    if (!ais_is_name(component))
        return SA_AIS_ERR_INVALID_PARAM;
    ais_set_name(&request->component, component);
    return amf_call(handle, request, sizeof *request, &response, sizeof response);
}

static int process_exists(pid_t process)
{
    return kill(process, 0) == 0 || errno != ESRCH;
}

SaAisErrorT saAmfPmStart(SaAmfHandleT amfHandle, const SaNameT *compName, SaUint64T processId,
                         SaInt32T descendentsTreeDepth, SaAmfPmErrorsT pmErrors,
                         SaAmfRecommendedRecoveryT recommendedRecovery)
{
    struct amf_pm_request request = {.id = AMF_REQUEST_PM_START,
                                     .pid = processId,
                                     .depth = descendentsTreeDepth,
                                     .errors = pmErrors,
                                     .recovery = recommendedRecovery};

    if (processId > INT32_MAX || (processId != 0 && !process_exists((pid_t)processId)))
        return SA_AIS_ERR_NOT_EXIST;
    return call_pm(amfHandle, &request, compName);
}

SaAisErrorT saAmfPmStop(SaAmfHandleT amfHandle, const SaNameT *compName, SaAmfPmStopQualifierT stopQualifier,
                        SaInt64T processId, SaAmfPmErrorsT pmErrors)
{
    struct amf_pm_request request = {.id = AMF_REQUEST_PM_STOP,
                                     .pid = (uint64_t)processId,
                                     .errors = pmErrors,
                                     .qualifier = stopQualifier};

    return call_pm(amfHandle, &request, compName);
}

static SaAisErrorT call_healthcheck(SaAmfHandleT handle, struct amf_healthcheck_request *request, const SaNameT *component,
                         const SaAmfHealthcheckKeyT *key)
{
    struct response_header response;

    if (!ais_is_name(component) || key == NULL || key->keyLen > SA_AMF_HEALTHCHECK_KEY_MAX)
        return SA_AIS_ERR_INVALID_PARAM;
    ais_set_name(&request->component, component);
    memcpy(request->key.key, key->key, key->keyLen);
    request->key.length = key->keyLen;
    return amf_call(handle, request, sizeof *request, &response, sizeof response);
}

SaAisErrorT saAmfHealthcheckStart(SaAmfHandleT amfHandle, const SaNameT *compName,
                                  const SaAmfHealthcheckKeyT *healthcheckKey,
                                  SaAmfHealthcheckInvocationT invocationType,
                                  SaAmfRecommendedRecoveryT recommendedRecovery)
{
    struct amf_healthcheck_request request = {
        .id = AMF_REQUEST_HEALTHCHECK_START, .invoked = invocationType, .recovery = recommendedRecovery};
    struct amf_service *service = ais_handle_get(amfHandle, AIS_KIND_AMF);
    SaAisErrorT result = SA_AIS_ERR_INIT;

    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    if (invocationType != SA_AMF_HEALTHCHECK_AMF_INVOKED || service->callbacks.saAmfHealthcheckCallback != NULL)
        result = call_healthcheck(amfHandle, &request, compName, healthcheckKey);
    ais_handle_put(service);
    return result;
}

SaAisErrorT saAmfHealthcheckConfirm(SaAmfHandleT amfHandle, const SaNameT *compName,
                                    const SaAmfHealthcheckKeyT *healthcheckKey, SaAisErrorT healthcheckResult)
{
    struct amf_healthcheck_request request = {
        .id = AMF_REQUEST_HEALTHCHECK_CONFIRM, .result = healthcheckResult};

    return call_healthcheck(amfHandle, &request, compName, healthcheckKey);
}

SaAisErrorT saAmfHealthcheckStop(SaAmfHandleT amfHandle, const SaNameT *compName,
                                 const SaAmfHealthcheckKeyT *healthcheckKey)
{
    struct amf_healthcheck_request request = {.id = AMF_REQUEST_HEALTHCHECK_STOP};

    return call_healthcheck(amfHandle, &request, compName, healthcheckKey);
}

SaAisErrorT saAmfComponentErrorReport(SaAmfHandleT amfHandle, const SaNameT *compName, SaTimeT errorDetectionTime,
                                      SaAmfRecommendedRecoveryT recommendedRecovery, SaNtfIdentifierT ntfIdentifier)
{
    (void)ntfIdentifier;
    return amf_report(amfHandle, compName, errorDetectionTime, recommendedRecovery);
}

SaAisErrorT saAmfComponentErrorClear(SaAmfHandleT amfHandle, const SaNameT *compName, SaNtfIdentifierT ntfIdentifier)
{
    (void)ntfIdentifier;
    return amf_component(amfHandle, AMF_REQUEST_ERROR_CLEAR, 0, compName, NULL);
}

/* ------------------------------------------------------------------ protection groups */

static SaAisErrorT fill_buffer(SaAmfProtectionGroupNotificationBufferT *buffer, const void *response, size_t size)
{
    struct amf_track_response head;
    struct amf_member *members;

    memcpy(&head, response, sizeof head);
    members = amf_members((const char *)response + sizeof head, size - sizeof head, head.listed);
    if (members != NULL && buffer->notification == NULL)
        buffer->notification = calloc(head.listed + (size_t)1, sizeof *buffer->notification);
    if (members != NULL && buffer->notification != NULL) {
        copy_notifications(buffer->notification, members, head.listed);
        buffer->numberOfItems = head.listed;
    }
    free(members);
    return members != NULL && buffer->notification != NULL ? SA_AIS_OK : SA_AIS_ERR_NO_MEMORY;
}

static SaAisErrorT track(const struct amf_service *service, struct amf_track_request *request,
                         SaAmfProtectionGroupNotificationBufferT *buffer)
{
    const struct iovec part = {request, sizeof *request};
    struct amf_track_response head;
    const void *response;
    SaAisErrorT result;
    size_t size;

    result = ais_call_begin(service->client.base.connection, &part, 1, SA_TIME_MAX, &response, &size);
    if (response == NULL)
        return result;
    if (buffer != NULL && size >= sizeof head) {
        memcpy(&head, response, sizeof head);
        if (result == SA_AIS_OK)
            result = fill_buffer(buffer, response, size);
        else if (result == SA_AIS_ERR_NO_SPACE)
            buffer->numberOfItems = head.members;
    }
    ais_call_end(service->client.base.connection);
    return result;
}

SaAisErrorT saAmfProtectionGroupTrack(SaAmfHandleT amfHandle, const SaNameT *csiName, SaUint8T trackFlags,
                                      SaAmfProtectionGroupNotificationBufferT *notificationBuffer)
{
    SaAmfProtectionGroupNotificationBufferT *buffer = trackFlags & SA_TRACK_CURRENT ? notificationBuffer : NULL;
    struct amf_track_request request = {
        .id = AMF_REQUEST_TRACK, .flags = trackFlags, .room = AMF_ANY_NUMBER};
    struct amf_service *service;
    SaAisErrorT result;

    if (!ais_is_name(csiName))
        return SA_AIS_ERR_INVALID_PARAM;
    ais_set_name(&request.csi, csiName);
    if (buffer == NULL)
        request.room = 0;
    else if (buffer->notification != NULL)
        request.room = buffer->numberOfItems;
    service = ais_handle_get(amfHandle, AIS_KIND_AMF);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = ais_check_track(trackFlags, service->callbacks.saAmfProtectionGroupTrackCallback != NULL, buffer,
                             buffer != NULL ? buffer->notification : NULL,
                             buffer != NULL ? buffer->numberOfItems : 0);
    if (result == SA_AIS_OK)
        result = track(service, &request, buffer);
    ais_handle_put(service);
    return result;
}

SaAisErrorT saAmfProtectionGroupTrackStop(SaAmfHandleT amfHandle, const SaNameT *csiName)
{
    return amf_track_stop(amfHandle, csiName);
}

SaAisErrorT saAmfProtectionGroupNotificationFree(SaAmfHandleT amfHandle,
                                                 SaAmfProtectionGroupNotificationT *notification)
{
    struct amf_service *service;

    if (notification == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = ais_handle_get(amfHandle, AIS_KIND_AMF);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    ais_handle_put(service);
    free(notification);
    return SA_AIS_OK;
}
