/*
 * Availability Management Framework, SA Forum A.01.01, for programs written for OpenAIS up to 0.70.
 *
 * New programs use saAmf.h. Its functions have the same names but other arguments, so this header maps the
 * names to separate symbols.
 */
#ifndef LIBAIS_AIS_AMF_H
#define LIBAIS_AIS_AMF_H

#ifdef LIBAIS_SAAMF_H
#error "ais_amf.h (AMF release A) and saAmf.h (release B) cannot be included in the same file"
#endif

#include <string.h> /* OpenAIS programs rely on this include */

#include "saAis.h"

#ifdef __cplusplus
extern "C" {
#endif

/* OpenAIS 0.70 declared the error codes and the types below in its saAis.h. */
typedef enum {
    SA_OK = 1,
    SA_ERR_LIBRARY = 2,
    SA_ERR_VERSION = 3,
    SA_ERR_INIT = 4,
    SA_ERR_TIMEOUT = 5,
    SA_ERR_TRY_AGAIN = 6,
    SA_ERR_INVALID_PARAM = 7,
    SA_ERR_NO_MEMORY = 8,
    SA_ERR_BAD_HANDLE = 9,
    SA_ERR_BUSY = 10,
    SA_ERR_ACCESS = 11,
    SA_ERR_NOT_EXIST = 12,
    SA_ERR_NAME_TOO_LONG = 13,
    SA_ERR_EXIST = 14,
    SA_ERR_NO_SPACE = 15,
    SA_ERR_INTERRUPT = 16,
    SA_ERR_SYSTEM = 17,
    SA_ERR_NAME_NOT_FOUND = 18,
    SA_ERR_NO_RESOURCES = 19,
    SA_ERR_NOT_SUPPORTED = 20,
    SA_ERR_BAD_OPERATION = 21,
    SA_ERR_FAILED_OPERATION = 22,
    SA_ERR_MESSAGE_ERROR = 23,
    SA_ERR_NO_MESSAGE = 24,
    SA_ERR_QUEUE_FULL = 25,
    SA_ERR_QUEUE_NOT_AVAILABLE = 26,
    SA_ERR_BAD_CHECKPOINT = 27,
    SA_ERR_BAD_FLAGS = 28
} SaErrorT;

typedef SaUint64T SaAmfHandleT;

/* ------------------------------------------------------------------ states */

typedef enum {
    SA_AMF_HEARTBEAT = 1,
    SA_AMF_HEALTHCHECK_LEVEL1 = 2,
    SA_AMF_HEALTHCHECK_LEVEL2 = 3,
    SA_AMF_HEALTHCHECK_LEVEL3 = 4
} SaAmfHealthcheckT;

typedef enum { SA_AMF_OUT_OF_SERVICE = 1, SA_AMF_IN_SERVICE = 2, SA_AMF_STOPPING = 3 } SaAmfReadinessStateT;
typedef enum { SA_AMF_ACTIVE = 1, SA_AMF_STANDBY = 2, SA_AMF_QUIESCED = 3 } SaAmfHAStateT;

typedef enum {
    SA_AMF_COMPONENT_CAPABILITY_X_ACTIVE_AND_Y_STANDBY = 1,
    SA_AMF_COMPONENT_CAPABILITY_X_ACTIVE_OR_Y_STANDBY = 2,
    SA_AMF_COMPONENT_CAPABILITY_1_ACTIVE_OR_Y_STANDBY = 3,
    SA_AMF_COMPONENT_CAPABILITY_1_ACTIVE_OR_1_STANDBY = 4,
    SA_AMF_COMPONENT_CAPABILITY_X_ACTIVE = 5,
    SA_AMF_COMPONENT_CAPABILITY_1_ACTIVE = 6,
    SA_AMF_COMPONENT_CAPABILITY_NO_ACTIVE = 7
} SaAmfComponentCapabilityModelT;

#define SA_AMF_CSI_ADD_NEW_ISTANCE 0x1
#define SA_AMF_CSI_ALL_INSTANCES 0x2

typedef SaUint32T SaAmfCSIFlagsT;

typedef enum {
    SA_AMF_CSI_NEW_ASSIGN = 1,
    SA_AMF_CSI_QUIESCED = 2,
    SA_AMF_CSI_NOT_QUIESCED = 3,
    SA_AMF_CSI_STILL_ACTIVE = 4
} SaAmfCSITransitionDescriptorT;

typedef enum {
    SA_AMF_RESET = 1,
    SA_AMF_REBOOT = 2,
    SA_AMF_POWER_ON = 3,
    SA_AMF_POWER_OFF = 4
} SaAmfExternalComponentActionT;

#define SA_AMF_SWITCHOVER_OPERATION 0x1
#define SA_AMF_SHUTDOWN_OPERATION 0x2

typedef SaUint32T SaAmfPendingOperationFlagsT;

typedef struct {
    SaNameT compName;
    SaAmfReadinessStateT readinessState;
    SaAmfHAStateT haState;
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

/* ------------------------------------------------------------------ component errors */

typedef enum {
    SA_AMF_COMMUNICATION_ALARM_TYPE = 1,
    SA_AMF_QUALITY_OF_SERVICE_ALARM_TYPE = 2,
    SA_AMF_PROCESSING_ERROR_ALARM_TYPE = 3,
    SA_AMF_EQUIPMENT_ALARM_TYPE = 4,
    SA_AMF_ENVIRONMENTAL_ALARM_TYPE = 5
} SaAmfErrorReportTypeT;

/* SA_AMF_LAN_ERROR and SA_AMF_OUT_OF_MEMORY share a value, as in OpenAIS. */
typedef enum {
    SA_AMF_APPLICATION_SUBSYSTEM_FAILURE = 1,
    SA_AMF_BANDWIDTH_REDUCED = 2,
    SA_AMF_CALL_ESTABLISHMENT_ERROR = 3,
    SA_AMF_COMMUNICATION_PROTOCOL_ERROR = 4,
    SA_AMF_COMMUNICATION_SUBSYSTEM_FAILURE = 5,
    SA_AMF_CONFIGURATION_ERROR = 6,
    SA_AMF_CONGESTION = 7,
    SA_AMF_CORRUPT_DATA = 8,
    SA_AMF_CPU_CYCLES_LIMIT_EXCEEDED = 9,
    SA_AMF_EQUIPMENT_MALFUNCTION = 10,
    SA_AMF_FILE_ERROR = 11,
    SA_AMF_IO_DEVICE_ERROR = 12,
    SA_AMF_LAN_ERROR = 13,
    SA_AMF_OUT_OF_MEMORY = 13,
    SA_AMF_PERFORMANCE_DEGRADED = 14,
    SA_AMF_PROCESSOR_PROBLEM = 15,
    SA_AMF_RECEIVE_FAILURE = 16,
    SA_AMF_REMOTE_NODE_TRNASMISSION_ERROR = 17,
    SA_AMF_RESOURCE_AT_OR_NEARING_CAPACITY = 18,
    SA_AMF_RESPONSE_TIME_EXCESSIVE = 19,
    SA_AMF_RETRANSMISSION_RATE_EXCESSIVE = 20,
    SA_AMF_SOFTWARE_ERROR = 21,
    SA_AMF_SOFTWARE_PROGRAM_ABNORMALLY_TERMINATED = 22,
    SA_AMF_SOFTWARE_PROGRAM_ERROR = 23,
    SA_AMF_STORAGE_CAPACITY_PROBLEM = 24,
    SA_AMF_TIMING_PROBLEM = 25,
    SA_AMF_UNDERLYING_REOUSRCE_UNAVAILABLE = 26,
    SA_AMF_INTERNAL_ERROR = 27,
    SA_AMF_NO_SERVICE_ERROR = 28,
    SA_AMF_SOFTWARE_LIBRARY_ERROR = 29,
    SA_AMF_NOT_RESPONDING = 30
} SaAmfProbableCauseT;

typedef enum {
    SA_AMF_CLEARED = 1,
    SA_AMF_NO_IMPACT = 2,
    SA_AMF_INDETERMINATE = 3,
    SA_AMF_CRITICAL = 4,
    SA_AMF_MAJOR = 5,
    SA_AMF_WEDGED_COMPONENT_FAILURE = 6,
    SA_AMF_COMPONENT_TERMINATED_FAILURE = 7,
    SA_AMF_NODE_FAILURE = 8,
    SA_AMF_MINOR = 9,
    SA_AMF_WARNING = 10
} SaAmfErrorImpactAndSeverityT;

typedef enum {
    SA_AMF_NO_RECOMMENDATION = 1,
    SA_AMF_INTERNALLY_RECOVERED = 2,
    SA_AMF_COMPONENT_RESTART = 3,
    SA_AMF_COMPONENT_FAILOVER = 4,
    SA_AMF_NODE_SWITCHOVER = 5,
    SA_AMF_NODE_FAILOVER = 6,
    SA_AMF_NODE_FAILFAST = 7,
    SA_AMF_CLUSTER_RESET = 8
} SaAmfRecommendedRecoveryT;

typedef struct {
    SaAmfErrorReportTypeT errorReportType;
    SaAmfProbableCauseT probableCause;
    SaAmfErrorImpactAndSeverityT errorImpactAndSeverity;
    SaAmfRecommendedRecoveryT recommendedRecovery;
} SaAmfErrorDescriptorT;

#define SA_AMF_OPAQUE_BUFFER_SIZE_MAX 512

typedef struct {
    char *buffer;
    SaSizeT size;
} SaAmfErrorBufferT;

typedef struct {
    SaAmfErrorBufferT *specificProblem;
    SaAmfErrorBufferT *additionalText;
    SaAmfErrorBufferT *additionalInformation;
} SaAmfAdditionalDataT;

/* ------------------------------------------------------------------ callbacks */

typedef void (*SaAmfHealthcheckCallbackT)(SaInvocationT invocation, const SaNameT *compName,
                                          SaAmfHealthcheckT checkType);
typedef void (*SaAmfReadinessStateSetCallbackT)(SaInvocationT invocation, const SaNameT *compName,
                                                SaAmfReadinessStateT readinessState);
typedef void (*SaAmfComponentTerminateCallbackT)(SaInvocationT invocation, const SaNameT *compName);
typedef void (*SaAmfCSISetCallbackT)(SaInvocationT invocation, const SaNameT *compName, const SaNameT *csiName,
                                     SaAmfCSIFlagsT csiFlags, SaAmfHAStateT *haState, SaNameT *activeCompName,
                                     SaAmfCSITransitionDescriptorT transitionDescriptor);
typedef void (*SaAmfCSIRemoveCallbackT)(SaInvocationT invocation, const SaNameT *compName, const SaNameT *csiName,
                                        const SaAmfCSIFlagsT *csiFlags);
typedef void (*SaAmfProtectionGroupTrackCallbackT)(const SaNameT *csiName,
                                                   SaAmfProtectionGroupNotificationT *notificationBuffer,
                                                   SaUint32T numberOfItems, SaUint32T numberOfMembers,
                                                   SaErrorT error);
typedef void (*SaAmfExternalComponentRestartCallbackT)(SaInvocationT invocation, const SaNameT *externalCompName);
typedef void (*SaAmfExternalComponentControlCallbackT)(SaInvocationT invocation, const SaNameT *externalCompName,
                                                       SaAmfExternalComponentActionT controlAction);
typedef void (*SaAmfPendingOperationConfirmCallbackT)(SaInvocationT invocation, const SaNameT *compName,
                                                      SaAmfPendingOperationFlagsT pendingOperationFlags);
typedef void (*SaAmfPendingOperationExpiredCallbackT)(const SaNameT *compName,
                                                      SaAmfPendingOperationFlagsT pendingOperationFlags);

/* The library never calls the last four callbacks. */
typedef struct {
    SaAmfHealthcheckCallbackT saAmfHealthcheckCallback;
    SaAmfReadinessStateSetCallbackT saAmfReadinessStateSetCallback;
    SaAmfComponentTerminateCallbackT saAmfComponentTerminateCallback;
    SaAmfCSISetCallbackT saAmfCSISetCallback;
    SaAmfCSIRemoveCallbackT saAmfCSIRemoveCallback;
    SaAmfProtectionGroupTrackCallbackT saAmfProtectionGroupTrackCallback;
    SaAmfExternalComponentRestartCallbackT saAmfExternalComponentRestartCallback;
    SaAmfExternalComponentControlCallbackT saAmfExternalComponentControlCallback;
    SaAmfPendingOperationConfirmCallbackT saAmfPendingOperationConfirmCallback;
    SaAmfPendingOperationExpiredCallbackT saAmfPendingOperationExpiredCallback;
} SaAmfCallbacksT;

/* ------------------------------------------------------------------ functions */

SaErrorT saAmfInitialize(SaAmfHandleT *amfHandle, const SaAmfCallbacksT *amfCallbacks, const SaVersionT *version)
    __asm__("aisAmfAInitialize");
SaErrorT saAmfSelectionObjectGet(const SaAmfHandleT *amfHandle, SaSelectionObjectT *selectionObject)
    __asm__("aisAmfASelectionObjectGet");
SaErrorT saAmfDispatch(const SaAmfHandleT *amfHandle, SaDispatchFlagsT dispatchFlags) __asm__("aisAmfADispatch");
SaErrorT saAmfFinalize(const SaAmfHandleT *amfHandle) __asm__("aisAmfAFinalize");

SaErrorT saAmfComponentRegister(const SaAmfHandleT *amfHandle, const SaNameT *compName,
                                const SaNameT *proxyCompName) __asm__("aisAmfAComponentRegister");
SaErrorT saAmfComponentUnregister(const SaAmfHandleT *amfHandle, const SaNameT *compName,
                                  const SaNameT *proxyCompName) __asm__("aisAmfAComponentUnregister");
SaErrorT saAmfCompNameGet(const SaAmfHandleT *amfHandle, SaNameT *compName) __asm__("aisAmfACompNameGet");

SaErrorT saAmfReadinessStateGet(const SaNameT *compName, SaAmfReadinessStateT *readinessState)
    __asm__("aisAmfAReadinessStateGet");
SaErrorT saAmfStoppingComplete(SaInvocationT invocation, SaErrorT error) __asm__("aisAmfAStoppingComplete");
SaErrorT saAmfHAStateGet(const SaNameT *compName, const SaNameT *csiName, SaAmfHAStateT *haState)
    __asm__("aisAmfAHAStateGet");
SaErrorT saAmfResponse(SaInvocationT invocation, SaErrorT error) __asm__("aisAmfAResponse");

/* SA_TRACK_CURRENT is always answered through the callback; notificationBuffer is ignored. */
SaErrorT saAmfProtectionGroupTrackStart(const SaAmfHandleT *amfHandle, const SaNameT *csiName, SaUint8T trackFlags,
                                        const SaAmfProtectionGroupNotificationT *notificationBuffer,
                                        SaUint32T numberOfItems) __asm__("aisAmfAProtectionGroupTrackStart");
SaErrorT saAmfProtectionGroupTrackStop(const SaAmfHandleT *amfHandle, const SaNameT *csiName)
    __asm__("aisAmfAProtectionGroupTrackStop");

SaErrorT saAmfErrorReport(const SaNameT *reportingComponent, const SaNameT *erroneousComponent,
                          SaTimeT errorDetectionTime, const SaAmfErrorDescriptorT *errorDescriptor,
                          const SaAmfAdditionalDataT *additionalData) __asm__("aisAmfAErrorReport");
SaErrorT saAmfErrorCancelAll(const SaNameT *compName) __asm__("aisAmfAErrorCancelAll");

/* These two functions always return SA_ERR_NOT_SUPPORTED. */
SaErrorT saAmfComponentCapabilityModelGet(const SaNameT *compName,
                                          SaAmfComponentCapabilityModelT *componentCapabilityModel)
    __asm__("aisAmfAComponentCapabilityModelGet");
SaErrorT saAmfPendingOperationGet(const SaNameT *compName, SaAmfPendingOperationFlagsT *pendingOperationFlags)
    __asm__("aisAmfAPendingOperationGet");

#ifdef __cplusplus
}
#endif

#endif
