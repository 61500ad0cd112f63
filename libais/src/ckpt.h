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

/* Write the data from offset `done` onwards, which did not fit into the first request, to the section. */
SaAisErrorT ckpt_write_rest(struct ckpt_checkpoint *checkpoint, const SaCkptSectionIdT *id,
                            const void *data, SaSizeT size, SaSizeT done);

#endif
