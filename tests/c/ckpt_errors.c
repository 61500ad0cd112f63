/*
 * Calls every function of <saCkpt.h> with each documented error condition and prints a line for each:
 * function | condition | result.  Needs root, and a node where no other program uses checkpoints.
 *
 *     ckpt_errors PID     process id of the daemon, which the program pauses briefly
 * Libraries: saCkpt
 */
#define _GNU_SOURCE
#include <string.h>
#include <time.h>

#include <saCkpt.h>

#include "ais_errors.h"

#define READ SA_CKPT_CHECKPOINT_READ
#define WRITE SA_CKPT_CHECKPOINT_WRITE
#define CREATE SA_CKPT_CHECKPOINT_CREATE
#define ALL_MODES (READ | WRITE | CREATE)
#define SECOND (SaTimeT)SA_TIME_ONE_SECOND
#define TIMEOUT (20 * SECOND)
#define SHORT (SECOND / 50)
#define SECTION_SIZE 100

typedef SaCkptCheckpointCreationAttributesT Attributes;

static const Attributes SEVERAL = {
	.creationFlags = SA_CKPT_WR_ALL_REPLICAS,
	.checkpointSize = SECTION_SIZE + SECTION_SIZE / 2,
	.maxSections = 3,
	.maxSectionSize = SECTION_SIZE,
	.maxSectionIdSize = 8,
};
static const Attributes SINGLE = {
	.creationFlags = SA_CKPT_WR_ALL_REPLICAS,
	.checkpointSize = SECTION_SIZE,
	.maxSections = 1,
	.maxSectionSize = SECTION_SIZE,
};
static const Attributes COLLOCATED = {
	.creationFlags = SA_CKPT_WR_ACTIVE_REPLICA | SA_CKPT_CHECKPOINT_COLLOCATED,
	.checkpointSize = SECTION_SIZE,
	.maxSections = 1,
	.maxSectionSize = SECTION_SIZE,
};

static SaNameT several = { 7, "several" };
static SaNameT single = { 6, "single" };
static SaNameT collocated = { 10, "collocated" };
static SaNameT unknown_name = { 7, "nobodys" };
static SaNameT endless = { SA_MAX_NAME_LENGTH + 1, "" };

static SaCkptSectionIdT first = { 5, (SaUint8T *)"first" };
static SaCkptSectionIdT second = { 6, (SaUint8T *)"second" };
static SaCkptSectionIdT missing = { 7, (SaUint8T *)"missing" };
static SaCkptSectionIdT without_length = { 0, (SaUint8T *)"x" };
static SaCkptSectionIdT without_bytes = { 3, NULL };
static SaCkptSectionIdT fourth = { 6, (SaUint8T *)"fourth" };
static SaCkptSectionIdT too_long = { 9, (SaUint8T *)"too long!" };
static SaCkptSectionIdT whole = SA_CKPT_DEFAULT_SECTION_ID;
static char data[SECTION_SIZE + 1];

static SaCkptHandleT handle;
static SaCkptHandleT no_callbacks;
static SaCkptCheckpointHandleT checkpoint, reader, writer, default_only;

static SaAisErrorT notified;
static int was_told;

static void on_open(SaInvocationT invocation, SaCkptCheckpointHandleT opened, SaAisErrorT result)
{
	(void)invocation;
	(void)opened;
	notified = result;
	was_told = 1;
}

static void on_synchronized(SaInvocationT invocation, SaAisErrorT result)
{
	(void)invocation;
	notified = result;
	was_told = 1;
}

/* Wait for the callback of an asynchronous call and return its result. */
static SaAisErrorT callback(void)
{
	was_told = 0;
	while (!was_told) {
		NEED(saCkptDispatch(handle, SA_DISPATCH_ALL));
		poll(NULL, 0, 1);
	}
	return notified;
}

static SaAisErrorT saCkptCheckpointOpenCallback(void)
{
	return callback();
}

static SaCkptHandleT initialized(const SaCkptCallbacksT *callbacks)
{
	SaVersionT version = { 'B', 1, 1 };
	SaCkptHandleT made;

	NEED(saCkptInitialize(&made, callbacks, &version));
	return made;
}

static SaCkptCheckpointHandleT open_of(const SaNameT *name, const Attributes *attributes, unsigned flags)
{
	SaCkptCheckpointHandleT opened;

	NEED(saCkptCheckpointOpen(handle, name, attributes, flags, TIMEOUT, &opened));
	return opened;
}

static void life(void)
{
	SaVersionT version = { 'B', 1, 1 }, future = { 'C', 1, 1 }, major = { 'B', 9, 1 };
	SaCkptHandleT other;
	SaSelectionObjectT selection;
	int own = enter_empty_namespace();

	CONDITION(saCkptInitialize, "the daemon is not running", &other, NULL, &version);
	leave_empty_namespace(own);
	CONDITION(saCkptInitialize, "handle is NULL", NULL, NULL, &version);
	CONDITION(saCkptInitialize, "version is NULL", &other, NULL, NULL);
	CONDITION(saCkptInitialize, "unsupported release code", &other, NULL, &future);
	CONDITION(saCkptInitialize, "unsupported major version", &other, NULL, &major);
	CONDITION(saCkptSelectionObjectGet, "selectionObject is NULL", handle, NULL);
	CONDITION(saCkptSelectionObjectGet, "foreign handle", FOREIGN_HANDLE, &selection);
	CONDITION(saCkptSelectionObjectGet, "checkpoint handle instead of a service handle", checkpoint, &selection);
	CONDITION(saCkptDispatch, "unknown flags", handle, (SaDispatchFlagsT)4);
	CONDITION(saCkptDispatch, "foreign handle", FOREIGN_HANDLE, SA_DISPATCH_ALL);
	CONDITION(saCkptFinalize, "foreign handle", FOREIGN_HANDLE);
	other = initialized(NULL);
	NEED(saCkptFinalize(other));
	CONDITION(saCkptFinalize, "already finalized", other);
	CONDITION(saCkptDispatch, "already finalized", other, SA_DISPATCH_ALL);
	CONDITION(saCkptSelectionObjectGet, "already finalized", other, &selection);
}

static void open_arguments(void)
{
	SaCkptCheckpointHandleT opened;
	Attributes wrong = SEVERAL;

#define OPEN(condition, name, attributes, flags) \
	CONDITION(saCkptCheckpointOpen, condition, handle, name, attributes, flags, TIMEOUT, &opened)
	CONDITION(saCkptCheckpointOpen, "foreign handle", FOREIGN_HANDLE, &several, &SEVERAL, ALL_MODES,
		  TIMEOUT, &opened);
	CONDITION(saCkptCheckpointOpen, "handle pointer is NULL", handle, &several, &SEVERAL, ALL_MODES,
		  TIMEOUT, NULL);
	/*
	 * A timed-out open must not create the checkpoint; a later condition checks that it does not exist.
	 */
	pause_executive();
	CONDITION(saCkptCheckpointOpen, "the daemon does not respond in time", handle, &unknown_name, &SEVERAL, ALL_MODES, SHORT, &opened);
	resume_executive();
	OPEN("name is NULL", NULL, &SEVERAL, ALL_MODES);
	OPEN("name is too long", &endless, &SEVERAL, ALL_MODES);
	OPEN("unknown open flag", &several, &SEVERAL, ALL_MODES | 0x10);
	OPEN("unknown open flag, and other invalid arguments", NULL, &SEVERAL, READ | 0x10);
	OPEN("CREATE flag without attributes", &several, NULL, ALL_MODES);
	OPEN("attributes without the CREATE flag", &several, &SEVERAL, READ);
	OPEN("no such checkpoint", &unknown_name, NULL, READ);
	wrong.maxSections++;
	OPEN("exists with other attributes", &several, &wrong, ALL_MODES);
	wrong = SEVERAL;
	wrong.checkpointSize = 3 * SECTION_SIZE + 1;
	OPEN("checkpointSize exceeds maxSections times maxSectionSize", &unknown_name, &wrong, ALL_MODES);
	wrong = SEVERAL;
	wrong.creationFlags = 0;
	OPEN("no creation flag", &unknown_name, &wrong, ALL_MODES);
	wrong.creationFlags = SA_CKPT_WR_ALL_REPLICAS | SA_CKPT_WR_ACTIVE_REPLICA;
	OPEN("conflicting creation flags", &unknown_name, &wrong, ALL_MODES);
	wrong.creationFlags = 0x100 | SA_CKPT_WR_ALL_REPLICAS;
	OPEN("unknown creation flag", &unknown_name, &wrong, ALL_MODES);
#undef OPEN
}

static void open_async(void)
{
#define OPEN(condition, with, name, attributes, flags) \
	CONDITION(saCkptCheckpointOpenAsync, condition, with, 1, name, attributes, flags)
	OPEN("foreign handle", FOREIGN_HANDLE, &several, &SEVERAL, ALL_MODES);
	OPEN("no callback registered", no_callbacks, &several, &SEVERAL, ALL_MODES);
	OPEN("name is NULL", handle, NULL, &SEVERAL, ALL_MODES);
	OPEN("name is too long", handle, &endless, &SEVERAL, ALL_MODES);
	OPEN("unknown open flag", handle, &several, &SEVERAL, ALL_MODES | 0x10);
	OPEN("unknown open flag, and other invalid arguments", no_callbacks, NULL, &SEVERAL, READ | 0x10);
	OPEN("CREATE flag without attributes", handle, &several, NULL, ALL_MODES);
	OPEN("attributes without the CREATE flag", handle, &several, &SEVERAL, READ);
#undef OPEN
	NEED(saCkptCheckpointOpenAsync(handle, 1, &unknown_name, NULL, READ));
	CONDITION(saCkptCheckpointOpenCallback, "no such checkpoint");
	NEED(saCkptCheckpointOpenAsync(handle, 1, &several, &SINGLE, ALL_MODES));
	CONDITION(saCkptCheckpointOpenCallback, "exists with other attributes");
}

static void checkpoints(void)
{
	SaCkptCheckpointDescriptorT status;
	SaCkptCheckpointHandleT closed = open_of(&several, &SEVERAL, ALL_MODES), unlinked;

	NEED(saCkptCheckpointClose(closed));
	CONDITION(saCkptCheckpointClose, "foreign handle", FOREIGN_HANDLE);
	CONDITION(saCkptCheckpointClose, "already closed", closed);
	CONDITION(saCkptCheckpointUnlink, "foreign handle", FOREIGN_HANDLE, &several);
	CONDITION(saCkptCheckpointUnlink, "name is NULL", handle, NULL);
	CONDITION(saCkptCheckpointUnlink, "name is too long", handle, &endless);
	CONDITION(saCkptCheckpointUnlink, "no such checkpoint", handle, &unknown_name);
	unlinked = open_of(&unknown_name, &SEVERAL, ALL_MODES);
	NEED(saCkptCheckpointUnlink(handle, &unknown_name));
	CONDITION(saCkptCheckpointUnlink, "already unlinked", handle, &unknown_name);
	CONDITION(saCkptCheckpointRetentionDurationSet, "checkpoint is unlinked", unlinked, SECOND);
	NEED(saCkptCheckpointClose(unlinked));
	CONDITION(saCkptCheckpointRetentionDurationSet, "already closed", closed, SECOND);
	CONDITION(saCkptCheckpointRetentionDurationSet, "negative duration", checkpoint, -1);
	CONDITION(saCkptCheckpointStatusGet, "already closed", closed, &status);
	CONDITION(saCkptCheckpointStatusGet, "status is NULL", checkpoint, NULL);
}

static void creating_sections(void)
{
	SaCkptSectionCreationAttributesT attributes = { &second, SA_TIME_END }, without_id = { NULL, SA_TIME_END };

#define SECTION(condition, with, id, size)                                                      \
	do {                                                                                    \
		attributes.sectionId = id;                                                      \
		CONDITION(saCkptSectionCreate, condition, with, &attributes, data, size);       \
	} while (0)
	CONDITION(saCkptSectionCreate, "attributes are NULL", checkpoint, NULL, data, 1);
	CONDITION(saCkptSectionCreate, "section id is NULL", checkpoint, &without_id, data, 1);
	CONDITION(saCkptSectionCreate, "data is NULL, but its size is not 0", checkpoint, &attributes, NULL, 1);
	SECTION("foreign handle", FOREIGN_HANDLE, &second, 1);
	SECTION("not opened for writing", reader, &second, 1);
	SECTION("section id has a length, but id is NULL", checkpoint, &without_bytes, 1);
	SECTION("section id is not NULL, but has length 0", checkpoint, &without_length, 1);
	SECTION("section id too long", checkpoint, &too_long, 1);
	SECTION("section too large", checkpoint, &second, SECTION_SIZE + 1);
	SECTION("already exists", checkpoint, &first, 1);
	SECTION("only the default section is allowed", default_only, &second, 1);
	SECTION("checkpoint would become too large", checkpoint, &second, SECTION_SIZE);
	attributes.sectionId = &second;
	NEED(saCkptSectionCreate(checkpoint, &attributes, data, 1));
	attributes.sectionId = &missing;
	NEED(saCkptSectionCreate(checkpoint, &attributes, data, 1));
	SECTION("too many sections", checkpoint, &fourth, 1);
	NEED(saCkptSectionDelete(checkpoint, &missing));
#undef SECTION
}

static void changing_sections(void)
{
	CONDITION(saCkptSectionDelete, "foreign handle", FOREIGN_HANDLE, &first);
	CONDITION(saCkptSectionDelete, "section id is NULL", checkpoint, NULL);
	CONDITION(saCkptSectionDelete, "not opened for writing", reader, &first);
	CONDITION(saCkptSectionDelete, "no such section", checkpoint, &missing);
	CONDITION(saCkptSectionDelete, "the section is the default section", default_only, &whole);
	CONDITION(saCkptSectionExpirationTimeSet, "foreign handle", FOREIGN_HANDLE, &first, SA_TIME_END);
	CONDITION(saCkptSectionExpirationTimeSet, "section id is NULL", checkpoint, NULL, SA_TIME_END);
	CONDITION(saCkptSectionExpirationTimeSet, "not opened for writing", reader, &first, SA_TIME_END);
	CONDITION(saCkptSectionExpirationTimeSet, "no such section", checkpoint, &missing, SA_TIME_END);
	CONDITION(saCkptSectionExpirationTimeSet, "the section is the default section", default_only, &whole, SA_TIME_END);
	CONDITION(saCkptSectionOverwrite, "foreign handle", FOREIGN_HANDLE, &first, data, 1);
	CONDITION(saCkptSectionOverwrite, "section id is NULL", checkpoint, NULL, data, 1);
	CONDITION(saCkptSectionOverwrite, "data is NULL", checkpoint, &first, NULL, 1);
	CONDITION(saCkptSectionOverwrite, "not opened for writing", reader, &first, data, 1);
	CONDITION(saCkptSectionOverwrite, "no such section", checkpoint, &missing, data, 1);
	CONDITION(saCkptSectionOverwrite, "section too large", checkpoint, &first, data, SECTION_SIZE + 1);
}

/* Programs that request version B.02 must free the section ids that an iteration returns. */
static void free_library_memory(void)
{
	SaVersionT version = { 'B', 2, 2 };
	SaCkptSectionIterationHandleT iteration;
	SaCkptCheckpointHandleT opened;
	SaCkptSectionDescriptorT shown;
	SaCkptHandleT newer;

	NEED(saCkptInitialize(&newer, NULL, &version));
	NEED(saCkptCheckpointOpen(newer, &several, NULL, SA_CKPT_CHECKPOINT_READ, 10, &opened));
	NEED(saCkptSectionIterationInitialize(opened, SA_CKPT_SECTIONS_ANY, 0, &iteration));
	NEED(saCkptSectionIterationNext(iteration, &shown));
	NEED(saCkptSectionIterationFinalize(iteration));
	CONDITION(saCkptSectionIdFree, "foreign handle", FOREIGN_HANDLE, shown.sectionId.id);
	CONDITION(saCkptSectionIdFree, "id is NULL", opened, NULL);
	CONDITION(saCkptIOVectorElementDataFree, "foreign handle", FOREIGN_HANDLE, shown.sectionId.id);
	CONDITION(saCkptIOVectorElementDataFree, "data is NULL", opened, NULL);
	NEED(saCkptSectionIdFree(opened, shown.sectionId.id));
	NEED(saCkptFinalize(newer));
}

static void iterating(void)
{
	SaCkptSectionIterationHandleT iteration;
	SaCkptSectionDescriptorT section;

#define WALK(condition, with, chosen, place) \
	CONDITION(saCkptSectionIterationInitialize, condition, with, chosen, 0, place)
	WALK("foreign handle", FOREIGN_HANDLE, SA_CKPT_SECTIONS_ANY, &iteration);
	WALK("handle pointer is NULL", checkpoint, SA_CKPT_SECTIONS_ANY, NULL);
	WALK("unknown sectionsChosen", checkpoint, (SaCkptSectionsChosenT)6, &iteration);
#undef WALK
	NEED(saCkptSectionIterationInitialize(checkpoint, SA_CKPT_SECTIONS_CORRUPTED, 0, &iteration));
	CONDITION(saCkptSectionIterationNext, "foreign handle", FOREIGN_HANDLE, &section);
	CONDITION(saCkptSectionIterationNext, "sectionDescriptor is NULL", iteration, NULL);
	CONDITION(saCkptSectionIterationNext, "no more sections", iteration, &section);
	NEED(saCkptSectionIterationFinalize(iteration));
	CONDITION(saCkptSectionIterationNext, "already finalized", iteration, &section);
	CONDITION(saCkptSectionIterationFinalize, "already finalized", iteration);
	CONDITION(saCkptSectionIterationFinalize, "foreign handle", FOREIGN_HANDLE);
}

static void data_both_ways(void)
{
	SaCkptIOVectorElementT good = { first, data, 1, 0, 0 }, parts[2] = { good, good };
	SaUint32T index = 99;

#define BAD_SECOND(condition, member, value)                                                \
	do {                                                                                \
		parts[1] = good;                                                            \
		parts[1].member = value;                                                    \
		CONDITION(saCkptCheckpointWrite, condition, checkpoint, parts, 2, &index);  \
		if (index != 1)                                                             \
			printf("FAILED: erroneousVectorIndex is %u\n", index);              \
		index = 99;                                                                 \
	} while (0)
	CONDITION(saCkptCheckpointWrite, "foreign handle", FOREIGN_HANDLE, parts, 2, &index);
	CONDITION(saCkptCheckpointWrite, "vector is NULL", checkpoint, NULL, 2, &index);
	CONDITION(saCkptCheckpointWrite, "not opened for writing", reader, parts, 2, &index);
	BAD_SECOND("data is NULL", dataBuffer, NULL);
	BAD_SECOND("no such section", sectionId, missing);
	BAD_SECOND("beyond maxSectionSize", dataOffset, SECTION_SIZE);
	parts[0].dataSize = SECTION_SIZE;
	good.dataSize = SECTION_SIZE;
	BAD_SECOND("checkpoint would become too large", sectionId, second);
	NEED(saCkptCheckpointWrite(checkpoint, parts, 1, &index));
#undef BAD_SECOND
#define BAD_SECOND(condition, member, value)                                                \
	do {                                                                                \
		parts[1] = good;                                                            \
		parts[1].member = value;                                                    \
		CONDITION(saCkptCheckpointRead, condition, checkpoint, parts, 2, &index);   \
		if (index != 1)                                                             \
			printf("FAILED: erroneousVectorIndex is %u\n", index);              \
		index = 99;                                                                 \
	} while (0)
	CONDITION(saCkptCheckpointRead, "foreign handle", FOREIGN_HANDLE, parts, 2, &index);
	CONDITION(saCkptCheckpointRead, "vector is NULL", checkpoint, NULL, 2, &index);
	CONDITION(saCkptCheckpointRead, "not opened for reading", writer, parts, 2, &index);
	BAD_SECOND("no such section", sectionId, missing);
	BAD_SECOND("beyond the end of the section", dataOffset, SECTION_SIZE + 1);
#undef BAD_SECOND
}

static void replicas(void)
{
	SaCkptIOVectorElementT part = { whole, data, 1, 0, 0 };
	SaCkptCheckpointHandleT opened = open_of(&collocated, &COLLOCATED, ALL_MODES);
	SaCkptCheckpointHandleT only_read = open_of(&collocated, NULL, READ);
	SaCkptSectionIterationHandleT iteration;
	SaCkptCheckpointDescriptorT status;
	SaCkptChangesT changes;
	SaUint32T index;

	CONDITION(saCkptCheckpointWrite, "no active replica", opened, &part, 1, &index);
	CONDITION(saCkptCheckpointRead, "no active replica", opened, &part, 1, &index);
	CONDITION(saCkptSectionOverwrite, "no active replica", opened, &whole, data, 1);
	CONDITION(saCkptCheckpointStatusGet, "no active replica", opened, &status);
	CONDITION(saCkptSectionIterationInitialize, "no active replica", opened, SA_CKPT_SECTIONS_ANY, 0, &iteration);
	CONDITION(saCkptCheckpointChangesGet, "no active replica", opened, 0, &changes);
	CONDITION(saCkptActiveReplicaSet, "foreign handle", FOREIGN_HANDLE);
	CONDITION(saCkptActiveReplicaSet, "not opened for writing", only_read);
	CONDITION(saCkptActiveReplicaSet, "checkpoint is not collocated", checkpoint);
	NEED(saCkptActiveReplicaSet(opened));
	CONDITION(saCkptCheckpointSynchronize, "foreign handle", FOREIGN_HANDLE, TIMEOUT);
	CONDITION(saCkptCheckpointSynchronize, "timeout is 0", opened, 0);
	pause_executive();
	CONDITION(saCkptCheckpointSynchronize, "the daemon does not respond in time", opened, SHORT);
	resume_executive();
	CONDITION(saCkptCheckpointSynchronize, "not opened for writing", only_read, TIMEOUT);
	CONDITION(saCkptCheckpointSynchronize, "checkpoint uses SA_CKPT_WR_ALL_REPLICAS", checkpoint, TIMEOUT);
	CONDITION(saCkptCheckpointSynchronizeAsync, "foreign handle", FOREIGN_HANDLE, 1);
	CONDITION(saCkptCheckpointSynchronizeAsync, "not opened for writing", only_read, 1);
	CONDITION(saCkptCheckpointSynchronizeAsync, "checkpoint uses SA_CKPT_WR_ALL_REPLICAS", checkpoint, 1);
	NEED(saCkptCheckpointOpen(no_callbacks, &collocated, NULL, WRITE, TIMEOUT, &opened));
	CONDITION(saCkptCheckpointSynchronizeAsync, "no callback registered", opened, 1);
}

static void following(void)
{
	SaCkptCheckpointHandleT closed = open_of(&several, NULL, READ);
	SaCkptChangesT changes;

	NEED(saCkptCheckpointClose(closed));
	CONDITION(saCkptCheckpointChangesGet, "foreign handle", FOREIGN_HANDLE, 0, &changes);
	CONDITION(saCkptCheckpointChangesGet, "already closed", closed, 0, &changes);
	CONDITION(saCkptCheckpointChangesGet, "changes is NULL", reader, 0, NULL);
	CONDITION(saCkptCheckpointChangesGet, "negative timeout", reader, -1, &changes);
	CONDITION(saCkptCheckpointChangesGet, "not opened for reading", writer, 0, &changes);
}

int main(int argc, char **argv)
{
	static const SaCkptCallbacksT callbacks = { on_open, on_synchronized };
	SaCkptSectionCreationAttributesT attributes = { &first, SA_TIME_END };

	executive = argc > 1 ? atoi(argv[1]) : 0;
	handle = initialized(&callbacks);
	no_callbacks = initialized(NULL);
	checkpoint = open_of(&several, &SEVERAL, ALL_MODES);
	reader = open_of(&several, NULL, READ);
	writer = open_of(&several, NULL, WRITE);
	default_only = open_of(&single, &SINGLE, ALL_MODES);
	NEED(saCkptSectionCreate(checkpoint, &attributes, data, 1 + SECTION_SIZE / 2));

	life();
	open_arguments();
	open_async();
	checkpoints();
	creating_sections();
	changing_sections();
	iterating();
	free_library_memory();
	data_both_ways();
	replicas();
	following();
	NEED(saCkptFinalize(handle));
	NEED(saCkptFinalize(no_callbacks));
	return 0;
}
