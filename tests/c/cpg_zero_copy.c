/*
 * Sends a message of each size from a zero-copy buffer to its own group, and a short one after it.
 *
 *     cpg_zero_copy SIZE...
 *
 * Prints the size, the result of cpg_zcb_mcast_joined, and the bytes that arrived intact before the short
 * message.
 */
#include <string.h>
#include <sys/uio.h>

#include <corosync/cpg.h>

#include "conformance.h"

#define BUFFER_SIZE (2 * 1024 * 1024)

static unsigned char *buffer;
static size_t intact;
static int has_short;

static void deliver(cpg_handle_t handle, const struct cpg_name *group, uint32_t nodeid, uint32_t pid,
		    void *message, size_t size)
{
	(void)handle;
	(void)group;
	(void)nodeid;
	(void)pid;
	if (size == 1)
		has_short = 1;
	else if (memcmp(message, buffer, size) == 0)
		intact += size;
}

int main(int argument_count, char **arguments)
{
	cpg_callbacks_t callbacks = { deliver, NULL };
	struct cpg_name group = { .length = 4, .value = "zero" };
	struct iovec part = { "x", 1 };
	cpg_handle_t handle;
	void *memory;

	if (RETRY(cpg_initialize(&handle, &callbacks)) != CS_OK || RETRY(cpg_join(handle, &group)) != CS_OK ||
	    RETRY(cpg_zcb_alloc(handle, BUFFER_SIZE, &memory)) != CS_OK)
		fail("no buffer in a group");
	buffer = memory;
	for (size_t at = 0; at < BUFFER_SIZE; at++)
		buffer[at] = at % 251;
	for (int each = 1; each < argument_count; each++) {
		size_t size = strtoul(arguments[each], NULL, 10);
		cs_error_t result = RETRY(cpg_zcb_mcast_joined(handle, CPG_TYPE_AGREED, buffer, size));

		intact = has_short = 0;
		if (RETRY(cpg_mcast_joined(handle, CPG_TYPE_AGREED, &part, 1)) != CS_OK)
			fail("the short message was refused");
		while (!has_short)
			if (!has_event(cpg_fd_get, handle, TIMEOUT_MS) || cpg_dispatch(handle, CS_DISPATCH_ALL) != CS_OK)
				fail("the receiver has stalled");
		printf("%zu %s %zu\n", size, error_name(result), intact);
	}
	return 0;
}
