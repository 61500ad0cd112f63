/* A thin wrapper around the parts of libcpg that the benchmark uses. */
#ifndef BENCH_GROUP_H
#define BENCH_GROUP_H

#include <corosync/cpg.h>

#include "wire.h"

typedef void (*group_deliver_fn)(uint32_t nodeid, uint32_t pid, const void *message, size_t size);
typedef void (*group_change_fn)(const struct cpg_address *members, size_t count);

/* Connects and joins the group. Prints an error and exits on failure. */
void group_join(const char *name, group_deliver_fn deliver, group_change_fn change);
int group_fd(void);
uint32_t group_nodeid(void);
/* Dispatches all pending events. Exits if the daemon is gone. */
void group_dispatch(void);
/* Fills in magic and check, and multicasts the message. Returns false if it must be retried. */
int group_send(struct head *head, const void *body);
void group_leave(void);

#endif
