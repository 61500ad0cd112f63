/* Adds to a total in a checkpoint under a lock, and repeats each call after TRY_AGAIN. */
#include <saCkpt.h>
#include <saLck.h>

#include "world.h"

int main(int count, char **arguments)
{
    SaNameT name = {9, "c_counter"};
    long total = 0;
    SaCkptIOVectorElementT part = {.dataBuffer = &total, .dataSize = sizeof total};
    SaCkptCheckpointCreationAttributesT attributes = {
        SA_CKPT_WR_ALL_REPLICAS, sizeof total, SA_TIME_END, 1, sizeof total, 0};
    SaCkptCheckpointOpenFlagsT flags = SA_CKPT_CHECKPOINT_CREATE | SA_CKPT_CHECKPOINT_READ | SA_CKPT_CHECKPOINT_WRITE;
    SaCkptHandleT checkpoints;
    SaCkptCheckpointHandleT checkpoint;
    SaLckHandleT locks;
    SaLckResourceHandleT resource;
    SaLckLockIdT lock;
    SaLckLockStatusT status;

    CHECK(saCkptInitialize(&checkpoints, NULL, &(SaVersionT){'B', 1, 1}));
    CHECK(saCkptCheckpointOpen(checkpoints, &name, &attributes, flags, SA_TIME_END, &checkpoint));
    if (strcmp(arguments[count - 1], "auditor") == 0) {
        for (ready(); afterwards(); show(total))
            CHECK(saCkptCheckpointRead(checkpoint, &part, 1, NULL));
    }
    CHECK(saLckInitialize(&locks, NULL, &(SaVersionT){'B', 3, 1}));
    CHECK(saLckResourceOpen(locks, &name, SA_LCK_RESOURCE_CREATE, SA_TIME_END, &resource));
    while (next_request()) {
        CHECK(saLckResourceLock(resource, &lock, SA_LCK_EX_LOCK_MODE, 0, 0, SA_TIME_END, &status));
        CHECK(saCkptCheckpointRead(checkpoint, &part, 1, NULL));
        total += look_up();
        CHECK(saCkptCheckpointWrite(checkpoint, &part, 1, NULL));
        CHECK(saLckResourceUnlock(lock, SA_TIME_END));
    }
    return 0;
}
