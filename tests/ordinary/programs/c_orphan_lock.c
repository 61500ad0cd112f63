/* Guards an import with an orphan lock, which outlasts the daemon, and saves its position in a checkpoint. */
#include <saCkpt.h>
#include <saLck.h>

#include "world.h"

static SaNameT name = {6, "import"};

static SaAisErrorT save(long position)
{
    SaCkptIOVectorElementT part = {.dataBuffer = &position, .dataSize = sizeof position};
    SaCkptCheckpointCreationAttributesT attributes = {
        SA_CKPT_WR_ALL_REPLICAS, sizeof position, SA_TIME_END, 1, sizeof position, 0};
    SaCkptCheckpointOpenFlagsT flags = SA_CKPT_CHECKPOINT_CREATE | SA_CKPT_CHECKPOINT_WRITE;
    SaCkptHandleT checkpoints;
    SaCkptCheckpointHandleT checkpoint;
    SaAisErrorT result = saCkptInitialize(&checkpoints, NULL, &(SaVersionT){'B', 1, 1});

    if (result == SA_AIS_OK) {
        result = saCkptCheckpointOpen(checkpoints, &name, &attributes, flags, SA_TIME_END, &checkpoint);
        if (result == SA_AIS_OK)
            result = saCkptCheckpointWrite(checkpoint, &part, 1, NULL);
        saCkptFinalize(checkpoints);
    }
    return result == SA_AIS_ERR_LIBRARY || result == SA_AIS_ERR_TIMEOUT ? SA_AIS_ERR_TRY_AGAIN : result;
}

int main(void)
{
    SaLckHandleT locks;
    SaLckResourceHandleT resource;
    SaLckLockIdT lock;
    SaLckLockStatusT status;

    CHECK(saLckInitialize(&locks, NULL, &(SaVersionT){'B', 3, 1}));
    CHECK(saLckResourceOpen(locks, &name, SA_LCK_RESOURCE_CREATE, SA_TIME_END, &resource));
    CHECK(saLckResourceLock(resource, &lock, SA_LCK_EX_LOCK_MODE, SA_LCK_LOCK_ORPHAN, 0, SA_TIME_END, &status));
    if (status != SA_LCK_LOCK_GRANTED)
        return 2; /* an earlier import has failed, and an operator must look at it */
    for (long number; (number = next_request());) {
        receive(number, 0);
        CHECK(save(number));
    }
    saLckResourceUnlock(lock, SA_TIME_END);
    return 0;
}
