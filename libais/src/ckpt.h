/* Handle objects and helpers shared by the ckpt_*.c files. */
#ifndef AIS_CKPT_H
#define AIS_CKPT_H

#include <pthread.h>

#include "ckpt_protocol.h"
#include "ipc_protocol.h"
#include "saCkpt.h"
#include "service.h"
#include "waiting.h"

/* The object behind a SaCkptHandleT. */
struct ckpt_service {
    struct ais_service base;
    SaCkptCallbacksT callbacks;
    struct ais_waiting waiting;
    pthread_mutex_t long_call; /* the daemon keeps the state of only one long call for each connection */
};

/* The object behind a SaCkptCheckpointHandleT, owned by the service. During an asynchronous open the program
 * does not have the handle yet. */
struct ckpt_checkpoint {
    struct ais_object object;
    uint32_t number; /* identifies the checkpoint in requests to the daemon */
    SaInvocationT invocation;
    uint64_t ticket;   /* names the follower in the daemon, or 0; atomic */
    uint64_t sequence; /* of the last report of changes that the program has got, or 0; atomic */
};

static inline struct ckpt_service *ckpt_service_of(const struct ckpt_checkpoint *checkpoint)
{
    return checkpoint->object.owner;
}

/* The object behind a SaCkptSectionIterationHandleT, owned by the checkpoint. */
struct ckpt_iteration {
    struct ais_object object;
    uint32_t number;
    pthread_mutex_t lock; /* protects `batches` */
    struct ckpt_batch *batches; /* newest first; the program holds pointers to their section ids */
};

/* Handle the events of saCkptCheckpointOpenAsync() and saCkptCheckpointSynchronizeAsync(). */
int ckpt_on_opened(struct ckpt_service *service, const struct ckpt_open_event *event);
int ckpt_on_synchronized(struct ckpt_service *service, const struct ckpt_synchronize_event *event);

/* Send a request whose only argument is the checkpoint. */
SaAisErrorT ckpt_call(struct ckpt_checkpoint *checkpoint, enum ckpt_request id, SaTimeT timeout);

/* Like ais_call() and ais_call_begin(), for a request that changes data. FAILED_OPERATION means that it was not
 * sent, because the calling thread has lost a lock. One of the two functions below then has the call's result. */
SaAisErrorT ckpt_change(const struct ckpt_service *service, const struct iovec *parts, int count, void *response,
                        size_t size);
SaAisErrorT ckpt_change_begin(const struct ckpt_service *service, const struct iovec *parts, int count,
                              const void **response, size_t *size);

/* Return the result of a refused change of the section `id`, or of a refused unlink. */
SaAisErrorT ckpt_refusal(const struct ckpt_checkpoint *checkpoint, const SaCkptSectionIdT *id, int creates);
SaAisErrorT ckpt_unlink_refusal(const struct ckpt_service *service);

/* Return whether `id` is safe to read. */
static inline int ckpt_is_section_id(const SaCkptSectionIdT *id)
{
    return id != NULL && (id->idLen == 0 || id->id != NULL);
}

/* Return whether `id` is valid for a new section. For {0, NULL} the daemon generates an id. */
static inline int ckpt_is_new_section_id(const SaCkptSectionIdT *id)
{
    return id != NULL && (id->idLen == 0) == (id->id == NULL);
}

/* Release a service's `long_call`. This is also the cleanup handler for a thread that is cancelled. */
void ckpt_end_long_call(void *service);

/* Apply a SECTION_CREATE, WRITE or OVERWRITE request of any length, wholly or not at all. *bad gets the index
 * of a vector that has failed. If `generated` is not NULL, it gets the id of the new section.
 * NOT_SUPPORTED means that the request has had no effect, and must be split into ordinary requests. */
SaAisErrorT ckpt_upload(const struct ckpt_checkpoint *checkpoint, const struct iovec *request, size_t count,
                        uint32_t *bad, SaCkptSectionIdT *generated);

/* Copy a section id of `size` bytes, of which `available` are present, into memory that the program will own. */
SaAisErrorT ckpt_copy_id(const void *bytes, size_t size, size_t available, SaCkptSectionIdT *id);

/* Write the data from offset `done` onwards in ordinary requests, for a change that could not be uploaded. */
SaAisErrorT ckpt_write_rest(struct ckpt_checkpoint *checkpoint, const SaCkptSectionIdT *id,
                            const void *data, SaSizeT size, SaSizeT done);

#endif
