/*
 * Sends each line of standard input to a closed process group, and prints the group's messages and membership
 * changes. Run it several times, on one node or on many. Ctrl-D leaves the group.
 *
 *     cc $(python3 -m libais --cflags) -o testcpg testcpg.c $(python3 -m libais --libs cpg)
 *     ./testcpg [GROUP]
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <corosync/cpg.h>

#include "group.h"

static unsigned int own_nodeid;
static int has_left;

static void on_message(cpg_handle_t handle, const struct cpg_name *group, uint32_t nodeid, uint32_t pid,
                       void *message, size_t size)
{
    (void)handle, (void)group;
    printf("node %u pid %u: %.*s\n", nodeid, pid, (int)size, (const char *)message);
}

static void on_change(cpg_handle_t handle, const struct cpg_name *group, const struct cpg_address *members,
                      size_t member_count, const struct cpg_address *left, size_t left_count,
                      const struct cpg_address *joined, size_t joined_count)
{
    (void)handle, (void)group, (void)members;
    for (size_t i = 0; i < joined_count; i++)
        printf("node %u pid %u has joined\n", joined[i].nodeid, joined[i].pid);
    for (size_t i = 0; i < left_count; i++) {
        printf("node %u pid %u has left\n", left[i].nodeid, left[i].pid);
        has_left |= left[i].nodeid == own_nodeid && left[i].pid == (uint32_t)getpid();
    }
    printf("members: %zu\n", member_count);
}

/* Send one line of standard input. Return 0 at the end of the input. */
static int send_line(cpg_handle_t handle)
{
    char line[4096];
    struct iovec part = {line, 0};
    cs_error_t result;

    if (fgets(line, sizeof line, stdin) == NULL)
        return 0;
    part.iov_len = strcspn(line, "\n");
    while ((result = cpg_mcast_joined(handle, CPG_TYPE_AGREED, &part, 1)) == CS_ERR_TRY_AGAIN)
        dispatch_pending(handle);
    need("send", result);
    return 1;
}

int main(int argc, char **argv)
{
    cpg_callbacks_t callbacks = {on_message, on_change};
    struct cpg_name group = group_name(argc > 1 ? argv[1] : "testcpg");
    cpg_handle_t handle = join(&group, &callbacks);
    struct pollfd watched[] = {{.fd = 0, .events = POLLIN}, {.events = POLLIN}};
    cs_error_t result;

    setvbuf(stdout, NULL, _IOLBF, 0);
    setvbuf(stdin, NULL, _IONBF, 0); /* poll() cannot see lines that wait in a stdio buffer. */
    need("node id", cpg_local_get(handle, &own_nodeid));
    need("descriptor", cpg_fd_get(handle, &watched[1].fd));
    puts("Type a message and press Enter. Ctrl-D leaves the group.");
    do {
        if (poll(watched, 2, -1) < 0)
            watched[0].revents = 0;
        need("dispatch", cpg_dispatch(handle, CS_DISPATCH_ALL));
    } while (!watched[0].revents || send_line(handle));
    /* The leave is ordered after this program's messages, so waiting for it prints all of them. */
    while ((result = cpg_leave(handle, &group)) == CS_ERR_TRY_AGAIN)
        dispatch_pending(handle);
    need("leave", result);
    while (!has_left)
        need("dispatch", cpg_dispatch(handle, CS_DISPATCH_ONE));
    need("finalize", cpg_finalize(handle));
    return 0;
}
