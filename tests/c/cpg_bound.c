/*
 * Sends long messages to its own group and dispatches once after each, like corosync's cpgbound. It does not
 * dispatch while it retries after TRY_AGAIN.
 *
 *     cpg_bound SIZE COUNT
 *
 * Each message is one byte longer than the previous one. Prints `sent NUMBER`, then `got NUMBER` when all
 * have been delivered. On failure it prints `error ERROR` and the failed call, and exits with status 1.
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>

#include <corosync/cpg.h>

#define SIZE_MAX_TOLD 4000000
#define PAUSE_MS 10
#define TIMEOUT 2000

static unsigned char buffer[SIZE_MAX_TOLD];
static unsigned long got, wrong;
static size_t first;

static void deliver(cpg_handle_t handle, const struct cpg_name *group, uint32_t nodeid, uint32_t pid,
		    void *message, size_t size)
{
	(void)handle;
	(void)group;
	(void)nodeid;
	(void)pid;
	(void)message;
	wrong += size != first + got;
	got++;
}

static void confchg(cpg_handle_t handle, const struct cpg_name *group,
		    const struct cpg_address *members, size_t member_count,
		    const struct cpg_address *left, size_t left_count,
		    const struct cpg_address *joined, size_t joined_count)
{
	(void)handle;
	(void)group;
	(void)members;
	(void)member_count;
	(void)left;
	(void)left_count;
	(void)joined;
	(void)joined_count;
}

static int ended(const char *call, cs_error_t error)
{
	printf("error %d %s after %lu\n", error, call, got);
	return 1;
}

int main(int argument_count, char **arguments)
{
	cpg_callbacks_t callbacks = { deliver, confchg };
	struct cpg_name group = { .length = 5, .value = "bound" };
	cpg_handle_t handle;
	cs_error_t error;
	unsigned long count, sent;

	if (argument_count != 3 || (first = strtoul(arguments[1], NULL, 10)) == 0 ||
	    (count = strtoul(arguments[2], NULL, 10)) + first > SIZE_MAX_TOLD) {
		fprintf(stderr, "usage: cpg_bound SIZE COUNT\n");
		return 2;
	}
	while ((error = cpg_initialize(&handle, &callbacks)) == CS_ERR_TRY_AGAIN)
		poll(NULL, 0, PAUSE_MS);
	while (error == CS_OK && (error = cpg_join(handle, &group)) == CS_ERR_TRY_AGAIN)
		poll(NULL, 0, PAUSE_MS);
	if (error != CS_OK)
		return ended("cpg_join", error);
	for (sent = 0; sent < count; sent++) {
		struct iovec part = { buffer, first + sent };

		while ((error = cpg_mcast_joined(handle, CPG_TYPE_AGREED, &part, 1)) == CS_ERR_TRY_AGAIN)
			;
		if (error != CS_OK)
			return ended("cpg_mcast_joined", error);
		error = cpg_dispatch(handle, CS_DISPATCH_ALL);
		if (error != CS_OK && error != CS_ERR_TRY_AGAIN)
			return ended("cpg_dispatch", error);
	}
	printf("sent %lu\n", sent);
	for (int tries = 0; got < sent && tries < TIMEOUT; tries++) {
		error = cpg_dispatch(handle, CS_DISPATCH_ALL);
		if (error != CS_OK && error != CS_ERR_TRY_AGAIN)
			return ended("cpg_dispatch", error);
		poll(NULL, 0, PAUSE_MS);
	}
	printf("got %lu\n", got);
	return got == sent && !wrong ? 0 : 1;
}
