/*
 * Calls every function of <saClm.h> with each documented error condition and prints a line for each:
 * function | condition | result.  Needs root.
 *
 *     clm_errors PID     process id of the daemon, which the program pauses briefly
 * Libraries: saClm
 */
#define _GNU_SOURCE
#include <string.h>

#include <saClm.h>

#include "ais_errors.h"

#define SECOND (SaTimeT)SA_TIME_ONE_SECOND
#define SHORT (SECOND / 50)
#define NOBODY 4711
#define BOTH (SA_TRACK_CHANGES | SA_TRACK_CHANGES_ONLY)

static SaClmHandleT handle, no_callbacks;
static SaClmClusterNodeT node;
static SaClmClusterNotificationT items[8];

static void on_node(SaInvocationT invocation, const SaClmClusterNodeT *found, SaAisErrorT error)
{
	(void)invocation;
	(void)found;
	printf("SaClmClusterNodeGetCallbackT | no such node | SA_AIS_%s\n", ais_error_name(error));
}

static void on_track(const SaClmClusterNotificationBufferT *buffer, SaUint32T members, SaAisErrorT error)
{
	(void)buffer;
	(void)members;
	(void)error;
}

static const SaClmCallbacksT callbacks = { on_node, on_track };

static SaClmHandleT initialized(const SaClmCallbacksT *wanted)
{
	SaVersionT version = { 'B', 1, 1 };
	SaClmHandleT made;

	NEED(saClmInitialize(&made, wanted, &version));
	return made;
}

static void life(void)
{
	SaVersionT version = { 'B', 1, 1 }, release = { 'A', 1, 1 }, major = { 'B', 9, 1 };
	SaClmHandleT finalized = initialized(NULL), none;
	SaSelectionObjectT object;
	int own = enter_empty_namespace();

	CONDITION(saClmInitialize, "the daemon is not running", &none, NULL, &version);
	leave_empty_namespace(own);
	CONDITION(saClmInitialize, "handle is NULL", NULL, NULL, &version);
	CONDITION(saClmInitialize, "version is NULL", &none, NULL, NULL);
	CONDITION(saClmInitialize, "unsupported release code", &none, NULL, &release);
	CONDITION(saClmInitialize, "unsupported major version", &none, NULL, &major);
	CONDITION(saClmSelectionObjectGet, "selectionObject is NULL", handle, NULL);
	CONDITION(saClmSelectionObjectGet, "foreign handle", FOREIGN_HANDLE, &object);
	CONDITION(saClmDispatch, "unknown flags", handle, (SaDispatchFlagsT)9);
	CONDITION(saClmDispatch, "foreign handle", FOREIGN_HANDLE, SA_DISPATCH_ALL);
	CONDITION(saClmFinalize, "foreign handle", FOREIGN_HANDLE);
	NEED(saClmFinalize(finalized));
	CONDITION(saClmFinalize, "already finalized", finalized);
	CONDITION(saClmDispatch, "already finalized", finalized, SA_DISPATCH_ALL);
	CONDITION(saClmSelectionObjectGet, "already finalized", finalized, &object);
}

static void tracking(void)
{
	SaClmClusterNotificationBufferT none = { .notification = items }, ours = { .notification = NULL };

	CONDITION(saClmClusterTrack, "foreign handle", FOREIGN_HANDLE, SA_TRACK_CURRENT, &ours);
	CONDITION(saClmClusterTrack, "no flag set", handle, 0, NULL);
	CONDITION(saClmClusterTrack, "unknown flag", handle, 0x10, NULL);
	CONDITION(saClmClusterTrack, "no flag set, and no callback registered", no_callbacks, 0, NULL);
	CONDITION(saClmClusterTrack, "unknown flag, and an invalid buffer", no_callbacks, SA_TRACK_CURRENT | 0x10, &none);
	CONDITION(saClmClusterTrack, "both SA_TRACK_CHANGES and SA_TRACK_CHANGES_ONLY", handle, BOTH, NULL);
	CONDITION(saClmClusterTrack, "notification is set, but numberOfItems is 0", handle, SA_TRACK_CURRENT, &none);
	CONDITION(saClmClusterTrack, "no buffer, and no callback registered", no_callbacks, SA_TRACK_CURRENT, NULL);
	CONDITION(saClmClusterTrack, "tracking changes with no callback registered", no_callbacks, SA_TRACK_CHANGES, NULL);
	CONDITION(saClmClusterTrackStop, "foreign handle", FOREIGN_HANDLE);
	CONDITION(saClmClusterTrackStop, "tracking was not started", handle);
	NEED(saClmClusterTrack(handle, SA_TRACK_CURRENT, &ours));
	free(ours.notification);
	CONDITION(saClmClusterTrackStop, "only SA_TRACK_CURRENT was requested", handle);
	NEED(saClmClusterTrack(handle, SA_TRACK_CHANGES, NULL));
	NEED(saClmClusterTrackStop(handle));
	CONDITION(saClmClusterTrackStop, "already stopped", handle);
}

/* In a ring of several nodes, pass a buffer that is too small for all members. */
static void small_buffer(void)
{
	SaClmClusterNotificationBufferT one = { .numberOfItems = 1, .notification = items };

	CONDITION(saClmClusterTrack, "more members than numberOfItems", handle, SA_TRACK_CURRENT, &one);
	printf("numberOfItems %u\n", one.numberOfItems);
}

static void nodes(void)
{
	CONDITION(saClmClusterNodeGet, "foreign handle", FOREIGN_HANDLE, SA_CLM_LOCAL_NODE_ID, SECOND, &node);
	CONDITION(saClmClusterNodeGet, "clusterNode is NULL", handle, SA_CLM_LOCAL_NODE_ID, SECOND, NULL);
	CONDITION(saClmClusterNodeGet, "timeout is 0", handle, SA_CLM_LOCAL_NODE_ID, 0, &node);
	pause_executive();
	CONDITION(saClmClusterNodeGet, "the daemon does not respond in time", handle, SA_CLM_LOCAL_NODE_ID, SHORT, &node);
	resume_executive();
	CONDITION(saClmClusterNodeGet, "no such node", handle, NOBODY, SECOND, &node);
	CONDITION(saClmClusterNodeGetAsync, "foreign handle", FOREIGN_HANDLE, 1, SA_CLM_LOCAL_NODE_ID);
	CONDITION(saClmClusterNodeGetAsync, "no callback registered", no_callbacks, 1, SA_CLM_LOCAL_NODE_ID);
	NEED(saClmClusterNodeGetAsync(handle, 1, NOBODY));
	NEED(saClmDispatch(handle, SA_DISPATCH_ALL));
}

int main(int argc, char **argv)
{
	executive = argc > 1 ? atoi(argv[1]) : 0;
	handle = initialized(&callbacks);
	no_callbacks = initialized(NULL);
	if (executive == 0) {
		small_buffer();
		return 0;
	}
	life();
	tracking();
	nodes();
	NEED(saClmFinalize(handle));
	NEED(saClmFinalize(no_callbacks));
	return 0;
}
