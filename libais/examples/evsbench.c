/*
 * Measures how fast one program multicasts messages and receives them back, for several sizes.
 *
 *     cc -O2 $(python3 -m libais --cflags) -o evsbench evsbench.c $(python3 -m libais --libs evs)
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <corosync/evs.h>

#include "retry.h"

static const size_t SIZES[] = {1, 1000, 5000, 20000, 200000, 1000000};
static char data[1000000];
static long delivered;

static void need(const char *what, cs_error_t result)
{
    if (result == CS_OK)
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

static void deliver(hdb_handle_t handle, unsigned int nodeid, const void *message, size_t size)
{
    (void)handle, (void)nodeid, (void)message, (void)size;
    delivered++;
}

static void measure(evs_handle_t handle, size_t size, double duration)
{
    struct iovec part = {data, size};
    double start = seconds(), took;
    long sent = 0;

    delivered = 0;
    while (seconds() - start < duration) {
        cs_error_t result = evs_mcast_joined(handle, EVS_TYPE_AGREED, &part, 1);

        if (result == CS_OK)
            sent++;
        else if (result == CS_ERR_TRY_AGAIN)
            poll(NULL, 0, 1);
        else
            need("send", result);
        need("dispatch", evs_dispatch(handle, CS_DISPATCH_ALL));
    }
    while (delivered < sent)
        need("dispatch", evs_dispatch(handle, CS_DISPATCH_ONE));
    took = seconds() - start;
    printf("%8zu %10.0f %10.2f\n", size, (double)sent / took, (double)sent * (double)size / took / 1e6);
    fflush(stdout);
}

int main(int argc, char **argv)
{
    double duration = argc > 1 ? atof(argv[1]) : 2.0;
    evs_callbacks_t callbacks = {.evs_deliver_fn = deliver};
    struct evs_group group = {"evsbench"};
    evs_handle_t handle;
    cs_error_t result;

    do
        result = evs_initialize(&handle, &callbacks);
    while (try_again(result));
    need("initialise", result);
    need("join", evs_join(handle, &group, 1));
    printf("%8s %10s %10s\n", "bytes", "messages/s", "MB/s");
    for (size_t i = 0; i < sizeof SIZES / sizeof *SIZES; i++)
        measure(handle, SIZES[i], duration);
    need("finalize", evs_finalize(handle));
    return 0;
}
