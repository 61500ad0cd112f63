/* Lock benchmark: uncontended lock and unlock, and handover between two nodes. */
#include "calls.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <saLck.h>

/* The lock that is handed between nodes. The listening node holds it whenever no other node wants it. */
#define SHARED "aisexec-bench"

static SaLckHandleT handle;
static SaLckResourceHandleT own, shared, shared_too;
static SaLckLockIdT held;

static SaLckResourceHandleT resource(const char *text)
{
	SaLckResourceHandleT opened;
	SaNameT name;

	name.length = (SaUint16T)strlen(text);
	memcpy(name.value, text, name.length);
	need("saLckResourceOpen",
	     saLckResourceOpen(handle, &name, SA_LCK_RESOURCE_CREATE, SA_TIME_END, &opened));
	return opened;
}

static void initialize(SaLckLockWaiterCallbackT waiter)
{
	const SaLckCallbacksT callbacks = { .saLckLockWaiterCallback = waiter };
	SaVersionT version = { 'B', 3, 1 };

	need("saLckInitialize", saLckInitialize(&handle, &callbacks, &version));
	shared = resource(SHARED);
}

/* Returns 0 if another client holds the lock or the daemon answers TRY_AGAIN. */
static int take(SaLckResourceHandleT from, SaLckLockFlagsT flags)
{
	SaLckLockStatusT status;
	SaAisErrorT result =
		saLckResourceLock(from, &held, SA_LCK_EX_LOCK_MODE, flags, 0, SA_TIME_END, &status);

	if (result == SA_AIS_ERR_TRY_AGAIN)
		return 0;
	need("saLckResourceLock", result);
	return status == SA_LCK_LOCK_GRANTED;
}

static void give_back(void)
{
	need("saLckResourceUnlock", saLckResourceUnlock(held, SA_TIME_END));
}

static int lock_own(size_t size)
{
	(void)size;
	return take(own, 0);
}

static int lock_shared(size_t size)
{
	/*
	 * Alternate handles: with one handle, we would usually relock before the other node's request
	 * arrives.
	 */
	SaLckResourceHandleT before = shared;

	(void)size;
	shared = shared_too;
	shared_too = before;
	return take(shared, 0);
}

/* The second call is filled in if another node is listening. */
static struct call calls[] = { { "lock and unlock", 1, lock_own, give_back }, {}, {} };

static void open_locks(size_t largest)
{
	char name[64];

	(void)largest;
	initialize(NULL);
	snprintf(name, sizeof name, "aisexec-bench %d", getpid());
	own = resource(name);
	shared_too = resource(SHARED);
	if (take(shared, SA_LCK_LOCK_NO_QUEUE))
		give_back();
	else
		calls[1] = (struct call){ "hand over", 1, lock_shared, give_back };
}

static void hand_over(SaLckWaiterSignalT signal, SaLckLockIdT lock, SaLckLockModeT mode, SaLckLockModeT wanted)
{
	(void)signal;
	(void)mode;
	(void)wanted;
	if (lock != held)
		return;
	give_back();
	while (!take(shared, 0))
		usleep(1000);
}

static void listen_to_others(void)
{
	prctl(PR_SET_PDEATHSIG, SIGTERM); /* exit when aisexec-bench exits */
	initialize(hand_over);
	if (!take(shared, SA_LCK_LOCK_NO_QUEUE)) {
		printf("{\"error\": \"another node is already listening; only one is needed\"}\n");
		return;
	}
	need("saLckDispatch", saLckDispatch(handle, SA_DISPATCH_BLOCKING));
}

const struct service lck_service = { "lck", open_locks, calls, listen_to_others };
