/* The checkpoint library's life cycle and callback dispatch. */
#include "ckpt.h"

static int on_event(void *context, const void *event, size_t size)
{
    struct ckpt_service *service = context;
    const struct response_header *head = event;

    if (head->id == CKPT_EVENT_CHECKPOINT_OPEN && size >= sizeof(struct ckpt_open_event))
        return ckpt_on_opened(service, event);
    if (head->id == CKPT_EVENT_SYNCHRONIZE && size >= sizeof(struct ckpt_synchronize_event))
        return ckpt_on_synchronized(service, event);
    return 0;
}

static void prepare(void *object)
{
    struct ckpt_service *service = object;

    ais_waiting_init(&service->waiting, CKPT_SERVICE_NAME);
    pthread_mutex_init(&service->long_call, NULL);
}

static void clean(void *object)
{
    struct ckpt_service *service = object;

    ais_waiting_destroy(&service->waiting);
    pthread_mutex_destroy(&service->long_call);
}

void ckpt_end_long_call(void *object)
{
    struct ckpt_service *service = object;

    pthread_mutex_unlock(&service->long_call);
}

static void invalidate_all(void *object)
{
    struct ckpt_service *service = object;

    ais_waiting_shut(&service->waiting);
    ais_owned_remove(service);
}

static const struct ais_service_type TYPE = {
    .kind = AIS_KIND_CKPT,
    .name = CKPT_SERVICE_NAME,
    .major = 2,
    .minor = 2,
    .size = sizeof(struct ckpt_service),
    .callbacks = offsetof(struct ckpt_service, callbacks),
    .callbacks_size = sizeof(SaCkptCallbacksT),
    .on_event = on_event,
    .prepare = prepare,
    .clean = clean,
    .invalidate = invalidate_all,
};

SaAisErrorT saCkptInitialize(SaCkptHandleT *ckptHandle, const SaCkptCallbacksT *callbacks,
                             SaVersionT *version)
{
    return ais_service_initialize(&TYPE, ckptHandle, callbacks, version);
}

SaAisErrorT saCkptSelectionObjectGet(SaCkptHandleT ckptHandle, SaSelectionObjectT *selectionObject)
{
    return ais_service_selection_object(&TYPE, ckptHandle, selectionObject);
}

SaAisErrorT saCkptDispatch(SaCkptHandleT ckptHandle, SaDispatchFlagsT dispatchFlags)
{
    return ais_service_dispatch(&TYPE, ckptHandle, dispatchFlags);
}

SaAisErrorT saCkptFinalize(SaCkptHandleT ckptHandle)
{
    return ais_service_finalize(&TYPE, ckptHandle);
}
