/* The timer service. It needs no daemon: a timerfd wakes the dispatching threads. */
#define _GNU_SOURCE
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include "client.h"
#include "fork.h"
#include "tmr_schedule.h"

#define TIMERS_MAX 65536

/* The object behind a SaTmrHandleT. */
struct tmr_service {
    struct ais_object object;
    SaTmrCallbacksT callbacks;
    int fd;
    unsigned process;
    pthread_mutex_t lock; /* protects the fields below and all timers */
    struct tmr_schedule schedule;
    uint32_t timers;
    int finalized;
};

/* The object behind a SaTmrTimerIdT. The id is valid until the timer is cancelled or has finished. */
struct tmr_timer {
    struct ais_object object;
    struct tmr_entry entry;
    const void *data;
    int has_ended;        /* a one-shot timer whose callback runs; it then exists only for `dispatcher` */
    pthread_t dispatcher; /* the thread that runs or last ran the callback */
};

/* ------------------------------------------------------------------ clocks */

static SaTimeT clock_time(clockid_t clock)
{
    struct timespec now;

    clock_gettime(clock, &now);
    return (SaTimeT)now.tv_sec * (SaTimeT)SA_TIME_ONE_SECOND + now.tv_nsec;
}

static struct tmr_now clocks(void)
{
    struct tmr_now now;

    /* Reading the clocks in this order errs towards waking late, never early. */
    now.by[TMR_MONOTONIC] = clock_time(CLOCK_MONOTONIC);
    now.by[TMR_REAL] = clock_time(CLOCK_REALTIME);
    return now;
}

/* Arm the timerfd for the next expiration. It also becomes readable when the system clock is set, because the
 * deadline must then be recomputed. */
static void wake_for_next(struct tmr_service *service)
{
    const int flags = TFD_TIMER_ABSTIME | TFD_TIMER_CANCEL_ON_SET;
    struct itimerspec when;
    int result;

    do {
        struct tmr_now now = clocks();
        SaTimeT next = service->finalized ? 1 : tmr_next(&service->schedule, &now);

        when = (struct itimerspec){.it_value = {.tv_sec = next / (SaTimeT)SA_TIME_ONE_SECOND,
                                                .tv_nsec = next % (SaTimeT)SA_TIME_ONE_SECOND}};
        result = timerfd_settime(service->fd, flags, &when, NULL);
    } while (result != 0 && errno == ECANCELED);
}

/* ------------------------------------------------------------------ handles */

static void destroy(struct ais_object *object)
{
    struct tmr_service *service = (struct tmr_service *)object;

    close(service->fd);
    tmr_free(&service->schedule);
    free(service);
}

SaAisErrorT saTmrInitialize(SaTmrHandleT *tmrHandle, const SaTmrCallbacksT *timerCallbacks, SaVersionT *version)
{
    struct tmr_service *service;
    SaAisErrorT result;

    if (tmrHandle == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    result = ais_version(version, 'A', 1, 1);
    if (result != SA_AIS_OK)
        return result;
    service = calloc(1, sizeof *service);
    if (service == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    if (timerCallbacks != NULL)
        service->callbacks = *timerCallbacks;
    service->process = ais_process();
    pthread_mutex_init(&service->lock, NULL);
    service->fd = timerfd_create(CLOCK_REALTIME, TFD_CLOEXEC | TFD_NONBLOCK);
    if (service->fd < 0) {
        free(service);
        return SA_AIS_ERR_NO_RESOURCES;
    }
    result = ais_handle_add(&service->object, AIS_KIND_TMR, destroy);
    if (result == SA_AIS_OK)
        *tmrHandle = service->object.handle;
    else
        destroy(&service->object);
    return result;
}

/* Return the service with a new reference, or NULL if the handle is invalid or belongs to a parent
 * process. */
static struct tmr_service *get(SaTmrHandleT handle)
{
    struct tmr_service *service = ais_handle_get(handle, AIS_KIND_TMR);

    if (service == NULL || service->process == ais_process())
        return service;
    ais_handle_put(service);
    return NULL;
}

static SaAisErrorT unlock_service(struct tmr_service *service, SaAisErrorT result)
{
    pthread_mutex_unlock(&service->lock);
    ais_handle_put(service);
    return result;
}

/* Like get(), but also lock the service. Return NULL if it is finalized. */
static struct tmr_service *lock_service(SaTmrHandleT handle)
{
    struct tmr_service *service = get(handle);

    if (service == NULL)
        return NULL;
    pthread_mutex_lock(&service->lock);
    if (!service->finalized)
        return service;
    (void)unlock_service(service, SA_AIS_ERR_BAD_HANDLE);
    return NULL;
}

SaAisErrorT saTmrSelectionObjectGet(SaTmrHandleT tmrHandle, SaSelectionObjectT *selectionObject)
{
    struct tmr_service *service;

    if (selectionObject == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = get(tmrHandle);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    *selectionObject = (SaSelectionObjectT)service->fd;
    ais_handle_put(service);
    return SA_AIS_OK;
}

SaAisErrorT saTmrFinalize(SaTmrHandleT tmrHandle)
{
    struct tmr_service *service = ais_handle_get(tmrHandle, AIS_KIND_TMR);
    int ours, known;

    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    ours = service->process == ais_process();
    if (ours)
        pthread_mutex_lock(&service->lock);
    known = ais_handle_remove(service);
    ais_owned_remove(service);
    if (ours) {
        service->finalized = 1;
        wake_for_next(service);
        pthread_mutex_unlock(&service->lock);
    }
    ais_handle_put(service);
    return known ? SA_AIS_OK : SA_AIS_ERR_BAD_HANDLE;
}

/* ------------------------------------------------------------------ dispatch */

static struct tmr_timer *timer_of(struct tmr_entry *entry)
{
    return (struct tmr_timer *)((char *)entry - offsetof(struct tmr_timer, entry));
}

static void remove_timer(struct tmr_service *service, struct tmr_timer *timer)
{
    tmr_disarm(&service->schedule, &timer->entry);
    timer->entry.armed++;
    service->timers--;
    (void)ais_handle_remove(timer);
}

struct expiry {
    struct tmr_timer *timer;
    unsigned armed; /* the timer's count when its callback began */
};

/* Lock the service again, and schedule or remove the timer unless that has happened during its callback. */
static void end_callback(const struct expiry *expiry)
{
    struct tmr_timer *timer = expiry->timer;
    struct tmr_service *service = timer->object.owner;

    pthread_mutex_lock(&service->lock);
    if (!service->finalized && timer->entry.armed == expiry->armed) {
        if (timer->entry.attributes.timerPeriodDuration > 0)
            tmr_put_back(&service->schedule, &timer->entry);
        else
            remove_timer(service, timer);
    }
    ais_handle_put(timer);
}

/* Keep a periodic timer running for other threads when this one is cancelled in its callback. */
static void abandon_callback(void *abandoned)
{
    const struct expiry *expiry = abandoned;
    struct tmr_service *service = expiry->timer->object.owner;

    end_callback(expiry);
    wake_for_next(service);
    pthread_mutex_unlock(&service->lock);
}

/* Run the timer's callback with the lock released. The callback may cancel or reschedule the timer. */
static void call_back(struct tmr_service *service, struct tmr_timer *timer)
{
    struct expiry expiry = {timer, timer->entry.armed};
    SaTmrTimerIdT id = timer->object.handle;
    SaUint64T expirations = timer->entry.expirations;
    const void *data = timer->data;

    (void)ais_handle_get(id, AIS_KIND_TIMER);
    timer->has_ended = timer->entry.attributes.timerPeriodDuration == 0;
    timer->dispatcher = pthread_self();
    wake_for_next(service);
    pthread_mutex_unlock(&service->lock);
    pthread_cleanup_push(abandon_callback, &expiry);
    service->callbacks.saTmrTimerExpiredCallback(id, data, expirations);
    pthread_cleanup_pop(0);
    end_callback(&expiry);
}

/* Run the callbacks of expired timers and return how many ran. Timers that expire meanwhile wait for the next
 * call, so that the loop ends. */
static int dispatch_expired(struct tmr_service *service, int at_most)
{
    struct tmr_now now = clocks();
    struct tmr_entry *entry;
    int handled = 0;

    while (handled < at_most && !service->finalized && (entry = tmr_take(&service->schedule, &now)) != NULL) {
        call_back(service, timer_of(entry));
        handled++;
    }
    wake_for_next(service);
    return handled;
}

static void dispatch_until_finalized(struct tmr_service *service)
{
    struct pollfd expiry = {.fd = service->fd, .events = POLLIN};

    while (!service->finalized) {
        if (dispatch_expired(service, TIMERS_MAX) > 0)
            continue;
        pthread_mutex_unlock(&service->lock);
        (void)poll(&expiry, 1, -1);
        pthread_mutex_lock(&service->lock);
    }
}

SaAisErrorT saTmrDispatch(SaTmrHandleT tmrHandle, SaDispatchFlagsT dispatchFlags)
{
    struct tmr_service *service;

    if (dispatchFlags < SA_DISPATCH_ONE || dispatchFlags > SA_DISPATCH_BLOCKING)
        return SA_AIS_ERR_INVALID_PARAM;
    service = lock_service(tmrHandle);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    pthread_cleanup_push(ais_handle_put, service); /* the lock is not held at any cancellation point */
    if (dispatchFlags == SA_DISPATCH_BLOCKING)
        dispatch_until_finalized(service);
    else
        (void)dispatch_expired(service, dispatchFlags == SA_DISPATCH_ONE ? 1 : TIMERS_MAX);
    pthread_cleanup_pop(0);
    return unlock_service(service, SA_AIS_OK);
}

/* ------------------------------------------------------------------ timers */

static SaAisErrorT arm(struct tmr_service *service, struct tmr_timer *timer, const SaTmrTimerAttributesT *attributes,
                       SaTimeT *call_time)
{
    struct tmr_now now = clocks();

    if (!tmr_are_valid(attributes, &now))
        return SA_AIS_ERR_INVALID_PARAM;
    tmr_arm(&service->schedule, &timer->entry, attributes, &now);
    timer->has_ended = 0;
    wake_for_next(service);
    *call_time = now.by[TMR_REAL];
    return SA_AIS_OK;
}

static SaAisErrorT start(struct tmr_service *service, struct tmr_timer *timer, const SaTmrTimerAttributesT *attributes,
                         SaTimeT *call_time)
{
    SaAisErrorT result;

    if (service->finalized)
        return SA_AIS_ERR_BAD_HANDLE;
    if (service->timers == TIMERS_MAX)
        return SA_AIS_ERR_NO_RESOURCES;
    if (!tmr_reserve(&service->schedule, service->timers + 1))
        return SA_AIS_ERR_NO_MEMORY;
    result = arm(service, timer, attributes, call_time);
    if (result == SA_AIS_OK)
        service->timers++;
    return result;
}

SaAisErrorT saTmrTimerStart(SaTmrHandleT tmrHandle, const SaTmrTimerAttributesT *timerAttributes,
                            const void *timerData, SaTmrTimerIdT *timerId, SaTimeT *callTime)
{
    struct tmr_service *service;
    struct tmr_timer *timer;
    SaAisErrorT result;

    if (timerAttributes == NULL || timerId == NULL || callTime == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = get(tmrHandle);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    if (service->callbacks.saTmrTimerExpiredCallback == NULL) {
        ais_handle_put(service);
        return SA_AIS_ERR_INIT;
    }
    timer = ais_owned_make(service, AIS_KIND_TIMER, sizeof *timer, NULL, &result);
    if (timer == NULL)
        return result;
    timer->data = timerData;
    pthread_mutex_lock(&service->lock);
    result = start(service, timer, timerAttributes, callTime);
    if (result == SA_AIS_OK)
        *timerId = timer->object.handle;
    pthread_mutex_unlock(&service->lock);
    if (result != SA_AIS_OK)
        (void)ais_handle_remove(timer);
    ais_handle_put(timer);
    return result;
}

/* Return the started timer with this id, or NULL. The pointer is valid while the service is locked. Other
 * threads do not find a one-shot timer during its callback, which may free the timer's data. */
static struct tmr_timer *find(const struct tmr_service *service, SaTmrTimerIdT id)
{
    struct tmr_timer *timer = ais_handle_get(id, AIS_KIND_TIMER);
    int known = timer != NULL && timer->object.owner == service && timer->entry.armed > 0 &&
                (!timer->has_ended || pthread_equal(timer->dispatcher, pthread_self()));

    if (timer != NULL)
        ais_handle_put(timer);
    return known ? timer : NULL;
}

SaAisErrorT saTmrTimerReschedule(SaTmrHandleT tmrHandle, SaTmrTimerIdT timerId,
                                 const SaTmrTimerAttributesT *timerAttributes, SaTimeT *callTime)
{
    struct tmr_now now = clocks();
    struct tmr_service *service;
    struct tmr_timer *timer;

    if (timerAttributes == NULL || callTime == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = lock_service(tmrHandle);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    timer = find(service, timerId);
    if (timer == NULL || tmr_has_ended(&timer->entry, &now))
        return unlock_service(service, SA_AIS_ERR_NOT_EXIST);
    return unlock_service(service, arm(service, timer, timerAttributes, callTime));
}

SaAisErrorT saTmrTimerCancel(SaTmrHandleT tmrHandle, SaTmrTimerIdT timerId, void **timerDataP)
{
    struct tmr_service *service;
    struct tmr_timer *timer;

    if (timerDataP == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = lock_service(tmrHandle);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    timer = find(service, timerId);
    if (timer == NULL)
        return unlock_service(service, SA_AIS_ERR_NOT_EXIST);
    *timerDataP = (void *)timer->data;
    remove_timer(service, timer);
    wake_for_next(service);
    return unlock_service(service, SA_AIS_OK);
}

SaAisErrorT saTmrPeriodicTimerSkip(SaTmrHandleT tmrHandle, SaTmrTimerIdT timerId)
{
    struct tmr_service *service = lock_service(tmrHandle);
    struct tmr_now now = clocks();
    struct tmr_timer *timer;

    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    timer = find(service, timerId);
    if (timer == NULL || timer->entry.attributes.timerPeriodDuration == 0)
        return unlock_service(service, SA_AIS_ERR_NOT_EXIST);
    tmr_skip(&timer->entry, &now);
    return unlock_service(service, SA_AIS_OK);
}

SaAisErrorT saTmrTimerRemainingTimeGet(SaTmrHandleT tmrHandle, SaTmrTimerIdT timerId, SaTimeT *remainingTime)
{
    struct tmr_now now = clocks();
    struct tmr_service *service;
    struct tmr_timer *timer;

    if (remainingTime == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = lock_service(tmrHandle);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    timer = find(service, timerId);
    if (timer != NULL)
        *remainingTime = tmr_remaining(&timer->entry, &now);
    return unlock_service(service, timer != NULL ? SA_AIS_OK : SA_AIS_ERR_NOT_EXIST);
}

SaAisErrorT saTmrTimerAttributesGet(SaTmrHandleT tmrHandle, SaTmrTimerIdT timerId,
                                    SaTmrTimerAttributesT *timerAttributes)
{
    struct tmr_service *service;
    struct tmr_timer *timer;

    if (timerAttributes == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = lock_service(tmrHandle);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    timer = find(service, timerId);
    if (timer != NULL)
        *timerAttributes = timer->entry.attributes;
    return unlock_service(service, timer != NULL ? SA_AIS_OK : SA_AIS_ERR_NOT_EXIST);
}

/* ------------------------------------------------------------------ current time */

static SaAisErrorT return_time(SaTmrHandleT handle, SaTimeT *place, SaTimeT time)
{
    struct tmr_service *service;

    if (place == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = get(handle);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    ais_handle_put(service);
    *place = time;
    return SA_AIS_OK;
}

SaAisErrorT saTmrTimeGet(SaTmrHandleT tmrHandle, SaTimeT *currentTime)
{
    return return_time(tmrHandle, currentTime, clock_time(CLOCK_REALTIME));
}

SaAisErrorT saTmrClockTickGet(SaTmrHandleT tmrHandle, SaTimeT *clockTick)
{
    struct timespec tick;

    clock_getres(CLOCK_MONOTONIC, &tick);
    return return_time(tmrHandle, clockTick, tick.tv_sec * (SaTimeT)SA_TIME_ONE_SECOND + tick.tv_nsec);
}
