/*
 * A tour of the Checkpoint Service: creating, reading and iterating over sections, and section expiry.
 *
 *     cc $(python3 -m libais --cflags) -o testckpt testckpt.c $(python3 -m libais --libs ckpt)
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <openais/saCkpt.h>

#include "retry.h"
#include "tour.h"

#define ALL_MODES (SA_CKPT_CHECKPOINT_CREATE | SA_CKPT_CHECKPOINT_READ | SA_CKPT_CHECKPOINT_WRITE)
#define TIMEOUT (10 * (SaTimeT)SA_TIME_ONE_SECOND)
#define LIFETIME (SaTimeT)(SA_TIME_ONE_SECOND / 2)

static const SaCkptCheckpointCreationAttributesT ATTRIBUTES = {
    .creationFlags = SA_CKPT_WR_ALL_REPLICAS,
    .checkpointSize = 4096,
    .retentionDuration = (SaTimeT)SA_TIME_ONE_SECOND,
    .maxSections = 4,
    .maxSectionSize = 1024,
    .maxSectionIdSize = 16,
};

static SaCkptCheckpointHandleT opened;

static SaTimeT now(void)
{
    struct timespec time;

    clock_gettime(CLOCK_REALTIME, &time);
    return (SaTimeT)time.tv_sec * (SaTimeT)SA_TIME_ONE_SECOND + time.tv_nsec;
}

static SaCkptSectionIdT section_id(char *name)
{
    return (SaCkptSectionIdT){(SaUint16T)strlen(name), (SaUint8T *)name};
}

static SaAisErrorT create(SaCkptCheckpointHandleT checkpoint, char *name, SaTimeT expires, char *data)
{
    SaCkptSectionIdT id = section_id(name);
    SaCkptSectionCreationAttributesT attributes = {&id, expires};

    return saCkptSectionCreate(checkpoint, &attributes, data, (SaUint32T)strlen(data));
}

static SaAisErrorT read_section(SaCkptCheckpointHandleT checkpoint, char *name, char *text, size_t size)
{
    SaCkptIOVectorElementT part = {section_id(name), text, size - 1, 0, 0};
    SaAisErrorT result = saCkptCheckpointRead(checkpoint, &part, 1, NULL);

    text[result == SA_AIS_OK ? part.readSize : 0] = '\0';
    return result;
}

static void opened_callback(SaInvocationT invocation, SaCkptCheckpointHandleT checkpoint, SaAisErrorT result)
{
    printf("  callback for invocation %llu\n", (unsigned long long)invocation);
    step("opened asynchronously", result, SA_AIS_OK);
    opened = checkpoint;
}

static void open_async(SaCkptHandleT handle, const SaNameT *name)
{
    SaSelectionObjectT selection;
    struct pollfd watched = {.events = POLLIN};

    step("open the checkpoint asynchronously",
         saCkptCheckpointOpenAsync(handle, 7, name, &ATTRIBUTES, ALL_MODES), SA_AIS_OK);
    step("get the descriptor for poll", saCkptSelectionObjectGet(handle, &selection), SA_AIS_OK);
    watched.fd = (int)selection;
    while (!opened) {
        poll(&watched, 1, -1);
        step("dispatch", saCkptDispatch(handle, SA_DISPATCH_ALL), SA_AIS_OK);
    }
}

static void show_sections(SaCkptCheckpointHandleT checkpoint)
{
    SaCkptSectionIterationHandleT iteration;
    SaCkptSectionDescriptorT section;

    step("iterate over the sections",
         saCkptSectionIterationInitialize(checkpoint, SA_CKPT_SECTIONS_ANY, 0, &iteration), SA_AIS_OK);
    while (saCkptSectionIterationNext(iteration, &section) == SA_AIS_OK)
        printf("  section %.*s: %llu bytes\n", section.sectionId.idLen, (char *)section.sectionId.id,
               (unsigned long long)section.sectionSize);
    step("finalize the iteration", saCkptSectionIterationFinalize(iteration), SA_AIS_OK);
}

static void use_sections(SaCkptCheckpointHandleT checkpoint)
{
    char text[64];
    SaCkptSectionIdT id = section_id("state");

    step("create a section", create(checkpoint, "state", SA_TIME_END, "idle"), SA_AIS_OK);
    step("create it again", create(checkpoint, "state", SA_TIME_END, "idle"), SA_AIS_ERR_EXIST);
    step("overwrite it", saCkptSectionOverwrite(checkpoint, &id, "running", 7), SA_AIS_OK);
    step("read it", read_section(checkpoint, "state", text, sizeof text), SA_AIS_OK);
    printf("  contents: %s\n", text);
    step("create a section that expires in half a second", create(checkpoint, "lease", now() + LIFETIME, "mine"),
         SA_AIS_OK);
    show_sections(checkpoint);
    while (read_section(checkpoint, "lease", text, sizeof text) == SA_AIS_OK)
        poll(NULL, 0, 10);
    step("read it after it has expired", read_section(checkpoint, "lease", text, sizeof text),
         SA_AIS_ERR_NOT_EXIST);
}

int main(void)
{
    SaVersionT version = {'B', 1, 1};
    SaCkptCallbacksT callbacks = {.saCkptCheckpointOpenCallback = opened_callback};
    SaNameT name = {8, "testckpt"};
    SaCkptCheckpointHandleT second;
    SaCkptHandleT handle;
    char text[64];
    SaAisErrorT result;

    do
        result = saCkptInitialize(&handle, &callbacks, &version);
    while (try_again(result));
    step("initialise", result, SA_AIS_OK);
    open_async(handle, &name);
    use_sections(opened);
    step("open it a second time, to read",
         saCkptCheckpointOpen(handle, &name, NULL, SA_CKPT_CHECKPOINT_READ, TIMEOUT, &second), SA_AIS_OK);
    step("unlink it: its name is free", saCkptCheckpointUnlink(handle, &name), SA_AIS_OK);
    step("read it after the unlink: open handles still work", read_section(second, "state", text, sizeof text), SA_AIS_OK);
    step("write through the read-only handle", create(second, "other", SA_TIME_END, ""), SA_AIS_ERR_ACCESS);
    step("close", saCkptCheckpointClose(opened), SA_AIS_OK);
    step("finalize, which closes the other handle", saCkptFinalize(handle), SA_AIS_OK);
    return 0;
}
