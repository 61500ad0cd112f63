/* The lock service (LCK) client library. */
#include "lck.h"

#define LOCK_FLAGS (SA_LCK_LOCK_NO_QUEUE | SA_LCK_LOCK_ORPHAN)
/* The daemon enforces lock timeouts. The library gives up only this much later. */
#define GRACE ((SaTimeT)SA_TIME_ONE_SECOND)

static void invalidate(struct lck_resource *resource)
{
    (void)ais_handle_remove(resource);
    ais_owned_remove(resource);
}

/* Return a number for the calling thread that is never reused within the process. */
static uint64_t thread_number(void)
{
    static uint64_t last;
    static __thread uint64_t number;

    if (number == 0)
        number = __atomic_add_fetch(&last, 1, __ATOMIC_RELAXED);
    return number;
}

/* ------------------------------------------------------------------ library life cycle and callbacks */

static void prepare(void *object)
{
    struct lck_service *service = object;

    ais_waiting_init(&service->waiting, LCK_SERVICE_NAME);
}

static void clean(void *object)
{
    struct lck_service *service = object;

    ais_waiting_destroy(&service->waiting);
}

static void invalidate_all(void *object)
{
    struct lck_service *service = object;

    ais_waiting_shut(&service->waiting);
    ais_owned_remove(service);
}

static int on_opened(struct lck_service *service, const struct lck_opened_notice *notice)
{
    struct lck_resource *resource = ais_handle_get(notice->resource, AIS_KIND_RESOURCE);
    SaLckResourceHandleT handle = SA_HANDLE_INVALID;

    if (resource == NULL)
        return 0;
    if (notice->error == SA_AIS_OK)
        handle = resource->object.handle;
    else
        invalidate(resource);
    service->callbacks.saLckResourceOpenCallback(resource->invocation, handle, (SaAisErrorT)notice->error);
    ais_handle_put(resource);
    return 1;
}

static int on_granted(struct lck_service *service, const struct lck_granted_notice *notice)
{
    struct lck_lock *lock = ais_handle_get(notice->lock, AIS_KIND_LOCK);

    if (lock == NULL)
        return 0;
    __atomic_store_n(&lock->number, notice->number, __ATOMIC_RELAXED);
    if (notice->error != SA_AIS_OK || notice->status != SA_LCK_LOCK_GRANTED)
        (void)ais_handle_remove(lock);
    else
        lck_forget_lost(lock);
    service->callbacks.saLckLockGrantCallback(lock->invocation, (SaLckLockStatusT)notice->status,
                                              (SaAisErrorT)notice->error);
    ais_handle_put(lock);
    return 1;
}

static int on_waited_for(struct lck_service *service, const struct lck_waited_for_notice *notice)
{
    struct lck_lock *lock = ais_handle_get(notice->lock, AIS_KIND_LOCK);

    if (lock == NULL)
        return 0;
    ais_handle_put(lock);
    service->callbacks.saLckLockWaiterCallback(notice->signal, notice->lock, (SaLckLockModeT)notice->held,
                                               (SaLckLockModeT)notice->wanted);
    return 1;
}

static int on_notice(void *context, const void *notice, size_t size)
{
    const struct response_header *head = notice;
    struct lck_service *service = context;

    if (head->id == LCK_NOTICE_OPENED && size >= sizeof(struct lck_opened_notice))
        return on_opened(service, notice);
    if (head->id == LCK_NOTICE_GRANTED && size >= sizeof(struct lck_granted_notice))
        return on_granted(service, notice);
    if (head->id == LCK_NOTICE_WAITED_FOR && size >= sizeof(struct lck_waited_for_notice))
        return on_waited_for(service, notice);
    if (head->id == LCK_NOTICE_UNLOCKED && size >= sizeof(struct lck_unlocked_notice)) {
        const struct lck_unlocked_notice *unlocked = notice;

        service->callbacks.saLckResourceUnlockCallback(unlocked->invocation, (SaAisErrorT)unlocked->error);
        return 1;
    }
    return 0;
}

static const struct ais_service_type TYPE = {
    .kind = AIS_KIND_LCK,
    .name = LCK_SERVICE_NAME,
    .major = 3,
    .size = sizeof(struct lck_service),
    .callbacks = offsetof(struct lck_service, callbacks),
    .callbacks_size = sizeof(SaLckCallbacksT),
    .on_event = on_notice,
    .event_filter = lck_note_loss,
    .prepare = prepare,
    .clean = clean,
    .invalidate = invalidate_all,
};

SaAisErrorT saLckInitialize(SaLckHandleT *lckHandle, const SaLckCallbacksT *lckCallbacks, SaVersionT *version)
{
    return ais_service_initialize(&TYPE, lckHandle, lckCallbacks, version);
}

SaAisErrorT saLckSelectionObjectGet(SaLckHandleT lckHandle, SaSelectionObjectT *selectionObject)
{
    return ais_service_selection_object(&TYPE, lckHandle, selectionObject);
}

SaAisErrorT saLckDispatch(SaLckHandleT lckHandle, SaDispatchFlagsT dispatchFlags)
{
    return ais_service_dispatch(&TYPE, lckHandle, dispatchFlags);
}

SaAisErrorT saLckFinalize(SaLckHandleT lckHandle)
{
    return ais_service_finalize(&TYPE, lckHandle);
}

SaAisErrorT saLckOptionCheck(SaLckHandleT lckHandle, SaLckOptionsT *lckOptions)
{
    struct lck_service *service;

    if (lckOptions == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = ais_handle_get(lckHandle, AIS_KIND_LCK);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    ais_handle_put(service);
    *lckOptions = SA_LCK_OPT_ORPHAN_LOCKS | SA_LCK_OPT_DEADLOCK_DETECTION;
    return SA_AIS_OK;
}

SaAisErrorT saLckLimitGet(SaLckHandleT lckHandle, SaLckLimitIdT limitId, SaLimitValueT *limitValue)
{
    struct request_header request = {.id = LCK_REQUEST_LIMIT_GET};
    struct iovec part = {&request, sizeof request};
    struct lck_lock_response response;
    struct lck_service *service;
    SaAisErrorT result;

    if (limitValue == NULL || limitId != SA_LCK_MAX_NUM_LOCKS_ID)
        return SA_AIS_ERR_INVALID_PARAM;
    service = ais_handle_get(lckHandle, AIS_KIND_LCK);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = ais_call(service->base.connection, &part, 1, SA_TIME_MAX, &response, sizeof response);
    if (result == SA_AIS_OK)
        limitValue->uint64Value = response.number;
    ais_handle_put(service);
    return result;
}

/* ------------------------------------------------------------------ resources */

static SaAisErrorT call_resource(const struct lck_resource *resource, enum lck_request id)
{
    struct lck_resource_request request = {.id = (int32_t)id, .resource = resource->object.handle};

    return ais_service_call(&service_of(resource)->base, &request, sizeof request, SA_TIME_MAX);
}

static SaAisErrorT request_open(struct lck_resource *resource, enum lck_request id, const SaNameT *name,
                            SaLckResourceOpenFlagsT flags, SaTimeT timeout)
{
    struct lck_open_request request = {.id = (int32_t)id, .resource = resource->object.handle, .flags = flags};
    struct lck_resource_request undo = {.id = LCK_REQUEST_RESOURCE_CLOSE, .resource = resource->object.handle};
    struct iovec part = {&undo, sizeof undo};
    SaAisErrorT result;

    resource->name_hash = lck_hash(name);
    ais_set_name(&request.name, name);
    result = ais_service_call(&service_of(resource)->base, &request, sizeof request, timeout);
    if (result == SA_AIS_ERR_TIMEOUT)
        (void)ais_call_no_wait(service_of(resource)->base.connection, &part, 1);
    return result;
}

SaAisErrorT saLckResourceOpen(SaLckHandleT lckHandle, const SaNameT *lockResourceName,
                              SaLckResourceOpenFlagsT resourceFlags, SaTimeT timeout,
                              SaLckResourceHandleT *lockResourceHandle)
{
    struct lck_resource *resource;
    struct lck_service *service;
    SaAisErrorT result;

    if (!ais_is_name(lockResourceName) || lockResourceHandle == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    if (resourceFlags & ~(SaLckResourceOpenFlagsT)SA_LCK_RESOURCE_CREATE)
        return SA_AIS_ERR_BAD_FLAGS;
    service = ais_handle_get(lckHandle, AIS_KIND_LCK);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    resource = ais_owned_make(service, AIS_KIND_RESOURCE, sizeof *resource, NULL, &result);
    if (resource == NULL)
        return result;
    result = request_open(resource, LCK_REQUEST_RESOURCE_OPEN, lockResourceName, resourceFlags, timeout);
    if (result == SA_AIS_OK)
        *lockResourceHandle = resource->object.handle;
    else
        invalidate(resource);
    ais_handle_put(resource);
    return result;
}

SaAisErrorT saLckResourceOpenAsync(SaLckHandleT lckHandle, SaInvocationT invocation,
                                   const SaNameT *lockResourceName, SaLckResourceOpenFlagsT resourceFlags)
{
    struct lck_resource *resource;
    struct lck_service *service;
    SaAisErrorT result;

    if (!ais_is_name(lockResourceName))
        return SA_AIS_ERR_INVALID_PARAM;
    if (resourceFlags & ~(SaLckResourceOpenFlagsT)SA_LCK_RESOURCE_CREATE)
        return SA_AIS_ERR_BAD_FLAGS;
    service = ais_handle_get(lckHandle, AIS_KIND_LCK);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    if (service->callbacks.saLckResourceOpenCallback == NULL) {
        ais_handle_put(service);
        return SA_AIS_ERR_INIT;
    }
    resource = ais_owned_make(service, AIS_KIND_RESOURCE, sizeof *resource, NULL, &result);
    if (resource == NULL)
        return result;
    resource->invocation = invocation;
    result = request_open(resource, LCK_REQUEST_RESOURCE_OPEN_ASYNC, lockResourceName, resourceFlags, SA_TIME_MAX);
    if (result != SA_AIS_OK)
        invalidate(resource);
    ais_handle_put(resource);
    return result;
}

SaAisErrorT saLckResourceClose(SaLckResourceHandleT lockResourceHandle)
{
    struct lck_resource *resource = ais_handle_get(lockResourceHandle, AIS_KIND_RESOURCE);
    SaAisErrorT result;

    if (resource == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = call_resource(resource, LCK_REQUEST_RESOURCE_CLOSE);
    __atomic_store_n(&resource->is_given_up, 1, __ATOMIC_RELAXED);
    if (result == SA_AIS_OK || result == SA_AIS_ERR_BAD_HANDLE)
        invalidate(resource);
    ais_handle_put(resource);
    return result;
}

SaAisErrorT saLckLockPurge(SaLckResourceHandleT lockResourceHandle)
{
    struct lck_resource *resource = ais_handle_get(lockResourceHandle, AIS_KIND_RESOURCE);
    SaAisErrorT result;

    if (resource == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = call_resource(resource, LCK_REQUEST_PURGE);
    ais_handle_put(resource);
    return result;
}

/* ------------------------------------------------------------------ locks */

static SaAisErrorT check_lock(const SaLckLockIdT *lockId, SaLckLockModeT lockMode, SaLckLockFlagsT lockFlags)
{
    if (lockId == NULL || (lockMode != SA_LCK_PR_LOCK_MODE && lockMode != SA_LCK_EX_LOCK_MODE))
        return SA_AIS_ERR_INVALID_PARAM;
    return lockFlags & ~(SaLckLockFlagsT)LOCK_FLAGS ? SA_AIS_ERR_BAD_FLAGS : SA_AIS_OK;
}

static struct lck_lock_request request_for(const struct lck_lock *lock, enum lck_request id, SaLckLockModeT mode,
                                           SaLckLockFlagsT flags, SaLckWaiterSignalT signal, SaTimeT timeout)
{
    struct lck_service *service = service_of(resource_of(lock));

    return (struct lck_lock_request){
        .id = (int32_t)id,
        .resource = resource_of(lock)->object.handle,
        .lock = lock->object.handle,
        .thread = thread_number(),
        .signal = signal,
        .timeout = timeout,
        .mode = mode,
        .flags = flags | (service->callbacks.saLckLockWaiterCallback != NULL ? LCK_FLAG_NOTIFY_HOLDER : 0),
    };
}

static void cancel_request(struct lck_lock *lock)
{
    struct lck_unlock_request request = {.id = LCK_REQUEST_UNLOCK, .lock = lock->object.handle};
    struct iovec part = {&request, sizeof request};

    (void)ais_call_no_wait(service_of(resource_of(lock))->base.connection, &part, 1);
}

/* Request the lock and wait for the outcome. A queued request waits on a separate connection. */
static SaAisErrorT request_and_wait(struct lck_lock *lock, struct lck_lock_request *request,
                          struct lck_lock_response *response)
{
    struct lck_service *service = service_of(resource_of(lock));
    struct lck_wait_request wait = {.id = LCK_REQUEST_WAIT, .size = sizeof wait};
    struct iovec part = {request, sizeof *request};
    SaTimeT timeout = request->timeout < SA_TIME_MAX - GRACE ? request->timeout + GRACE : SA_TIME_MAX;
    SaAisErrorT result = ais_call(service->base.connection, &part, 1, timeout, response, sizeof *response);

    if (result == SA_AIS_ERR_TIMEOUT)
        cancel_request(lock);
    if (result != SA_AIS_OK || response->ticket == 0)
        return result;
    wait.ticket = response->ticket;
    result = ais_waiting_call(&service->waiting, &wait, sizeof wait, response, sizeof *response);
    if (result != SA_AIS_OK && result != SA_AIS_ERR_TIMEOUT)
        cancel_request(lock);
    return result;
}

/* Withdraw the request of a cancelled thread, or release the lock if it has been granted meanwhile. */
static void abandon_lock(void *lock)
{
    cancel_request(lock);
    (void)ais_handle_remove(lock);
    ais_handle_put(lock);
}

static SaAisErrorT request_cancellably(struct lck_lock *lock, struct lck_lock_request *request,
                                       struct lck_lock_response *response)
{
    SaAisErrorT result;

    pthread_cleanup_push(abandon_lock, lock);
    result = request_and_wait(lock, request, response);
    pthread_testcancel();
    pthread_cleanup_pop(0);
    return result;
}

SaAisErrorT saLckResourceLock(SaLckResourceHandleT lockResourceHandle, SaLckLockIdT *lockId,
                              SaLckLockModeT lockMode, SaLckLockFlagsT lockFlags, SaLckWaiterSignalT waiterSignal,
                              SaTimeT timeout, SaLckLockStatusT *lockStatus)
{
    struct lck_lock_response response = {.status = 0};
    struct lck_lock_request request;
    struct lck_resource *resource;
    struct lck_lock *lock;
    SaAisErrorT result = check_lock(lockId, lockMode, lockFlags);

    if (lockStatus == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    if (result != SA_AIS_OK)
        return result;
    if (!lck_reserve())
        return SA_AIS_ERR_NO_MEMORY;
    resource = ais_handle_get(lockResourceHandle, AIS_KIND_RESOURCE);
    if (resource == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    lock = ais_owned_make(resource, AIS_KIND_LOCK, sizeof *lock, NULL, &result);
    if (lock == NULL)
        return result;
    *lockId = lock->object.handle;
    request = request_for(lock, LCK_REQUEST_LOCK, lockMode, lockFlags, waiterSignal, ais_effective_timeout(timeout));
    if (request.timeout != timeout) /* a timeout below 1 ms means try-lock */
        request.flags |= SA_LCK_LOCK_NO_QUEUE;
    result = request_cancellably(lock, &request, &response);
    if (result == SA_AIS_OK && response.status == SA_LCK_LOCK_NOT_QUEUED && !(lockFlags & SA_LCK_LOCK_NO_QUEUE))
        result = SA_AIS_ERR_TIMEOUT;
    __atomic_store_n(&lock->number, response.number, __ATOMIC_RELAXED);
    if (result == SA_AIS_OK || result == SA_AIS_ERR_NO_RESOURCES)
        *lockStatus = (SaLckLockStatusT)response.status;
    if (result != SA_AIS_OK || response.status != SA_LCK_LOCK_GRANTED)
        (void)ais_handle_remove(lock);
    else if (lockFlags & SA_LCK_LOCK_ORPHAN) /* no other program gets it when its daemon exits or is cut off */
        lck_forget_lost(lock);
    else
        lck_record(lock);
    ais_handle_put(lock);
    return result;
}

SaAisErrorT saLckResourceLockAsync(SaLckResourceHandleT lockResourceHandle, SaInvocationT invocation,
                                   SaLckLockIdT *lockId, SaLckLockModeT lockMode, SaLckLockFlagsT lockFlags,
                                   SaLckWaiterSignalT waiterSignal)
{
    struct lck_lock_request request;
    struct lck_resource *resource;
    struct lck_lock *lock;
    SaAisErrorT result = check_lock(lockId, lockMode, lockFlags);

    if (result != SA_AIS_OK)
        return result;
    resource = ais_handle_get(lockResourceHandle, AIS_KIND_RESOURCE);
    if (resource == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    if (service_of(resource)->callbacks.saLckLockGrantCallback == NULL) {
        ais_handle_put(resource);
        return SA_AIS_ERR_INIT;
    }
    lock = ais_owned_make(resource, AIS_KIND_LOCK, sizeof *lock, NULL, &result);
    if (lock == NULL)
        return result;
    lock->invocation = invocation;
    *lockId = lock->object.handle;
    request = request_for(lock, LCK_REQUEST_LOCK_ASYNC, lockMode, lockFlags, waiterSignal, SA_TIME_MAX);
    result = ais_service_call(&service_of(resource)->base, &request, sizeof request, SA_TIME_MAX);
    if (result != SA_AIS_OK)
        (void)ais_handle_remove(lock);
    ais_handle_put(lock);
    return result;
}

static SaAisErrorT unlock(struct lck_lock *lock, enum lck_request id, SaInvocationT invocation, SaTimeT timeout)
{
    struct lck_unlock_request request = {
        .id = (int32_t)id,
        .lock = lock->object.handle,
        .invocation = invocation,
    };
    SaAisErrorT result = ais_service_call(&service_of(resource_of(lock))->base, &request, sizeof request, timeout);

    __atomic_store_n(&lock->is_given_up, 1, __ATOMIC_RELAXED);
    if (result == SA_AIS_OK || result == SA_AIS_ERR_NOT_EXIST)
        (void)ais_handle_remove(lock);
    return result;
}

SaAisErrorT saLckResourceUnlock(SaLckLockIdT lockId, SaTimeT timeout)
{
    struct lck_lock *lock = ais_handle_get(lockId, AIS_KIND_LOCK);
    SaAisErrorT result;

    if (lock == NULL)
        return SA_AIS_ERR_NOT_EXIST;
    result = unlock(lock, LCK_REQUEST_UNLOCK, 0, timeout);
    ais_handle_put(lock);
    return result;
}

SaAisErrorT saLckResourceUnlockAsync(SaInvocationT invocation, SaLckLockIdT lockId)
{
    struct lck_lock *lock = ais_handle_get(lockId, AIS_KIND_LOCK);
    SaAisErrorT result = SA_AIS_ERR_INIT;

    if (lock == NULL)
        return SA_AIS_ERR_NOT_EXIST;
    if (service_of(resource_of(lock))->callbacks.saLckResourceUnlockCallback != NULL)
        result = unlock(lock, LCK_REQUEST_UNLOCK_ASYNC, invocation, SA_TIME_MAX);
    ais_handle_put(lock);
    return result;
}

SaAisErrorT aisLckNumberGet(SaLckLockIdT lockId, SaUint64T *number)
{
    struct lck_lock *lock;

    if (number == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    lock = ais_handle_get(lockId, AIS_KIND_LOCK);
    if (lock == NULL)
        return SA_AIS_ERR_NOT_EXIST;
    *number = __atomic_load_n(&lock->number, __ATOMIC_RELAXED);
    ais_handle_put(lock);
    return *number != 0 ? SA_AIS_OK : SA_AIS_ERR_NOT_EXIST;
}
