/*
 * Calls every function of <saMsg.h> with each documented error condition and prints a line for each:
 * function | condition | result.  Needs root, and a node where no other program uses queues.
 *
 *     msg_errors PID     process id of the daemon, which the program pauses briefly
 * Libraries: saMsg pthread
 */
#define _GNU_SOURCE
#include <pthread.h>
#include <string.h>

#include <saMsg.h>

#include "ais_errors.h"

#define CREATE SA_MSG_QUEUE_CREATE
#define SECOND (SaTimeT)SA_TIME_ONE_SECOND
#define TIMEOUT (20 * SECOND)
#define SHORT (SECOND / 50)
#define AREA 1000
#define TOO_MUCH ((SaSizeT)1 << 50)

static SaNameT jobs = { 4, "jobs" }, other = { 5, "other" }, unknown_name = { 7, "nobodys" };
static SaNameT group = { 5, "group" }, all = { 3, "all" }, none = { 4, "none" };
static SaNameT endless = { SA_MAX_NAME_LENGTH + 1, "" }, empty = { 0, "" };

static const SaMsgQueueCreationAttributesT attributes = { 0, { AREA, AREA, AREA, 0 }, SECOND };

static SaMsgHandleT handle, no_callbacks;
static SaMsgQueueHandleT queue;
static char text[2 * AREA];

static SaAisErrorT notified;
static int was_told;

static void on_open(SaInvocationT invocation, SaMsgQueueHandleT opened, SaAisErrorT error)
{
	(void)invocation;
	(void)opened;
	notified = error;
	was_told = 1;
}

static void on_change(const SaNameT *name, const SaMsgQueueGroupNotificationBufferT *buffer, SaUint32T members,
		      SaAisErrorT error)
{
	(void)name;
	(void)buffer;
	(void)members;
	notified = error;
	was_told = 1;
}

static void on_delivered(SaInvocationT invocation, SaAisErrorT error)
{
	(void)invocation;
	notified = error;
	was_told = 1;
}

static const SaMsgCallbacksT callbacks = { on_open, on_change, on_delivered, NULL };

/* Wait for the callback of an asynchronous call and print the result that it reports. */
static void callback(const char *type, const char *condition)
{
	SaSelectionObjectT object;
	struct pollfd ready = { .events = POLLIN };

	NEED(saMsgSelectionObjectGet(handle, &object));
	ready.fd = (int)object;
	for (was_told = 0; !was_told;) {
		poll(&ready, 1, -1);
		NEED(saMsgDispatch(handle, SA_DISPATCH_ONE));
	}
	printf("%s | %s | SA_AIS_%s\n", type, condition, ais_error_name(notified));
}

static SaMsgHandleT initialized(const SaMsgCallbacksT *wanted)
{
	SaVersionT version = { 'B', 1, 1 };
	SaMsgHandleT made;

	NEED(saMsgInitialize(&made, wanted, &version));
	return made;
}

static SaMsgMessageT message(SaSizeT size)
{
	return (SaMsgMessageT){ .size = size, .data = text };
}

static void life(void)
{
	SaVersionT version = { 'B', 3, 1 }, release = { 'A', 1, 1 }, major = { 'B', 9, 1 };
	SaMsgHandleT finalized = initialized(NULL), no_handle;
	SaSelectionObjectT object;
	SaLimitValueT limit;
	SaUint32T size;
	int own = enter_empty_namespace();

	CONDITION(saMsgInitialize, "the daemon is not running", &no_handle, NULL, &version);
	leave_empty_namespace(own);
	CONDITION(saMsgInitialize, "handle is NULL", NULL, NULL, &version);
	CONDITION(saMsgInitialize, "version is NULL", &no_handle, NULL, NULL);
	CONDITION(saMsgInitialize, "unsupported release code", &no_handle, NULL, &release);
	CONDITION(saMsgInitialize, "unsupported major version", &no_handle, NULL, &major);
	NEED(saMsgFinalize(finalized));
	CONDITION(saMsgFinalize, "already finalized", finalized);
	CONDITION(saMsgSelectionObjectGet, "already finalized", finalized, &object);
	CONDITION(saMsgSelectionObjectGet, "selectionObject is NULL", handle, NULL);
	CONDITION(saMsgDispatch, "already finalized", finalized, SA_DISPATCH_ALL);
	CONDITION(saMsgDispatch, "unknown flags", handle, 9);
	CONDITION(saMsgLimitGet, "already finalized", finalized, SA_MSG_MAX_NUM_QUEUES_ID, &limit);
	CONDITION(saMsgLimitGet, "unknown limit", handle, 99, &limit);
	CONDITION(saMsgLimitGet, "value is NULL", handle, SA_MSG_MAX_NUM_QUEUES_ID, NULL);
	CONDITION(saMsgMetadataSizeGet, "already finalized", finalized, &size);
	CONDITION(saMsgMetadataSizeGet, "size is NULL", handle, NULL);
	CONDITION(saMsgMessageDataFree, "already finalized", finalized, text);
	CONDITION(saMsgMessageDataFree, "data is NULL", handle, NULL);
	CONDITION(saMsgQueueGroupNotificationFree, "already finalized", finalized,
		  (SaMsgQueueGroupNotificationT *)text);
	CONDITION(saMsgQueueGroupNotificationFree, "notification is NULL", handle, NULL);
}

static void opening(void)
{
	const SaMsgQueueCreationAttributesT larger = { 0, { 2 * AREA, AREA, AREA, 0 }, SECOND };
	const SaMsgQueueCreationAttributesT persistent = { SA_MSG_QUEUE_PERSISTENT, { AREA, AREA, AREA, 0 }, SECOND };
	const SaMsgQueueCreationAttributesT huge = { 0, { TOO_MUCH, 0, 0, 0 }, SECOND };
	const SaMsgQueueCreationAttributesT unknown = { 8, { AREA, 0, 0, 0 }, SECOND };
	SaMsgQueueHandleT made;

	CONDITION(saMsgQueueOpen, "foreign handle", FOREIGN_HANDLE, &jobs, &attributes, CREATE, TIMEOUT, &made);
	CONDITION(saMsgQueueOpen, "name is NULL", handle, NULL, &attributes, CREATE, TIMEOUT, &made);
	CONDITION(saMsgQueueOpen, "name is empty", handle, &empty, &attributes, CREATE, TIMEOUT, &made);
	CONDITION(saMsgQueueOpen, "name is too long", handle, &endless, &attributes, CREATE, TIMEOUT, &made);
	CONDITION(saMsgQueueOpen, "handle pointer is NULL", handle, &jobs, &attributes, CREATE, TIMEOUT, NULL);
	CONDITION(saMsgQueueOpen, "unknown flags", handle, &jobs, &attributes, 8 | CREATE, TIMEOUT, &made);
	CONDITION(saMsgQueueOpen, "CREATE flag without attributes", handle, &jobs, NULL, CREATE, TIMEOUT, &made);
	CONDITION(saMsgQueueOpen, "attributes without the CREATE flag", handle, &jobs, &attributes, 0, TIMEOUT, &made);
	CONDITION(saMsgQueueOpen, "unknown creation flags", handle, &jobs, &unknown, CREATE, TIMEOUT, &made);
	CONDITION(saMsgQueueOpen, "no receive callback registered", handle, &jobs, NULL,
		  SA_MSG_QUEUE_RECEIVE_CALLBACK, TIMEOUT, &made);
	CONDITION(saMsgQueueOpen, "does not exist", handle, &unknown_name, NULL, 0, TIMEOUT, &made);
	CONDITION(saMsgQueueOpen, "a priority area exceeds the size limit", handle, &jobs, &huge, CREATE, TIMEOUT, &made);
	pause_executive();
	CONDITION(saMsgQueueOpen, "the daemon does not respond in time", handle, &jobs, &attributes, CREATE, SHORT, &made);
	resume_executive();
	NEED(saMsgQueueOpen(handle, &jobs, &attributes, CREATE, 0, &queue));
	CONDITION(saMsgQueueOpen, "already open", no_callbacks, &jobs, NULL, 0, TIMEOUT, &made);
	CONDITION(saMsgQueueOpen, "already open, with other sizes", no_callbacks, &jobs, &larger, CREATE, TIMEOUT, &made);
	NEED(saMsgQueueClose(queue));
	CONDITION(saMsgQueueOpen, "exists with other sizes", handle, &jobs, &larger, CREATE, TIMEOUT, &made);
	CONDITION(saMsgQueueOpen, "exists with other creation flags", handle, &jobs, &persistent, CREATE, TIMEOUT,
		  &made);
	CONDITION(saMsgQueueOpenAsync, "foreign handle", FOREIGN_HANDLE, 1, &jobs, NULL, 0);
	CONDITION(saMsgQueueOpenAsync, "name is NULL", handle, 1, NULL, NULL, 0);
	CONDITION(saMsgQueueOpenAsync, "unknown flags", handle, 1, &jobs, NULL, 8);
	CONDITION(saMsgQueueOpenAsync, "CREATE flag without attributes", handle, 1, &jobs, NULL, CREATE);
	CONDITION(saMsgQueueOpenAsync, "no callback registered", no_callbacks, 1, &jobs, NULL, 0);
	NEED(saMsgQueueOpenAsync(handle, 1, &unknown_name, NULL, 0));
	callback("SaMsgQueueOpenCallbackT", "does not exist");
}

static void queues(void)
{
	const SaMsgQueueCreationAttributesT persistent = { SA_MSG_QUEUE_PERSISTENT, { AREA, AREA, AREA, 0 }, SECOND };
	SaMsgQueueThresholdsT thresholds = { { AREA, AREA, AREA, 0 }, { 0 } };
	SaTimeT time = SECOND, zero_time = 0;
	SaMsgQueueHandleT persistent_queue, closed;
	SaMsgQueueStatusT status;

	NEED(saMsgQueueOpen(handle, &other, &persistent, CREATE, TIMEOUT, &persistent_queue));
	NEED(saMsgQueueOpen(handle, &jobs, NULL, 0, TIMEOUT, &closed));
	NEED(saMsgQueueClose(closed));
	NEED(saMsgQueueOpen(handle, &jobs, NULL, 0, TIMEOUT, &queue));
	CONDITION(saMsgQueueClose, "already closed", closed);
	CONDITION(saMsgQueueStatusGet, "foreign handle", FOREIGN_HANDLE, &jobs, &status);
	CONDITION(saMsgQueueStatusGet, "name is NULL", handle, NULL, &status);
	CONDITION(saMsgQueueStatusGet, "status is NULL", handle, &jobs, NULL);
	CONDITION(saMsgQueueStatusGet, "does not exist", handle, &unknown_name, &status);
	CONDITION(saMsgQueueRetentionTimeSet, "already closed", closed, &time);
	CONDITION(saMsgQueueRetentionTimeSet, "time is NULL", queue, NULL);
	CONDITION(saMsgQueueRetentionTimeSet, "retention time is 0", queue, &zero_time);
	CONDITION(saMsgQueueRetentionTimeSet, "persistent queue", persistent_queue, &time);
	CONDITION(saMsgQueueCapacityThresholdsSet, "already closed", closed, &thresholds);
	CONDITION(saMsgQueueCapacityThresholdsSet, "thresholds are NULL", queue, NULL);
	thresholds.capacityReached[0] = AREA + 1;
	CONDITION(saMsgQueueCapacityThresholdsSet, "capacityReached exceeds the priority area's size", queue, &thresholds);
	thresholds.capacityReached[0] = 1;
	thresholds.capacityAvailable[0] = 2;
	CONDITION(saMsgQueueCapacityThresholdsSet, "capacityAvailable exceeds capacityReached", queue, &thresholds);
	CONDITION(saMsgQueueCapacityThresholdsGet, "already closed", closed, &thresholds);
	CONDITION(saMsgQueueCapacityThresholdsGet, "thresholds are NULL", queue, NULL);
	CONDITION(saMsgQueueUnlink, "foreign handle", FOREIGN_HANDLE, &jobs);
	CONDITION(saMsgQueueUnlink, "name is NULL", handle, NULL);
	CONDITION(saMsgQueueUnlink, "does not exist", handle, &unknown_name);
	NEED(saMsgQueueUnlink(handle, &other));
	CONDITION(saMsgQueueRetentionTimeSet, "queue is unlinked", persistent_queue, &time);
	CONDITION(saMsgQueueUnlink, "already unlinked", handle, &other);
	NEED(saMsgQueueClose(persistent_queue));
}

static void groups(void)
{
	SaMsgQueueGroupNotificationT place;
	SaMsgQueueGroupNotificationBufferT no_items = { .numberOfItems = 0, .notification = &place };

	CONDITION(saMsgQueueGroupCreate, "foreign handle", FOREIGN_HANDLE, &group, 1);
	CONDITION(saMsgQueueGroupCreate, "name is NULL", handle, NULL, 1);
	CONDITION(saMsgQueueGroupCreate, "unknown policy", handle, &group, 9);
	NEED(saMsgQueueGroupCreate(handle, &group, SA_MSG_QUEUE_GROUP_ROUND_ROBIN));
	CONDITION(saMsgQueueGroupCreate, "already exists", handle, &group, 1);
	CONDITION(saMsgQueueGroupInsert, "foreign handle", FOREIGN_HANDLE, &group, &jobs);
	CONDITION(saMsgQueueGroupInsert, "group name is NULL", handle, NULL, &jobs);
	CONDITION(saMsgQueueGroupInsert, "queue name is NULL", handle, &group, NULL);
	CONDITION(saMsgQueueGroupInsert, "no such group", handle, &none, &jobs);
	CONDITION(saMsgQueueGroupInsert, "no such queue", handle, &group, &unknown_name);
	CONDITION(saMsgQueueGroupRemove, "foreign handle", FOREIGN_HANDLE, &group, &jobs);
	CONDITION(saMsgQueueGroupRemove, "group name is NULL", handle, NULL, &jobs);
	CONDITION(saMsgQueueGroupRemove, "no such group", handle, &none, &jobs);
	CONDITION(saMsgQueueGroupRemove, "queue is not a member", handle, &group, &jobs);
	NEED(saMsgQueueGroupInsert(handle, &group, &jobs));
	CONDITION(saMsgQueueGroupInsert, "queue is already a member", handle, &group, &jobs);
	CONDITION(saMsgQueueGroupTrack, "foreign handle", FOREIGN_HANDLE, &group, SA_TRACK_CHANGES, NULL);
	CONDITION(saMsgQueueGroupTrack, "name is NULL", handle, NULL, SA_TRACK_CHANGES, NULL);
	CONDITION(saMsgQueueGroupTrack, "no such group", handle, &none, SA_TRACK_CHANGES, NULL);
	CONDITION(saMsgQueueGroupTrack, "no flag set", handle, &group, 0, NULL);
	CONDITION(saMsgQueueGroupTrack, "both SA_TRACK_CHANGES and SA_TRACK_CHANGES_ONLY", handle, &group, 6, NULL);
	CONDITION(saMsgQueueGroupTrack, "notification is set, but numberOfItems is 0", handle, &group, SA_TRACK_CURRENT,
		  &no_items);
	CONDITION(saMsgQueueGroupTrack, "no callback registered", no_callbacks, &group, SA_TRACK_CHANGES, NULL);
	CONDITION(saMsgQueueGroupTrackStop, "foreign handle", FOREIGN_HANDLE, &group);
	CONDITION(saMsgQueueGroupTrackStop, "name is NULL", handle, NULL);
	CONDITION(saMsgQueueGroupTrackStop, "tracking was not started", handle, &group);
	CONDITION(saMsgQueueGroupDelete, "foreign handle", FOREIGN_HANDLE, &group);
	CONDITION(saMsgQueueGroupDelete, "name is NULL", handle, NULL);
	CONDITION(saMsgQueueGroupDelete, "no such group", handle, &none);
	NEED(saMsgQueueGroupCreate(handle, &none, SA_MSG_QUEUE_GROUP_ROUND_ROBIN));
	NEED(saMsgQueueGroupTrack(handle, &none, SA_TRACK_CHANGES, NULL));
	NEED(saMsgQueueGroupDelete(handle, &none));
	callback("SaMsgQueueGroupTrackCallbackT", "the group was deleted");
	NEED(saMsgQueueGroupCreate(handle, &none, SA_MSG_QUEUE_GROUP_ROUND_ROBIN));
	NEED(saMsgQueueGroupCreate(handle, &all, SA_MSG_QUEUE_GROUP_BROADCAST));
	NEED(saMsgQueueGroupInsert(handle, &all, &jobs));
}

static void sending(void)
{
	SaMsgMessageT one = message(1), urgent = one, lost = { .size = 1 }, long_one = message(AREA + 1);
	SaMsgMessageT endless_one = message(TOO_MUCH);

	urgent.priority = 4;
	CONDITION(saMsgMessageSend, "foreign handle", FOREIGN_HANDLE, &jobs, &one, TIMEOUT);
	CONDITION(saMsgMessageSend, "destination is NULL", handle, NULL, &one, TIMEOUT);
	CONDITION(saMsgMessageSend, "message is NULL", handle, &jobs, NULL, TIMEOUT);
	CONDITION(saMsgMessageSend, "data is NULL, but its size is not 0", handle, &jobs, &lost, TIMEOUT);
	CONDITION(saMsgMessageSend, "unknown priority", handle, &jobs, &urgent, TIMEOUT);
	CONDITION(saMsgMessageSend, "no such queue or group", handle, &unknown_name, &one, TIMEOUT);
	CONDITION(saMsgMessageSend, "group has no queues", handle, &none, &one, TIMEOUT);
	CONDITION(saMsgMessageSend, "message exceeds the size limit", handle, &jobs, &endless_one, TIMEOUT);
	CONDITION(saMsgMessageSend, "not enough space in the priority area", handle, &jobs, &long_one, TIMEOUT);
	one.priority = 3;
	CONDITION(saMsgMessageSend, "the priority area has size 0", handle, &jobs, &one, TIMEOUT);
	one.priority = 0;
	CONDITION(saMsgMessageSendAsync, "foreign handle", FOREIGN_HANDLE, 1, &jobs, &one, 0);
	CONDITION(saMsgMessageSendAsync, "message is NULL", handle, 1, &jobs, NULL, 0);
	CONDITION(saMsgMessageSendAsync, "unknown flags", handle, 1, &jobs, &one, 8);
	CONDITION(saMsgMessageSendAsync, "no callback registered", no_callbacks, 1, &jobs, &one,
		  SA_MSG_MESSAGE_DELIVERED_ACK);
	CONDITION(saMsgMessageSendAsync, "no such queue or group", handle, 1, &unknown_name, &one, 0);
	CONDITION(saMsgMessageSendAsync, "group has no queues, and no acknowledgement is requested", handle, 1, &none, &one, 0);
	CONDITION(saMsgMessageSendAsync, "the priority area lacks room, and no acknowledgement is requested", handle, 1, &jobs,
		  &long_one, 0);
	NEED(saMsgMessageSendAsync(handle, 1, &jobs, &long_one, SA_MSG_MESSAGE_DELIVERED_ACK));
	callback("SaMsgMessageDeliveredCallbackT", "not enough space in the priority area");
}

static void *cancel_soon(void *unused)
{
	while (saMsgMessageCancel(queue) == SA_AIS_ERR_NOT_EXIST)
		poll(NULL, 0, RETRY_MS);
	return unused;
}

static void *close_soon(void *waiting_queue)
{
	poll(NULL, 0, 200);
	NEED(saMsgQueueClose(*(SaMsgQueueHandleT *)waiting_queue));
	return NULL;
}

static void receiving(void)
{
	SaMsgMessageT sent = message(10), small = message(9), found = { 0 };
	SaMsgSenderIdT sender;
	pthread_t thread;

	CONDITION(saMsgMessageGet, "foreign handle", FOREIGN_HANDLE, &found, NULL, &sender, TIMEOUT);
	CONDITION(saMsgMessageGet, "message is NULL", queue, NULL, NULL, &sender, TIMEOUT);
	CONDITION(saMsgMessageGet, "senderId is NULL", queue, &found, NULL, NULL, TIMEOUT);
	CONDITION(saMsgMessageGet, "queue is empty, and timeout is 0", queue, &found, NULL, &sender, 0);
	CONDITION(saMsgMessageGet, "no message before the timeout", queue, &found, NULL, &sender, SHORT);
	CONDITION(saMsgMessageCancel, "foreign handle", FOREIGN_HANDLE);
	CONDITION(saMsgMessageCancel, "no thread is waiting", queue);
	pthread_create(&thread, NULL, cancel_soon, NULL);
	CONDITION(saMsgMessageGet, "cancelled while the call waits", queue, &found, NULL, &sender, TIMEOUT);
	pthread_join(thread, NULL);
	NEED(saMsgMessageSend(handle, &jobs, &sent, 0));
	CONDITION(saMsgMessageGet, "buffer is too small", queue, &small, NULL, &sender, TIMEOUT);
	if (small.size != 10)
		printf("FAILED: %d bytes are needed\n", (int)small.size);
	NEED(saMsgMessageGet(queue, &found, NULL, &sender, TIMEOUT));
	CONDITION(saMsgMessageReply, "the sender expects no reply", handle, &sent, &sender, TIMEOUT);
	CONDITION(saMsgMessageReplyAsync, "the sender expects no reply", handle, 1, &sent, &sender,
		  SA_MSG_MESSAGE_DELIVERED_ACK);
	NEED(saMsgMessageDataFree(handle, found.data));
}

static void *reply(void *unused)
{
	SaMsgMessageT found = { 0 }, answer = message(1);
	SaMsgSenderIdT sender;

	NEED(saMsgMessageGet(queue, &found, NULL, &sender, TIMEOUT));
	NEED(saMsgMessageReply(handle, &answer, &sender, 0));
	CONDITION(saMsgMessageReply, "already replied", handle, &answer, &sender, TIMEOUT);
	NEED(saMsgMessageReplyAsync(handle, 1, &answer, &sender, SA_MSG_MESSAGE_DELIVERED_ACK));
	callback("SaMsgMessageDeliveredCallbackT", "already replied");
	CONDITION(saMsgMessageReplyAsync, "already replied, and no acknowledgement is requested", handle, 1, &answer, &sender, 0);
	NEED(saMsgMessageDataFree(handle, found.data));
	return unused;
}

static void *reply_too_much(void *unused)
{
	SaMsgMessageT found = { 0 }, long_one = message(AREA);
	SaMsgSenderIdT sender;

	NEED(saMsgMessageGet(queue, &found, NULL, &sender, TIMEOUT));
	CONDITION(saMsgMessageReply, "reply exceeds the sender's buffer", handle, &long_one, &sender, TIMEOUT);
	NEED(saMsgMessageDataFree(handle, found.data));
	return unused;
}

static void asking(void)
{
	char place[10];
	SaMsgMessageT question = message(1), answer = { .size = sizeof place, .data = place };
	SaMsgSenderIdT sender = 0;
	SaAisErrorT result;
	pthread_t thread;
	SaTimeT time;

	CONDITION(saMsgMessageSendReceive, "foreign handle", FOREIGN_HANDLE, &jobs, &question, &answer, &time,
		  TIMEOUT);
	CONDITION(saMsgMessageSendReceive, "destination is NULL", handle, NULL, &question, &answer, &time, TIMEOUT);
	CONDITION(saMsgMessageSendReceive, "message is NULL", handle, &jobs, NULL, &answer, &time, TIMEOUT);
	CONDITION(saMsgMessageSendReceive, "receiveMessage is NULL", handle, &jobs, &question, NULL, &time,
		  TIMEOUT);
	CONDITION(saMsgMessageSendReceive, "timeout is 0", handle, &jobs, &question, &answer, &time, 0);
	CONDITION(saMsgMessageSendReceive, "no such queue or group", handle, &unknown_name, &question, &answer, &time,
		  TIMEOUT);
	CONDITION(saMsgMessageSendReceive, "destination is a broadcast group", handle, &all, &question, &answer, &time,
		  TIMEOUT);
	CONDITION(saMsgMessageReply, "foreign handle", FOREIGN_HANDLE, &answer, &sender, TIMEOUT);
	CONDITION(saMsgMessageReply, "message is NULL", handle, NULL, &sender, TIMEOUT);
	CONDITION(saMsgMessageReply, "senderId is NULL", handle, &answer, NULL, TIMEOUT);
	CONDITION(saMsgMessageReplyAsync, "foreign handle", FOREIGN_HANDLE, 1, &answer, &sender, 0);
	CONDITION(saMsgMessageReplyAsync, "unknown flags", handle, 1, &answer, &sender, 8);
	CONDITION(saMsgMessageReplyAsync, "no callback registered", no_callbacks, 1, &answer, &sender,
		  SA_MSG_MESSAGE_DELIVERED_ACK);
	pthread_create(&thread, NULL, reply, NULL);
	NEED(saMsgMessageSendReceive(handle, &jobs, &question, &answer, &time, TIMEOUT));
	pthread_join(thread, NULL);
	answer.size = sizeof place;
	pthread_create(&thread, NULL, reply_too_much, NULL);
	result = saMsgMessageSendReceive(handle, &jobs, &question, &answer, &time, TIMEOUT);
	pthread_join(thread, NULL);
	printf("saMsgMessageSendReceive | reply exceeds the buffer | SA_AIS_%s\n", ais_error_name(result));
	if (answer.size != AREA)
		printf("FAILED: %d bytes are needed\n", (int)answer.size);
	answer.size = sizeof place;
	CONDITION(saMsgMessageSendReceive, "no reply before the timeout", handle, &jobs, &question, &answer, &time, SHORT);
	answer = (SaMsgMessageT){ 0 };
	NEED(saMsgMessageGet(queue, &answer, NULL, &sender, TIMEOUT));
	CONDITION(saMsgMessageReply, "the sender has timed out", handle, &question, &sender, TIMEOUT);
	NEED(saMsgMessageDataFree(handle, answer.data));
	pthread_create(&thread, NULL, close_soon, &queue);
	CONDITION(saMsgMessageGet, "closed while the call waits", queue, &answer, NULL, &sender, TIMEOUT);
	pthread_join(thread, NULL);
}

int main(int argc, char **argv)
{
	if (argc != 2)
		return 2;
	executive = atoi(argv[1]);
	handle = initialized(&callbacks);
	no_callbacks = initialized(NULL);
	life();
	opening();
	queues();
	groups();
	sending();
	receiving();
	asking();
	NEED(saMsgQueueGroupDelete(handle, &group));
	NEED(saMsgQueueGroupDelete(handle, &none));
	NEED(saMsgQueueGroupDelete(handle, &all));
	NEED(saMsgQueueUnlink(handle, &jobs));
	NEED(saMsgFinalize(no_callbacks));
	NEED(saMsgFinalize(handle));
	return 0;
}
