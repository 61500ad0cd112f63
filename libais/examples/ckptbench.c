/*
 * Measures how fast one program writes a checkpoint section, for several data sizes.
 *
 *     cc -O2 $(python3 -m libais --cflags) -o ckptbench ckptbench.c $(python3 -m libais --libs ckpt)
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <openais/saCkpt.h>

#include "retry.h"

#define TIMEOUT (10 * (SaTimeT)SA_TIME_ONE_SECOND)

static const size_t SIZES[] = {1, 1000, 5000, 20000, 50000, 100000, 200000};
static char data[200000];

static const SaCkptCheckpointCreationAttributesT ATTRIBUTES = {
    .creationFlags = SA_CKPT_WR_ALL_REPLICAS,
    .checkpointSize = sizeof data,
    .maxSections = 1,
    .maxSectionSize = sizeof data,
};

static void need(const char *what, SaAisErrorT result)
{
    if (result == SA_AIS_OK)
        return;
    fprintf(stderr, "%s failed with error %d\n", what, result);
    exit(1);
}

static double seconds(void)
{
    struct timespec time;

    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

static void overwrite(SaCkptCheckpointHandleT checkpoint, size_t size)
{
    const SaCkptSectionIdT id = SA_CKPT_DEFAULT_SECTION_ID;
    SaAisErrorT result;

    while ((result = saCkptSectionOverwrite(checkpoint, &id, data, size)) == SA_AIS_ERR_TRY_AGAIN)
        poll(NULL, 0, 1);
    need("overwrite", result);
}

static void measure(SaCkptCheckpointHandleT checkpoint, size_t size, double duration)
{
    double start = seconds(), took;
    long writes = 0;

    do {
        overwrite(checkpoint, size);
        writes++;
        took = seconds() - start;
    } while (took < duration);
    printf("%8zu %10.0f %10.2f\n", size, (double)writes / took, (double)writes * (double)size / took / 1e6);
    fflush(stdout);
}

int main(int argc, char **argv)
{
    double duration = argc > 1 ? atof(argv[1]) : 2.0;
    SaVersionT version = {'B', 1, 1};
    SaNameT name = {9, "ckptbench"};
    SaCkptCheckpointHandleT checkpoint;
    SaCkptHandleT handle;
    SaAisErrorT result;

    do
        result = saCkptInitialize(&handle, NULL, &version);
    while (try_again(result));
    need("initialise", result);
    need("open", saCkptCheckpointOpen(handle, &name, &ATTRIBUTES,
                                      SA_CKPT_CHECKPOINT_CREATE | SA_CKPT_CHECKPOINT_WRITE, TIMEOUT,
                                      &checkpoint));
    printf("%8s %10s %10s\n", "bytes", "writes/s", "MB/s");
    for (size_t i = 0; i < sizeof SIZES / sizeof *SIZES; i++)
        measure(checkpoint, SIZES[i], duration);
    need("finalize", saCkptFinalize(handle));
    return 0;
}
