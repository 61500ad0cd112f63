/* Operations on whole sections: create, delete, overwrite and set the expiration time. */
#include <stdlib.h>
#include <string.h>

#include "ckpt.h"

SaAisErrorT ckpt_copy_id(const void *bytes, size_t size, size_t available, SaCkptSectionIdT *id)
{
    SaUint8T *copy;

    if (size > available || size > UINT16_MAX)
        return SA_AIS_ERR_LIBRARY;
    copy = malloc(size + 1);
    if (copy == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    memcpy(copy, bytes, size);
    *id = (SaCkptSectionIdT){(SaUint16T)size, copy};
    return SA_AIS_OK;
}

/* Copy the section id that the daemon generated. */
static SaAisErrorT copy_generated_id(const void *response, size_t size, SaCkptSectionIdT *id)
{
    const struct ckpt_section_create_response *created = response;

    if (size < sizeof *created)
        return SA_AIS_ERR_LIBRARY;
    return ckpt_copy_id(created + 1, created->section_id_size, size - sizeof *created, id);
}

static SaAisErrorT create(struct ckpt_checkpoint *checkpoint, SaCkptSectionCreationAttributesT *attributes,
                          const void *data, SaUint32T size)
{
    SaCkptSectionIdT *id = attributes->sectionId;
    struct ckpt_section_create_request request = {
        .id = CKPT_REQUEST_SECTION_CREATE,
        .expiration_time = attributes->expirationTime,
        .total_size = size,
        .checkpoint = checkpoint->number,
        .section_id_size = id->idLen,
        .data_size = size,
    };
    struct iovec parts[] = {{&request, sizeof request}, {id->id, id->idLen}, {(void *)data, size}};
    struct ais_connection *connection = ckpt_service_of(checkpoint)->base.connection;
    const void *response;
    size_t length;
    uint32_t bad;
    SaAisErrorT result;

    if (size > CKPT_DATA_MAX) {
        result = ckpt_upload(checkpoint, parts, 3, &bad, id->idLen == 0 ? id : NULL);
        if (result != SA_AIS_ERR_NOT_SUPPORTED)
            return result;
        parts[2].iov_len = request.data_size = CKPT_DATA_MAX;
    }
    result = ckpt_change_begin(ckpt_service_of(checkpoint), parts, 3, &response, &length);
    if (response == NULL)
        return result;
    if (result == SA_AIS_OK && id->idLen == 0)
        result = copy_generated_id(response, length, id);
    ais_call_end(connection);
    if (result == SA_AIS_OK && size > CKPT_DATA_MAX)
        result = ckpt_write_rest(checkpoint, id, data, size, CKPT_DATA_MAX);
    return result;
}

SaAisErrorT saCkptSectionCreate(SaCkptCheckpointHandleT checkpointHandle,
                                SaCkptSectionCreationAttributesT *sectionCreationAttributes,
                                const void *initialData, SaUint32T initialDataSize)
{
    struct ckpt_checkpoint *checkpoint;
    SaAisErrorT result = SA_AIS_ERR_NO_RESOURCES;

    if (sectionCreationAttributes == NULL || !ckpt_is_new_section_id(sectionCreationAttributes->sectionId) ||
        (initialData == NULL && initialDataSize != 0))
        return SA_AIS_ERR_INVALID_PARAM;
    checkpoint = ais_handle_get(checkpointHandle, AIS_KIND_CHECKPOINT);
    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    if (sectionCreationAttributes->sectionId->idLen <= CKPT_SECTION_ID_MAX)
        result = create(checkpoint, sectionCreationAttributes, initialData, initialDataSize);
    if (result == SA_AIS_ERR_FAILED_OPERATION)
        result = ckpt_refusal(checkpoint, sectionCreationAttributes->sectionId, 1);
    ais_handle_put(checkpoint);
    return result;
}

static SaAisErrorT overwrite(struct ckpt_checkpoint *checkpoint, const SaCkptSectionIdT *id, const void *data,
                             SaSizeT size)
{
    struct ckpt_overwrite_request request = {
        .id = CKPT_REQUEST_OVERWRITE,
        .total_size = size,
        .checkpoint = checkpoint->number,
        .section_id_size = id->idLen,
        .data_size = (uint32_t)size,
    };
    struct iovec parts[] = {{&request, sizeof request}, {id->id, id->idLen}, {(void *)data, size}};
    struct response_header response;
    uint32_t bad;
    SaAisErrorT result;

    if (size > CKPT_DATA_MAX) {
        result = size <= CKPT_UPLOAD_BYTES_MAX ? ckpt_upload(checkpoint, parts, 3, &bad, NULL)
                                               : SA_AIS_ERR_NOT_SUPPORTED;
        if (result != SA_AIS_ERR_NOT_SUPPORTED)
            return result;
        parts[2].iov_len = request.data_size = CKPT_DATA_MAX;
    }
    result = ckpt_change(ckpt_service_of(checkpoint), parts, 3, &response, sizeof response);
    if (result == SA_AIS_OK && size > CKPT_DATA_MAX)
        result = ckpt_write_rest(checkpoint, id, data, size, CKPT_DATA_MAX);
    return result;
}

SaAisErrorT saCkptSectionOverwrite(SaCkptCheckpointHandleT checkpointHandle,
                                   const SaCkptSectionIdT *sectionId, const void *dataBuffer,
                                   SaSizeT dataSize)
{
    struct ckpt_checkpoint *checkpoint;
    SaAisErrorT result = SA_AIS_ERR_NOT_EXIST;

    if (!ckpt_is_section_id(sectionId) || (dataBuffer == NULL && dataSize != 0))
        return SA_AIS_ERR_INVALID_PARAM;
    checkpoint = ais_handle_get(checkpointHandle, AIS_KIND_CHECKPOINT);
    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    if (sectionId->idLen <= CKPT_SECTION_ID_MAX)
        result = overwrite(checkpoint, sectionId, dataBuffer, dataSize);
    if (result == SA_AIS_ERR_FAILED_OPERATION)
        result = ckpt_refusal(checkpoint, sectionId, 0);
    ais_handle_put(checkpoint);
    return result;
}

static SaAisErrorT call_section(SaCkptCheckpointHandleT handle, enum ckpt_request what,
                               const SaCkptSectionIdT *id, SaTimeT expiration_time)
{
    struct ckpt_section_request request = {.id = (int32_t)what, .expiration_time = expiration_time};
    struct ckpt_checkpoint *checkpoint;
    SaAisErrorT result = SA_AIS_ERR_NOT_EXIST;

    if (!ckpt_is_section_id(id))
        return SA_AIS_ERR_INVALID_PARAM;
    checkpoint = ais_handle_get(handle, AIS_KIND_CHECKPOINT);
    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    request.checkpoint = checkpoint->number;
    request.section_id_size = id->idLen;
    if (id->idLen <= CKPT_SECTION_ID_MAX) {
        struct iovec parts[] = {{&request, sizeof request}, {id->id, id->idLen}};
        struct response_header response;

        result = ckpt_change(ckpt_service_of(checkpoint), parts, 2, &response, sizeof response);
        if (result == SA_AIS_ERR_FAILED_OPERATION)
            result = ckpt_refusal(checkpoint, id, 0);
    }
    ais_handle_put(checkpoint);
    return result;
}

SaAisErrorT saCkptSectionDelete(SaCkptCheckpointHandleT checkpointHandle, const SaCkptSectionIdT *sectionId)
{
    return call_section(checkpointHandle, CKPT_REQUEST_SECTION_DELETE, sectionId, 0);
}

SaAisErrorT saCkptSectionExpirationTimeSet(SaCkptCheckpointHandleT checkpointHandle,
                                           const SaCkptSectionIdT *sectionId, SaTimeT expirationTime)
{
    return call_section(checkpointHandle, CKPT_REQUEST_EXPIRATION_TIME_SET, sectionId, expirationTime);
}

static SaAisErrorT free_allocated(SaCkptCheckpointHandleT handle, void *memory)
{
    struct ckpt_checkpoint *checkpoint;

    if (memory == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    checkpoint = ais_handle_get(handle, AIS_KIND_CHECKPOINT);
    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    free(memory);
    ais_handle_put(checkpoint);
    return SA_AIS_OK;
}

SaAisErrorT saCkptSectionIdFree(SaCkptCheckpointHandleT checkpointHandle, SaUint8T *id)
{
    return free_allocated(checkpointHandle, id);
}

SaAisErrorT saCkptIOVectorElementDataFree(SaCkptCheckpointHandleT checkpointHandle, void *data)
{
    return free_allocated(checkpointHandle, data);
}
