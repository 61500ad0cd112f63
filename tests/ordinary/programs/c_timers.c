/* Starts a timer of one second for each request, and dispatches in a second thread. */
#include <pthread.h>
#include <saTmr.h>

#include "world.h"

static SaTmrHandleT timers;

static void on_expiry(SaTmrTimerIdT timer, const void *data, SaUint64T count)
{
    receive((long)data, 0);
}

static void *dispatch(void *unused)
{
    CHECK(saTmrDispatch(timers, SA_DISPATCH_BLOCKING));
    return NULL;
}

int main(void)
{
    SaTmrTimerAttributesT once = {SA_TIME_DURATION, SA_TIME_ONE_SECOND, 0};
    SaTmrTimerIdT timer;
    SaTimeT started;
    pthread_t thread;
    long number;

    CHECK(saTmrInitialize(&timers, &(SaTmrCallbacksT){on_expiry}, &(SaVersionT){'A', 1, 1}));
    pthread_create(&thread, NULL, dispatch, NULL);
    while ((number = next_request()))
        CHECK(saTmrTimerStart(timers, &once, (void *)number, &timer, &started));
    return pthread_join(thread, NULL);
}
