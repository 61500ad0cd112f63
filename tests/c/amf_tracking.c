/*
 * Tracks a protection group, stops, and tracks it again. Prints the callbacks received after each step.
 *
 *     amf_tracking INSTANCE
 * Libraries: saAmf
 */
#define _GNU_SOURCE
#include <string.h>

#include <saAmf.h>

#include "ais_errors.h"

static int calls;

static void on_change(const SaNameT *instance, SaAmfProtectionGroupNotificationBufferT *buffer, SaUint32T members,
		      SaAisErrorT error)
{
	(void)instance;
	(void)buffer;
	(void)members;
	(void)error;
	calls++;
}

int main(int argc, char **argv)
{
	const SaAmfCallbacksT callbacks = { .saAmfProtectionGroupTrackCallback = on_change };
	SaVersionT version = { 'B', 2, 1 };
	SaNameT instance = { 0, "" };
	SaAmfHandleT handle;

	if (argc != 2)
		return 2;
	instance.length = (SaUint16T)sprintf((char *)instance.value, "%.200s", argv[1]);
	NEED(saAmfInitialize(&handle, &callbacks, &version));
	for (int i = 0; i < 3; i++)
		NEED(saAmfProtectionGroupTrack(handle, &instance, SA_TRACK_CURRENT | SA_TRACK_CHANGES, NULL));
	NEED(saAmfProtectionGroupTrackStop(handle, &instance));
	NEED(saAmfDispatch(handle, SA_DISPATCH_ALL));
	printf("stopped: %d\n", calls);
	NEED(saAmfProtectionGroupTrack(handle, &instance, SA_TRACK_CURRENT | SA_TRACK_CHANGES, NULL));
	NEED(saAmfDispatch(handle, SA_DISPATCH_ALL));
	printf("again: %d\n", calls);
	NEED(saAmfFinalize(handle));
	return 0;
}
