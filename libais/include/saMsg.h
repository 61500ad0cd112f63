/*
 * Message Service, SA Forum AIS B.03.01.
 *
 * Programs on any node can send messages to a named queue. One program at a time reads it.
 *
 * Times are in nanoseconds. All functions are thread-safe, and a thread that waits for a message does not
 * block the others. See docs/programming/queues.md for the guarantees when nodes fail.
 */
#ifndef LIBAIS_SAMSG_H
#define LIBAIS_SAMSG_H

#include "saAis.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ------------------------------------------------------------------ queues */

typedef SaUint64T SaMsgHandleT;      /* a connection to the service */
typedef SaUint64T SaMsgQueueHandleT; /* an open queue */
typedef SaUint64T SaMsgSenderIdT;    /* the sender that awaits a reply; 0 if none is expected */

#define SA_MSG_QUEUE_PERSISTENT 0x1 /* keep the queue until it is unlinked */

typedef SaUint32T SaMsgQueueCreationFlagsT;

#define SA_MSG_QUEUE_CREATE 0x1           /* create the queue if it does not exist */
#define SA_MSG_QUEUE_RECEIVE_CALLBACK 0x2 /* run the receive callback for each message */
#define SA_MSG_QUEUE_EMPTY 0x4            /* discard the messages already in the queue */

typedef SaUint32T SaMsgQueueOpenFlagsT;

#define SA_MSG_MESSAGE_HIGHEST_PRIORITY 0
#define SA_MSG_MESSAGE_LOWEST_PRIORITY 3

typedef struct {
    SaMsgQueueCreationFlagsT creationFlags;
    /* capacity in bytes per priority; 0 accepts no messages */
    SaSizeT size[SA_MSG_MESSAGE_LOWEST_PRIORITY + 1];
    SaTimeT retentionTime;                            /* how long a closed, non-persistent queue is kept */
} SaMsgQueueCreationAttributesT;

typedef struct {
    SaSizeT queueSize;
    SaSizeT queueUsed;
    SaUint32T numberOfMessages;
} SaMsgQueueUsageT;

typedef struct {
    SaMsgQueueCreationFlagsT creationFlags;
    SaTimeT retentionTime;
    SaTimeT closeTime; /* 0 while the queue is open */
    SaMsgQueueUsageT saMsgQueueUsage[SA_MSG_MESSAGE_LOWEST_PRIORITY + 1];
} SaMsgQueueStatusT;

typedef struct {
    SaSizeT capacityReached[SA_MSG_MESSAGE_LOWEST_PRIORITY + 1];
    SaSizeT capacityAvailable[SA_MSG_MESSAGE_LOWEST_PRIORITY + 1];
} SaMsgQueueThresholdsT;

typedef enum { SA_MSG_DEST_CAPACITY_STATUS = 1 } SaMsgStateT;

typedef enum {
    SA_MSG_QUEUE_CAPACITY_REACHED = 1,
    SA_MSG_QUEUE_CAPACITY_AVAILABLE = 2,
    SA_MSG_QUEUE_GROUP_CAPACITY_REACHED = 3,
    SA_MSG_QUEUE_GROUP_CAPACITY_AVAILABLE = 4
} SaMsgMessageCapacityStatusT;

typedef enum {
    SA_MSG_MAX_PRIORITY_AREA_SIZE_ID = 1,
    SA_MSG_MAX_QUEUE_SIZE_ID = 2,
    SA_MSG_MAX_NUM_QUEUES_ID = 3,
    SA_MSG_MAX_NUM_QUEUE_GROUPS_ID = 4,
    SA_MSG_MAX_NUM_QUEUES_PER_GROUP_ID = 5,
    SA_MSG_MAX_MESSAGE_SIZE_ID = 6,
    SA_MSG_MAX_REPLY_SIZE_ID = 7
} SaMsgLimitIdT;

/* ------------------------------------------------------------------ queue groups */

/* The policy selects which queue of a group receives a message. */
typedef enum {
    SA_MSG_QUEUE_GROUP_ROUND_ROBIN = 1,
    SA_MSG_QUEUE_GROUP_LOCAL_ROUND_ROBIN = 2, /* rotate among queues open on the sender's node */
    SA_MSG_QUEUE_GROUP_LOCAL_BEST_QUEUE = 3,  /* the local queue with the most free space */
    SA_MSG_QUEUE_GROUP_BROADCAST = 4          /* every queue gets a copy */
} SaMsgQueueGroupPolicyT;

typedef enum {
    SA_MSG_QUEUE_GROUP_NO_CHANGE = 1,
    SA_MSG_QUEUE_GROUP_ADDED = 2,
    SA_MSG_QUEUE_GROUP_REMOVED = 3,
    SA_MSG_QUEUE_GROUP_STATE_CHANGED = 4 /* the queue was opened or closed */
} SaMsgQueueGroupChangesT;

typedef struct {
    SaNameT queueName;
} SaMsgQueueGroupMemberT;

typedef struct {
    SaMsgQueueGroupMemberT member;
    SaMsgQueueGroupChangesT change;
} SaMsgQueueGroupNotificationT;

typedef struct {
    SaUint32T numberOfItems;
    SaMsgQueueGroupNotificationT *notification;
    SaMsgQueueGroupPolicyT queueGroupPolicy;
} SaMsgQueueGroupNotificationBufferT;

/* ------------------------------------------------------------------ messages */

typedef struct {
    SaUint32T type;    /* type and version are defined by the application */
    SaUint32T version;
    SaSizeT size;
    SaNameT *senderName; /* may be NULL */
    void *data;
    SaUint8T priority;
} SaMsgMessageT;

#define SA_MSG_MESSAGE_DELIVERED_ACK 0x1 /* run the delivered callback once the message is queued */

typedef SaUint32T SaMsgAckFlagsT;

/* ------------------------------------------------------------------ callbacks */

typedef void (*SaMsgQueueOpenCallbackT)(SaInvocationT invocation, SaMsgQueueHandleT queueHandle,
                                        SaAisErrorT error);
typedef void (*SaMsgQueueGroupTrackCallbackT)(const SaNameT *queueGroupName,
                                              const SaMsgQueueGroupNotificationBufferT *notificationBuffer,
                                              SaUint32T numberOfMembers, SaAisErrorT error);
typedef void (*SaMsgMessageDeliveredCallbackT)(SaInvocationT invocation, SaAisErrorT error);
typedef void (*SaMsgMessageReceivedCallbackT)(SaMsgQueueHandleT queueHandle);

typedef struct {
    SaMsgQueueOpenCallbackT saMsgQueueOpenCallback;
    SaMsgQueueGroupTrackCallbackT saMsgQueueGroupTrackCallback;
    SaMsgMessageDeliveredCallbackT saMsgMessageDeliveredCallback;
    SaMsgMessageReceivedCallbackT saMsgMessageReceivedCallback;
} SaMsgCallbacksT;

/* ------------------------------------------------------------------ functions */

SaAisErrorT saMsgInitialize(SaMsgHandleT *msgHandle, const SaMsgCallbacksT *msgCallbacks, SaVersionT *version);
SaAisErrorT saMsgSelectionObjectGet(SaMsgHandleT msgHandle, SaSelectionObjectT *selectionObject);
SaAisErrorT saMsgDispatch(SaMsgHandleT msgHandle, SaDispatchFlagsT dispatchFlags);
SaAisErrorT saMsgFinalize(SaMsgHandleT msgHandle);

SaAisErrorT saMsgQueueOpen(SaMsgHandleT msgHandle, const SaNameT *queueName,
                           const SaMsgQueueCreationAttributesT *creationAttributes, SaMsgQueueOpenFlagsT openFlags,
                           SaTimeT timeout, SaMsgQueueHandleT *queueHandle);
SaAisErrorT saMsgQueueOpenAsync(SaMsgHandleT msgHandle, SaInvocationT invocation, const SaNameT *queueName,
                                const SaMsgQueueCreationAttributesT *creationAttributes,
                                SaMsgQueueOpenFlagsT openFlags);
SaAisErrorT saMsgQueueClose(SaMsgQueueHandleT queueHandle);
SaAisErrorT saMsgQueueStatusGet(SaMsgHandleT msgHandle, const SaNameT *queueName, SaMsgQueueStatusT *queueStatus);
SaAisErrorT saMsgQueueRetentionTimeSet(SaMsgQueueHandleT queueHandle, SaTimeT *retentionTime);
SaAisErrorT saMsgQueueUnlink(SaMsgHandleT msgHandle, const SaNameT *queueName);

SaAisErrorT saMsgQueueGroupCreate(SaMsgHandleT msgHandle, const SaNameT *queueGroupName,
                                  SaMsgQueueGroupPolicyT queueGroupPolicy);
SaAisErrorT saMsgQueueGroupInsert(SaMsgHandleT msgHandle, const SaNameT *queueGroupName, const SaNameT *queueName);
SaAisErrorT saMsgQueueGroupRemove(SaMsgHandleT msgHandle, const SaNameT *queueGroupName, const SaNameT *queueName);
SaAisErrorT saMsgQueueGroupDelete(SaMsgHandleT msgHandle, const SaNameT *queueGroupName);

/* With SA_TRACK_CURRENT the members are stored in notificationBuffer, if given. If its `notification` is
 * NULL, the library allocates the array; release that with saMsgQueueGroupNotificationFree().
 * If the group is deleted, tracking ends with a callback that has SA_AIS_ERR_NOT_EXIST and no items. */
SaAisErrorT saMsgQueueGroupTrack(SaMsgHandleT msgHandle, const SaNameT *queueGroupName, SaUint8T trackFlags,
                                 SaMsgQueueGroupNotificationBufferT *notificationBuffer);
SaAisErrorT saMsgQueueGroupTrackStop(SaMsgHandleT msgHandle, const SaNameT *queueGroupName);
SaAisErrorT saMsgQueueGroupNotificationFree(SaMsgHandleT msgHandle, SaMsgQueueGroupNotificationT *notification);

SaAisErrorT saMsgMessageSend(SaMsgHandleT msgHandle, const SaNameT *destination, const SaMsgMessageT *message,
                             SaTimeT timeout);
SaAisErrorT saMsgMessageSendAsync(SaMsgHandleT msgHandle, SaInvocationT invocation, const SaNameT *destination,
                                  const SaMsgMessageT *message, SaMsgAckFlagsT ackFlags);

/* Receive into message->data, a buffer of message->size bytes. If it is NULL, the library allocates one;
 * release that with saMsgMessageDataFree(). message->senderName and sendTime are filled unless NULL. */
SaAisErrorT saMsgMessageGet(SaMsgQueueHandleT queueHandle, SaMsgMessageT *message, SaTimeT *sendTime,
                            SaMsgSenderIdT *senderId, SaTimeT timeout);
SaAisErrorT saMsgMessageDataFree(SaMsgHandleT msgHandle, void *data);
SaAisErrorT saMsgMessageCancel(SaMsgQueueHandleT queueHandle);

/* Send a message and wait for the reply. receiveMessage is filled as by saMsgMessageGet(). */
SaAisErrorT saMsgMessageSendReceive(SaMsgHandleT msgHandle, const SaNameT *destination,
                                    const SaMsgMessageT *sendMessage, SaMsgMessageT *receiveMessage,
                                    SaTimeT *replySendTime, SaTimeT timeout);
SaAisErrorT saMsgMessageReply(SaMsgHandleT msgHandle, const SaMsgMessageT *replyMessage,
                              const SaMsgSenderIdT *senderId, SaTimeT timeout);
SaAisErrorT saMsgMessageReplyAsync(SaMsgHandleT msgHandle, SaInvocationT invocation,
                                   const SaMsgMessageT *replyMessage, const SaMsgSenderIdT *senderId,
                                   SaMsgAckFlagsT ackFlags);

SaAisErrorT saMsgQueueCapacityThresholdsSet(SaMsgQueueHandleT queueHandle, const SaMsgQueueThresholdsT *thresholds);
SaAisErrorT saMsgQueueCapacityThresholdsGet(SaMsgQueueHandleT queueHandle, SaMsgQueueThresholdsT *thresholds);
SaAisErrorT saMsgMetadataSizeGet(SaMsgHandleT msgHandle, SaUint32T *metadataSize);
SaAisErrorT saMsgLimitGet(SaMsgHandleT msgHandle, SaMsgLimitIdT limitId, SaLimitValueT *limitValue);

#ifdef __cplusplus
}
#endif

#endif
