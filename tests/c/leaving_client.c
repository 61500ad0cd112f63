/*
 * What a finalized handle or a cancelled thread leaves behind. It prints only failures:
 *
 *     leaving_client finalized     uses a lock and a queue through another handle right after Finalize
 *     leaving_client cancelled     cancels threads that wait for a message, a reply or a lock
 *     leaving_client interrupted   cancels threads inside calls that hold a mutex, and inside a dispatch
 *     leaving_client hung PID      finalizes while the daemon PID is stopped, and prints the milliseconds
 *
 * Libraries: ais pthread
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <pthread.h>
#include <string.h>
#include <time.h>

#include <cpg.h>
#include <saCkpt.h>
#include <saLck.h>
#include <saMsg.h>

#include "ais_errors.h"

#define TIMEOUT (60 * SA_TIME_ONE_SECOND)
#define ROUNDS 100
#define CHECK(condition) NEED((condition) ? SA_AIS_OK : SA_AIS_ERR_FAILED_OPERATION)

static SaVersionT version = {'B', 1, 1};
static const SaNameT name = {7, "leaving"};
static const SaMsgQueueCreationAttributesT attributes = {SA_MSG_QUEUE_PERSISTENT, {99, 99, 99, 99}, 0};

struct locker {
	SaLckHandleT handle;
	SaLckResourceHandleT resource;
	SaLckLockIdT lock;
};

struct reader {
	SaMsgHandleT handle;
	SaMsgQueueHandleT queue;
};

static void open_resource(struct locker *locker)
{
	NEED(saLckInitialize(&locker->handle, NULL, &version));
	NEED(saLckResourceOpen(locker->handle, &name, SA_LCK_RESOURCE_CREATE, TIMEOUT, &locker->resource));
}

static void lock(struct locker *locker, SaLckLockFlagsT flags)
{
	SaLckLockStatusT status;

	NEED(saLckResourceLock(locker->resource, &locker->lock, SA_LCK_EX_LOCK_MODE, flags, 0, TIMEOUT, &status));
	CHECK(status == SA_LCK_LOCK_GRANTED);
}

static void open_queue(struct reader *reader)
{
	NEED(saMsgQueueOpen(reader->handle, &name, &attributes, SA_MSG_QUEUE_CREATE, TIMEOUT, &reader->queue));
}

static void finalized(void)
{
	struct locker locker, next_locker;
	struct reader reader, next_reader;

	open_resource(&next_locker);
	NEED(saMsgInitialize(&next_reader.handle, NULL, &version));
	for (int round = 0; round < ROUNDS; round++) {
		open_resource(&locker);
		lock(&locker, 0);
		NEED(saLckFinalize(locker.handle));
		lock(&next_locker, SA_LCK_LOCK_NO_QUEUE);
		NEED(saLckResourceUnlock(next_locker.lock, TIMEOUT));

		NEED(saMsgInitialize(&reader.handle, NULL, &version));
		open_queue(&reader);
		NEED(saMsgFinalize(reader.handle));
		open_queue(&next_reader);
		NEED(saMsgQueueClose(next_reader.queue));
	}
}

static int descriptors(void)
{
	DIR *directory = opendir("/proc/self/fd");
	int count = 0;

	while (readdir(directory) != NULL)
		count++;
	closedir(directory);
	return count;
}

static void *get(void *reader)
{
	char byte;
	SaMsgMessageT message = {.size = 1, .data = &byte};
	SaMsgSenderIdT sender;

	NEED(saMsgMessageGet(((struct reader *)reader)->queue, &message, NULL, &sender, TIMEOUT));
	return NULL;
}

static void *ask(void *reader)
{
	char byte = 0;
	SaMsgMessageT message = {.size = 1, .data = &byte};

	NEED(saMsgMessageSendReceive(((struct reader *)reader)->handle, &name, &message, &message, NULL, TIMEOUT));
	return NULL;
}

static void *wait_for_lock(void *locker)
{
	lock(locker, 0);
	return NULL;
}

/* Start a thread, and return once it has opened the connection on which it waits. */
static pthread_t start_waiting(void *(*wait)(void *), void *argument)
{
	const int before = descriptors();
	pthread_t thread;

	CHECK(pthread_create(&thread, NULL, wait, argument) == 0);
	while (descriptors() == before)
		sched_yield();
	return thread;
}

static void join_cancelled(pthread_t thread)
{
	void *result;

	CHECK(pthread_join(thread, &result) == 0 && result == PTHREAD_CANCELED);
}

/* Cancel a thread while it connects, or when it has most likely fallen asleep. Both must work. */
static pthread_t cancel_after(int milliseconds, void *(*wait)(void *), void *argument)
{
	pthread_t thread = start_waiting(wait, argument);

	poll(NULL, 0, milliseconds);
	CHECK(pthread_cancel(thread) == 0);
	return thread;
}

static void cancelled(int milliseconds)
{
	const SaMsgMessageT message = {.size = 1, .data = "x"};
	const int before = descriptors();
	struct locker holder, waiter;
	struct reader reader;
	pthread_t thread;

	NEED(saMsgInitialize(&reader.handle, NULL, &version));
	open_queue(&reader);
	join_cancelled(cancel_after(milliseconds, get, &reader));
	join_cancelled(cancel_after(milliseconds, ask, &reader));
	get(&reader); /* the question */
	NEED(saMsgMessageSend(reader.handle, &name, &message, TIMEOUT));
	get(&reader);
	NEED(saMsgFinalize(reader.handle));

	open_resource(&holder);
	open_resource(&waiter);
	lock(&holder, 0);
	join_cancelled(cancel_after(milliseconds, wait_for_lock, &waiter));
	NEED(saLckResourceUnlock(holder.lock, TIMEOUT));
	lock(&holder, 0);
	/* Here the lock is granted before the thread has noticed its cancellation. */
	thread = cancel_after(milliseconds, wait_for_lock, &waiter);
	NEED(saLckResourceUnlock(holder.lock, TIMEOUT));
	join_cancelled(thread);
	lock(&holder, 0);
	NEED(saLckFinalize(holder.handle));
	lock(&waiter, 0);
	NEED(saLckFinalize(waiter.handle));
	CHECK(descriptors() == before);
}

static void *(*next_call)(void *);

static void *call_cancelled(void *argument)
{
	pthread_cancel(pthread_self());
	return next_call(argument);
}

/* Return once a thread has been cancelled at the first cancellation point of `call`. */
static void cancel_inside(void *(*call)(void *), void *argument)
{
	pthread_t thread;

	next_call = call;
	CHECK(pthread_create(&thread, NULL, call_cancelled, argument) == 0);
	join_cancelled(thread);
}

static void *send_long(void *group)
{
	static char data[2 << 20];
	const struct iovec part = {data, sizeof data};

	NEED(cpg_mcast_joined(*(cpg_handle_t *)group, CPG_TYPE_AGREED, &part, 1));
	return NULL;
}

static void *next_section(void *iteration)
{
	SaCkptSectionDescriptorT section;

	NEED(saCkptSectionIterationNext(*(SaCkptSectionIterationHandleT *)iteration, &section));
	return NULL;
}

static void *dispatch_locks(void *locker)
{
	NEED(saLckDispatch(((struct locker *)locker)->handle, SA_DISPATCH_BLOCKING));
	return NULL;
}

static void interrupted(void)
{
	const SaCkptCheckpointCreationAttributesT one_section = {SA_CKPT_WR_ALL_REPLICAS, 99, 0, 1, 99, 9};
	const struct cpg_name group_name = {7, "leaving"};
	const int before = descriptors();
	SaVersionT first = {'B', 1, 1};
	SaCkptSectionIterationHandleT iteration;
	SaCkptCheckpointHandleT checkpoint;
	SaCkptHandleT checkpoints;
	cpg_callbacks_t callbacks = {0};
	cpg_handle_t group;
	struct locker locker;

	open_resource(&locker);
	cancel_inside(dispatch_locks, &locker);
	NEED(saLckFinalize(locker.handle));
	CHECK(descriptors() == before);

	NEED(saCkptInitialize(&checkpoints, NULL, &first));
	NEED(saCkptCheckpointOpen(checkpoints, &name, &one_section, SA_CKPT_CHECKPOINT_CREATE | SA_CKPT_CHECKPOINT_READ,
				  TIMEOUT, &checkpoint));
	NEED(saCkptSectionIterationInitialize(checkpoint, SA_CKPT_SECTIONS_ANY, 0, &iteration));
	cancel_inside(next_section, &iteration);
	next_section(&iteration);
	NEED(saCkptFinalize(checkpoints));
	CHECK(descriptors() == before);

	NEED(cpg_initialize(&group, &callbacks));
	NEED(cpg_join(group, &group_name));
	cancel_inside(send_long, &group);
	send_long(&group);
	NEED(cpg_finalize(group));
	CHECK(descriptors() == before);
}

static long now_ms(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void hung(void)
{
	cpg_callbacks_t callbacks = {0};
	long start, middle;
	struct locker locker;
	cpg_handle_t group;

	open_resource(&locker);
	NEED(cpg_initialize(&group, &callbacks));
	pause_executive();
	start = now_ms();
	NEED(saLckFinalize(locker.handle));
	middle = now_ms();
	CHECK(cpg_finalize(group) == CS_ERR_TIMEOUT);
	printf("%ld %ld\n", middle - start, now_ms() - middle);
}

int main(int argc, char **argv)
{
	if (argc == 2 && strcmp(argv[1], "finalized") == 0) {
		finalized();
	} else if (argc == 2 && strcmp(argv[1], "cancelled") == 0) {
		cancelled(0);
		cancelled(50);
	} else if (argc == 2 && strcmp(argv[1], "interrupted") == 0) {
		interrupted();
	} else if (argc == 3 && strcmp(argv[1], "hung") == 0) {
		executive = atoi(argv[2]);
		hung();
	} else {
		return 2;
	}
	return 0;
}
