/*
 * Availability Management Framework (AMF), SA Forum AIS B.02.01 to B.04.01.
 *
 * A program registers as a component, and AMF tells it through callbacks to be active, to stand by or to
 * stop.
 *
 * Times are in nanoseconds. All functions are thread-safe. See docs/programming/amf.md for writing a
 * component, and docs/operating/amf.md for what happens when nodes fail.
 */
#ifndef LIBAIS_SAAMF_H
#define LIBAIS_SAAMF_H

#ifdef LIBAIS_AIS_AMF_H
#error "saAmf.h (AMF release B) and ais_amf.h (release A) cannot be included in the same file"
#endif

#include "saAis.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef SaUint64T SaAmfHandleT; /* a connection to the service */

/* ------------------------------------------------------------------ monitoring and health checks */

#define SA_AMF_PM_ZERO_EXIT 0x1
#define SA_AMF_PM_NON_ZERO_EXIT 0x2
#define SA_AMF_PM_ABNORMAL_END 0x4
#define SA_AMF_PM_ALL_ERRORS (SA_AMF_PM_ZERO_EXIT | SA_AMF_PM_NON_ZERO_EXIT | SA_AMF_PM_ABNORMAL_END)

typedef SaUint32T SaAmfPmErrorsT;

typedef enum {
    SA_AMF_PM_PROC = 1,
    SA_AMF_PM_PROC_AND_DESCENDENTS = 2,
    SA_AMF_PM_ALL_PROCESSES = 3
} SaAmfPmStopQualifierT;

typedef enum {
    SA_AMF_HEALTHCHECK_AMF_INVOKED = 1,      /* AMF calls the health check callback */
    SA_AMF_HEALTHCHECK_COMPONENT_INVOKED = 2 /* the program calls saAmfHealthcheckConfirm() */
} SaAmfHealthcheckInvocationT;

#define SA_AMF_HEALTHCHECK_KEY_MAX 32

typedef struct {
    SaUint8T key[SA_AMF_HEALTHCHECK_KEY_MAX];
    SaUint16T keyLen;
} SaAmfHealthcheckKeyT;

typedef enum {
    SA_AMF_NO_RECOMMENDATION = 1,
    SA_AMF_COMPONENT_RESTART = 2,
    SA_AMF_COMPONENT_FAILOVER = 3,
    SA_AMF_NODE_SWITCHOVER = 4,
    SA_AMF_NODE_FAILOVER = 5,
    SA_AMF_NODE_FAILFAST = 6,
    SA_AMF_CLUSTER_RESET = 7,
    SA_AMF_APPLICATION_RESTART = 8
} SaAmfRecommendedRecoveryT;

/* ------------------------------------------------------------------ states */

typedef enum {
    SA_AMF_HA_ACTIVE = 1,
    SA_AMF_HA_STANDBY = 2,
    SA_AMF_HA_QUIESCED = 3,
    SA_AMF_HA_QUIESCING = 4
} SaAmfHAStateT;

typedef enum {
    SA_AMF_READINESS_OUT_OF_SERVICE = 1,
    SA_AMF_READINESS_IN_SERVICE = 2,
    SA_AMF_READINESS_STOPPING = 3
} SaAmfReadinessStateT;

typedef enum {
    SA_AMF_PRESENCE_UNINSTANTIATED = 1,
    SA_AMF_PRESENCE_INSTANTIATING = 2,
    SA_AMF_PRESENCE_INSTANTIATED = 3,
    SA_AMF_PRESENCE_TERMINATING = 4,
    SA_AMF_PRESENCE_RESTARTING = 5,
    SA_AMF_PRESENCE_INSTANTIATION_FAILED = 6,
    SA_AMF_PRESENCE_TERMINATION_FAILED = 7
} SaAmfPresenceStateT;

typedef enum { SA_AMF_OPERATIONAL_ENABLED = 1, SA_AMF_OPERATIONAL_DISABLED = 2 } SaAmfOperationalStateT;

typedef enum {
    SA_AMF_ADMIN_UNLOCKED = 1,
    SA_AMF_ADMIN_LOCKED = 2,
    SA_AMF_ADMIN_LOCKED_INSTANTIATION = 3,
    SA_AMF_ADMIN_SHUTTING_DOWN = 4
} SaAmfAdminStateT;

typedef enum {
    SA_AMF_ASSIGNMENT_UNASSIGNED = 1,
    SA_AMF_ASSIGNMENT_FULLY_ASSIGNED = 2,
    SA_AMF_ASSIGNMENT_PARTIALLY_ASSIGNED = 3
} SaAmfAssignmentStateT;

typedef enum { SA_AMF_PROXY_STATUS_UNPROXIED = 1, SA_AMF_PROXY_STATUS_PROXIED = 2 } SaAmfProxyStatusT;

typedef enum {
    SA_AMF_READINESS_STATE = 1,
    SA_AMF_HA_STATE = 2,
    SA_AMF_PRESENCE_STATE = 3,
    SA_AMF_OP_STATE = 4,
    SA_AMF_ADMIN_STATE = 5,
    SA_AMF_ASSIGNMENT_STATE = 6,
    SA_AMF_PROXY_STATUS = 7
} SaAmfStateT;

/* ------------------------------------------------------------------ CSI assignments */

#define SA_AMF_CSI_ADD_ONE 0x1
#define SA_AMF_CSI_TARGET_ONE 0x2
#define SA_AMF_CSI_TARGET_ALL 0x4 /* applies to all CSIs; ignore csiName */

typedef SaUint32T SaAmfCSIFlagsT;

typedef enum {
    SA_AMF_CSI_NEW_ASSIGN = 1,    /* no component was active before */
    SA_AMF_CSI_QUIESCED = 2,      /* the previous active component handed over */
    SA_AMF_CSI_NOT_QUIESCED = 3,  /* the previous active component failed */
    SA_AMF_CSI_STILL_ACTIVE = 4   /* the previous active component stays active */
} SaAmfCSITransitionDescriptorT;

typedef struct {
    SaAmfCSITransitionDescriptorT transitionDescriptor;
    SaNameT activeCompName; /* the previous active component */
} SaAmfCSIActiveDescriptorT;

typedef struct {
    SaNameT activeCompName;
    SaUint32T standbyRank;
} SaAmfCSIStandbyDescriptorT;

typedef union {
    SaAmfCSIActiveDescriptorT activeDescriptor;
    SaAmfCSIStandbyDescriptorT standbyDescriptor;
} SaAmfCSIStateDescriptorT;

/* A CSI attribute. Name and value are NUL-terminated strings. */
typedef struct {
    SaUint8T *attrName;
    SaUint8T *attrValue;
} SaAmfCSIAttributeT;

typedef struct {
    SaAmfCSIAttributeT *attr;
    SaUint32T number;
} SaAmfCSIAttributeListT;

/* The library owns the descriptor's memory, which is valid only until the callback returns. */
typedef struct {
    SaAmfCSIFlagsT csiFlags;
    SaNameT csiName;
    SaAmfCSIStateDescriptorT csiStateDescriptor;
    SaAmfCSIAttributeListT csiAttr;
} SaAmfCSIDescriptorT;

/* ------------------------------------------------------------------ protection groups */

typedef struct {
    SaNameT compName;
    SaAmfHAStateT haState;
    SaUint32T rank;
} SaAmfProtectionGroupMemberT;

typedef enum {
    SA_AMF_PROTECTION_GROUP_NO_CHANGE = 1,
    SA_AMF_PROTECTION_GROUP_ADDED = 2,
    SA_AMF_PROTECTION_GROUP_REMOVED = 3,
    SA_AMF_PROTECTION_GROUP_STATE_CHANGE = 4
} SaAmfProtectionGroupChangesT;

typedef struct {
    SaAmfProtectionGroupMemberT member;
    SaAmfProtectionGroupChangesT change;
} SaAmfProtectionGroupNotificationT;

typedef struct {
    SaUint32T numberOfItems;
    SaAmfProtectionGroupNotificationT *notification;
} SaAmfProtectionGroupNotificationBufferT;

/* ------------------------------------------------------------------ configuration constants */

#define SA_AMF_COMP_SA_AWARE 0x1
#define SA_AMF_COMP_PROXY 0x2
#define SA_AMF_COMP_PROXIED 0x4
#define SA_AMF_COMP_LOCAL 0x8

typedef SaUint32T SaAmfCompCategoryT;

typedef enum {
    SA_AMF_2N_REDUNDANCY_MODEL = 1,
    SA_AMF_NPM_REDUNDANCY_MODEL = 2,
    SA_AMF_N_WAY_REDUNDANCY_MODEL = 3,
    SA_AMF_N_WAY_ACTIVE_REDUNDANCY_MODEL = 4,
    SA_AMF_NO_REDUNDANCY_MODEL = 5
} SaAmfRedundancyModelT;

#define SA_AMF_N_WAY_ACTIVE_REDUNDACY_MODEL SA_AMF_N_WAY_ACTIVE_REDUNDANCY_MODEL /* OpenAIS spelling */

typedef enum {
    SA_AMF_COMP_X_ACTIVE_AND_Y_STANDBY = 1,
    SA_AMF_COMP_X_ACTIVE_OR_Y_STANDBY = 2,
    SA_AMF_COMP_ONE_ACTIVE_OR_Y_STANDBY = 3,
    SA_AMF_COMP_ONE_ACTIVE_OR_ONE_STANDBY = 4,
    SA_AMF_COMP_X_ACTIVE = 5,
    SA_AMF_COMP_1_ACTIVE = 6,
    SA_AMF_COMP_NON_PRE_INSTANTIABLE = 7
} SaAmfCompCapabilityModelT;

#ifdef LIBAIS_AMF_OPENAIS
typedef SaAmfCompCategoryT saAmfCompCategoryT;
typedef SaAmfRedundancyModelT saAmfRedundancyModelT;
typedef SaAmfCompCapabilityModelT saAmfCompCapabilityModelT;
#endif

/* ------------------------------------------------------------------ callbacks
 *
 * Answer a callback that has an invocation with saAmfResponse(), inside the callback or later. */

typedef void (*SaAmfHealthcheckCallbackT)(SaInvocationT invocation, const SaNameT *compName,
                                          SaAmfHealthcheckKeyT *healthcheckKey);
/* The program must call saAmfResponse() and then exit. */
typedef void (*SaAmfComponentTerminateCallbackT)(SaInvocationT invocation, const SaNameT *compName);

/* For SA_AMF_HA_QUIESCING, finish the work in progress and then call saAmfCSIQuiescingComplete(). */
#ifdef LIBAIS_AMF_OPENAIS
typedef void (*SaAmfCSISetCallbackT)(SaInvocationT invocation, const SaNameT *compName, SaAmfHAStateT haState,
                                     SaAmfCSIDescriptorT *csiDescriptor);
#else
typedef void (*SaAmfCSISetCallbackT)(SaInvocationT invocation, const SaNameT *compName, SaAmfHAStateT haState,
                                     SaAmfCSIDescriptorT csiDescriptor);
#endif
typedef void (*SaAmfCSIRemoveCallbackT)(SaInvocationT invocation, const SaNameT *compName, const SaNameT *csiName,
                                        SaAmfCSIFlagsT csiFlags);
typedef void (*SaAmfProtectionGroupTrackCallbackT)(const SaNameT *csiName,
                                                   SaAmfProtectionGroupNotificationBufferT *notificationBuffer,
                                                   SaUint32T numberOfMembers, SaAisErrorT error);
typedef void (*SaAmfProxiedComponentInstantiateCallbackT)(SaInvocationT invocation,
                                                          const SaNameT *proxiedCompName);
typedef void (*SaAmfProxiedComponentCleanupCallbackT)(SaInvocationT invocation, const SaNameT *proxiedCompName);
typedef SaAmfProxiedComponentInstantiateCallbackT SaAmfExternalComponentInstantiateCallbackT;
typedef SaAmfProxiedComponentCleanupCallbackT SaAmfExternalComponentCleanupCallbackT;

typedef struct {
    SaAmfHealthcheckCallbackT saAmfHealthcheckCallback;
    SaAmfComponentTerminateCallbackT saAmfComponentTerminateCallback;
    SaAmfCSISetCallbackT saAmfCSISetCallback;
    SaAmfCSIRemoveCallbackT saAmfCSIRemoveCallback;
    SaAmfProtectionGroupTrackCallbackT saAmfProtectionGroupTrackCallback;
#ifdef LIBAIS_AMF_OPENAIS
    SaAmfExternalComponentInstantiateCallbackT saAmfExternalComponentInstantiateCallback;
    SaAmfExternalComponentCleanupCallbackT saAmfExternalComponentCleanupCallback;
#else
    SaAmfProxiedComponentInstantiateCallbackT saAmfProxiedComponentInstantiateCallback;
    SaAmfProxiedComponentCleanupCallbackT saAmfProxiedComponentCleanupCallback;
#endif
} SaAmfCallbacksT;

/* ------------------------------------------------------------------ functions */

SaAisErrorT saAmfInitialize(SaAmfHandleT *amfHandle, const SaAmfCallbacksT *amfCallbacks, SaVersionT *version)
#ifdef LIBAIS_AMF_OPENAIS
    __asm__("aisAmfInitializeOpenais")
#endif
        ;
SaAisErrorT saAmfSelectionObjectGet(SaAmfHandleT amfHandle, SaSelectionObjectT *selectionObject);
SaAisErrorT saAmfDispatch(SaAmfHandleT amfHandle, SaDispatchFlagsT dispatchFlags);
SaAisErrorT saAmfFinalize(SaAmfHandleT amfHandle);

SaAisErrorT saAmfComponentRegister(SaAmfHandleT amfHandle, const SaNameT *compName, const SaNameT *proxyCompName);
SaAisErrorT saAmfComponentUnregister(SaAmfHandleT amfHandle, const SaNameT *compName,
                                     const SaNameT *proxyCompName);
/* Get this program's component name from the environment variable SA_AMF_COMPONENT_NAME. */
SaAisErrorT saAmfComponentNameGet(SaAmfHandleT amfHandle, SaNameT *compName);

/* Monitor a process, and its descendants down to descendentsTreeDepth levels (-1 for all). */
SaAisErrorT saAmfPmStart(SaAmfHandleT amfHandle, const SaNameT *compName, SaUint64T processId,
                         SaInt32T descendentsTreeDepth, SaAmfPmErrorsT pmErrors,
                         SaAmfRecommendedRecoveryT recommendedRecovery);
SaAisErrorT saAmfPmStop(SaAmfHandleT amfHandle, const SaNameT *compName, SaAmfPmStopQualifierT stopQualifier,
                        SaInt64T processId, SaAmfPmErrorsT pmErrors);

SaAisErrorT saAmfHealthcheckStart(SaAmfHandleT amfHandle, const SaNameT *compName,
                                  const SaAmfHealthcheckKeyT *healthcheckKey,
                                  SaAmfHealthcheckInvocationT invocationType,
                                  SaAmfRecommendedRecoveryT recommendedRecovery);
SaAisErrorT saAmfHealthcheckConfirm(SaAmfHandleT amfHandle, const SaNameT *compName,
                                    const SaAmfHealthcheckKeyT *healthcheckKey, SaAisErrorT healthcheckResult);
SaAisErrorT saAmfHealthcheckStop(SaAmfHandleT amfHandle, const SaNameT *compName,
                                 const SaAmfHealthcheckKeyT *healthcheckKey);

SaAisErrorT saAmfHAStateGet(SaAmfHandleT amfHandle, const SaNameT *compName, const SaNameT *csiName,
                            SaAmfHAStateT *haState);
SaAisErrorT saAmfCSIQuiescingComplete(SaAmfHandleT amfHandle, SaInvocationT invocation, SaAisErrorT error);
SaAisErrorT saAmfResponse(SaAmfHandleT amfHandle, SaInvocationT invocation, SaAisErrorT error);

/* With SA_TRACK_CURRENT the members are stored in notificationBuffer, or passed to the callback if it is
 * NULL. If its `notification` is NULL, the library allocates the array; release that with
 * saAmfProtectionGroupNotificationFree(). */
SaAisErrorT saAmfProtectionGroupTrack(SaAmfHandleT amfHandle, const SaNameT *csiName, SaUint8T trackFlags,
                                      SaAmfProtectionGroupNotificationBufferT *notificationBuffer);
SaAisErrorT saAmfProtectionGroupTrackStop(SaAmfHandleT amfHandle, const SaNameT *csiName);
SaAisErrorT saAmfProtectionGroupNotificationFree(SaAmfHandleT amfHandle,
                                                 SaAmfProtectionGroupNotificationT *notification);

SaAisErrorT saAmfComponentErrorReport(SaAmfHandleT amfHandle, const SaNameT *compName, SaTimeT errorDetectionTime,
                                      SaAmfRecommendedRecoveryT recommendedRecovery,
                                      SaNtfIdentifierT ntfIdentifier);
SaAisErrorT saAmfComponentErrorClear(SaAmfHandleT amfHandle, const SaNameT *compName,
                                     SaNtfIdentifierT ntfIdentifier);

/* ------------------------------------------------------------------ B.03 and B.04
 *
 * These functions behave like those of B.02. Containers and notifications are not supported, and every member
 * of a protection group is reported as ready for assignment. */

#ifndef LIBAIS_AMF_OPENAIS

typedef enum {
    SA_AMF_HARS_READY_FOR_ASSIGNMENT = 1,
    SA_AMF_HARS_READY_FOR_ACTIVE_DEGRADED = 2,
    SA_AMF_HARS_NOT_READY_FOR_ACTIVE = 3,
    SA_AMF_HARS_NOT_READY_FOR_ASSIGNMENT = 4
} SaAmfHAReadinessStateT;

typedef struct {
    SaNameT compName;
    SaAmfHAStateT haState;
    SaAmfHAReadinessStateT haReadinessState;
    SaUint32T rank;
} SaAmfProtectionGroupMemberT_4;

typedef struct {
    SaAmfProtectionGroupMemberT_4 member;
    SaAmfProtectionGroupChangesT change;
} SaAmfProtectionGroupNotificationT_4;

typedef struct {
    SaUint32T numberOfItems;
    SaAmfProtectionGroupNotificationT_4 *notification;
} SaAmfProtectionGroupNotificationBufferT_4;

typedef void (*SaAmfProtectionGroupTrackCallbackT_4)(const SaNameT *csiName,
                                                     SaAmfProtectionGroupNotificationBufferT_4 *notificationBuffer,
                                                     SaUint32T numberOfMembers, SaAisErrorT error);

/* The library never calls callbacks of these three types. */
typedef SaAmfProxiedComponentInstantiateCallbackT SaAmfContainedComponentInstantiateCallbackT;
typedef SaAmfProxiedComponentCleanupCallbackT SaAmfContainedComponentCleanupCallbackT;
typedef void (*OsafCsiAttributeChangeCallbackT)(SaInvocationT invocation, const SaNameT *csiName,
                                                SaAmfCSIAttributeListT csiAttr);

#define LIBAIS_AMF_CALLBACKS(TrackCallback)                                                                            \
    SaAmfHealthcheckCallbackT saAmfHealthcheckCallback;                                                                \
    SaAmfComponentTerminateCallbackT saAmfComponentTerminateCallback;                                                  \
    SaAmfCSISetCallbackT saAmfCSISetCallback;                                                                          \
    SaAmfCSIRemoveCallbackT saAmfCSIRemoveCallback;                                                                    \
    TrackCallback saAmfProtectionGroupTrackCallback;                                                                   \
    SaAmfProxiedComponentInstantiateCallbackT saAmfProxiedComponentInstantiateCallback;                                \
    SaAmfProxiedComponentCleanupCallbackT saAmfProxiedComponentCleanupCallback;                                        \
    SaAmfContainedComponentInstantiateCallbackT saAmfContainedComponentInstantiateCallback;                            \
    SaAmfContainedComponentCleanupCallbackT saAmfContainedComponentCleanupCallback

typedef struct {
    LIBAIS_AMF_CALLBACKS(SaAmfProtectionGroupTrackCallbackT);
} SaAmfCallbacksT_3;

typedef struct {
    LIBAIS_AMF_CALLBACKS(SaAmfProtectionGroupTrackCallbackT_4);
} SaAmfCallbacksT_4;

/* The callback table of OpenSAF's extension. */
typedef struct {
    LIBAIS_AMF_CALLBACKS(SaAmfProtectionGroupTrackCallbackT_4);
    OsafCsiAttributeChangeCallbackT osafCsiAttributeChangeCallback;
} SaAmfCallbacksT_o4;

#undef LIBAIS_AMF_CALLBACKS

SaAisErrorT saAmfInitialize_3(SaAmfHandleT *amfHandle, const SaAmfCallbacksT_3 *amfCallbacks, SaVersionT *version);
SaAisErrorT saAmfInitialize_4(SaAmfHandleT *amfHandle, const SaAmfCallbacksT_4 *amfCallbacks, SaVersionT *version);
SaAisErrorT saAmfInitialize_o4(SaAmfHandleT *amfHandle, const SaAmfCallbacksT_o4 *amfCallbacks, SaVersionT *version);

SaAisErrorT saAmfPmStart_3(SaAmfHandleT amfHandle, const SaNameT *compName, SaInt64T processId,
                           SaInt32T descendentsTreeDepth, SaAmfPmErrorsT pmErrors,
                           SaAmfRecommendedRecoveryT recommendedRecovery);

SaAisErrorT saAmfProtectionGroupTrack_4(SaAmfHandleT amfHandle, const SaNameT *csiName, SaUint8T trackFlags,
                                        SaAmfProtectionGroupNotificationBufferT_4 *notificationBuffer);
SaAisErrorT saAmfProtectionGroupNotificationFree_4(SaAmfHandleT amfHandle,
                                                   SaAmfProtectionGroupNotificationT_4 *notification);

/* correlationIds may be NULL. Otherwise success sets its notificationId to SA_NTF_IDENTIFIER_UNUSED. */
SaAisErrorT saAmfResponse_4(SaAmfHandleT amfHandle, SaInvocationT invocation, SaNtfCorrelationIdsT *correlationIds,
                            SaAisErrorT error);
SaAisErrorT saAmfComponentErrorReport_4(SaAmfHandleT amfHandle, const SaNameT *compName, SaTimeT errorDetectionTime,
                                        SaAmfRecommendedRecoveryT recommendedRecovery,
                                        SaNtfCorrelationIdsT *correlationIds);
SaAisErrorT saAmfComponentErrorClear_4(SaAmfHandleT amfHandle, const SaNameT *compName,
                                       SaNtfCorrelationIdsT *correlationIds);

#endif

#ifdef __cplusplus
}
#endif

#endif
