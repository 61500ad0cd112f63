/* Iteration over sections. Sections are fetched in batches, which stay in memory until the iteration is
 * finalized because programs keep pointers to the section ids. */
#include <stdlib.h>
#include <string.h>

#include "ckpt.h"

#define SECTIONS_AT_ONCE 256

/* A response to ITERATION_NEXT. */
struct ckpt_batch {
    struct ckpt_batch *next;
    size_t size;     /* size of `sections` in bytes */
    size_t at;       /* offset of the next section */
    uint32_t left;   /* sections not yet returned */
    uint8_t sections[];
};

static void clean(void *object)
{
    struct ckpt_iteration *iteration = object;

    while (iteration->batches != NULL) {
        struct ckpt_batch *batch = iteration->batches;

        iteration->batches = batch->next;
        free(batch);
    }
    pthread_mutex_destroy(&iteration->lock);
}

static SaAisErrorT begin_iteration(struct ckpt_checkpoint *checkpoint, SaCkptSectionsChosenT chosen,
                                SaTimeT expiration_time, uint32_t *number)
{
    struct ckpt_iteration_initialize_request request = {
        .id = CKPT_REQUEST_ITERATION_INITIALIZE,
        .expiration_time = expiration_time,
        .checkpoint = checkpoint->number,
        .sections_chosen = (uint32_t)chosen,
    };
    struct ckpt_iteration_initialize_response response;
    struct iovec part = {&request, sizeof request};
    SaAisErrorT result = ais_call(ckpt_service_of(checkpoint)->base.connection, &part, 1, SA_TIME_MAX, &response,
                                  sizeof response);

    if (result == SA_AIS_OK)
        *number = response.iteration;
    return result;
}

static SaAisErrorT end_iteration(const struct ckpt_checkpoint *checkpoint, uint32_t number)
{
    struct ckpt_iteration_request request = {.id = CKPT_REQUEST_ITERATION_FINALIZE, .iteration = number};

    return ais_service_call(&ckpt_service_of(checkpoint)->base, &request, sizeof request, SA_TIME_MAX);
}

SaAisErrorT saCkptSectionIterationInitialize(SaCkptCheckpointHandleT checkpointHandle,
                                             SaCkptSectionsChosenT sectionsChosen, SaTimeT expirationTime,
                                             SaCkptSectionIterationHandleT *sectionIterationHandle)
{
    struct ckpt_checkpoint *checkpoint;
    struct ckpt_iteration *iteration;
    SaAisErrorT result;

    if (sectionIterationHandle == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    checkpoint = ais_handle_get(checkpointHandle, AIS_KIND_CHECKPOINT);
    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    iteration = ais_owned_make(checkpoint, AIS_KIND_SECTION_ITERATION, sizeof *iteration, clean, &result);
    if (iteration == NULL)
        return result;
    pthread_mutex_init(&iteration->lock, NULL);
    result = begin_iteration(checkpoint, sectionsChosen, expirationTime, &iteration->number);
    if (result == SA_AIS_OK)
        *sectionIterationHandle = iteration->object.handle;
    else
        (void)ais_handle_remove(iteration);
    ais_handle_put(iteration);
    return result;
}

/* Copy the sections of a response out of the ring into a new batch. */
static SaAisErrorT add_batch(struct ckpt_iteration *iteration, const void *response, size_t length)
{
    const struct ckpt_iteration_next_response *head = response;
    struct ckpt_batch *batch;

    if (length < sizeof *head)
        return SA_AIS_ERR_LIBRARY;
    batch = malloc(sizeof *batch + length - sizeof *head);
    if (batch == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    batch->size = length - sizeof *head;
    batch->at = 0;
    batch->left = head->section_count;
    memcpy(batch->sections, head + 1, batch->size);
    batch->next = iteration->batches;
    iteration->batches = batch;
    return SA_AIS_OK;
}

static SaAisErrorT fetch(struct ckpt_iteration *iteration)
{
    struct ckpt_iteration_request request = {
        .id = CKPT_REQUEST_ITERATION_NEXT,
        .iteration = iteration->number,
        .section_count = SECTIONS_AT_ONCE,
    };
    struct ais_connection *connection = ckpt_service_of(iteration->object.owner)->base.connection;
    struct iovec part = {&request, sizeof request};
    const void *response;
    size_t length;
    SaAisErrorT result = ais_call_begin(connection, &part, 1, SA_TIME_MAX, &response, &length);

    if (response == NULL)
        return result;
    if (result == SA_AIS_OK)
        result = add_batch(iteration, response, length);
    ais_call_end(connection);
    return result;
}

/* Replace the id with a copy. In B.02 the program owns it and calls saCkptSectionIdFree(). */
static SaAisErrorT duplicate_id(SaCkptSectionIdT *id)
{
    SaUint8T *own = malloc(id->idLen + (size_t)1);

    if (own == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    memcpy(own, id->id, id->idLen);
    id->id = own;
    return SA_AIS_OK;
}

static SaAisErrorT next_section(struct ckpt_batch *batch, SaCkptSectionDescriptorT *descriptor)
{
    struct ckpt_section section;
    size_t end;

    if (batch->size - batch->at < sizeof section)
        return SA_AIS_ERR_LIBRARY;
    memcpy(&section, batch->sections + batch->at, sizeof section);
    end = batch->at + sizeof section + section.section_id_size;
    if (section.section_id_size > UINT16_MAX || end > batch->size)
        return SA_AIS_ERR_LIBRARY;
    *descriptor = (SaCkptSectionDescriptorT){
        .sectionId = {(SaUint16T)section.section_id_size, batch->sections + batch->at + sizeof section},
        .expirationTime = section.expiration_time,
        .sectionSize = section.section_size,
        .sectionState = (SaCkptSectionStateT)section.section_state,
        .lastUpdate = section.last_update,
    };
    end = (end + 7) & ~(size_t)7;
    batch->at = end < batch->size ? end : batch->size;
    batch->left--;
    return SA_AIS_OK;
}

static SaAisErrorT advance(struct ckpt_iteration *iteration, SaCkptSectionDescriptorT *descriptor)
{
    SaAisErrorT result = SA_AIS_OK;

    if (iteration->batches == NULL || iteration->batches->left == 0)
        result = fetch(iteration);
    if (result == SA_AIS_OK)
        result = next_section(iteration->batches, descriptor);
    if (result == SA_AIS_OK && ckpt_service_of(iteration->object.owner)->base.major > 1)
        result = duplicate_id(&descriptor->sectionId);
    return result;
}

static void end_step(void *iteration)
{
    pthread_mutex_unlock(&((struct ckpt_iteration *)iteration)->lock);
    ais_handle_put(iteration);
}

SaAisErrorT saCkptSectionIterationNext(SaCkptSectionIterationHandleT sectionIterationHandle,
                                       SaCkptSectionDescriptorT *sectionDescriptor)
{
    struct ckpt_iteration *iteration;
    SaAisErrorT result;

    if (sectionDescriptor == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    iteration = ais_handle_get(sectionIterationHandle, AIS_KIND_SECTION_ITERATION);
    if (iteration == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    pthread_mutex_lock(&iteration->lock);
    pthread_cleanup_push(end_step, iteration);
    result = advance(iteration, sectionDescriptor);
    pthread_cleanup_pop(1);
    return result;
}

SaAisErrorT saCkptSectionIterationFinalize(SaCkptSectionIterationHandleT sectionIterationHandle)
{
    struct ckpt_iteration *iteration = ais_handle_get(sectionIterationHandle, AIS_KIND_SECTION_ITERATION);
    SaAisErrorT result;

    if (iteration == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = end_iteration(iteration->object.owner, iteration->number);
    if (result == SA_AIS_OK || result == SA_AIS_ERR_BAD_HANDLE)
        (void)ais_handle_remove(iteration);
    ais_handle_put(iteration);
    return result;
}
