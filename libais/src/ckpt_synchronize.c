/* Waiting until all nodes have the writes to a checkpoint, synchronously or with a callback. */
#include "ckpt.h"

SaAisErrorT saCkptCheckpointSynchronize(SaCkptCheckpointHandleT checkpointHandle, SaTimeT timeout)
{
    struct ckpt_checkpoint *checkpoint = ais_handle_get(checkpointHandle, AIS_KIND_CHECKPOINT);
    SaAisErrorT result;

    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = timeout <= 0 ? SA_AIS_ERR_TIMEOUT : ckpt_call(checkpoint, CKPT_REQUEST_SYNCHRONIZE, timeout);
    ais_handle_put(checkpoint);
    return result;
}

/* A pending asynchronous synchronisation, owned by the checkpoint. The daemon's event echoes its handle. */
struct synchronization {
    struct ais_object object;
    SaInvocationT invocation;
};

static SaAisErrorT add_pending(SaCkptCheckpointHandleT checkpoint, SaInvocationT invocation, uint64_t *handle)
{
    struct ckpt_checkpoint *owner = ais_handle_get(checkpoint, AIS_KIND_CHECKPOINT);
    struct synchronization *made;
    SaAisErrorT result;

    if (owner == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    made = ais_owned_make(owner, AIS_KIND_SYNCHRONIZATION, sizeof *made, NULL, &result);
    if (made == NULL)
        return result;
    made->invocation = invocation;
    *handle = made->object.handle;
    ais_handle_put(made);
    return result;
}

/* Remove a pending synchronisation. Return 0 if it was already reported or cancelled. */
static int remove_pending(uint64_t handle, SaInvocationT *invocation)
{
    struct synchronization *found = ais_handle_get(handle, AIS_KIND_SYNCHRONIZATION);
    int taken;

    if (found == NULL)
        return 0;
    *invocation = found->invocation;
    taken = ais_handle_remove(found);
    ais_handle_put(found);
    return taken;
}

SaAisErrorT saCkptCheckpointSynchronizeAsync(SaCkptCheckpointHandleT checkpointHandle,
                                             SaInvocationT invocation)
{
    struct ckpt_checkpoint *checkpoint = ais_handle_get(checkpointHandle, AIS_KIND_CHECKPOINT);
    struct ckpt_synchronize_request request = {.id = CKPT_REQUEST_SYNCHRONIZE_ASYNC};
    SaAisErrorT result = SA_AIS_ERR_INIT;

    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    request.checkpoint = checkpoint->number;
    if (ckpt_service_of(checkpoint)->callbacks.saCkptCheckpointSynchronizeCallback != NULL)
        result = add_pending(checkpointHandle, invocation, &request.invocation);
    if (result == SA_AIS_OK) {
        result = ais_service_call(&ckpt_service_of(checkpoint)->base, &request, sizeof request, SA_TIME_MAX);
        if (result != SA_AIS_OK)
            (void)remove_pending(request.invocation, &invocation);
    }
    ais_handle_put(checkpoint);
    return result;
}

int ckpt_on_synchronized(struct ckpt_service *service, const struct ckpt_synchronize_event *event)
{
    SaInvocationT invocation;

    if (!remove_pending(event->invocation, &invocation))
        return 0;
    service->callbacks.saCkptCheckpointSynchronizeCallback(invocation, (SaAisErrorT)event->error);
    return 1;
}
