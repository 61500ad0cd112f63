/* Operations on whole checkpoints: open, close, unlink and status. */
#include <string.h>

#include "ckpt.h"

#define OPEN_FLAGS \
    (SA_CKPT_CHECKPOINT_READ | SA_CKPT_CHECKPOINT_WRITE | SA_CKPT_CHECKPOINT_CREATE | SA_CKPT_CHECKPOINT_DURABLE)

static void invalidate(struct ckpt_checkpoint *checkpoint)
{
    (void)ais_handle_remove(checkpoint);
    ais_owned_remove(checkpoint);
}

/* ------------------------------------------------------------------ open */

/* Create a checkpoint object with a reference for the caller. Consumes the caller's reference to the
 * service. */
static struct ckpt_checkpoint *new_checkpoint(struct ckpt_service *service, SaAisErrorT *result)
{
    struct ckpt_checkpoint *checkpoint =
        ais_owned_make(service, AIS_KIND_CHECKPOINT, sizeof *checkpoint, NULL, result);

    if (checkpoint != NULL)
        checkpoint->number = (uint32_t)checkpoint->object.handle;
    return checkpoint;
}

static SaAisErrorT check_open(const SaNameT *name, const SaCkptCheckpointCreationAttributesT *attributes,
                              SaCkptCheckpointOpenFlagsT flags)
{
    if (flags & ~OPEN_FLAGS)
        return SA_AIS_ERR_BAD_FLAGS;
    if (name == NULL || name->length > SA_MAX_NAME_LENGTH)
        return SA_AIS_ERR_INVALID_PARAM;
    if ((attributes != NULL) != ((flags & SA_CKPT_CHECKPOINT_CREATE) != 0))
        return SA_AIS_ERR_INVALID_PARAM;
    return SA_AIS_OK;
}

static struct ckpt_open_request open_request(const struct ckpt_checkpoint *checkpoint, const SaNameT *name,
                                             const SaCkptCheckpointCreationAttributesT *attributes,
                                             SaCkptCheckpointOpenFlagsT flags)
{
    struct ckpt_open_request request = {
        .id = CKPT_REQUEST_CHECKPOINT_OPEN,
        .invocation = checkpoint->object.handle,
        .checkpoint = checkpoint->number,
        .open_flags = flags,
    };

    ais_set_name(&request.name, name);
    if (attributes != NULL)
        request.attributes = (struct ckpt_attributes){
            .checkpoint_size = attributes->checkpointSize,
            .retention_duration = attributes->retentionDuration,
            .max_section_size = attributes->maxSectionSize,
            .max_section_id_size = attributes->maxSectionIdSize,
            .creation_flags = attributes->creationFlags,
            .max_sections = attributes->maxSections,
        };
    return request;
}

/* Close a checkpoint whose open timed out, because the daemon may still open it. */
static void close_late(const struct ckpt_checkpoint *checkpoint)
{
    struct ckpt_checkpoint_request request = {
        .id = CKPT_REQUEST_CHECKPOINT_CLOSE,
        .checkpoint = checkpoint->number,
    };
    struct iovec part = {&request, sizeof request};

    (void)ais_call_no_wait(ckpt_service_of(checkpoint)->base.connection, &part, 1);
}

SaAisErrorT ckpt_call(struct ckpt_checkpoint *checkpoint, enum ckpt_request id, SaTimeT timeout)
{
    struct ckpt_checkpoint_request request = {.id = (int32_t)id, .checkpoint = checkpoint->number};

    return ais_service_call(&ckpt_service_of(checkpoint)->base, &request, sizeof request, timeout);
}

SaAisErrorT saCkptCheckpointOpen(SaCkptHandleT ckptHandle, const SaNameT *checkpointName,
                                 const SaCkptCheckpointCreationAttributesT *checkpointCreationAttributes,
                                 SaCkptCheckpointOpenFlagsT checkpointOpenFlags, SaTimeT timeout,
                                 SaCkptCheckpointHandleT *checkpointHandle)
{
    struct ckpt_checkpoint *checkpoint;
    struct ckpt_open_request request;
    struct ckpt_service *service;
    SaAisErrorT result = check_open(checkpointName, checkpointCreationAttributes, checkpointOpenFlags);

    if (result == SA_AIS_OK && (checkpointHandle == NULL || timeout < 0))
        result = SA_AIS_ERR_INVALID_PARAM;
    if (result != SA_AIS_OK)
        return result;
    service = ais_handle_get(ckptHandle, AIS_KIND_CKPT);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    checkpoint = new_checkpoint(service, &result);
    if (checkpoint == NULL)
        return result;
    request = open_request(checkpoint, checkpointName, checkpointCreationAttributes, checkpointOpenFlags);
    /* OpenAIS ignored the timeout, so its programs pass 0 and expect to wait. */
    result = ais_service_call(&service->base, &request, sizeof request, timeout == 0 ? SA_TIME_MAX : timeout);
    if (result == SA_AIS_ERR_TIMEOUT)
        close_late(checkpoint);
    if (result == SA_AIS_OK)
        *checkpointHandle = checkpoint->object.handle;
    else
        invalidate(checkpoint);
    ais_handle_put(checkpoint);
    return result;
}

SaAisErrorT saCkptCheckpointOpenAsync(
    SaCkptHandleT ckptHandle, SaInvocationT invocation, const SaNameT *checkpointName,
    const SaCkptCheckpointCreationAttributesT *checkpointCreationAttributes,
    SaCkptCheckpointOpenFlagsT checkpointOpenFlags)
{
    struct ckpt_checkpoint *checkpoint;
    struct ckpt_open_request request;
    struct ckpt_service *service;
    SaAisErrorT result = check_open(checkpointName, checkpointCreationAttributes, checkpointOpenFlags);

    if (result != SA_AIS_OK)
        return result;
    service = ais_handle_get(ckptHandle, AIS_KIND_CKPT);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    if (service->callbacks.saCkptCheckpointOpenCallback == NULL) {
        ais_handle_put(service);
        return SA_AIS_ERR_INIT;
    }
    checkpoint = new_checkpoint(service, &result);
    if (checkpoint == NULL)
        return result;
    checkpoint->invocation = invocation;
    request = open_request(checkpoint, checkpointName, checkpointCreationAttributes, checkpointOpenFlags);
    request.id = CKPT_REQUEST_CHECKPOINT_OPEN_ASYNC;
    result = ais_service_call(&service->base, &request, sizeof request, SA_TIME_MAX);
    if (result != SA_AIS_OK)
        invalidate(checkpoint);
    ais_handle_put(checkpoint);
    return result;
}

int ckpt_on_opened(struct ckpt_service *service, const struct ckpt_open_event *event)
{
    struct ckpt_checkpoint *checkpoint = ais_handle_get(event->invocation, AIS_KIND_CHECKPOINT);
    SaCkptCheckpointHandleT handle = SA_HANDLE_INVALID;

    if (checkpoint == NULL)
        return 0;
    if (event->error == SA_AIS_OK)
        handle = checkpoint->object.handle;
    else
        invalidate(checkpoint);
    service->callbacks.saCkptCheckpointOpenCallback(checkpoint->invocation, handle,
                                                    (SaAisErrorT)event->error);
    ais_handle_put(checkpoint);
    return 1;
}

/* ------------------------------------------------------------------ other operations */

SaAisErrorT saCkptCheckpointClose(SaCkptCheckpointHandleT checkpointHandle)
{
    struct ckpt_checkpoint *checkpoint = ais_handle_get(checkpointHandle, AIS_KIND_CHECKPOINT);
    SaAisErrorT result;

    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = ckpt_call(checkpoint, CKPT_REQUEST_CHECKPOINT_CLOSE, SA_TIME_MAX);
    if (result == SA_AIS_OK || result == SA_AIS_ERR_BAD_HANDLE)
        invalidate(checkpoint);
    ais_handle_put(checkpoint);
    return result;
}

SaAisErrorT saCkptCheckpointUnlink(SaCkptHandleT ckptHandle, const SaNameT *checkpointName)
{
    struct ckpt_unlink_request request = {.id = CKPT_REQUEST_CHECKPOINT_UNLINK};
    struct iovec part = {&request, sizeof request};
    struct response_header response;
    struct ckpt_service *service;
    SaAisErrorT result;

    if (checkpointName == NULL || checkpointName->length > SA_MAX_NAME_LENGTH)
        return SA_AIS_ERR_INVALID_PARAM;
    service = ais_handle_get(ckptHandle, AIS_KIND_CKPT);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    ais_set_name(&request.name, checkpointName);
    result = ckpt_change(service, &part, 1, &response, sizeof response);
    if (result == SA_AIS_ERR_FAILED_OPERATION)
        result = ckpt_unlink_refusal(service);
    ais_handle_put(service);
    return result;
}

SaAisErrorT saCkptCheckpointRetentionDurationSet(SaCkptCheckpointHandleT checkpointHandle,
                                                 SaTimeT retentionDuration)
{
    struct ckpt_checkpoint *checkpoint = ais_handle_get(checkpointHandle, AIS_KIND_CHECKPOINT);
    struct ckpt_retention_request request = {
        .id = CKPT_REQUEST_RETENTION_DURATION_SET,
        .retention_duration = retentionDuration,
    };
    SaAisErrorT result;

    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    request.checkpoint = checkpoint->number;
    result = ais_service_call(&ckpt_service_of(checkpoint)->base, &request, sizeof request, SA_TIME_MAX);
    ais_handle_put(checkpoint);
    return result;
}

SaAisErrorT saCkptActiveReplicaSet(SaCkptCheckpointHandleT checkpointHandle)
{
    struct ckpt_checkpoint *checkpoint = ais_handle_get(checkpointHandle, AIS_KIND_CHECKPOINT);
    SaAisErrorT result;

    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = ckpt_call(checkpoint, CKPT_REQUEST_ACTIVE_REPLICA_SET, SA_TIME_MAX);
    ais_handle_put(checkpoint);
    return result;
}

static SaCkptCheckpointDescriptorT descriptor(const struct ckpt_status_response *status)
{
    return (SaCkptCheckpointDescriptorT){
        .checkpointCreationAttributes =
            {
                .creationFlags = status->attributes.creation_flags,
                .checkpointSize = status->attributes.checkpoint_size,
                .retentionDuration = status->attributes.retention_duration,
                .maxSections = status->attributes.max_sections,
                .maxSectionSize = status->attributes.max_section_size,
                .maxSectionIdSize = status->attributes.max_section_id_size,
            },
        .numberOfSections = status->section_count,
        .memoryUsed = status->memory_used < UINT32_MAX ? (SaUint32T)status->memory_used : UINT32_MAX,
    };
}

SaAisErrorT saCkptCheckpointStatusGet(SaCkptCheckpointHandleT checkpointHandle,
                                      SaCkptCheckpointDescriptorT *checkpointStatus)
{
    struct ckpt_checkpoint_request request = {.id = CKPT_REQUEST_STATUS_GET};
    struct iovec part = {&request, sizeof request};
    struct ckpt_checkpoint *checkpoint;
    struct ckpt_status_response status;
    SaAisErrorT result;

    if (checkpointStatus == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    checkpoint = ais_handle_get(checkpointHandle, AIS_KIND_CHECKPOINT);
    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    request.checkpoint = checkpoint->number;
    result = ais_call(ckpt_service_of(checkpoint)->base.connection, &part, 1, SA_TIME_MAX, &status, sizeof status);
    if (result == SA_AIS_OK)
        *checkpointStatus = descriptor(&status);
    ais_handle_put(checkpoint);
    return result;
}
