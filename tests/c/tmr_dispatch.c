/*
 * Tests timers in real time: several threads dispatch, callbacks change their own timer, and a child process
 * inherits no timers. Prints one line per check, or FAILED and the reason.
 * Libraries: saTmr pthread
 */
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include <saTmr.h>

#define THREADS 3
#define ENOUGH 200
#define MS (SaTimeT)SA_TIME_ONE_MILLISECOND

#define EXPECT(condition)                                                     \
	do {                                                                  \
		if (!(condition)) {                                           \
			printf("FAILED line %d: %s\n", __LINE__, #condition); \
			exit(1);                                              \
		}                                                             \
	} while (0)

static const SaTmrTimerAttributesT often = { SA_TIME_DURATION, MS, MS }, soon = { SA_TIME_DURATION, MS, 0 };

static SaTmrHandleT handle;
static int called, inside, dispatching;

static void wait_until(const int *number, int at_least)
{
	while (__atomic_load_n(number, __ATOMIC_ACQUIRE) < at_least)
		poll(NULL, 0, 1);
}

/* `data` points to a counter that belongs to this timer alone. */
static void count(SaTmrTimerIdT id, const void *data, SaUint64T expirations)
{
	static _Thread_local int was_called;
	SaUint64T *last = (SaUint64T *)data;

	(void)id;
	/* Every thread must get a callback. One that started after saTmrFinalize would find no handle. */
	if (!was_called++)
		__atomic_add_fetch(&dispatching, 1, __ATOMIC_RELEASE);
	wait_until(&dispatching, THREADS);
	EXPECT(expirations > *last);
	*last = expirations;
	__atomic_add_fetch(&called, 1, __ATOMIC_RELEASE);
}

static void change_itself(SaTmrTimerIdT id, const void *data, SaUint64T expirations)
{
	SaTimeT time;
	void *back;

	if (called == 0) {
		EXPECT(expirations >= 1 && saTmrTimerReschedule(handle, id, &soon, &time) == SA_AIS_OK);
	} else {
		EXPECT(expirations == 1 && saTmrTimerCancel(handle, id, &back) == SA_AIS_OK && back == data);
		EXPECT(saTmrTimerCancel(handle, id, &back) == SA_AIS_ERR_NOT_EXIST);
	}
	__atomic_add_fetch(&called, 1, __ATOMIC_RELEASE);
}

static void finalize(SaTmrTimerIdT id, const void *data, SaUint64T expirations)
{
	(void)id;
	(void)data;
	(void)expirations;
	__atomic_add_fetch(&inside, 1, __ATOMIC_RELEASE);
	EXPECT(saTmrFinalize(handle) == SA_AIS_OK);
}

static void *dispatch(void *unused)
{
	EXPECT(saTmrDispatch(handle, SA_DISPATCH_BLOCKING) == SA_AIS_OK);
	return unused;
}

static void initialize(SaTmrTimerExpiredCallbackT callback)
{
	SaTmrCallbacksT callbacks = { callback };
	SaVersionT version = { 'A', 1, 1 };

	called = 0;
	EXPECT(saTmrInitialize(&handle, &callbacks, &version) == SA_AIS_OK);
}

static SaTmrTimerIdT start(const SaTmrTimerAttributesT *attributes, const void *data)
{
	SaTmrTimerIdT id;
	SaTimeT time;

	EXPECT(saTmrTimerStart(handle, attributes, data, &id, &time) == SA_AIS_OK);
	return id;
}

static void shared(void)
{
	SaUint64T seen[2 * THREADS] = { 0 };
	pthread_t threads[THREADS];

	printf("threads share the callbacks, and return when the handle is finalized\n");
	initialize(count);
	for (int i = 0; i < THREADS; i++)
		EXPECT(pthread_create(&threads[i], NULL, dispatch, NULL) == 0);
	for (int i = 0; i < 2 * THREADS; i++)
		start(&often, &seen[i]);
	wait_until(&called, ENOUGH);
	EXPECT(saTmrFinalize(handle) == SA_AIS_OK);
	for (int i = 0; i < THREADS; i++)
		EXPECT(pthread_join(threads[i], NULL) == 0);
}

static void polled(void)
{
	struct pollfd expiry = { .events = POLLIN };
	SaSelectionObjectT object;

	printf("a callback reschedules its timer, then cancels it\n");
	initialize(change_itself);
	EXPECT(saTmrSelectionObjectGet(handle, &object) == SA_AIS_OK);
	expiry.fd = (int)object;
	EXPECT(poll(&expiry, 1, 0) == 0);
	start(&often, &called);
	for (int i = 1; i <= 2; i++) {
		EXPECT(poll(&expiry, 1, -1) == 1);
		EXPECT(saTmrDispatch(handle, SA_DISPATCH_ONE) == SA_AIS_OK && called == i);
	}
	EXPECT(poll(&expiry, 1, 20) == 0);
}

static void forked(void)
{
	SaTmrTimerIdT id = start(&often, NULL);
	SaTimeT time;
	int status;

	printf("a child process inherits no timers\n");
	if (fork() == 0)
		_exit(saTmrTimerRemainingTimeGet(handle, id, &time) != SA_AIS_ERR_BAD_HANDLE ||
		      saTmrDispatch(handle, SA_DISPATCH_BLOCKING) != SA_AIS_ERR_BAD_HANDLE);
	EXPECT(wait(&status) > 0 && status == 0);
	EXPECT(saTmrTimerRemainingTimeGet(handle, id, &time) == SA_AIS_OK);
	EXPECT(saTmrFinalize(handle) == SA_AIS_OK);
}

static void ended_inside(void)
{
	printf("a callback finalizes\n");
	initialize(finalize);
	start(&often, NULL);
	start(&soon, NULL);
	dispatch(NULL);
	EXPECT(inside == 1);
	EXPECT(saTmrFinalize(handle) == SA_AIS_ERR_BAD_HANDLE);
}

static void linger(SaTmrTimerIdT id, const void *data, SaUint64T expirations)
{
	(void)id;
	(void)expirations;
	wait_until(data, __atomic_add_fetch(&called, 1, __ATOMIC_RELEASE));
}

static void changed_from_outside(void)
{
	int may_return = 0;
	pthread_t thread;
	SaTmrTimerIdT id;
	SaTimeT time;
	void *back;

	printf("during a callback, other threads can cancel only a periodic timer\n");
	initialize(linger);
	EXPECT(pthread_create(&thread, NULL, dispatch, NULL) == 0);
	id = start(&soon, &may_return);
	wait_until(&called, 1);
	EXPECT(saTmrTimerReschedule(handle, id, &soon, &time) == SA_AIS_ERR_NOT_EXIST);
	EXPECT(saTmrTimerCancel(handle, id, &back) == SA_AIS_ERR_NOT_EXIST);
	id = start(&often, &may_return);
	__atomic_store_n(&may_return, 1, __ATOMIC_RELEASE);
	wait_until(&called, 2);
	EXPECT(saTmrTimerCancel(handle, id, &back) == SA_AIS_OK);
	__atomic_store_n(&may_return, 2, __ATOMIC_RELEASE);
	EXPECT(saTmrFinalize(handle) == SA_AIS_OK && pthread_join(thread, NULL) == 0);
}

static void cancelled_inside(void)
{
	static const int never = 0;
	SaSelectionObjectT object;
	pthread_t thread;

	printf("a periodic timer outlives a thread that is cancelled in its callback\n");
	initialize(linger);
	EXPECT(saTmrSelectionObjectGet(handle, &object) == SA_AIS_OK);
	start(&often, &never);
	for (int i = 1; i <= 2; i++) {
		EXPECT(pthread_create(&thread, NULL, dispatch, NULL) == 0);
		wait_until(&called, i);
		EXPECT(pthread_cancel(thread) == 0 && pthread_join(thread, NULL) == 0);
	}
	EXPECT(saTmrFinalize(handle) == SA_AIS_OK && close((int)object) != 0);
}

int main(void)
{
	shared();
	polled();
	forked();
	ended_inside();
	changed_from_outside();
	cancelled_inside();
	return 0;
}
