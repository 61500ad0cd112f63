/*
 * Tracks a queue group, stops, and tracks it again. Prints the callbacks received after each step.
 * Libraries: saMsg
 */
#define _GNU_SOURCE
#include <saMsg.h>

#include "ais_errors.h"

static int calls;

static void on_change(const SaNameT *group, const SaMsgQueueGroupNotificationBufferT *buffer, SaUint32T members,
		      SaAisErrorT error)
{
	(void)group;
	(void)buffer;
	(void)members;
	(void)error;
	calls++;
}

int main(void)
{
	const SaMsgCallbacksT callbacks = { .saMsgQueueGroupTrackCallback = on_change };
	SaVersionT version = { 'B', 3, 1 };
	SaNameT group = { 7, "tracked" };
	SaMsgHandleT handle;

	NEED(saMsgInitialize(&handle, &callbacks, &version));
	NEED(saMsgQueueGroupCreate(handle, &group, SA_MSG_QUEUE_GROUP_ROUND_ROBIN));
	for (int i = 0; i < 3; i++)
		NEED(saMsgQueueGroupTrack(handle, &group, SA_TRACK_CURRENT | SA_TRACK_CHANGES, NULL));
	NEED(saMsgQueueGroupTrackStop(handle, &group));
	NEED(saMsgDispatch(handle, SA_DISPATCH_ALL));
	printf("stopped: %d\n", calls);
	NEED(saMsgQueueGroupTrack(handle, &group, SA_TRACK_CURRENT | SA_TRACK_CHANGES, NULL));
	NEED(saMsgDispatch(handle, SA_DISPATCH_ALL));
	printf("again: %d\n", calls);
	NEED(saMsgQueueGroupDelete(handle, &group));
	NEED(saMsgFinalize(handle));
	return 0;
}
