#include <stdlib.h>
#include <string.h>

#include "ckpt_vectors.h"

/* A cursor into a read response that is still in the ring. */
struct answer {
    const char *results; /* a ckpt_read_result for each element */
    const char *data;
    size_t size; /* bytes remaining in `data` */
};

/* Allocate a buffer for an element for which the program supplied none. */
static SaAisErrorT allocate(SaCkptIOVectorElementT *element, SaSizeT size)
{
    element->dataBuffer = malloc(size > 0 ? size : 1);
    if (element->dataBuffer == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    element->dataSize = size;
    return SA_AIS_OK;
}

/* Copy one element's data out of the response. Set *complete if the element has been read in full. */
static SaAisErrorT copy_element(SaCkptIOVectorElementT *element, SaSizeT done, struct answer *answer, int *complete)
{
    struct ckpt_read_result got;
    SaSizeT available;

    memcpy(&got, answer->results, sizeof got);
    if (got.read_size > answer->size || element->dataOffset > got.section_size)
        return SA_AIS_ERR_LIBRARY;
    available = got.section_size - element->dataOffset;
    if (element->dataBuffer == NULL && allocate(element, available) != SA_AIS_OK)
        return SA_AIS_ERR_NO_MEMORY;
    if (got.read_size > element->dataSize - done)
        return SA_AIS_ERR_LIBRARY;
    memcpy((char *)element->dataBuffer + done, answer->data, got.read_size);
    element->readSize = done + got.read_size;
    *complete = element->readSize >= (available < element->dataSize ? available : element->dataSize);
    answer->results += sizeof got;
    answer->data += got.read_size;
    answer->size -= got.read_size;
    return SA_AIS_OK;
}

/* Copy the elements of a response up to the first incomplete one, where the next request resumes. */
static SaAisErrorT copy_elements(struct ckpt_transfer *t, SaCkptIOVectorElementT *elements, const void *response,
                            size_t size)
{
    const struct ckpt_read_response *head = response;
    size_t fixed = sizeof *head + t->taken * sizeof(struct ckpt_read_result);
    SaSizeT before = t->done;
    uint32_t first = t->at;
    struct answer answer;

    if (size < fixed || head->vector_count != t->taken)
        return SA_AIS_ERR_LIBRARY;
    answer = (struct answer){(const char *)(head + 1), (const char *)response + fixed, size - fixed};
    for (uint32_t i = 0; i < t->taken; i++) {
        int complete;
        SaAisErrorT result = copy_element(&elements[t->at], t->done, &answer, &complete);

        if (result != SA_AIS_OK)
            return result;
        if (!complete) {
            t->done = elements[t->at].readSize;
            return t->at > first || t->done > before ? SA_AIS_OK : SA_AIS_ERR_LIBRARY;
        }
        t->at++;
        t->done = 0;
    }
    return SA_AIS_OK;
}

static SaAisErrorT read_some(struct ckpt_transfer *t, SaCkptIOVectorElementT *elements, uint32_t *bad)
{
    struct ais_connection *connection = ckpt_service_of(t->checkpoint)->base.connection;
    int parts = ckpt_transfer_next(t, UINT64_MAX);
    const struct ckpt_read_response *response;
    size_t size;
    SaAisErrorT result =
        ais_call_begin(connection, t->parts, parts, SA_TIME_MAX, (const void **)&response, &size);

    *bad = t->at;
    if (response == NULL)
        return result;
    if (result == SA_AIS_OK) {
        result = copy_elements(t, elements, response, size);
        *bad = t->at;
    } else if (result == SA_AIS_ERR_INVALID_PARAM && t->done > 0) {
        /* A section that is not pinned has shrunk since the previous request, so this element is complete. */
        t->at++;
        t->done = 0;
        result = SA_AIS_OK;
    } else if (size >= sizeof *response) {
        *bad += response->erroneous_vector;
    }
    ais_call_end(connection);
    return result;
}

/* Restore the I/O vector after a failed or unfinished read. Only the contents of the program's buffers stay changed. */
static void restore(SaCkptIOVectorElementT *elements, const SaCkptIOVectorElementT *before, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (before[i].dataBuffer == NULL)
            free(elements[i].dataBuffer);
        elements[i] = before[i];
    }
}

/* Return the size of the vectors and ids that name all elements. The count ends beyond CKPT_DATA_MAX. */
static size_t size_of_names(const struct ckpt_transfer *t)
{
    size_t size = 0;

    for (uint32_t i = 0; i < t->count && size <= CKPT_DATA_MAX; i++)
        size += sizeof(struct ckpt_vector) + t->elements[i].sectionId.idLen;
    return size;
}

/* Send a request, and free it even if the thread is cancelled. */
static SaAisErrorT call_and_free(struct ais_connection *connection, void *request, size_t size)
{
    struct iovec part = {request, size};
    struct response_header response;
    SaAisErrorT result;

    pthread_cleanup_push(free, request);
    result = ais_call(connection, &part, 1, SA_TIME_MAX, &response, sizeof response);
    pthread_cleanup_pop(1);
    return result;
}

/* Pin the sections of the elements. If one request cannot name them all, pin every section. */
static SaAisErrorT pin(const struct ckpt_transfer *t)
{
    size_t names = size_of_names(t);
    size_t size = names <= CKPT_DATA_MAX ? names : 0;
    uint32_t count = size > 0 ? t->count : 0;
    struct ckpt_vectors_request *request = malloc(sizeof *request + size);
    struct ckpt_vector *vectors;
    char *ids;

    if (request == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    *request = (struct ckpt_vectors_request){
        .id = CKPT_REQUEST_PIN, .checkpoint = t->checkpoint->number, .vector_count = count};
    vectors = (struct ckpt_vector *)(request + 1);
    ids = (char *)(vectors + count);
    for (uint32_t i = 0; i < count; i++) {
        const SaCkptSectionIdT *id = &t->elements[i].sectionId;

        vectors[i] = (struct ckpt_vector){.section_id_size = id->idLen};
        if (id->idLen > 0)
            memcpy(ids, id->id, id->idLen);
        ids += id->idLen;
    }
    return call_and_free(ckpt_service_of(t->checkpoint)->base.connection, request, sizeof *request + size);
}

/* Read all elements again, from one state of the checkpoint. */
static SaAisErrorT read_pinned(struct ckpt_transfer *t, SaCkptIOVectorElementT *elements,
                               const SaCkptIOVectorElementT *before, uint32_t *bad)
{
    struct ckpt_checkpoint_request unpin = {.id = CKPT_REQUEST_UNPIN, .checkpoint = t->checkpoint->number};
    struct iovec part = {&unpin, sizeof unpin};
    struct response_header response;
    SaAisErrorT result;
    int is_pinned;

    do {
        restore(elements, before, t->count);
        *bad = t->at = 0;
        t->done = 0;
        result = pin(t);
        is_pinned = result == SA_AIS_OK;
        t->request->id = CKPT_REQUEST_READ_PINNED;
        while (result == SA_AIS_OK && t->at < t->count)
            result = read_some(t, elements, bad);
    } while (result == SA_AIS_ERR_INTERRUPT);
    if (is_pinned)
        (void)ais_call(ckpt_service_of(t->checkpoint)->base.connection, &part, 1, SA_TIME_MAX, &response,
                       sizeof response);
    return result;
}

static SaAisErrorT read_long(struct ckpt_transfer *t, SaCkptIOVectorElementT *elements,
                             const SaCkptIOVectorElementT *before, uint32_t *bad)
{
    struct ckpt_service *service = ckpt_service_of(t->checkpoint);
    SaAisErrorT result;

    pthread_mutex_lock(&service->long_call);
    pthread_cleanup_push(ckpt_end_long_call, service);
    result = read_pinned(t, elements, before, bad);
    pthread_cleanup_pop(1);
    return result;
}

static SaAisErrorT read_all(struct ckpt_transfer *t, SaCkptIOVectorElementT *elements, uint32_t *bad)
{
    SaCkptIOVectorElementT *before = calloc(t->count + (size_t)1, sizeof *before);
    SaAisErrorT result = before != NULL ? ckpt_transfer_begin(t, CKPT_REQUEST_READ) : SA_AIS_ERR_NO_MEMORY;

    if (result == SA_AIS_OK) {
        memcpy(before, elements, t->count * sizeof *before);
        /* Elements that need several requests are read under a pin, which would repeat this request. */
        if (size_of_names(t) <= CKPT_HEADS_MAX)
            result = read_some(t, elements, bad);
        if (result == SA_AIS_OK && t->at < t->count)
            result = read_long(t, elements, before, bad);
        ckpt_transfer_end(t);
        if (result != SA_AIS_OK)
            restore(elements, before, t->count);
    }
    free(before);
    return result;
}

SaAisErrorT saCkptCheckpointRead(SaCkptCheckpointHandleT checkpointHandle, SaCkptIOVectorElementT *ioVector,
                                 SaUint32T numberOfElements, SaUint32T *erroneousVectorIndex)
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
    result = ckpt_check_ids(ioVector, numberOfElements, &bad);
    if (result == SA_AIS_OK)
        result = read_all(&transfer, ioVector, &bad);
    if (result != SA_AIS_OK && erroneousVectorIndex != NULL)
        *erroneousVectorIndex = bad;
    ais_handle_put(checkpoint);
    return result;
}
