/* EVS benchmark: multicast messages and wait for their delivery to this process. */
#include "calls.h"

#include <poll.h>
#include <stdio.h>
#include <sys/uio.h>
#include <unistd.h>

#include <evs.h>

static evs_handle_t handle;
static struct pollfd watched = { .events = POLLIN };
static unsigned delivered;

static void deliver(hdb_handle_t from, unsigned nodeid, const void *message, size_t size)
{
	(void)from;
	(void)nodeid;
	(void)message;
	(void)size;
	delivered++;
}

static void open_group(size_t largest)
{
	static evs_callbacks_t callbacks = { .evs_deliver_fn = deliver };
	struct evs_group group = { "" };

	(void)largest;
	snprintf(group.key, sizeof group.key, "aisexec-bench %d", getpid());
	need("evs_initialize", evs_initialize(&handle, &callbacks));
	need("evs_fd_get", evs_fd_get(handle, &watched.fd));
	need("evs_join", evs_join(handle, &group, 1));
}

static int mcast(size_t size)
{
	struct iovec part = { bench_data, size };
	int result = evs_mcast_joined(handle, EVS_TYPE_AGREED, &part, 1);

	if (result == CS_ERR_TRY_AGAIN)
		return 0;
	need("evs_mcast_joined", result);
	return 1;
}

static void await_delivery(void)
{
	while (delivered == 0) {
		poll(&watched, 1, -1);
		need("evs_dispatch", evs_dispatch(handle, CS_DISPATCH_ALL));
	}
	delivered--;
}

static const struct call calls[] = { { "mcast", 16, mcast, await_delivery },
				     { "one by one", 1, mcast, await_delivery },
				     {} };

const struct service evs_service = { "evs", open_group, calls, NULL };
