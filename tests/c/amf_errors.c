/*
 * Calls every function of <saAmf.h> with each documented error condition and prints a line for each:
 * function | condition | result.  Needs root, and a single node that runs amf_errors.conf.
 * Libraries: saAmf
 */
#define _GNU_SOURCE
#include <string.h>

#include <saAmf.h>

#include "ais_errors.h"

#define NONE SA_AMF_NO_RECOMMENDATION
#define BY_AMF SA_AMF_HEALTHCHECK_AMF_INVOKED
#define BY_COMPONENT SA_AMF_HEALTHCHECK_COMPONENT_INVOKED
#define ANY_EXIT SA_AMF_PM_ALL_ERRORS
#define ONE SA_AMF_PM_PROC

/* A process id that no process can have. */
#define NO_PROCESS 0x7fffffff
#define UNKNOWN_INVOCATION 0x123456789ULL

static SaNameT own, others, bad, csi, no_csi;
static SaNameT endless = { SA_MAX_NAME_LENGTH + 1, "" }, empty = { 0, "" };

static SaAmfHandleT handle, no_callbacks;

static SaInvocationT asked;
static SaAmfHAStateT notified;

static void on_end(SaInvocationT invocation, const SaNameT *component)
{
	(void)component;
	saAmfResponse(handle, invocation, SA_AIS_OK);
}

static void on_healthcheck(SaInvocationT invocation, const SaNameT *component, SaAmfHealthcheckKeyT *key)
{
	(void)key;
	on_end(invocation, component);
}

static void on_set(SaInvocationT invocation, const SaNameT *component, SaAmfHAStateT state,
		   SaAmfCSIDescriptorT descriptor)
{
	(void)component;
	(void)descriptor;
	asked = invocation;
	notified = state;
}

static void on_remove(SaInvocationT invocation, const SaNameT *component, const SaNameT *removed,
		      SaAmfCSIFlagsT flags)
{
	(void)removed;
	(void)flags;
	on_end(invocation, component);
}

static const SaAmfCallbacksT callbacks = {
	.saAmfHealthcheckCallback = on_healthcheck,
	.saAmfComponentTerminateCallback = on_end,
	.saAmfCSISetCallback = on_set,
	.saAmfCSIRemoveCallback = on_remove,
};

static void wait_until_notified(void)
{
	SaSelectionObjectT object;
	struct pollfd ready = { .events = POLLIN };

	NEED(saAmfSelectionObjectGet(handle, &object));
	ready.fd = (int)object;
	notified = 0;
	while (notified == 0) {
		poll(&ready, 1, -1);
		NEED(saAmfDispatch(handle, SA_DISPATCH_ONE));
	}
}

static void name(SaNameT *to, const char *text)
{
	to->length = (SaUint16T)strlen(text);
	memcpy(to->value, text, to->length);
}

static SaAmfHealthcheckKeyT key(const char *text)
{
	SaAmfHealthcheckKeyT made = { .keyLen = (SaUint16T)strlen(text) };

	memcpy(made.key, text, made.keyLen);
	return made;
}

static SaAmfHandleT initialized(const SaAmfCallbacksT *wanted)
{
	SaVersionT version = { 'B', 1, 1 };
	SaAmfHandleT made;

	NEED(saAmfInitialize(&made, wanted, &version));
	return made;
}

static void life(void)
{
	SaVersionT version = { 'B', 2, 1 }, release = { 'A', 1, 1 }, major = { 'B', 9, 1 };
	SaAmfHandleT finalized = initialized(NULL), none;
	SaSelectionObjectT object;
	SaNameT found;
	int back = enter_empty_namespace();

	CONDITION(saAmfInitialize, "the daemon is not running", &none, NULL, &version);
	leave_empty_namespace(back);
	CONDITION(saAmfInitialize, "handle is NULL", NULL, NULL, &version);
	CONDITION(saAmfInitialize, "version is NULL", &none, NULL, NULL);
	CONDITION(saAmfInitialize, "unsupported release code", &none, NULL, &release);
	CONDITION(saAmfInitialize, "unsupported major version", &none, NULL, &major);
	NEED(saAmfFinalize(finalized));
	CONDITION(saAmfFinalize, "already finalized", finalized);
	CONDITION(saAmfSelectionObjectGet, "already finalized", finalized, &object);
	CONDITION(saAmfSelectionObjectGet, "selectionObject is NULL", handle, NULL);
	CONDITION(saAmfDispatch, "already finalized", finalized, SA_DISPATCH_ALL);
	CONDITION(saAmfDispatch, "unknown flags", handle, 9);
	CONDITION(saAmfComponentNameGet, "already finalized", finalized, &found);
	CONDITION(saAmfComponentNameGet, "name pointer is NULL", handle, NULL);
	unsetenv("SA_AMF_COMPONENT_NAME");
	CONDITION(saAmfComponentNameGet, "AMF has not started this program", handle, &found);
}

static void registration(void)
{
	CONDITION(saAmfComponentRegister, "foreign handle", FOREIGN_HANDLE, &own, NULL);
	CONDITION(saAmfComponentRegister, "name is NULL", handle, NULL, NULL);
	CONDITION(saAmfComponentRegister, "name is empty", handle, &empty, NULL);
	CONDITION(saAmfComponentRegister, "name is too long", handle, &endless, NULL);
	CONDITION(saAmfComponentRegister, "no such component in amf.conf", handle, &bad, NULL);
	CONDITION(saAmfComponentRegister, "a required callback is missing", no_callbacks, &own, NULL);
	CONDITION(saAmfComponentRegister, "component belongs to another node", handle, &others, NULL);
	CONDITION(saAmfComponentRegister, "the given proxy is not the component's proxy", handle, &own, &others);
	CONDITION(saAmfComponentUnregister, "foreign handle", FOREIGN_HANDLE, &own, NULL);
	CONDITION(saAmfComponentUnregister, "name is NULL", handle, NULL, NULL);
	CONDITION(saAmfComponentUnregister, "not registered", handle, &own, NULL);
	NEED(saAmfComponentRegister(handle, &own, NULL));
	CONDITION(saAmfComponentRegister, "already registered", handle, &own, NULL);
	CONDITION(saAmfComponentUnregister, "registered with another handle", no_callbacks, &own, NULL);
}

static void answers(void)
{
	SaAmfHAStateT state;

	wait_until_notified();
	if (notified != SA_AMF_HA_ACTIVE)
		printf("FAILED: state %d\n", notified);
	CONDITION(saAmfResponse, "foreign handle", FOREIGN_HANDLE, asked, SA_AIS_OK);
	CONDITION(saAmfResponse, "unknown invocation", handle, UNKNOWN_INVOCATION, SA_AIS_OK);
	CONDITION(saAmfResponse, "invocation of another handle", no_callbacks, asked, SA_AIS_OK);
	CONDITION(saAmfResponse, "result is neither OK nor FAILED_OPERATION", handle, asked, SA_AIS_ERR_BUSY);
	CONDITION(saAmfCSIQuiescingComplete, "foreign handle", FOREIGN_HANDLE, asked, SA_AIS_OK);
	CONDITION(saAmfCSIQuiescingComplete, "unknown invocation", handle, UNKNOWN_INVOCATION, SA_AIS_OK);
	CONDITION(saAmfCSIQuiescingComplete, "the invocation did not request QUIESCING", handle, asked, SA_AIS_OK);
	NEED(saAmfResponse(handle, asked, SA_AIS_OK));
	CONDITION(saAmfResponse, "already replied", handle, asked, SA_AIS_OK);
	CONDITION(saAmfHAStateGet, "foreign handle", FOREIGN_HANDLE, &own, &csi, &state);
	CONDITION(saAmfHAStateGet, "component name is NULL", handle, NULL, &csi, &state);
	CONDITION(saAmfHAStateGet, "CSI name is NULL", handle, &own, NULL, &state);
	CONDITION(saAmfHAStateGet, "state pointer is NULL", handle, &own, &csi, NULL);
	CONDITION(saAmfHAStateGet, "no such component", handle, &bad, &csi, &state);
	CONDITION(saAmfHAStateGet, "CSI is not assigned to the component", handle, &own, &no_csi, &state);
}

static void healthchecks(void)
{
	SaAmfHealthcheckKeyT by_amf = key("asked"), by_component = key("told"), unknown = key("unknown");

	CONDITION(saAmfHealthcheckStart, "foreign handle", FOREIGN_HANDLE, &own, &by_amf, BY_AMF, NONE);
	CONDITION(saAmfHealthcheckStart, "name is NULL", handle, NULL, &by_amf, BY_AMF, NONE);
	CONDITION(saAmfHealthcheckStart, "key is NULL", handle, &own, NULL, BY_AMF, NONE);
	CONDITION(saAmfHealthcheckStart, "unknown invocation type", handle, &own, &by_amf, 9, NONE);
	CONDITION(saAmfHealthcheckStart, "unknown recovery", handle, &own, &by_amf, BY_AMF, 99);
	CONDITION(saAmfHealthcheckStart, "no such component", handle, &bad, &by_amf, BY_AMF, NONE);
	CONDITION(saAmfHealthcheckStart, "no such key in amf.conf", handle, &own, &unknown, BY_AMF, NONE);
	CONDITION(saAmfHealthcheckStart, "no callback registered", no_callbacks, &own, &by_amf, BY_AMF, NONE);
	NEED(saAmfHealthcheckStart(handle, &own, &by_amf, BY_AMF, NONE));
	CONDITION(saAmfHealthcheckStart, "already started", handle, &own, &by_amf, BY_AMF, NONE);
	CONDITION(saAmfHealthcheckConfirm, "foreign handle", FOREIGN_HANDLE, &own, &by_component, SA_AIS_OK);
	CONDITION(saAmfHealthcheckConfirm, "key is NULL", handle, &own, NULL, SA_AIS_OK);
	CONDITION(saAmfHealthcheckConfirm, "not started", handle, &own, &by_component, SA_AIS_OK);
	CONDITION(saAmfHealthcheckConfirm, "health check is invoked by AMF", handle, &own, &by_amf, SA_AIS_OK);
	NEED(saAmfHealthcheckStart(handle, &own, &by_component, BY_COMPONENT, NONE));
	CONDITION(saAmfHealthcheckConfirm, "result is neither OK nor FAILED_OPERATION", handle, &own, &by_component,
		  SA_AIS_ERR_BUSY);
	NEED(saAmfHealthcheckStop(handle, &own, &by_component));
	CONDITION(saAmfHealthcheckStop, "foreign handle", FOREIGN_HANDLE, &own, &by_component);
	CONDITION(saAmfHealthcheckStop, "key is NULL", handle, &own, NULL);
	CONDITION(saAmfHealthcheckStop, "already stopped", handle, &own, &by_component);
}

static void processes(void)
{
	SaUint64T pid = (SaUint64T)getpid();

	CONDITION(saAmfPmStart, "foreign handle", FOREIGN_HANDLE, &own, pid, 0, ANY_EXIT, NONE);
	CONDITION(saAmfPmStart, "name is NULL", handle, NULL, pid, 0, ANY_EXIT, NONE);
	CONDITION(saAmfPmStart, "process id is 0", handle, &own, 0, 0, ANY_EXIT, NONE);
	CONDITION(saAmfPmStart, "depth below -1", handle, &own, pid, -2, ANY_EXIT, NONE);
	CONDITION(saAmfPmStart, "pmErrors is 0", handle, &own, pid, 0, 0, NONE);
	CONDITION(saAmfPmStart, "unknown bits in pmErrors", handle, &own, pid, 0, 8, NONE);
	CONDITION(saAmfPmStart, "unknown recovery", handle, &own, pid, 0, ANY_EXIT, 99);
	CONDITION(saAmfPmStart, "no such component", handle, &bad, pid, 0, ANY_EXIT, NONE);
	CONDITION(saAmfPmStart, "no such process", handle, &own, NO_PROCESS, 0, ANY_EXIT, NONE);
	NEED(saAmfPmStart(handle, &own, pid, 0, ANY_EXIT, NONE));
	CONDITION(saAmfPmStop, "foreign handle", FOREIGN_HANDLE, &own, ONE, (SaInt64T)pid, ANY_EXIT);
	CONDITION(saAmfPmStop, "name is NULL", handle, NULL, ONE, (SaInt64T)pid, ANY_EXIT);
	CONDITION(saAmfPmStop, "unknown qualifier", handle, &own, 9, (SaInt64T)pid, ANY_EXIT);
	CONDITION(saAmfPmStop, "pmErrors is 0", handle, &own, ONE, (SaInt64T)pid, 0);
	CONDITION(saAmfPmStop, "process is not monitored", handle, &own, ONE, NO_PROCESS, ANY_EXIT);
	NEED(saAmfPmStop(handle, &own, ONE, (SaInt64T)pid, ANY_EXIT));
	CONDITION(saAmfPmStop, "already stopped", handle, &own, ONE, (SaInt64T)pid, ANY_EXIT);
}

static void on_change(const SaNameT *group, SaAmfProtectionGroupNotificationBufferT *buffer, SaUint32T members,
		      SaAisErrorT error)
{
	(void)group;
	(void)buffer;
	(void)members;
	(void)error;
}

static void groups(void)
{
	const SaAmfCallbacksT tracking = { .saAmfProtectionGroupTrackCallback = on_change };
	const SaUint8T both = SA_TRACK_CHANGES | SA_TRACK_CHANGES_ONLY;
	SaAmfProtectionGroupNotificationT room[1];
	SaAmfProtectionGroupNotificationBufferT buffer = { 0, room };
	SaAmfHandleT tracker = initialized(&tracking);

	CONDITION(saAmfProtectionGroupTrack, "foreign handle", FOREIGN_HANDLE, &csi, SA_TRACK_CURRENT, NULL);
	CONDITION(saAmfProtectionGroupTrack, "name is NULL", tracker, NULL, SA_TRACK_CURRENT, NULL);
	CONDITION(saAmfProtectionGroupTrack, "no such CSI", tracker, &no_csi, SA_TRACK_CURRENT, NULL);
	CONDITION(saAmfProtectionGroupTrack, "no flag set", tracker, &csi, 0, NULL);
	CONDITION(saAmfProtectionGroupTrack, "both SA_TRACK_CHANGES and SA_TRACK_CHANGES_ONLY", tracker, &csi, both, NULL);
	CONDITION(saAmfProtectionGroupTrack, "notification is set, but numberOfItems is 0", tracker, &csi, SA_TRACK_CURRENT,
		  &buffer);
	CONDITION(saAmfProtectionGroupTrack, "no callback registered", no_callbacks, &csi, SA_TRACK_CHANGES, NULL);
	CONDITION(saAmfProtectionGroupTrackStop, "foreign handle", FOREIGN_HANDLE, &csi);
	CONDITION(saAmfProtectionGroupTrackStop, "name is NULL", tracker, NULL);
	CONDITION(saAmfProtectionGroupTrackStop, "tracking was not started", tracker, &csi);
	CONDITION(saAmfProtectionGroupNotificationFree, "foreign handle", FOREIGN_HANDLE, room);
	CONDITION(saAmfProtectionGroupNotificationFree, "notification is NULL", tracker, NULL);
	NEED(saAmfFinalize(tracker));
}

static void errors(void)
{
	CONDITION(saAmfComponentErrorReport, "foreign handle", FOREIGN_HANDLE, &own, 0, NONE, 0);
	CONDITION(saAmfComponentErrorReport, "name is NULL", handle, NULL, 0, NONE, 0);
	CONDITION(saAmfComponentErrorReport, "unknown recovery", handle, &own, 0, 99, 0);
	CONDITION(saAmfComponentErrorReport, "no such component", handle, &bad, 0, NONE, 0);
	CONDITION(saAmfComponentErrorClear, "foreign handle", FOREIGN_HANDLE, &own, 0);
	CONDITION(saAmfComponentErrorClear, "name is NULL", handle, NULL, 0);
	CONDITION(saAmfComponentErrorClear, "no such component", handle, &bad, 0);
	CONDITION(saAmfComponentErrorClear, "component has no error to clear", handle, &own, 0);
}

int main(void)
{
	name(&own, "safComp=a,safSu=here,safSg=group,safApp=test");
	name(&others, "safComp=a,safSu=there,safSg=group,safApp=test");
	name(&bad, "badname");
	name(&csi, "safCsi=a,safSi=group,safApp=test");
	name(&no_csi, "safCsi=b,safSi=group,safApp=test");
	handle = initialized(&callbacks);
	no_callbacks = initialized(NULL);
	life();
	registration();
	answers();
	healthchecks();
	processes();
	groups();
	errors();
	NEED(saAmfFinalize(no_callbacks));
	NEED(saAmfFinalize(handle));
	return 0;
}
