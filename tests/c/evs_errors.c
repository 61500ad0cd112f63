/*
 * Calls every function of <evs.h> with each documented error condition and prints a line for each:
 * function | condition | result.  Needs root.
 * Libraries: evs
 */
#define _GNU_SOURCE
#include <string.h>

#include <evs.h>

#define RESULT_PREFIX "CS_"
#include "ais_errors.h"

#define GROUPS_PER_MESSAGE 60
#define GROUPS_PER_HANDLE 4096
#define MESSAGE_MAX (1024 * 1024 - 2048)

static evs_handle_t handle;
static struct evs_group many[GROUPS_PER_HANDLE + 1];
static char message[MESSAGE_MAX + 1];

static void life(void)
{
	evs_handle_t finalized, none;
	int fd, own = enter_empty_namespace();
	void *context;

	CONDITION(evs_initialize, "the daemon is not running", &none, NULL);
	leave_empty_namespace(own);
	CONDITION(evs_initialize, "handle is NULL", NULL, NULL);
	CONDITION(evs_fd_get, "fd is NULL", handle, NULL);
	CONDITION(evs_fd_get, "foreign handle", FOREIGN_HANDLE, &fd);
	CONDITION(evs_context_get, "context is NULL", handle, NULL);
	CONDITION(evs_context_get, "foreign handle", FOREIGN_HANDLE, &context);
	CONDITION(evs_context_set, "foreign handle", FOREIGN_HANDLE, NULL);
	CONDITION(evs_dispatch, "unknown flags", handle, (cs_dispatch_flags_t)9);
	CONDITION(evs_dispatch, "foreign handle", FOREIGN_HANDLE, CS_DISPATCH_ALL);
	CONDITION(evs_finalize, "foreign handle", FOREIGN_HANDLE);
	NEED(evs_initialize(&finalized, NULL));
	NEED(evs_finalize(finalized));
	CONDITION(evs_finalize, "already finalized", finalized);
	CONDITION(evs_dispatch, "already finalized", finalized, CS_DISPATCH_ALL);
}

static void groups(void)
{
	unsigned members[1];
	size_t room = 1;

	CONDITION(evs_join, "foreign handle", FOREIGN_HANDLE, many, 1);
	CONDITION(evs_join, "groups is NULL", handle, NULL, 1);
	CONDITION(evs_join, "more than 4096 groups", handle, many, GROUPS_PER_HANDLE + 1);
	CONDITION(evs_leave, "foreign handle", FOREIGN_HANDLE, many, 1);
	CONDITION(evs_leave, "groups is NULL", handle, NULL, 1);
	CONDITION(evs_leave, "one of the groups is not joined", handle, many, 2);
	CONDITION(evs_membership_get, "foreign handle", FOREIGN_HANDLE, NULL, members, &room);
	CONDITION(evs_membership_get, "member_list_entries is NULL", handle, NULL, members, NULL);
}

static void sending(void)
{
	const struct iovec small = { message, 1 }, large = { message, sizeof message };
	const evs_guarantee_t agreed = EVS_TYPE_AGREED;

	CONDITION(evs_mcast_joined, "foreign handle", FOREIGN_HANDLE, agreed, &small, 1);
	CONDITION(evs_mcast_joined, "iovec is NULL", handle, agreed, NULL, 1);
	CONDITION(evs_mcast_joined, "unknown guarantee", handle, (evs_guarantee_t)9, &small, 1);
	CONDITION(evs_mcast_joined, "more than 1,046,528 bytes", handle, agreed, &large, 1);
	CONDITION(evs_mcast_groups, "foreign handle", FOREIGN_HANDLE, agreed, many, 1, &small, 1);
	CONDITION(evs_mcast_groups, "groups is NULL", handle, agreed, NULL, 1, &small, 1);
	CONDITION(evs_mcast_groups, "iovec is NULL", handle, agreed, many, 1, NULL, 1);
	CONDITION(evs_mcast_groups, "unknown guarantee", handle, (evs_guarantee_t)9, many, 1, &small, 1);
	CONDITION(evs_mcast_groups, "more than 1,046,528 bytes", handle, agreed, many, 1, &large, 1);
	CONDITION(evs_mcast_groups, "more than 60 groups", handle, agreed, many, GROUPS_PER_MESSAGE + 1, &small, 1);
	NEED(evs_join(handle, many, GROUPS_PER_MESSAGE + 1));
	CONDITION(evs_mcast_joined, "more than 60 groups joined", handle, agreed, &small, 1);
}

int main(void)
{
	for (int i = 0; i <= GROUPS_PER_HANDLE; i++)
		memcpy(many[i].key, &i, sizeof i);
	NEED(evs_initialize(&handle, NULL));
	life();
	groups();
	sending();
	NEED(evs_finalize(handle));
	return 0;
}
