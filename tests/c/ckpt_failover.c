/*
 * A worker that keeps its state in a checkpoint, and the standby that takes over from it:
 *
 *     ckpt_failover work      updates the state continuously and prints each acknowledged step
 *     ckpt_failover stand-by  prints `ready`; at end of input prints the last step found and resumes
 *     ckpt_failover load      writes another checkpoint continuously
 *
 * Step n is written to slot n modulo SLOTS, so the state holds the last SLOTS steps.
 * Libraries: saCkpt
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <saCkpt.h>

#define SLOTS 8
#define STEP_BYTES 3000
#define LOAD_BYTES 20000
#define STEPS_AFTERWARDS 20

struct step {
	long number;
	char ballast[STEP_BYTES - 2 * sizeof(long)];
	long again; /* repeats the number, to detect a partial write */
};

static SaCkptCheckpointHandleT checkpoint;

static void need(const char *what, SaAisErrorT result)
{
	if (result == SA_AIS_OK)
		return;
	printf("FAILED: %s: %d\n", what, result);
	exit(1);
}

#define RETRY(call)                                              \
	({                                                           \
		SaAisErrorT answer_;                                 \
		while ((answer_ = (call)) == SA_AIS_ERR_TRY_AGAIN)   \
			poll(NULL, 0, 1);                            \
		answer_;                                             \
	})

static void open_checkpoint(const char *text, SaUint32T sections, SaSizeT size)
{
	const SaCkptCheckpointCreationAttributesT attributes = {
		.creationFlags = SA_CKPT_WR_ALL_REPLICAS,
		.checkpointSize = sections * size,
		.retentionDuration = (SaTimeT)SA_TIME_ONE_MINUTE,
		.maxSections = sections,
		.maxSectionSize = size,
		.maxSectionIdSize = 1,
	};
	const unsigned all = SA_CKPT_CHECKPOINT_CREATE | SA_CKPT_CHECKPOINT_READ | SA_CKPT_CHECKPOINT_WRITE;
	SaVersionT version = { 'B', 1, 1 };
	SaCkptHandleT handle;
	SaNameT name;

	name.length = (SaUint16T)strlen(text);
	memcpy(name.value, text, name.length);
	need("initialize", RETRY(saCkptInitialize(&handle, NULL, &version)));
	need("open", RETRY(saCkptCheckpointOpen(handle, &name, &attributes, all, SA_TIME_END, &checkpoint)));
}

static SaAisErrorT write_step(long number)
{
	SaUint8T slot = (SaUint8T)('a' + number % SLOTS);
	SaCkptSectionIdT id = { 1, &slot };
	SaCkptSectionCreationAttributesT attributes = { &id, SA_TIME_END };
	struct step step = { .number = number, .again = number };
	SaAisErrorT result = RETRY(saCkptSectionOverwrite(checkpoint, &id, &step, sizeof step));

	if (result == SA_AIS_ERR_NOT_EXIST)
		result = RETRY(saCkptSectionCreate(checkpoint, &attributes, &step, sizeof step));
	return result;
}

static long read_slot(SaUint8T slot)
{
	struct step step;
	SaCkptIOVectorElementT part = { { 1, &slot }, &step, sizeof step, 0, 0 };
	SaAisErrorT result = RETRY(saCkptCheckpointRead(checkpoint, &part, 1, NULL));

	if (result == SA_AIS_ERR_NOT_EXIST)
		return 0;
	need("read", result);
	if (part.readSize != sizeof step || step.number != step.again)
		need("step is torn", SA_AIS_ERR_LIBRARY);
	return step.number;
}

/* Return the last step, after checking that the SLOTS steps up to it are all present. */
static long read_state(void)
{
	long last = 0;

	for (SaUint8T slot = 'a'; slot < 'a' + SLOTS; slot++)
		if (read_slot(slot) > last)
			last = read_slot(slot);
	for (long number = last; number > last - SLOTS && number > 0; number--)
		if (read_slot((SaUint8T)('a' + number % SLOTS)) != number)
			need("a step is missing", SA_AIS_ERR_LIBRARY);
	return last;
}

static int work(void)
{
	for (long number = 1; write_step(number) == SA_AIS_OK; number++)
		dprintf(STDOUT_FILENO, "%ld\n", number);
	return 0;
}

static int stand_by(void)
{
	char byte;
	long found;

	dprintf(STDOUT_FILENO, "ready\n");
	while (read(STDIN_FILENO, &byte, 1) > 0)
		;
	found = read_state();
	dprintf(STDOUT_FILENO, "%ld\n", found);
	for (long number = found + 1; number <= found + STEPS_AFTERWARDS; number++)
		need("go on", write_step(number));
	return read_state() == found + STEPS_AFTERWARDS ? 0 : 1;
}

static int load(void)
{
	static char data[LOAD_BYTES];
	const SaCkptSectionIdT id = SA_CKPT_DEFAULT_SECTION_ID;

	while (RETRY(saCkptSectionOverwrite(checkpoint, &id, data, sizeof data)) == SA_AIS_OK)
		;
	return 0;
}

int main(int argc, char **argv)
{
	const char *mode = argc > 1 ? argv[1] : "";

	if (strcmp(mode, "load") == 0) {
		open_checkpoint("load", 1, LOAD_BYTES);
		return load();
	}
	open_checkpoint("state", SLOTS, STEP_BYTES);
	return strcmp(mode, "work") == 0 ? work() : stand_by();
}
