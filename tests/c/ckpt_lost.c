/*
 * Opens the existing checkpoint "state", and prints "open". For each line on its input, it then calls every function
 * that needs the checkpoint, and prints a line for each: function | that input line | result.
 * Libraries: saCkpt
 */
#define _GNU_SOURCE
#include <string.h>

#include <saCkpt.h>

#include "ais_errors.h"

#define TIMEOUT (20 * (SaTimeT)SA_TIME_ONE_SECOND)

static void on_synchronized(SaInvocationT invocation, SaAisErrorT result)
{
	(void)invocation;
	(void)result;
}

static void call_all(SaCkptCheckpointHandleT checkpoint, const char *condition)
{
	char data[8] = "";
	SaCkptSectionIdT id = { 3, (SaUint8T *)"key" };
	SaCkptSectionCreationAttributesT section = { &id, SA_TIME_END };
	SaCkptIOVectorElementT part = { .sectionId = id, .dataBuffer = data, .dataSize = sizeof data };
	SaCkptCheckpointDescriptorT status;
	SaCkptSectionIterationHandleT iteration;
	SaCkptChangesT changes;

	CONDITION(saCkptCheckpointRetentionDurationSet, condition, checkpoint, SA_TIME_END);
	CONDITION(saCkptActiveReplicaSet, condition, checkpoint);
	CONDITION(saCkptCheckpointStatusGet, condition, checkpoint, &status);
	CONDITION(saCkptSectionCreate, condition, checkpoint, &section, data, sizeof data);
	CONDITION(saCkptSectionDelete, condition, checkpoint, &id);
	CONDITION(saCkptSectionExpirationTimeSet, condition, checkpoint, &id, SA_TIME_END);
	CONDITION(saCkptSectionOverwrite, condition, checkpoint, &id, data, sizeof data);
	CONDITION(saCkptSectionIterationInitialize, condition, checkpoint, SA_CKPT_SECTIONS_ANY, 0, &iteration);
	CONDITION(saCkptCheckpointWrite, condition, checkpoint, &part, 1, NULL);
	CONDITION(saCkptCheckpointRead, condition, checkpoint, &part, 1, NULL);
	CONDITION(saCkptCheckpointSynchronize, condition, checkpoint, TIMEOUT);
	CONDITION(saCkptCheckpointSynchronizeAsync, condition, checkpoint, 1);
	CONDITION(saCkptCheckpointChangesGet, condition, checkpoint, 0, &changes);
}

int main(void)
{
	const SaCkptCallbacksT callbacks = { .saCkptCheckpointSynchronizeCallback = on_synchronized };
	const SaCkptCheckpointOpenFlagsT flags = SA_CKPT_CHECKPOINT_READ | SA_CKPT_CHECKPOINT_WRITE;
	const SaNameT name = { 5, "state" };
	SaVersionT version = { 'B', 1, 1 };
	SaCkptHandleT handle;
	SaCkptCheckpointHandleT checkpoint;
	char condition[100];

	NEED(saCkptInitialize(&handle, &callbacks, &version));
	NEED(saCkptCheckpointOpen(handle, &name, NULL, flags, TIMEOUT, &checkpoint));
	puts("open");
	fflush(stdout);
	tries_max = 1;
	while (fgets(condition, sizeof condition, stdin) != NULL) {
		condition[strcspn(condition, "\n")] = '\0';
		call_all(checkpoint, condition);
	}
	tries_max = TRIES_MAX;
	NEED(saCkptCheckpointClose(checkpoint));
	return 0;
}
