/*
 * Tests the checkpoint C library with calls that take several requests, and with concurrent threads:
 *
 *     ckpt_client data       long sections, long vectors, many sections
 *     ckpt_client threads    finalizes while other threads call and dispatch
 *     ckpt_client closing    closes a checkpoint that has a callback pending
 *     ckpt_client changes    follows a durable checkpoint; needs a quorum provider
 *     ckpt_client orphan     prints `waiting`; the test then restarts the daemon
 *
 * Prints `== end`, or the check that failed.
 * Libraries: saCkpt
 */
#define _GNU_SOURCE
#include <pthread.h>
#include <string.h>

#include <saCkpt.h>

#include "ais_errors.h"

#define SECTIONS 3000
#define LONG_BYTES 2500000
#define THREADS 8
#define ALL_MODES (SA_CKPT_CHECKPOINT_CREATE | SA_CKPT_CHECKPOINT_READ | SA_CKPT_CHECKPOINT_WRITE)

#define CHECK(condition)                                              \
	do {                                                          \
		if (!(condition)) {                                   \
			printf("FAILED in line %d: %s\n", __LINE__, #condition); \
			exit(1);                                      \
		}                                                     \
	} while (0)

static SaCkptHandleT handle;
static SaCkptCheckpointHandleT checkpoint;

static void open_checkpoint(char *text)
{
	const SaCkptCheckpointCreationAttributesT attributes = {
		.creationFlags = SA_CKPT_WR_ALL_REPLICAS,
		.checkpointSize = 4 * LONG_BYTES,
		.maxSections = SECTIONS + 10,
		.maxSectionSize = LONG_BYTES,
		.maxSectionIdSize = 16,
	};
	SaVersionT version = { 'B', 1, 1 };
	SaNameT name = { (SaUint16T)strlen(text), "" };

	memcpy(name.value, text, name.length);
	NEED(saCkptInitialize(&handle, NULL, &version));
	NEED(saCkptCheckpointOpen(handle, &name, &attributes, ALL_MODES, SA_TIME_END, &checkpoint));
}

/* ------------------------------------------------------------------ data */

static char *pattern(size_t size, unsigned seed)
{
	char *data = malloc(size);

	for (size_t i = 0; i < size; i++)
		data[i] = (char)((seed = seed * 1103515245u + 12345u) >> 16);
	return data;
}

/* Read the section into a library-allocated buffer, then in pieces into the caller's, and check both. */
static void check_section(SaCkptSectionIdT id, const char *data, size_t size)
{
	static char piece[1300000];
	SaCkptIOVectorElementT parts[] = { { .sectionId = id }, { id, piece, sizeof piece, size / 2, 0 } };
	size_t rest = size - size / 2;

	NEED(saCkptCheckpointRead(checkpoint, parts, 2, NULL));
	CHECK(parts[0].readSize == size && parts[0].dataSize == size);
	CHECK(memcmp(parts[0].dataBuffer, data, size) == 0);
	CHECK(parts[1].readSize == (rest < sizeof piece ? rest : sizeof piece));
	CHECK(memcmp(piece, data + size / 2, parts[1].readSize) == 0);
	free(parts[0].dataBuffer);
}

static void long_sections(void)
{
	SaCkptSectionIdT id = SA_CKPT_GENERATED_SECTION_ID, other = id;
	SaCkptSectionCreationAttributesT attributes = { &id, SA_TIME_END };
	char *data = pattern(LONG_BYTES, 1), *later = pattern(LONG_BYTES, 2);
	SaCkptIOVectorElementT part = { .dataBuffer = later + 500000, .dataSize = 1500000, .dataOffset = 500000 };

	NEED(saCkptSectionCreate(checkpoint, &attributes, data, LONG_BYTES));
	CHECK(id.idLen > 0 && id.id != NULL);
	check_section(id, data, LONG_BYTES);
	part.sectionId = id;
	NEED(saCkptCheckpointWrite(checkpoint, &part, 1, NULL));
	memcpy(data + 500000, later + 500000, 1500000);
	check_section(id, data, LONG_BYTES);
	NEED(saCkptSectionOverwrite(checkpoint, &id, later, LONG_BYTES - 1));
	check_section(id, later, LONG_BYTES - 1);
	NEED(saCkptSectionOverwrite(checkpoint, &id, NULL, 0));
	check_section(id, later, 0);
	attributes.sectionId = &other;
	NEED(saCkptSectionCreate(checkpoint, &attributes, NULL, 0));
	CHECK(other.idLen != id.idLen || memcmp(other.id, id.id, id.idLen) != 0);
	NEED(saCkptSectionDelete(checkpoint, &id));
	NEED(saCkptSectionDelete(checkpoint, &other));
	free(id.id);
	free(other.id);
	free(data);
	free(later);
}

/* Check a write that takes several requests, and an iteration over several batches whose ids stay valid. */
static void many_sections(void)
{
	static SaCkptIOVectorElementT parts[SECTIONS];
	static SaCkptSectionDescriptorT seen[SECTIONS];
	static char ids[SECTIONS][16], numbers[SECTIONS][16];
	SaCkptSectionIterationHandleT iteration;
	SaUint32T bad = 0;

	for (int i = 0; i < SECTIONS; i++) {
		SaCkptSectionIdT id = { (SaUint16T)snprintf(ids[i], sizeof ids[i], "%d", i), (SaUint8T *)ids[i] };
		SaCkptSectionCreationAttributesT attributes = { &id, SA_TIME_END };

		snprintf(numbers[i], sizeof numbers[i], "number %d", i);
		parts[i] = (SaCkptIOVectorElementT){ id, numbers[i], sizeof numbers[i], 0, 0 };
		NEED(saCkptSectionCreate(checkpoint, &attributes, "", 0));
	}
	NEED(saCkptCheckpointWrite(checkpoint, parts, SECTIONS, &bad));
	NEED(saCkptSectionIterationInitialize(checkpoint, SA_CKPT_SECTIONS_ANY, 0, &iteration));
	for (int i = 0; i < SECTIONS; i++)
		NEED(saCkptSectionIterationNext(iteration, &seen[i]));
	CHECK(saCkptSectionIterationNext(iteration, &seen[0]) == SA_AIS_ERR_NO_SECTIONS);
	for (int i = 0; i < SECTIONS; i++) {
		CHECK(seen[i].sectionId.idLen == strlen(ids[i]) && seen[i].sectionSize == sizeof numbers[i]);
		CHECK(memcmp(seen[i].sectionId.id, ids[i], seen[i].sectionId.idLen) == 0);
	}
	NEED(saCkptSectionIterationFinalize(iteration));
	memset(numbers, 0, sizeof numbers);
	NEED(saCkptCheckpointRead(checkpoint, parts, SECTIONS, &bad));
	CHECK(strcmp(numbers[0], "number 0") == 0 && strcmp(numbers[SECTIONS - 1], "number 2999") == 0);

	/* Make an element fail long after the first request. Only the buffers' contents may change. */
	ids[2500][0] = 'x';
	parts[7].dataBuffer = NULL;
	CHECK(saCkptCheckpointRead(checkpoint, parts, SECTIONS, &bad) == SA_AIS_ERR_NOT_EXIST);
	CHECK(bad == 2500 && parts[7].dataBuffer == NULL && parts[7].dataSize == sizeof numbers[7]);
	parts[7].dataBuffer = numbers[7];
	CHECK(saCkptCheckpointWrite(checkpoint, parts, SECTIONS, &bad) == SA_AIS_ERR_NOT_EXIST && bad == 2500);
}

/* ------------------------------------------------------------------ threads */

static void *call_until_finalized(void *argument)
{
	const SaCkptSectionIdT id = SA_CKPT_DEFAULT_SECTION_ID;
	SaAisErrorT result;

	(void)argument;
	do
		result = saCkptSectionOverwrite(checkpoint, &id, "x", 1);
	while (result == SA_AIS_ERR_NOT_EXIST || result == SA_AIS_ERR_TRY_AGAIN);
	CHECK(result == SA_AIS_ERR_BAD_HANDLE);
	return NULL;
}

static void *dispatch_until_finalized(void *argument)
{
	SaAisErrorT result = saCkptDispatch(handle, SA_DISPATCH_BLOCKING);

	(void)argument;
	/* BAD_HANDLE means that the thread started after the finalize. */
	CHECK(result == SA_AIS_OK || result == SA_AIS_ERR_BAD_HANDLE);
	return NULL;
}

static void finalize_under_threads(void)
{
	pthread_t threads[THREADS];

	for (int round = 0; round < 20; round++) {
		open_checkpoint("threads");
		for (int i = 0; i < THREADS; i++)
			CHECK(pthread_create(&threads[i], NULL,
					     i % 4 ? call_until_finalized : dispatch_until_finalized, NULL) == 0);
		poll(NULL, 0, round % 4);
		CHECK(saCkptFinalize(handle) == SA_AIS_OK);
		for (int i = 0; i < THREADS; i++)
			pthread_join(threads[i], NULL);
		CHECK(saCkptCheckpointClose(checkpoint) == SA_AIS_ERR_BAD_HANDLE);
	}
}

/* ------------------------------------------------------------------ closing */

static SaInvocationT notified[2];
static int times_told;

static void on_synchronized(SaInvocationT invocation, SaAisErrorT error)
{
	CHECK(error == SA_AIS_OK && times_told < 2);
	notified[times_told++] = invocation;
}

/* The first checkpoint's callback is due before the second's. */
static void close_while_a_callback_is_due(void)
{
	const SaCkptCheckpointCreationAttributesT attributes = {
		.creationFlags = SA_CKPT_WR_ACTIVE_REPLICA,
		.checkpointSize = 1,
		.maxSections = 1,
		.maxSectionSize = 1,
	};
	const SaCkptCallbacksT callbacks = { .saCkptCheckpointSynchronizeCallback = on_synchronized };
	SaVersionT version = { 'B', 1, 1 };
	SaNameT name = { 7, "closing" };
	SaCkptCheckpointHandleT closed;

	NEED(saCkptInitialize(&handle, &callbacks, &version));
	NEED(saCkptCheckpointOpen(handle, &name, &attributes, ALL_MODES, SA_TIME_END, &closed));
	NEED(saCkptCheckpointOpen(handle, &name, &attributes, ALL_MODES, SA_TIME_END, &checkpoint));
	NEED(saCkptCheckpointSynchronizeAsync(closed, 1));
	NEED(saCkptCheckpointClose(closed));
	NEED(saCkptCheckpointSynchronizeAsync(checkpoint, 2));
	while (times_told == 0 || notified[times_told - 1] != 2)
		NEED(saCkptDispatch(handle, SA_DISPATCH_ALL));
	CHECK(times_told == 1);
	CHECK(saCkptFinalize(handle) == SA_AIS_OK);
}

/* ------------------------------------------------------------------ following */

static SaCkptChangesT changes;

static void *wait_for_changes(void *result)
{
	*(SaAisErrorT *)result = saCkptCheckpointChangesGet(checkpoint, SA_TIME_END, &changes);
	return NULL;
}

static void follow(void)
{
	SaCkptSectionIdT id = { 3, (SaUint8T *)"key" };
	SaCkptSectionCreationAttributesT section = { &id, SA_TIME_END };
	SaNameT name = { 6, "client" };
	SaAisErrorT result;
	pthread_t thread;

	NEED(saCkptCheckpointOpen(handle, &name, NULL,
				  SA_CKPT_CHECKPOINT_READ | SA_CKPT_CHECKPOINT_WRITE | SA_CKPT_CHECKPOINT_DURABLE,
				  SA_TIME_END, &checkpoint));
	CHECK(saCkptCheckpointChangesGet(checkpoint, 0, NULL) == SA_AIS_ERR_INVALID_PARAM);
	CHECK(saCkptCheckpointChangesGet(checkpoint, -1, &changes) == SA_AIS_ERR_INVALID_PARAM);
	NEED(saCkptCheckpointChangesGet(checkpoint, 0, &changes));
	CHECK(changes.reset && changes.sectionIds == NULL);
	NEED(saCkptCheckpointChangesGet(checkpoint, SA_TIME_ONE_MILLISECOND, &changes));
	CHECK(!changes.reset && changes.numberOfSections == 0);

	CHECK(pthread_create(&thread, NULL, wait_for_changes, &result) == 0);
	NEED(saCkptSectionCreate(checkpoint, &section, "x", 1));
	pthread_join(thread, NULL);
	CHECK(result == SA_AIS_OK && !changes.reset && changes.numberOfSections == 1);
	CHECK(changes.sectionIds[0].idLen == 3 && memcmp(changes.sectionIds[0].id, "key", 3) == 0);
	free(changes.sectionIds);

	CHECK(pthread_create(&thread, NULL, wait_for_changes, &result) == 0);
	NEED(saCkptCheckpointClose(checkpoint));
	pthread_join(thread, NULL);
	CHECK(result == SA_AIS_ERR_BAD_HANDLE);
}

/* ------------------------------------------------------------------ daemon exit */

static void survive_daemon_exit(void)
{
	const SaCkptSectionIdT id = SA_CKPT_DEFAULT_SECTION_ID;
	SaVersionT version = { 'B', 1, 1 };
	SaAisErrorT result;
	SaCkptHandleT next;

	printf("waiting\n");
	fflush(stdout);
	do
		result = saCkptSectionOverwrite(checkpoint, &id, "x", 1);
	while (result == SA_AIS_ERR_NOT_EXIST || result == SA_AIS_ERR_TRY_AGAIN);
	CHECK(result == SA_AIS_ERR_LIBRARY);
	CHECK(saCkptDispatch(handle, SA_DISPATCH_BLOCKING) == SA_AIS_ERR_LIBRARY);
	do {
		version = (SaVersionT){ 'B', 1, 1 };
		result = saCkptInitialize(&next, NULL, &version);
		poll(NULL, 0, RETRY_MS);
	} while (result == SA_AIS_ERR_LIBRARY || result == SA_AIS_ERR_TRY_AGAIN);
	CHECK(result == SA_AIS_OK);
	CHECK(saCkptFinalize(handle) == SA_AIS_OK);
	handle = next;
}

int main(int argc, char **argv)
{
	const char *mode = argc > 1 ? argv[1] : "";

	if (strcmp(mode, "threads") == 0) {
		finalize_under_threads();
	} else if (strcmp(mode, "closing") == 0) {
		close_while_a_callback_is_due();
	} else {
		open_checkpoint("client");
		if (strcmp(mode, "orphan") == 0) {
			survive_daemon_exit();
		} else if (strcmp(mode, "changes") == 0) {
			follow();
		} else {
			long_sections();
			many_sections();
		}
		CHECK(saCkptFinalize(handle) == SA_AIS_OK);
	}
	printf("== end\n");
	return 0;
}
