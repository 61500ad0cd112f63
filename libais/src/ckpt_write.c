#include <stdlib.h>

#include "ckpt_vectors.h"

/* Append the elements' data to the request, after their section ids. Return the new number of parts. */
static int add_data(struct ckpt_transfer *t, int parts)
{
    const struct ckpt_vector *vectors = ckpt_transfer_vectors(t);

    for (uint32_t i = 0; i < t->taken; i++) {
        char *data = t->elements[t->at + i].dataBuffer;

        t->parts[parts++] = (struct iovec){data + (i == 0 ? t->done : 0), vectors[i].data_size};
    }
    return parts;
}

static void advance(struct ckpt_transfer *t)
{
    const struct ckpt_vector *first = ckpt_transfer_vectors(t);

    if (t->taken == 1 && first->data_size < first->total_size) {
        t->done += first->data_size;
    } else {
        t->at += t->taken;
        t->done = 0;
    }
}

static SaAisErrorT write_all(struct ckpt_transfer *t, uint32_t *bad)
{
    SaAisErrorT result = ckpt_transfer_begin(t, CKPT_REQUEST_WRITE);

    if (result != SA_AIS_OK)
        return result;
    do {
        struct ckpt_write_response response = {0};
        int parts = add_data(t, ckpt_transfer_next(t, CKPT_DATA_MAX));

        result = ckpt_change(ckpt_service_of(t->checkpoint), t->parts, parts, &response, sizeof response);
        *bad = t->at + response.erroneous_vector;
        advance(t);
    } while (result == SA_AIS_OK && t->at < t->count);
    ckpt_transfer_end(t);
    return result;
}

SaAisErrorT ckpt_write_rest(struct ckpt_checkpoint *checkpoint, const SaCkptSectionIdT *id,
                            const void *data, SaSizeT size, SaSizeT done)
{
    SaCkptIOVectorElementT element = {.sectionId = *id, .dataBuffer = (void *)data, .dataSize = size};
    struct ckpt_transfer transfer = {
        .checkpoint = checkpoint, .elements = &element, .count = 1, .done = done};
    uint32_t bad;

    return write_all(&transfer, &bad);
}

static int fits_one_request(const SaCkptIOVectorElementT *elements, uint32_t count)
{
    SaSizeT heads = 0, data = 0;

    for (uint32_t i = 0; i < count; i++) {
        heads += sizeof(struct ckpt_vector) + elements[i].sectionId.idLen;
        if (heads > CKPT_HEADS_MAX || elements[i].dataSize > CKPT_DATA_MAX - data)
            return 0;
        data += elements[i].dataSize;
    }
    return 1;
}

/* Write all elements as one request. For the result, see ckpt_upload(). */
static SaAisErrorT upload_all(const struct ckpt_transfer *t, uint32_t *bad)
{
    struct ckpt_vectors_request request = {
        .id = CKPT_REQUEST_WRITE, .checkpoint = t->checkpoint->number, .vector_count = t->count};
    const size_t count = 2 + 2 * (size_t)t->count;
    struct ckpt_vector *vectors;
    struct iovec *parts;
    SaAisErrorT result = SA_AIS_ERR_NO_MEMORY;

    if (t->count > CKPT_UPLOAD_VECTORS_MAX)
        return SA_AIS_ERR_NOT_SUPPORTED;
    vectors = calloc(t->count, sizeof *vectors);
    parts = calloc(count, sizeof *parts);
    if (vectors != NULL && parts != NULL) {
        parts[0] = (struct iovec){&request, sizeof request};
        parts[1] = (struct iovec){vectors, t->count * sizeof *vectors};
        for (uint32_t i = 0; i < t->count; i++) {
            const SaCkptIOVectorElementT *element = &t->elements[i];

            vectors[i].data_offset = element->dataOffset;
            vectors[i].data_size = vectors[i].total_size = element->dataSize;
            vectors[i].section_id_size = element->sectionId.idLen;
            parts[2 + i] = (struct iovec){element->sectionId.id, element->sectionId.idLen};
            parts[2 + t->count + i] = (struct iovec){element->dataBuffer, element->dataSize};
        }
        result = ckpt_upload(t->checkpoint, parts, count, bad, NULL);
    }
    free(vectors);
    free(parts);
    return result;
}

static SaAisErrorT write_atomically(struct ckpt_transfer *t, uint32_t *bad)
{
    if (!fits_one_request(t->elements, t->count)) {
        SaAisErrorT result = upload_all(t, bad);

        if (result != SA_AIS_ERR_NOT_SUPPORTED)
            return result;
    }
    return write_all(t, bad);
}

static SaAisErrorT check(const SaCkptIOVectorElementT *elements, uint32_t count, uint32_t *bad)
{
    for (uint32_t i = 0; i < count; i++)
        if (elements[i].dataBuffer == NULL && elements[i].dataSize != 0) {
            *bad = i;
            return SA_AIS_ERR_INVALID_PARAM;
        }
    return ckpt_check_ids(elements, count, bad);
}

SaAisErrorT saCkptCheckpointWrite(SaCkptCheckpointHandleT checkpointHandle,
                                  const SaCkptIOVectorElementT *ioVector, SaUint32T numberOfElements,
                                  SaUint32T *erroneousVectorIndex)
{
    struct ckpt_transfer transfer = {.elements = ioVector, .count = numberOfElements};
    struct ckpt_checkpoint *checkpoint;
    SaAisErrorT result;
    uint32_t bad = 0;

    if (ioVector == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    checkpoint = ais_handle_get(checkpointHandle, AIS_KIND_CHECKPOINT);
    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    transfer.checkpoint = checkpoint;
    result = check(ioVector, numberOfElements, &bad);
    if (result == SA_AIS_OK)
        result = write_atomically(&transfer, &bad);
    if (result == SA_AIS_ERR_FAILED_OPERATION && bad < numberOfElements)
        result = ckpt_refusal(checkpoint, &ioVector[bad].sectionId, 0);
    if (result != SA_AIS_OK && erroneousVectorIndex != NULL)
        *erroneousVectorIndex = bad;
    ais_handle_put(checkpoint);
    return result;
}
