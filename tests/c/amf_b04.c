/*
 * An AMF component that uses the B.04 functions and OpenSAF's string names. It prints its callbacks.
 *
 *     amf_b04 COMPONENT INSTANCE
 * Libraries: saAmf
 */
#define _GNU_SOURCE
#define SA_EXTENDED_NAME_SOURCE
#include <poll.h>
#include <string.h>

#include <saAmf.h>

#include "ais_errors.h"

static SaAmfHandleT handle;
static int notified;

static void on_set(SaInvocationT invocation, const SaNameT *component, SaAmfHAStateT state, SaAmfCSIDescriptorT work)
{
	SaNtfCorrelationIdsT ids = { 1, 2, 3 };

	(void)component;
	NEED(saAmfResponse_4(handle, invocation, &ids, SA_AIS_OK));
	printf("%d for %s, notification %d\n", state, saAisNameBorrow(&work.csiName), (int)ids.notificationId);
	notified++;
}

static void on_remove(SaInvocationT invocation, const SaNameT *component, const SaNameT *work, SaAmfCSIFlagsT flags)
{
	(void)component;
	(void)work;
	(void)flags;
	NEED(saAmfResponse_4(handle, invocation, NULL, SA_AIS_OK));
}

static void on_end(SaInvocationT invocation, const SaNameT *component)
{
	(void)component;
	NEED(saAmfResponse_4(handle, invocation, NULL, SA_AIS_OK));
}

static void show(const char *how, const SaAmfProtectionGroupNotificationBufferT_4 *group)
{
	for (SaUint32T i = 0; i < group->numberOfItems; i++) {
		const SaAmfProtectionGroupNotificationT_4 *one = &group->notification[i];

		printf("%s: %s is %d, readiness %d, change %d\n", how, saAisNameBorrow(&one->member.compName),
		       one->member.haState, one->member.haReadinessState, one->change);
	}
}

static void on_group(const SaNameT *work, SaAmfProtectionGroupNotificationBufferT_4 *group, SaUint32T members,
		     SaAisErrorT error)
{
	(void)work;
	(void)members;
	NEED(error);
	show("callback", group);
	notified++;
}

static void dispatch_until(int count)
{
	SaSelectionObjectT object;

	NEED(saAmfSelectionObjectGet(handle, &object));
	while (notified < count && poll(&(struct pollfd){ .fd = (int)object, .events = POLLIN }, 1, 20000) > 0)
		NEED(saAmfDispatch(handle, SA_DISPATCH_ONE));
}

static void look_at(const SaNameT *instance)
{
	SaAmfProtectionGroupNotificationT_4 room[2];
	SaAmfProtectionGroupNotificationBufferT_4 group = { 0, NULL }, own = { 2, room };

	for (int i = 0; i < 2000 && group.numberOfItems == 0; i++) { /* the response must reach all nodes */
		if (group.notification != NULL)
			NEED(saAmfProtectionGroupNotificationFree_4(handle, group.notification));
		group.notification = NULL;
		poll(NULL, 0, 10);
		NEED(saAmfProtectionGroupTrack_4(handle, instance, SA_TRACK_CURRENT, &group));
	}
	show("allocated", &group);
	NEED(saAmfProtectionGroupNotificationFree_4(handle, group.notification));
	NEED(saAmfProtectionGroupTrack_4(handle, instance, SA_TRACK_CURRENT, &own));
	show("own", &own);
	NEED(saAmfProtectionGroupTrack_4(handle, instance, SA_TRACK_CURRENT, NULL));
	dispatch_until(2);
}

static void try_names(void)
{
	char text[SA_MAX_UNEXTENDED_NAME_LENGTH + 2] = "";
	SaNameT name = { 3, "abcdef" };

	printf("without a NUL: %s\n", saAisNameBorrow(&name));
	memset(text, 'x', SA_MAX_UNEXTENDED_NAME_LENGTH);
	saAisNameLend(text, &name);
	printf("longest: %zu\n", strlen(saAisNameBorrow(&name)));
	strcat(text, "x");
	saAisNameLend(text, &name);
	printf("too long: %d\n", saAmfComponentRegister(handle, &name, NULL));
}

int main(int argc, char **argv)
{
	const SaAmfCallbacksT_o4 callbacks = {
		.saAmfCSISetCallback = on_set,
		.saAmfCSIRemoveCallback = on_remove,
		.saAmfComponentTerminateCallback = on_end,
		.saAmfProtectionGroupTrackCallback = on_group,
	};
	SaVersionT version = { 'B', 4, 2 };
	SaNameT component, instance;

	if (argc != 3)
		return 2;
	saAisNameLend(argv[1], &component);
	saAisNameLend(argv[2], &instance);
	NEED(saAmfInitialize_4(&handle, NULL, &version));
	NEED(saAmfFinalize(handle));
	NEED(saAmfInitialize_3(&handle, &(SaAmfCallbacksT_3){ .saAmfCSISetCallback = on_set }, &version));
	NEED(saAmfFinalize(handle));
	NEED(saAmfInitialize_o4(&handle, &callbacks, &version));
	try_names();
	NEED(saAmfComponentRegister(handle, &component, NULL));
	dispatch_until(1);
	look_at(&instance);
	printf("no such process: %d\n",
	       saAmfPmStart_3(handle, &component, -1, 0, SA_AMF_PM_ALL_ERRORS, SA_AMF_COMPONENT_RESTART));
	printf("nothing to clear: %d\n", saAmfComponentErrorClear_4(handle, &component, NULL));
	printf("reported: %d\n", saAmfComponentErrorReport_4(handle, &component, 0, SA_AMF_COMPONENT_FAILOVER, NULL));
	return 0;
}
