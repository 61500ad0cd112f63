/* The AMF functions of versions B.03 and B.04, implemented on top of those of B.02. */
#include <stdlib.h>

#include <saAmf.h>

#include "amf_b.h"

typedef SaAmfProtectionGroupNotificationT_4 notification_4;

static void widen(notification_4 *to, const SaAmfProtectionGroupNotificationBufferT *from)
{
    for (SaUint32T i = 0; i < from->numberOfItems; i++) {
        const SaAmfProtectionGroupNotificationT *one = &from->notification[i];

        to[i].member.compName = one->member.compName;
        to[i].member.haState = one->member.haState;
        to[i].member.haReadinessState = SA_AMF_HARS_READY_FOR_ASSIGNMENT;
        to[i].member.rank = one->member.rank;
        to[i].change = one->change;
    }
}

static void adapt_group_callback(amf_any_callback *callback, const SaNameT *csi, SaAmfProtectionGroupNotificationBufferT *group,
                       SaUint32T members, SaAisErrorT error)
{
    SaAmfProtectionGroupNotificationBufferT_4 buffer = {
        group->numberOfItems, calloc(group->numberOfItems + (size_t)1, sizeof(notification_4))};

    if (buffer.notification != NULL) {
        widen(buffer.notification, group);
    } else {
        buffer.numberOfItems = 0;
        error = SA_AIS_ERR_NO_MEMORY;
    }
    ((SaAmfProtectionGroupTrackCallbackT_4)callback)(csi, &buffer, members, error);
    free(buffer.notification);
}

static SaAisErrorT fill_buffer(SaAmfProtectionGroupNotificationBufferT_4 *to,
                               const SaAmfProtectionGroupNotificationBufferT *from)
{
    if (to->notification == NULL)
        to->notification = calloc(from->numberOfItems + (size_t)1, sizeof *to->notification);
    if (to->notification == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    widen(to->notification, from);
    to->numberOfItems = from->numberOfItems;
    return SA_AIS_OK;
}

SaAisErrorT saAmfProtectionGroupTrack_4(SaAmfHandleT amfHandle, const SaNameT *csiName, SaUint8T trackFlags,
                                        SaAmfProtectionGroupNotificationBufferT_4 *notificationBuffer)
{
    SaAmfProtectionGroupNotificationBufferT group = {0, NULL};
    SaAisErrorT result;

    if (notificationBuffer == NULL || !(trackFlags & SA_TRACK_CURRENT))
        return saAmfProtectionGroupTrack(amfHandle, csiName, trackFlags, NULL);
    if (notificationBuffer->notification != NULL) {
        group.numberOfItems = notificationBuffer->numberOfItems;
        group.notification = calloc(group.numberOfItems + (size_t)1, sizeof *group.notification);
        if (group.notification == NULL)
            return SA_AIS_ERR_NO_MEMORY;
    }
    result = saAmfProtectionGroupTrack(amfHandle, csiName, trackFlags, &group);
    if (result == SA_AIS_OK)
        result = fill_buffer(notificationBuffer, &group);
    else if (result == SA_AIS_ERR_NO_SPACE)
        notificationBuffer->numberOfItems = group.numberOfItems;
    free(group.notification);
    return result;
}

SaAisErrorT saAmfProtectionGroupNotificationFree_4(SaAmfHandleT amfHandle,
                                                   SaAmfProtectionGroupNotificationT_4 *notification)
{
    return saAmfProtectionGroupNotificationFree(amfHandle, (void *)notification);
}

/* Convert a later callback table to B.02's. The container and attribute-change callbacks are dropped:
 * containers are not supported, and attributes change only with an assignment. */
#define CALLBACKS_OF(later)                                                                                            \
    ((later) == NULL ? NULL                                                                                            \
                     : &(SaAmfCallbacksT){                                                                             \
                           (later)->saAmfHealthcheckCallback,                                                          \
                           (later)->saAmfComponentTerminateCallback,                                                   \
                           (later)->saAmfCSISetCallback,                                                               \
                           (later)->saAmfCSIRemoveCallback,                                                            \
                           (SaAmfProtectionGroupTrackCallbackT)(amf_any_callback *)(later)                             \
                               ->saAmfProtectionGroupTrackCallback,                                                    \
                           (later)->saAmfProxiedComponentInstantiateCallback,                                          \
                           (later)->saAmfProxiedComponentCleanupCallback,                                              \
                       })

SaAisErrorT saAmfInitialize_3(SaAmfHandleT *amfHandle, const SaAmfCallbacksT_3 *amfCallbacks, SaVersionT *version)
{
    return amf_initialize_with(NULL, amfHandle, CALLBACKS_OF(amfCallbacks), version);
}

SaAisErrorT saAmfInitialize_4(SaAmfHandleT *amfHandle, const SaAmfCallbacksT_4 *amfCallbacks, SaVersionT *version)
{
    return amf_initialize_with(adapt_group_callback, amfHandle, CALLBACKS_OF(amfCallbacks), version);
}

SaAisErrorT saAmfInitialize_o4(SaAmfHandleT *amfHandle, const SaAmfCallbacksT_o4 *amfCallbacks, SaVersionT *version)
{
    return amf_initialize_with(adapt_group_callback, amfHandle, CALLBACKS_OF(amfCallbacks), version);
}

static SaAisErrorT clear_notification_id(SaAisErrorT result, SaNtfCorrelationIdsT *ids)
{
    if (result == SA_AIS_OK && ids != NULL)
        ids->notificationId = SA_NTF_IDENTIFIER_UNUSED;
    return result;
}

SaAisErrorT saAmfResponse_4(SaAmfHandleT amfHandle, SaInvocationT invocation, SaNtfCorrelationIdsT *correlationIds,
                            SaAisErrorT error)
{
    return clear_notification_id(saAmfResponse(amfHandle, invocation, error), correlationIds);
}

SaAisErrorT saAmfComponentErrorReport_4(SaAmfHandleT amfHandle, const SaNameT *compName, SaTimeT errorDetectionTime,
                                        SaAmfRecommendedRecoveryT recommendedRecovery,
                                        SaNtfCorrelationIdsT *correlationIds)
{
    return clear_notification_id(amf_report(amfHandle, compName, errorDetectionTime, recommendedRecovery), correlationIds);
}

SaAisErrorT saAmfComponentErrorClear_4(SaAmfHandleT amfHandle, const SaNameT *compName,
                                       SaNtfCorrelationIdsT *correlationIds)
{
    return clear_notification_id(saAmfComponentErrorClear(amfHandle, compName, SA_NTF_IDENTIFIER_UNUSED), correlationIds);
}

SaAisErrorT saAmfPmStart_3(SaAmfHandleT amfHandle, const SaNameT *compName, SaInt64T processId,
                           SaInt32T descendentsTreeDepth, SaAmfPmErrorsT pmErrors,
                           SaAmfRecommendedRecoveryT recommendedRecovery)
{
    return saAmfPmStart(amfHandle, compName, (SaUint64T)processId, descendentsTreeDepth, pmErrors,
                        recommendedRecovery);
}
