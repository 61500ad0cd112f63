/*
 * Measures how fast one program publishes events, for several sizes.
 *
 *     cc -O2 $(python3 -m libais --cflags) -o evtbench evtbench.c $(python3 -m libais --libs evt)
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <openais/saEvt.h>

#include "retry.h"

#define TIMEOUT (10 * (SaTimeT)SA_TIME_ONE_SECOND)

static const size_t SIZES[] = {1, 1000, 10000, 50000};
static char data[50000];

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

static void publish(SaEvtEventHandleT event, size_t size)
{
    SaEvtEventIdT id;
    SaAisErrorT result;

    while ((result = saEvtEventPublish(event, data, size, &id)) == SA_AIS_ERR_TRY_AGAIN)
        poll(NULL, 0, 1);
    need("publish", result);
}

static void measure(SaEvtEventHandleT event, size_t size, double duration)
{
    double start = seconds(), took;
    long events = 0;

    do {
        publish(event, size);
        events++;
        took = seconds() - start;
    } while (took < duration);
    printf("%8zu %10.0f %10.2f\n", size, (double)events / took, (double)events * (double)size / took / 1e6);
    fflush(stdout);
}

int main(int argc, char **argv)
{
    double duration = argc > 1 ? atof(argv[1]) : 2.0;
    SaVersionT version = {'B', 1, 1};
    SaNameT name = {8, "evtbench"};
    SaEvtChannelHandleT channel;
    SaEvtEventHandleT event;
    SaEvtHandleT handle;
    SaAisErrorT result;

    do
        result = saEvtInitialize(&handle, NULL, &version);
    while (try_again(result));
    need("initialise", result);
    need("open", saEvtChannelOpen(handle, &name, SA_EVT_CHANNEL_CREATE | SA_EVT_CHANNEL_PUBLISHER, TIMEOUT,
                                  &channel));
    need("allocate", saEvtEventAllocate(channel, &event));
    printf("%8s %10s %10s\n", "bytes", "events/s", "MB/s");
    for (size_t i = 0; i < sizeof SIZES / sizeof *SIZES; i++)
        measure(event, SIZES[i], duration);
    need("unlink", saEvtChannelUnlink(handle, &name));
    need("finalize", saEvtFinalize(handle));
    return 0;
}
