/* A component with one thread, which answers health checks between its writes of a durable checkpoint.
 * It appends "started" and then a line for each hundred writes to the file in its first argument.
 * With a second argument, it takes and releases the lock of that name instead of writing. */
#include <poll.h>
#include <saAmf.h>
#include <saCkpt.h>
#include <saLck.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#pragma GCC diagnostic ignored "-Wunused-parameter"

static SaAmfHandleT amf;
static FILE *notes;

static void check(SaInvocationT invocation, const SaNameT *component, SaAmfHealthcheckKeyT *key)
{
    saAmfResponse(amf, invocation, SA_AIS_OK);
}

static void set(SaInvocationT invocation, const SaNameT *component, SaAmfHAStateT state, SaAmfCSIDescriptorT work)
{
    saAmfResponse(amf, invocation, SA_AIS_OK);
}

static void take_away(SaInvocationT invocation, const SaNameT *component, const SaNameT *work, SaAmfCSIFlagsT flags)
{
    saAmfResponse(amf, invocation, SA_AIS_OK);
}

static void end(SaInvocationT invocation, const SaNameT *component)
{
    saAmfResponse(amf, invocation, SA_AIS_OK);
    exit(0);
}

#define RETRY(call) \
    do { \
        SaAisErrorT result; \
        while ((result = (call)) == SA_AIS_ERR_TRY_AGAIN) \
            poll(NULL, 0, 10); \
        if (result != SA_AIS_OK) { \
            fprintf(notes, "%s: error %d\n", #call, result); \
            exit(1); \
        } \
    } while (0)

static SaLckResourceHandleT open_lock(const char *text)
{
    SaVersionT version = {'B', 3, 1};
    SaNameT name = {(SaUint16T)strlen(text), ""};
    SaLckHandleT service;
    SaLckResourceHandleT resource;

    memcpy(name.value, text, name.length);
    RETRY(saLckInitialize(&service, NULL, &version));
    RETRY(saLckResourceOpen(service, &name, SA_LCK_RESOURCE_CREATE, SA_TIME_END, &resource));
    return resource;
}

static void lock_and_unlock(SaLckResourceHandleT resource)
{
    SaLckLockIdT lock;
    SaLckLockStatusT status;

    RETRY(saLckResourceLock(resource, &lock, SA_LCK_EX_LOCK_MODE, 0, 0, SA_TIME_END, &status));
    if (status != SA_LCK_LOCK_GRANTED) {
        fprintf(notes, "lock status %d\n", status);
        exit(1);
    }
    RETRY(saLckResourceUnlock(lock, SA_TIME_END));
}

int main(int argc, char **argv)
{
    const SaAmfCallbacksT callbacks = {
        .saAmfHealthcheckCallback = check,
        .saAmfCSISetCallback = set,
        .saAmfCSIRemoveCallback = take_away,
        .saAmfComponentTerminateCallback = end,
    };
    const SaCkptCheckpointCreationAttributesT attributes = {SA_CKPT_WR_ALL_REPLICAS, 8, SA_TIME_END, 1, 8, 8};
    const SaCkptCheckpointOpenFlagsT flags =
        SA_CKPT_CHECKPOINT_CREATE | SA_CKPT_CHECKPOINT_WRITE | SA_CKPT_CHECKPOINT_DURABLE;
    const SaNameT checkpoint_name = {5, "count"};
    const SaAmfHealthcheckKeyT key = {"alive", 5};
    SaCkptSectionIdT section = SA_CKPT_DEFAULT_SECTION_ID;
    SaVersionT version = {'B', 1, 1};
    SaCkptHandleT service;
    SaCkptCheckpointHandleT checkpoint = 0;
    SaNameT name;
    SaLckResourceHandleT resource = 0;

    notes = argc > 1 ? fopen(argv[1], "a") : NULL;
    if (!notes)
        return 2;
    setlinebuf(notes);
    fprintf(notes, "started\n");
    if (argc > 2) {
        resource = open_lock(argv[2]);
    } else {
        RETRY(saCkptInitialize(&service, NULL, &version));
        RETRY(saCkptCheckpointOpen(service, &checkpoint_name, &attributes, flags, SA_TIME_END, &checkpoint));
    }
    RETRY(saAmfInitialize(&amf, &callbacks, &version));
    RETRY(saAmfComponentNameGet(amf, &name));
    RETRY(saAmfComponentRegister(amf, &name, NULL));
    RETRY(saAmfHealthcheckStart(amf, &name, &key, SA_AMF_HEALTHCHECK_AMF_INVOKED, SA_AMF_COMPONENT_RESTART));
    for (long long count = 1; saAmfDispatch(amf, SA_DISPATCH_ALL) == SA_AIS_OK; count++) {
        if (argc > 2)
            lock_and_unlock(resource);
        else
            RETRY(saCkptSectionOverwrite(checkpoint, &section, &count, sizeof count));
        if (count % 100 == 0)
            fprintf(notes, "%lld\n", count);
        poll(NULL, 0, 20);
    }
    return 1;
}
