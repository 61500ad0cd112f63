/*
 * A tour of Extended Virtual Synchrony: group messages and configuration changes.
 *
 *     cc $(python3 -m libais --cflags) -o testevs testevs.c $(python3 -m libais --libs evs)
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <corosync/evs.h>

#include "retry.h"

#define MESSAGES 5

static int delivered;

static void need(const char *what, cs_error_t result)
{
    if (result == CS_OK)
        return;
    fprintf(stderr, "%s failed with error %d\n", what, result);
    exit(1);
}

static void deliver(hdb_handle_t handle, unsigned int nodeid, const void *message, size_t size)
{
    (void)handle;
    printf("node %u: %.*s\n", nodeid, (int)size, (const char *)message);
    delivered++;
}

static void configure(hdb_handle_t handle, const unsigned int *members, size_t member_count,
                      const unsigned int *left, size_t left_count, const unsigned int *joined,
                      size_t joined_count, const struct evs_ring_id *ring)
{
    (void)handle, (void)left, (void)joined;
    printf("ring %x.%llx:", ring->nodeid, ring->seq);
    for (size_t i = 0; i < member_count; i++)
        printf(" %u", members[i]);
    printf(", %zu left, %zu joined\n", left_count, joined_count);
}

static void send_text(evs_handle_t handle, evs_guarantee_t guarantee, const struct evs_group *group, const char *text)
{
    struct iovec part = {(void *)text, strlen(text)};
    cs_error_t result;

    while ((result = evs_mcast_groups(handle, guarantee, group, 1, &part, 1)) == CS_ERR_TRY_AGAIN)
        poll(NULL, 0, 1);
    need("send", result);
}

int main(void)
{
    evs_callbacks_t callbacks = {deliver, configure};
    struct evs_group groups[2] = {{"news"}, {"weather"}};
    evs_handle_t handle;
    char text[32];
    cs_error_t result;

    do
        result = evs_initialize(&handle, &callbacks);
    while (try_again(result));
    need("initialise", result);
    need("join", evs_join(handle, groups, 2));
    for (int i = 0; i < MESSAGES; i++) {
        snprintf(text, sizeof text, "message %d", i);
        send_text(handle, i % 2 ? EVS_TYPE_SAFE : EVS_TYPE_AGREED, &groups[i % 2], text);
    }
    while (delivered < MESSAGES)
        need("dispatch", evs_dispatch(handle, CS_DISPATCH_ONE));
    need("finalize", evs_finalize(handle));
    return 0;
}
