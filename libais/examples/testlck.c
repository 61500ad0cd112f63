/*
 * A tour of the Lock Service: exclusive and shared locks, waiter callbacks and fencing tokens.
 *
 *     cc $(python3 -m libais --cflags) -o testlck testlck.c $(python3 -m libais --libs lck)
 */
#include <poll.h>

#include <openais/saLck.h>

#include "retry.h"
#include "tour.h"

#define TIMEOUT (10 * (SaTimeT)SA_TIME_ONE_SECOND)

static SaLckLockStatusT status;
static int granted;

/* The holder is notified that another request is waiting, and releases the lock. */
static void on_waiter(SaLckWaiterSignalT signal, SaLckLockIdT lock, SaLckLockModeT held, SaLckLockModeT wanted)
{
    printf("  a request with waiter signal %llu waits for %s lock\n", (unsigned long long)signal,
           wanted == SA_LCK_EX_LOCK_MODE ? "an exclusive" : "a shared");
    (void)held;
    step("release it", saLckResourceUnlock(lock, TIMEOUT), SA_AIS_OK);
}

static void lock_granted(SaInvocationT invocation, SaLckLockStatusT result, SaAisErrorT error)
{
    printf("  callback for invocation %llu\n", (unsigned long long)invocation);
    step("the queued request completes", error, SA_AIS_OK);
    granted = result == SA_LCK_LOCK_GRANTED;
}

static SaLckHandleT initialize(const SaLckCallbacksT *callbacks)
{
    SaVersionT version = {'B', 3, 1};
    SaLckHandleT handle;
    SaAisErrorT result;

    do
        result = saLckInitialize(&handle, callbacks, &version);
    while (try_again(result));
    step("initialise", result, SA_AIS_OK);
    return handle;
}

static void dispatch(SaLckHandleT handle)
{
    struct pollfd callbacks = {.events = POLLIN};
    SaSelectionObjectT selection;

    step("get the descriptor for poll", saLckSelectionObjectGet(handle, &selection), SA_AIS_OK);
    callbacks.fd = (int)selection;
    poll(&callbacks, 1, -1);
    step("dispatch", saLckDispatch(handle, SA_DISPATCH_ALL), SA_AIS_OK);
}

int main(void)
{
    const SaLckCallbacksT callbacks = {
        .saLckLockGrantCallback = lock_granted,
        .saLckLockWaiterCallback = on_waiter,
    };
    SaLckHandleT one = initialize(&callbacks), other = initialize(&callbacks);
    SaLckResourceHandleT ours, theirs;
    SaNameT name = {7, "testlck"};
    SaLckLockIdT lock, second;
    SaUint64T first_number, number;

    step("the first program creates a resource", saLckResourceOpen(one, &name, SA_LCK_RESOURCE_CREATE, TIMEOUT, &ours),
         SA_AIS_OK);
    step("the second program opens it", saLckResourceOpen(other, &name, 0, TIMEOUT, &theirs), SA_AIS_OK);
    step("the first locks it exclusively", saLckResourceLock(ours, &lock, SA_LCK_EX_LOCK_MODE, 0, 1, TIMEOUT, &status), SA_AIS_OK);
    step("get the fencing token", aisLckNumberGet(lock, &first_number), SA_AIS_OK);
    step("the second tries to lock it without waiting",
         saLckResourceLock(theirs, &second, SA_LCK_EX_LOCK_MODE, SA_LCK_LOCK_NO_QUEUE, 2, TIMEOUT, &status),
         SA_AIS_OK);
    printf("  the call succeeds, but the lock status is %s\n", status == SA_LCK_LOCK_NOT_QUEUED ? "NOT_QUEUED" : "?");
    step("the second queues a request", saLckResourceLockAsync(theirs, 7, &second, SA_LCK_EX_LOCK_MODE, 0, 2),
         SA_AIS_OK);
    dispatch(one);
    while (!granted)
        dispatch(other);
    step("get the fencing token", aisLckNumberGet(second, &number), SA_AIS_OK);
    printf("  the new token is %s\n", number > first_number ? "higher" : "NOT higher");
    step("release it", saLckResourceUnlock(second, TIMEOUT), SA_AIS_OK);
    step("the first takes a shared lock", saLckResourceLock(ours, &lock, SA_LCK_PR_LOCK_MODE, 0, 1, TIMEOUT, &status), SA_AIS_OK);
    step("the second takes a shared lock, too",
         saLckResourceLock(theirs, &second, SA_LCK_PR_LOCK_MODE, 0, 2, TIMEOUT, &status), SA_AIS_OK);
    step("finalize, which releases the lock", saLckFinalize(one), SA_AIS_OK);
    step("finalize", saLckFinalize(other), SA_AIS_OK);
    return 0;
}
