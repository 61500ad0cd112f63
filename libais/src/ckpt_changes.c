/* Following a checkpoint. The request waits on a connection of its own, so that it blocks no other call. */
#include <stdlib.h>
#include <string.h>

#include "ckpt.h"
#include "connection.h"

static SaAisErrorT get_ticket(struct ckpt_checkpoint *checkpoint, uint64_t *ticket)
{
    struct ckpt_checkpoint_request request = {.id = CKPT_REQUEST_FOLLOW, .checkpoint = checkpoint->number};
    struct iovec part = {&request, sizeof request};
    struct ckpt_follow_response response;
    SaAisErrorT result;

    *ticket = __atomic_load_n(&checkpoint->ticket, __ATOMIC_SEQ_CST);
    if (*ticket != 0)
        return SA_AIS_OK;
    result = ais_call(ckpt_service_of(checkpoint)->base.connection, &part, 1, SA_TIME_MAX, &response,
                      sizeof response);
    if (result == SA_AIS_OK) {
        *ticket = response.ticket;
        __atomic_store_n(&checkpoint->ticket, *ticket, __ATOMIC_SEQ_CST);
    }
    return result;
}

/* Copy the ids of a response into one allocation: the array, followed by the bytes that it points to. */
static SaAisErrorT decode(const uint8_t *response, size_t length, SaCkptChangesT *changes, uint64_t *sequence)
{
    struct ckpt_changes_response head;
    const uint8_t *sizes = response + sizeof head;
    SaCkptSectionIdT *ids = NULL;

    if (length < sizeof head)
        return SA_AIS_ERR_LIBRARY;
    memcpy(&head, response, sizeof head);
    if (head.section_count > (length - sizeof head) / CKPT_STRING_OVERHEAD)
        return SA_AIS_ERR_LIBRARY;
    if (head.section_count != 0) {
        size_t sizes_length = (size_t)head.section_count * CKPT_STRING_OVERHEAD;
        size_t left = length - sizeof head - sizes_length;
        SaUint8T *next;

        ids = malloc(head.section_count * sizeof *ids + left);
        if (ids == NULL)
            return SA_AIS_ERR_NO_MEMORY;
        next = memcpy(ids + head.section_count, sizes + sizes_length, left);
        for (size_t index = 0; index < head.section_count; index++) {
            uint32_t size;

            memcpy(&size, sizes + index * CKPT_STRING_OVERHEAD, sizeof size);
            if (size > left || size > UINT16_MAX) {
                free(ids);
                return SA_AIS_ERR_LIBRARY;
            }
            ids[index] = (SaCkptSectionIdT){(SaUint16T)size, size != 0 ? next : NULL};
            next += size;
            left -= size;
        }
    }
    *changes = (SaCkptChangesT){head.reset ? SA_TRUE : SA_FALSE, head.section_count, ids};
    *sequence = head.sequence;
    return SA_AIS_OK;
}

static SaAisErrorT ask(struct ckpt_checkpoint *checkpoint, struct ckpt_changes_request *request,
                       SaCkptChangesT *changes)
{
    struct ais_waiting *waiting = &ckpt_service_of(checkpoint)->waiting;
    struct ais_waiting_call *call;
    const void *response;
    uint64_t sequence = 0; /* after a failure, the next report is a reset */
    size_t length;
    SaAisErrorT result;

    request->sequence = __atomic_exchange_n(&checkpoint->sequence, 0, __ATOMIC_SEQ_CST);
    result = ais_waiting_begin(waiting, request, sizeof *request, &call, &response, &length);
    if (response != NULL) {
        if (result == SA_AIS_OK)
            result = decode(response, length, changes, &sequence);
        ais_waiting_end(waiting, call);
    }
    if (result == SA_AIS_ERR_TRY_AGAIN) /* the call has had no effect */
        sequence = request->sequence;
    __atomic_store_n(&checkpoint->sequence, sequence, __ATOMIC_SEQ_CST);
    return result;
}

static SaAisErrorT get_changes(struct ckpt_checkpoint *checkpoint, SaTimeT timeout, SaCkptChangesT *changes)
{
    struct ckpt_changes_request request = {.id = CKPT_REQUEST_CHANGES, .timeout = timeout};
    struct ais_connection *connection = ckpt_service_of(checkpoint)->base.connection;
    SaAisErrorT result = ais_usable(connection);

    if (result == SA_AIS_OK)
        result = get_ticket(checkpoint, &request.ticket);
    if (result == SA_AIS_OK) {
        result = ask(checkpoint, &request, changes);
        /* The second connection may have found no daemon, or a new one that does not know the ticket. */
        if (result != SA_AIS_OK && ais_has_hung_up(connection))
            result = ais_gone(connection);
    }
    return result;
}

SaAisErrorT saCkptCheckpointChangesGet(SaCkptCheckpointHandleT checkpointHandle, SaTimeT timeout,
                                       SaCkptChangesT *changes)
{
    struct ckpt_checkpoint *checkpoint;
    SaAisErrorT result;

    if (changes == NULL || timeout < 0)
        return SA_AIS_ERR_INVALID_PARAM;
    *changes = (SaCkptChangesT){SA_FALSE, 0, NULL};
    checkpoint = ais_handle_get(checkpointHandle, AIS_KIND_CHECKPOINT);
    if (checkpoint == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    pthread_cleanup_push(ais_handle_put, checkpoint); /* the thread may be cancelled while it waits */
    result = get_changes(checkpoint, timeout, changes);
    pthread_cleanup_pop(1);
    return result;
}
