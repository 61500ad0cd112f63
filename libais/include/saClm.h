/*
 * Cluster Membership Service, SA Forum AIS B.01.01: the member nodes, their names and addresses, and when
 * they joined.
 */
#ifndef LIBAIS_SACLM_H
#define LIBAIS_SACLM_H

#include "saAis.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef SaUint64T SaClmHandleT;
typedef SaUint32T SaClmNodeIdT;

/* Pass this node id to query the local node. */
#define SA_CLM_LOCAL_NODE_ID 0xffffffff

#define SA_CLM_MAX_ADDRESS_LENGTH 64

typedef enum { SA_CLM_AF_INET = 1, SA_CLM_AF_INET6 = 2 } SaClmNodeAddressFamilyT;

/* An address as text of `length` bytes, not NUL-terminated. */
typedef struct {
    SaClmNodeAddressFamilyT family;
    SaUint16T length;
    SaUint8T value[SA_CLM_MAX_ADDRESS_LENGTH];
} SaClmNodeAddressT;

/* bootTimestamp and initialViewNumber are 0 for a non-member. bootTimestamp is also 0 for a corosync node. */
typedef struct {
    SaClmNodeIdT nodeId;
    SaClmNodeAddressT nodeAddress;
    SaNameT nodeName;
    SaBoolT member;
    SaTimeT bootTimestamp;       /* when the machine booted */
    SaUint64T initialViewNumber; /* the view in which the node joined */
} SaClmClusterNodeT;

typedef enum {
    SA_CLM_NODE_NO_CHANGE = 1,
    SA_CLM_NODE_JOINED = 2,
    SA_CLM_NODE_LEFT = 3,
    SA_CLM_NODE_RECONFIGURED = 4
} SaClmClusterChangesT;

typedef struct {
    SaClmClusterNodeT clusterNode;
    SaClmClusterChangesT clusterChange;
} SaClmClusterNotificationT;

typedef struct {
    SaUint64T viewNumber; /* the same on all members; never decreases */
    SaUint32T numberOfItems;
    SaClmClusterNotificationT *notification;
} SaClmClusterNotificationBufferT;

typedef void (*SaClmClusterNodeGetCallbackT)(SaInvocationT invocation, const SaClmClusterNodeT *clusterNode,
                                             SaAisErrorT error);

/* notificationBuffer is valid only until the callback returns. */
typedef void (*SaClmClusterTrackCallbackT)(const SaClmClusterNotificationBufferT *notificationBuffer,
                                           SaUint32T numberOfMembers, SaAisErrorT error);

typedef struct {
    SaClmClusterNodeGetCallbackT saClmClusterNodeGetCallback;
    SaClmClusterTrackCallbackT saClmClusterTrackCallback;
} SaClmCallbacksT;

SaAisErrorT saClmInitialize(SaClmHandleT *clmHandle, const SaClmCallbacksT *clmCallbacks, SaVersionT *version);
SaAisErrorT saClmSelectionObjectGet(SaClmHandleT clmHandle, SaSelectionObjectT *selectionObject);
SaAisErrorT saClmDispatch(SaClmHandleT clmHandle, SaDispatchFlagsT dispatchFlags);
SaAisErrorT saClmFinalize(SaClmHandleT clmHandle);

/* With SA_TRACK_CURRENT all members are stored in notificationBuffer, or passed to the callback if it is
 * NULL. If its `notification` is NULL, the library allocates the array; release that with free(). */
SaAisErrorT saClmClusterTrack(SaClmHandleT clmHandle, SaUint8T trackFlags,
                              SaClmClusterNotificationBufferT *notificationBuffer);
SaAisErrorT saClmClusterTrackStop(SaClmHandleT clmHandle);

/* The timeout is in nanoseconds. */
SaAisErrorT saClmClusterNodeGet(SaClmHandleT clmHandle, SaClmNodeIdT nodeId, SaTimeT timeout,
                                SaClmClusterNodeT *clusterNode);
SaAisErrorT saClmClusterNodeGetAsync(SaClmHandleT clmHandle, SaInvocationT invocation, SaClmNodeIdT nodeId);

#ifdef __cplusplus
}
#endif

#endif
