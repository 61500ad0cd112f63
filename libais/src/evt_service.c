/* The event library's life cycle, callback dispatch and limits. */
#include "evt.h"

/* The maximum number of events in one fetched batch. */
#define EVENTS_AT_ONCE 64

static void prepare(void *object)
{
    struct evt_service *service = object;

    pthread_mutex_init(&service->publishing, NULL);
    pthread_mutex_init(&service->delivering, NULL);
}

static void clean(void *object)
{
    struct evt_service *service = object;

    pthread_mutex_destroy(&service->publishing);
    pthread_mutex_destroy(&service->delivering);
}

static int handle_notice(struct evt_service *service, const void *notice, size_t size, uint32_t at_most)
{
    const struct response_header *head = notice;

    if (head->id == EVT_NOTICE_AVAILABLE)
        return evt_deliver(service, at_most);
    if (head->id == EVT_NOTICE_CHANNEL_OPENED && size >= sizeof(struct evt_opened_notice))
        return evt_on_opened(service, notice);
    return 0;
}

static int on_notice(void *context, const void *notice, size_t size)
{
    return handle_notice(context, notice, size, 1);
}

/* Fetch events in batches only if this is the sole dispatching thread. Otherwise a slow callback would delay
 * events that other threads could handle. */
static int on_notice_batched(void *context, const void *notice, size_t size)
{
    struct evt_service *service = context;
    int alone = __atomic_load_n(&service->dispatching, __ATOMIC_RELAXED) == 1;

    return handle_notice(service, notice, size, alone ? EVENTS_AT_ONCE : 1);
}

static const struct ais_service_type TYPE = {
    .kind = AIS_KIND_EVT,
    .name = EVT_SERVICE_NAME,
    .major = 3,
    .size = sizeof(struct evt_service),
    .callbacks = offsetof(struct evt_service, callbacks),
    .callbacks_size = sizeof(SaEvtCallbacksT),
    .prepare = prepare,
    .clean = clean,
    .invalidate = ais_owned_remove,
};

SaAisErrorT saEvtInitialize(SaEvtHandleT *evtHandle, const SaEvtCallbacksT *callbacks, SaVersionT *version)
{
    return ais_service_initialize(&TYPE, evtHandle, callbacks, version);
}

SaAisErrorT saEvtSelectionObjectGet(SaEvtHandleT evtHandle, SaSelectionObjectT *selectionObject)
{
    return ais_service_selection_object(&TYPE, evtHandle, selectionObject);
}

/* This also runs if the thread is cancelled in its dispatch. */
static void end_dispatch(void *argument)
{
    struct evt_service *service = argument;

    __atomic_sub_fetch(&service->dispatching, 1, __ATOMIC_RELAXED);
    ais_handle_put(service);
}

SaAisErrorT saEvtDispatch(SaEvtHandleT evtHandle, SaDispatchFlagsT dispatchFlags)
{
    struct evt_service *service = ais_handle_get(evtHandle, AIS_KIND_EVT);
    SaAisErrorT result;

    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    __atomic_add_fetch(&service->dispatching, 1, __ATOMIC_RELAXED);
    pthread_cleanup_push(end_dispatch, service);
    result = ais_dispatch(service->base.connection, dispatchFlags,
                          dispatchFlags == SA_DISPATCH_ONE ? on_notice : on_notice_batched, service);
    pthread_cleanup_pop(1);
    return result;
}

SaAisErrorT saEvtFinalize(SaEvtHandleT evtHandle)
{
    return ais_service_finalize(&TYPE, evtHandle);
}

static SaAisErrorT fetch_channel_limit(struct evt_service *service, SaLimitValueT *limit)
{
    struct request_header request = {.id = EVT_REQUEST_LIMIT_GET};
    struct iovec part = {&request, sizeof request};
    struct evt_limit_response response;
    SaAisErrorT result;

    result = ais_call(service->base.connection, &part, 1, SA_TIME_MAX, &response, sizeof response);
    if (result == SA_AIS_OK)
        limit->uint64Value = response.channels;
    return result;
}

SaAisErrorT saEvtLimitGet(SaEvtHandleT evtHandle, SaEvtLimitIdT limitId, SaLimitValueT *limitValue)
{
    struct evt_service *service;
    SaAisErrorT result = SA_AIS_OK;

    if (limitValue == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = ais_handle_get(evtHandle, AIS_KIND_EVT);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    if (limitId == SA_EVT_MAX_NUM_CHANNELS_ID)
        result = fetch_channel_limit(service, limitValue);
    else if (limitId == SA_EVT_MAX_EVT_SIZE_ID)
        limitValue->uint64Value = EVT_EVENT_DATA_MAX;
    else if (limitId == SA_EVT_MAX_PATTERN_SIZE_ID)
        limitValue->uint64Value = EVT_PATTERN_BYTES_MAX;
    else if (limitId == SA_EVT_MAX_NUM_PATTERNS_ID)
        limitValue->uint64Value = EVT_PATTERNS_MAX;
    else if (limitId == SA_EVT_MAX_RETENTION_DURATION_ID)
        limitValue->timeValue = SA_TIME_MAX;
    else
        result = SA_AIS_ERR_INVALID_PARAM;
    ais_handle_put(service);
    return result;
}
