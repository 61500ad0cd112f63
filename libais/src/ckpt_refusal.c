/* Refuses the changes of a thread that has lost a lock.
 *
 * A refused change gets FAILED_OPERATION only if it would have succeeded. Programs take their lock again after
 * TRY_AGAIN, or after EXIST, and may exit after an unknown error. So the library sends a change that cannot
 * succeed in its place, and learns from that answer what the daemon would have said. */
#include <string.h>

#include "ckpt.h"
#include "held_locks.h"

/* No program gives this name to a section or a checkpoint. */
static const char ABSENT[] = "\377\376aisexec-absent\376\377";

SaAisErrorT ckpt_change_begin(const struct ckpt_service *service, const struct iovec *parts, int count,
                              const void **response, size_t *size)
{
    return ais_call_begin_unless(service->base.connection, parts, count, ais_has_lost_lock, response, size);
}

SaAisErrorT ckpt_change(const struct ckpt_service *service, const struct iovec *parts, int count, void *response,
                        size_t size)
{
    const void *answer;
    size_t length = 0;
    SaAisErrorT result = ckpt_change_begin(service, parts, count, &answer, &length);

    return ais_call_copy(service->base.connection, result, answer, length, response, size);
}

SaAisErrorT ckpt_refusal(const struct ckpt_checkpoint *checkpoint, const SaCkptSectionIdT *id, int creates)
{
    struct ckpt_vectors_request request = {
        .id = CKPT_REQUEST_WRITE, .checkpoint = checkpoint->number, .vector_count = 2};
    struct ckpt_vector vectors[] = {{.section_id_size = id->idLen}, {.section_id_size = sizeof ABSENT - 1}};
    struct iovec parts[] = {
        {&request, sizeof request}, {vectors, sizeof vectors}, {id->id, id->idLen}, {(void *)ABSENT, sizeof ABSENT - 1}};
    struct ckpt_write_response response = {0};
    SaAisErrorT result =
        ais_call(ckpt_service_of(checkpoint)->base.connection, parts, 4, SA_TIME_MAX, &response, sizeof response);

    if (result != SA_AIS_ERR_NOT_EXIST && result != SA_AIS_OK)
        return result;
    if (result == SA_AIS_ERR_NOT_EXIST && response.erroneous_vector == 0)
        return creates ? SA_AIS_ERR_FAILED_OPERATION : SA_AIS_ERR_NOT_EXIST;
    return creates ? SA_AIS_ERR_EXIST : SA_AIS_ERR_FAILED_OPERATION;
}

SaAisErrorT ckpt_unlink_refusal(const struct ckpt_service *service)
{
    struct ckpt_unlink_request request = {.id = CKPT_REQUEST_CHECKPOINT_UNLINK, .name.length = sizeof ABSENT - 1};
    SaAisErrorT result;

    memcpy(request.name.value, ABSENT, request.name.length);
    result = ais_service_call(&service->base, &request, sizeof request, SA_TIME_MAX);
    return result == SA_AIS_ERR_NOT_EXIST || result == SA_AIS_OK ? SA_AIS_ERR_FAILED_OPERATION : result;
}
