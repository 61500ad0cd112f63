/*
 * Measures checkpoint write throughput with many threads, each with its own handle and checkpoint.
 *
 *     cc -O2 -pthread $(python3 -m libais --cflags) -o ckptbenchth ckptbenchth.c \
 *         $(python3 -m libais --libs ckpt)
 *     ./ckptbenchth [SECONDS [THREADS ...]]
 */
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <openais/saCkpt.h>

#include "retry.h"

#define SIZE 10000
#define THREADS_MAX 500
#define TIMEOUT (10 * (SaTimeT)SA_TIME_ONE_SECOND)

static const SaCkptCheckpointCreationAttributesT ATTRIBUTES = {
    .creationFlags = SA_CKPT_WR_ALL_REPLICAS,
    .checkpointSize = SIZE,
    .maxSections = 1,
    .maxSectionSize = SIZE,
};

struct writer {
    pthread_t thread;
    SaCkptHandleT handle;
    SaCkptCheckpointHandleT checkpoint;
    double until;
    long writes;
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

static void open_checkpoint(struct writer *writer, int number)
{
    SaVersionT version = {'B', 1, 1};
    SaNameT name;
    SaAisErrorT result;

    name.length = (SaUint16T)snprintf((char *)name.value, sizeof name.value, "ckptbenchth %d", number);
    do
        result = saCkptInitialize(&writer->handle, NULL, &version);
    while (try_again(result));
    need("initialise", result);
    need("open", saCkptCheckpointOpen(writer->handle, &name, &ATTRIBUTES,
                                      SA_CKPT_CHECKPOINT_CREATE | SA_CKPT_CHECKPOINT_WRITE, TIMEOUT,
                                      &writer->checkpoint));
}

static void *write_loop(void *argument)
{
    static char data[SIZE];
    const SaCkptSectionIdT id = SA_CKPT_DEFAULT_SECTION_ID;
    struct writer *writer = argument;
    SaAisErrorT result;

    while (seconds() < writer->until) {
        result = saCkptSectionOverwrite(writer->checkpoint, &id, data, sizeof data);
        if (result == SA_AIS_ERR_TRY_AGAIN) {
            poll(NULL, 0, 1);
            continue;
        }
        need("overwrite", result);
        writer->writes++;
    }
    return NULL;
}

static void measure(int threads, double duration)
{
    static struct writer writers[THREADS_MAX];
    double start, took;
    long writes = 0;

    for (int i = 0; i < threads; i++)
        open_checkpoint(&writers[i], i);
    start = seconds();
    for (int i = 0; i < threads; i++) {
        writers[i].until = start + duration;
        writers[i].writes = 0;
        if (pthread_create(&writers[i].thread, NULL, write_loop, &writers[i]) != 0) {
            fprintf(stderr, "cannot create thread %d\n", i);
            exit(1);
        }
    }
    for (int i = 0; i < threads; i++) {
        pthread_join(writers[i].thread, NULL);
        writes += writers[i].writes;
    }
    took = seconds() - start;
    for (int i = 0; i < threads; i++)
        need("finalize", saCkptFinalize(writers[i].handle));
    printf("%8d %10.0f %10.2f\n", threads, (double)writes / took, (double)writes * SIZE / took / 1e6);
    fflush(stdout);
}

int main(int argc, char **argv)
{
    static const int THREADS[] = {1, 4, 16, 64};
    double duration = argc > 1 ? atof(argv[1]) : 2.0;

    printf("%d bytes per write\n%8s %10s %10s\n", SIZE, "threads", "writes/s", "MB/s");
    for (int i = 2; i < argc; i++)
        measure(atoi(argv[i]) < THREADS_MAX ? atoi(argv[i]) : THREADS_MAX, duration);
    for (size_t i = 0; argc < 3 && i < sizeof THREADS / sizeof *THREADS; i++)
        measure(THREADS[i], duration);
    return 0;
}
