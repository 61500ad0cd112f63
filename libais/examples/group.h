/* Joins a closed process group and checks results, for the CPG example programs. */
#ifndef EXAMPLES_GROUP_H
#define EXAMPLES_GROUP_H

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <corosync/cpg.h>

#include "retry.h"

static inline void need(const char *what, cs_error_t result)
{
    if (result == CS_OK)
        return;
    fprintf(stderr, "%s failed with %s (%d)\n", what, cs_strerror(result), result);
    if (result == CS_ERR_LIBRARY)
        fprintf(stderr, "Check that aisexec is running on this node.\n");
    if (result == CS_ERR_ACCESS)
        fprintf(stderr, "Run as root, or allow this user with a file in /etc/corosync/uidgid.d.\n");
    exit(1);
}

static inline struct cpg_name group_name(const char *text)
{
    struct cpg_name name = {.length = (uint32_t)strlen(text)};

    if (name.length > sizeof name.value) {
        fprintf(stderr, "The group name is too long. Use at most %zu bytes.\n", sizeof name.value);
        exit(1);
    }
    memcpy(name.value, text, name.length);
    return name;
}

/* Return a handle that has asked to join the group. */
static inline cpg_handle_t join(const struct cpg_name *group, cpg_callbacks_t *callbacks)
{
    cpg_handle_t handle;
    cs_error_t result;

    do
        result = cpg_initialize(&handle, callbacks);
    while (try_again(result));
    need("initialise", result);
    do
        result = cpg_join(handle, group);
    while (try_again(result));
    need("join", result);
    return handle;
}

/* Pause briefly after TRY_AGAIN. A sender must keep receiving, or its messages pile up in the daemon. */
static inline void dispatch_pending(cpg_handle_t handle)
{
    poll(NULL, 0, 1);
    need("dispatch", cpg_dispatch(handle, CS_DISPATCH_ALL));
}

#endif
