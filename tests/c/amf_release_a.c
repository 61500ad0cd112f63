/*
 * An AMF component that uses release A. It prints one word per callback and reads commands from standard input:
 * register, unregister, report, clear, state INSTANCE, track INSTANCE, untrack INSTANCE.  A failed call is printed.
 *
 *     amf_release_a COMPONENT
 * Libraries: saAmf
 */
#define _GNU_SOURCE
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>

#include <ais_amf.h>

static SaAmfHandleT handle;
static SaNameT own;

static void result_of(const char *what, SaErrorT result)
{
	if (result != SA_OK)
		printf("%s failed: %d\n", what, result);
}

static void on_healthcheck(SaInvocationT invocation, const SaNameT *component, SaAmfHealthcheckT type)
{
	(void)component;
	result_of("answer", saAmfResponse(invocation, type == SA_AMF_HEARTBEAT ? SA_OK : SA_ERR_FAILED_OPERATION));
}

static void on_readiness(SaInvocationT invocation, const SaNameT *component, SaAmfReadinessStateT state)
{
	(void)component;
	puts(state == SA_AMF_IN_SERVICE ? "IN_SERVICE" : "OUT_OF_SERVICE");
	result_of("answer", saAmfResponse(invocation, SA_OK));
}

static void on_set(SaInvocationT invocation, const SaNameT *component, const SaNameT *instance, SaAmfCSIFlagsT flags,
		   SaAmfHAStateT *state, SaNameT *active, SaAmfCSITransitionDescriptorT transition)
{
	static const char *const names[] = { "?", "ACTIVE", "STANDBY", "QUIESCED" };

	(void)component;
	(void)instance;
	(void)flags;
	(void)active;
	(void)transition;
	puts(names[*state]);
	result_of("answer", saAmfResponse(invocation, SA_OK));
}

static void on_change(const SaNameT *instance, SaAmfProtectionGroupNotificationT *items, SaUint32T count,
		      SaUint32T members, SaErrorT error)
{
	printf("%s has %u members, error %d:", (const char *)instance->value, members, error);
	for (SaUint32T i = 0; i < count; i++)
		printf(" %s is %d", (const char *)items[i].member.compName.value, items[i].member.haState);
	puts("");
}

static const SaAmfCallbacksT callbacks = {
	.saAmfHealthcheckCallback = on_healthcheck,
	.saAmfReadinessStateSetCallback = on_readiness,
	.saAmfCSISetCallback = on_set,
	.saAmfProtectionGroupTrackCallback = on_change,
};

static void show_state(const SaNameT *instance)
{
	SaAmfReadinessStateT readiness = 0;
	SaAmfHAStateT state = 0;
	SaErrorT result = saAmfReadinessStateGet(&own, &readiness);

	result_of("readiness", result);
	result = saAmfHAStateGet(&own, instance, &state);
	printf("readiness %d, state %d, result %d\n", readiness, state, result);
}

static void obey(char *line)
{
	const SaAmfErrorDescriptorT error = { SA_AMF_PROCESSING_ERROR_ALARM_TYPE, SA_AMF_SOFTWARE_ERROR,
					      SA_AMF_MAJOR, SA_AMF_NO_RECOMMENDATION };
	const char *command = strtok(line, " \n"), *instance = strtok(NULL, " \n");
	SaNameT name = { 0, "" };

	if (instance != NULL)
		name.length = (SaUint16T)sprintf((char *)name.value, "%.200s", instance);
	if (strcmp(command, "register") == 0)
		result_of(command, saAmfComponentRegister(&handle, &own, NULL));
	else if (strcmp(command, "unregister") == 0)
		result_of(command, saAmfComponentUnregister(&handle, &own, NULL));
	else if (strcmp(command, "report") == 0)
		result_of(command, saAmfErrorReport(&own, &own, 0, &error, NULL));
	else if (strcmp(command, "clear") == 0)
		result_of(command, saAmfErrorCancelAll(&own));
	else if (strcmp(command, "state") == 0)
		show_state(&name);
	else if (strcmp(command, "track") == 0)
		result_of(command, saAmfProtectionGroupTrackStart(&handle, &name, SA_TRACK_CURRENT | SA_TRACK_CHANGES,
								  NULL, 0));
	else if (strcmp(command, "untrack") == 0)
		result_of(command, saAmfProtectionGroupTrackStop(&handle, &name));
}

int main(int argc, char **argv)
{
	/* Run at real-time priority: responses are due within 100 ms, even on a busy machine. */
	const struct sched_param at_once = { .sched_priority = 1 };
	SaVersionT version = { 'A', 1, 1 };
	struct pollfd ready[2] = { { 0, POLLIN, 0 }, { -1, POLLIN, 0 } };
	SaSelectionObjectT object;
	SaErrorT result;
	char line[300];

	if (argc != 2)
		return 2;
	(void)sched_setscheduler(0, SCHED_RR, &at_once);
	setvbuf(stdout, NULL, _IOLBF, 0);
	setvbuf(stdin, NULL, _IONBF, 0);
	own.length = (SaUint16T)sprintf((char *)own.value, "%.200s", argv[1]);
	while ((result = saAmfInitialize(&handle, &callbacks, &version)) == SA_ERR_TRY_AGAIN)
		poll(NULL, 0, 10);
	result_of("initialize", result);
	result_of("selection object", saAmfSelectionObjectGet(&handle, &object));
	ready[1].fd = (int)object;
	for (;;) {
		poll(ready, 2, -1);
		if (ready[0].revents != 0) {
			if (fgets(line, sizeof line, stdin) == NULL)
				break;
			obey(line);
		}
		if (ready[1].revents != 0 && saAmfDispatch(&handle, SA_DISPATCH_ALL) != SA_OK)
			break;
	}
	result_of("finalize", saAmfFinalize(&handle));
	return 0;
}
