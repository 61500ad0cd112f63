/*
 * Calls every function of <saLck.h> with each documented error condition and prints a line for each:
 * function | condition | result.  Needs root, and a node where no other program uses locks.
 *
 *     lck_errors PID     process id of the daemon, which the program pauses briefly
 * Libraries: saLck pthread
 */
#define _GNU_SOURCE
#include <pthread.h>
#include <string.h>

#include <saLck.h>

#include "ais_errors.h"

#define PR SA_LCK_PR_LOCK_MODE
#define EX SA_LCK_EX_LOCK_MODE
#define CREATE SA_LCK_RESOURCE_CREATE
#define NO_QUEUE SA_LCK_LOCK_NO_QUEUE
#define ORPHAN SA_LCK_LOCK_ORPHAN
#define SECOND (SaTimeT)SA_TIME_ONE_SECOND
#define TIMEOUT (20 * SECOND)
#define SHORT (SECOND / 50)

static SaNameT job = { 3, "job" }, other = { 5, "other" }, unknown_name = { 7, "nobodys" };
static SaNameT endless = { SA_MAX_NAME_LENGTH + 1, "" }, empty = { 0, "" };

static SaLckHandleT handle, no_callbacks;
static SaLckResourceHandleT resource, second, silent;
static SaLckLockIdT held, id;
static SaLckLockStatusT status;

static SaAisErrorT notified;
static SaLckLockStatusT told_status;
static int was_told;

static void on_open(SaInvocationT invocation, SaLckResourceHandleT opened, SaAisErrorT error)
{
	(void)invocation;
	(void)opened;
	notified = error;
	was_told = 1;
}

static void on_grant(SaInvocationT invocation, SaLckLockStatusT granted, SaAisErrorT error)
{
	(void)invocation;
	notified = error;
	told_status = granted;
	was_told = 1;
}

static void on_unlock(SaInvocationT invocation, SaAisErrorT error)
{
	(void)invocation;
	notified = error;
	was_told = 1;
}

static const SaLckCallbacksT callbacks = { on_open, on_grant, NULL, on_unlock };

static void wait_for_callback(void)
{
	SaSelectionObjectT object;
	struct pollfd ready = { .events = POLLIN };

	NEED(saLckSelectionObjectGet(handle, &object));
	ready.fd = (int)object;
	was_told = 0;
	while (!was_told) {
		poll(&ready, 1, -1);
		NEED(saLckDispatch(handle, SA_DISPATCH_ONE));
	}
}

static SaLckHandleT initialized(const SaLckCallbacksT *wanted)
{
	SaVersionT version = { 'B', 1, 1 };
	SaLckHandleT made;

	NEED(saLckInitialize(&made, wanted, &version));
	return made;
}

static void life(void)
{
	SaVersionT version = { 'B', 3, 1 }, release = { 'A', 1, 1 }, major = { 'B', 9, 1 };
	SaLckHandleT finalized = initialized(NULL), none;
	SaSelectionObjectT object;
	SaLckOptionsT options;
	SaLimitValueT limit;
	int own = enter_empty_namespace();

	CONDITION(saLckInitialize, "the daemon is not running", &none, NULL, &version);
	leave_empty_namespace(own);
	CONDITION(saLckInitialize, "handle is NULL", NULL, NULL, &version);
	CONDITION(saLckInitialize, "version is NULL", &none, NULL, NULL);
	CONDITION(saLckInitialize, "unsupported release code", &none, NULL, &release);
	CONDITION(saLckInitialize, "unsupported major version", &none, NULL, &major);
	NEED(saLckFinalize(finalized));
	CONDITION(saLckFinalize, "already finalized", finalized);
	CONDITION(saLckSelectionObjectGet, "already finalized", finalized, &object);
	CONDITION(saLckSelectionObjectGet, "selectionObject is NULL", handle, NULL);
	CONDITION(saLckDispatch, "already finalized", finalized, SA_DISPATCH_ALL);
	CONDITION(saLckDispatch, "unknown flags", handle, 9);
	CONDITION(saLckOptionCheck, "already finalized", finalized, &options);
	CONDITION(saLckOptionCheck, "options is NULL", handle, NULL);
	CONDITION(saLckLimitGet, "already finalized", finalized, SA_LCK_MAX_NUM_LOCKS_ID, &limit);
	CONDITION(saLckLimitGet, "unknown limit", handle, 9, &limit);
	CONDITION(saLckLimitGet, "value is NULL", handle, SA_LCK_MAX_NUM_LOCKS_ID, NULL);
}

static void resources(void)
{
	SaLckResourceHandleT made;

	CONDITION(saLckResourceOpen, "foreign handle", FOREIGN_HANDLE, &job, CREATE, TIMEOUT, &made);
	CONDITION(saLckResourceOpen, "name is NULL", handle, NULL, CREATE, TIMEOUT, &made);
	CONDITION(saLckResourceOpen, "name is empty", handle, &empty, CREATE, TIMEOUT, &made);
	CONDITION(saLckResourceOpen, "name is too long", handle, &endless, CREATE, TIMEOUT, &made);
	CONDITION(saLckResourceOpen, "handle pointer is NULL", handle, &job, CREATE, TIMEOUT, NULL);
	CONDITION(saLckResourceOpen, "unknown flags", handle, &job, 8, TIMEOUT, &made);
	CONDITION(saLckResourceOpen, "does not exist", handle, &unknown_name, 0, TIMEOUT, &made);
	pause_executive();
	CONDITION(saLckResourceOpen, "the daemon does not respond in time", handle, &job, CREATE, SHORT, &made);
	resume_executive();
	CONDITION(saLckResourceOpenAsync, "foreign handle", FOREIGN_HANDLE, 1, &job, CREATE);
	CONDITION(saLckResourceOpenAsync, "name is NULL", handle, 1, NULL, CREATE);
	CONDITION(saLckResourceOpenAsync, "unknown flags", handle, 1, &job, 8);
	CONDITION(saLckResourceOpenAsync, "no callback registered", no_callbacks, 1, &job, CREATE);
	NEED(saLckResourceOpenAsync(handle, 1, &unknown_name, 0));
	wait_for_callback();
	printf("SaLckResourceOpenCallbackT | does not exist | SA_AIS_%s\n", ais_error_name(notified));
	NEED(saLckResourceOpen(handle, &other, CREATE, 10, &made)); /* as LVM's clvmd does */
	NEED(saLckResourceClose(made));
	NEED(saLckResourceOpen(handle, &other, CREATE, 0, &made));
	NEED(saLckResourceClose(made));
	CONDITION(saLckResourceClose, "already closed", made);
	CONDITION(saLckLockPurge, "already closed", made);
	CONDITION(saLckResourceLock, "resource is closed", made, &id, PR, 0, 1, TIMEOUT, &status);
	CONDITION(saLckResourceLockAsync, "resource is closed", made, 1, &id, PR, 0, 1);
}

#define STATUS(condition, expected)                                                                       \
	printf("saLckResourceLock | " condition " | SA_AIS_%s, " #expected "%s\n", ais_error_name(result), \
	       status == expected ? "" : ": no")

static SaAisErrorT lock(SaLckResourceHandleT where, SaLckLockModeT mode, SaLckLockFlagsT flags)
{
	status = 0;
	return saLckResourceLock(where, &id, mode, flags, 1, TIMEOUT, &status);
}

static void *close_soon(void *closed)
{
	poll(NULL, 0, 200);
	NEED(saLckResourceClose(*(SaLckResourceHandleT *)closed));
	return NULL;
}

static void locks(void)
{
	SaLckResourceHandleT closed;
	SaAisErrorT result;
	SaUint64T number;
	pthread_t closer;

	NEED(saLckResourceOpen(handle, &job, CREATE, TIMEOUT, &resource));
	NEED(saLckResourceOpen(handle, &job, 0, TIMEOUT, &second));
	NEED(saLckResourceOpen(no_callbacks, &job, 0, TIMEOUT, &closed));
	NEED(saLckResourceOpen(no_callbacks, &job, 0, TIMEOUT, &silent));
	CONDITION(saLckResourceLock, "id pointer is NULL", resource, NULL, PR, 0, 1, TIMEOUT, &status);
	CONDITION(saLckResourceLock, "status pointer is NULL", resource, &id, PR, 0, 1, TIMEOUT, NULL);
	CONDITION(saLckResourceLock, "unknown mode", resource, &id, 9, 0, 1, TIMEOUT, &status);
	CONDITION(saLckResourceLock, "unknown flags", resource, &id, PR, 8, 1, TIMEOUT, &status);
	CONDITION(saLckResourceLockAsync, "id pointer is NULL", resource, 1, NULL, PR, 0, 1);
	CONDITION(saLckResourceLockAsync, "unknown mode", resource, 1, &id, 9, 0, 1);
	CONDITION(saLckResourceLockAsync, "unknown flags", resource, 1, &id, PR, 8, 1);
	CONDITION(saLckResourceLockAsync, "no callback registered", silent, 1, &id, PR, 0, 1);
	NEED(saLckResourceLock(resource, &held, EX, 0, 1, 0, &status));
	if (status != SA_LCK_LOCK_GRANTED)
		printf("FAILED: status %d\n", status);
	CONDITION(saLckResourceLock, "lock is held, and timeout is 0", silent, &id, PR, 0, 1, 0, &status);
	result = lock(second, PR, NO_QUEUE);
	STATUS("lock is held, with SA_LCK_LOCK_NO_QUEUE", SA_LCK_LOCK_NOT_QUEUED);
	result = lock(second, PR, 0);
	STATUS("deadlock: the holder waits for this thread", SA_LCK_LOCK_DEADLOCK);
	result = lock(resource, EX, 0);
	STATUS("this handle already holds the lock", SA_LCK_LOCK_DUPLICATE_EX);
	CONDITION(saLckResourceLock, "lock is not released before the timeout", silent, &id, PR, 0, 1, SHORT, &status);
	pthread_create(&closer, NULL, close_soon, &closed);
	CONDITION(saLckResourceLock, "closed while the call waits", closed, &id, PR, 0, 1, TIMEOUT, &status);
	pthread_join(closer, NULL);
	NEED(saLckResourceLockAsync(second, 1, &id, PR, NO_QUEUE, 1));
	wait_for_callback();
	if (told_status != SA_LCK_LOCK_NOT_QUEUED)
		printf("FAILED: status %d\n", told_status);
	CONDITION(aisLckNumberGet, "number pointer is NULL", held, NULL);
	NEED(saLckResourceUnlock(held, 0));
	CONDITION(saLckResourceUnlock, "already released", held, TIMEOUT);
	CONDITION(saLckResourceUnlockAsync, "already released", 1, held);
	CONDITION(aisLckNumberGet, "already released", held, &number);
	NEED(saLckResourceLock(silent, &id, PR, 0, 1, TIMEOUT, &status));
	CONDITION(saLckResourceUnlockAsync, "no callback registered", 1, id);
	NEED(saLckResourceUnlock(id, TIMEOUT));
	NEED(saLckResourceLock(silent, &id, EX, ORPHAN, 1, TIMEOUT, &status));
	NEED(saLckResourceClose(silent));
	result = lock(resource, PR, ORPHAN);
	STATUS("blocked by an orphan lock", SA_LCK_LOCK_ORPHANED);
	NEED(saLckLockPurge(resource));
	result = lock(resource, EX, NO_QUEUE);
	STATUS("the orphan lock was purged", SA_LCK_LOCK_GRANTED);
}

int main(int argc, char **argv)
{
	if (argc != 2)
		return 2;
	executive = atoi(argv[1]);
	handle = initialized(&callbacks);
	no_callbacks = initialized(NULL);
	life();
	resources();
	locks();
	NEED(saLckFinalize(no_callbacks));
	NEED(saLckFinalize(handle));
	return 0;
}
