/*
 * Checkpoint Service, SA Forum AIS B.02.02.
 *
 * A checkpoint is a named set of sections (byte strings), replicated on every node. An acknowledged write
 * survives the failure of the program and of its node.
 *
 * Times are in nanoseconds, absolute times since the Unix epoch. Sizes are in bytes. All functions are
 * thread-safe. See docs/programming/checkpoints.md.
 */
#ifndef LIBAIS_SACKPT_H
#define LIBAIS_SACKPT_H

#include "saAis.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ------------------------------------------------------------------ handles */

typedef SaUint64T SaCkptHandleT;                 /* a connection to the service */
typedef SaUint64T SaCkptCheckpointHandleT;       /* an open checkpoint */
typedef SaUint64T SaCkptSectionIterationHandleT; /* an iteration over sections */

/* ------------------------------------------------------------------ checkpoints */

/* Choose one WR flag. With each of them, a write returns once it has its place in the cluster's order and is
 * applied on the writer's node. Another node can still read the old value for a moment, even with ALL_REPLICAS.
 * With `guarantee: safe` in section `ckpt` of corosync.conf, a write also waits until all nodes have received it.
 * A create, write or overwrite takes effect wholly or not at all; the manual has the conditions for large calls.
 * Add COLLOCATED to ACTIVE_REPLICA or WEAK to let programs choose the active replica. */
#define SA_CKPT_WR_ALL_REPLICAS 0x1
#define SA_CKPT_WR_ACTIVE_REPLICA 0x2
#define SA_CKPT_WR_ACTIVE_REPLICA_WEAK 0x4
#define SA_CKPT_CHECKPOINT_COLLOCATED 0x8

typedef SaUint32T SaCkptCheckpointCreationFlagsT;

typedef struct {
    SaCkptCheckpointCreationFlagsT creationFlags;
    SaSizeT checkpointSize;    /* limit for the data of all sections together */
    SaTimeT retentionDuration; /* how long the checkpoint is kept after the last close */
    SaUint32T maxSections;     /* 1: only the default section, which always exists */
    SaSizeT maxSectionSize;
    SaSizeT maxSectionIdSize;
} SaCkptCheckpointCreationAttributesT;

#define SA_CKPT_CHECKPOINT_READ 0x1
#define SA_CKPT_CHECKPOINT_WRITE 0x2
#define SA_CKPT_CHECKPOINT_CREATE 0x4
/* An aisexec extension: store the checkpoint on disk from now on, and acknowledge changes only under quorum.
 * Create it with the retentionDuration SA_TIME_END, because 0 deletes it at the last close. */
#define SA_CKPT_CHECKPOINT_DURABLE 0x10000

typedef SaUint32T SaCkptCheckpointOpenFlagsT;

typedef struct {
    SaCkptCheckpointCreationAttributesT checkpointCreationAttributes;
    SaUint32T numberOfSections;
    SaUint32T memoryUsed;
} SaCkptCheckpointDescriptorT;

/* Release A.01.01 and early versions of OpenAIS use this name for the same structure. */
typedef SaCkptCheckpointDescriptorT SaCkptCheckpointStatusT;

/* ------------------------------------------------------------------ sections */

typedef struct {
    SaUint16T idLen;
    SaUint8T *id;
} SaCkptSectionIdT;

#define SA_CKPT_DEFAULT_SECTION_ID {0, 0}
#define SA_CKPT_GENERATED_SECTION_ID {0, 0}

typedef struct {
    SaCkptSectionIdT *sectionId;
    SaTimeT expirationTime; /* SA_TIME_END: never expires */
} SaCkptSectionCreationAttributesT;

typedef enum {
    SA_CKPT_SECTION_VALID = 1,
    SA_CKPT_SECTION_CORRUPTED = 2
} SaCkptSectionStateT;

typedef struct {
    SaCkptSectionIdT sectionId;
    SaTimeT expirationTime;
    SaSizeT sectionSize;
    SaCkptSectionStateT sectionState;
    SaTimeT lastUpdate;
} SaCkptSectionDescriptorT;

/* Selects the sections that an iteration returns. LEQ and GEQ compare with its expirationTime argument. */
typedef enum {
    SA_CKPT_SECTIONS_FOREVER = 1,
    SA_CKPT_SECTIONS_LEQ_EXPIRATION_TIME = 2,
    SA_CKPT_SECTIONS_GEQ_EXPIRATION_TIME = 3,
    SA_CKPT_SECTIONS_CORRUPTED = 4,
    SA_CKPT_SECTIONS_ANY = 5
} SaCkptSectionsChosenT;

typedef SaUint64T SaOffsetT;

/* One element of a read or write. If dataBuffer is NULL in a read, the library allocates it; the caller frees
 * it. */
typedef struct {
    SaCkptSectionIdT sectionId;
    void *dataBuffer;
    SaSizeT dataSize;
    SaOffsetT dataOffset; /* offset within the section */
    SaSizeT readSize;     /* output: the number of bytes read */
} SaCkptIOVectorElementT;

/* ------------------------------------------------------------------ callbacks, run by saCkptDispatch() */

typedef void (*SaCkptCheckpointOpenCallbackT)(SaInvocationT invocation,
                                              const SaCkptCheckpointHandleT checkpointHandle,
                                              SaAisErrorT error);
typedef void (*SaCkptCheckpointSynchronizeCallbackT)(SaInvocationT invocation, SaAisErrorT error);

typedef struct {
    SaCkptCheckpointOpenCallbackT saCkptCheckpointOpenCallback;
    SaCkptCheckpointSynchronizeCallbackT saCkptCheckpointSynchronizeCallback;
} SaCkptCallbacksT;

/* ------------------------------------------------------------------ library life cycle */

SaAisErrorT saCkptInitialize(SaCkptHandleT *ckptHandle, const SaCkptCallbacksT *callbacks,
                             SaVersionT *version);
SaAisErrorT saCkptSelectionObjectGet(SaCkptHandleT ckptHandle, SaSelectionObjectT *selectionObject);
SaAisErrorT saCkptDispatch(SaCkptHandleT ckptHandle, SaDispatchFlagsT dispatchFlags);
SaAisErrorT saCkptFinalize(SaCkptHandleT ckptHandle);

/* ------------------------------------------------------------------ checkpoint functions */

SaAisErrorT saCkptCheckpointOpen(SaCkptHandleT ckptHandle, const SaNameT *checkpointName,
                                 const SaCkptCheckpointCreationAttributesT *checkpointCreationAttributes,
                                 SaCkptCheckpointOpenFlagsT checkpointOpenFlags, SaTimeT timeout,
                                 SaCkptCheckpointHandleT *checkpointHandle);
SaAisErrorT saCkptCheckpointOpenAsync(
    SaCkptHandleT ckptHandle, SaInvocationT invocation, const SaNameT *checkpointName,
    const SaCkptCheckpointCreationAttributesT *checkpointCreationAttributes,
    SaCkptCheckpointOpenFlagsT checkpointOpenFlags);
SaAisErrorT saCkptCheckpointClose(SaCkptCheckpointHandleT checkpointHandle);
SaAisErrorT saCkptCheckpointUnlink(SaCkptHandleT ckptHandle, const SaNameT *checkpointName);
SaAisErrorT saCkptCheckpointRetentionDurationSet(SaCkptCheckpointHandleT checkpointHandle,
                                                 SaTimeT retentionDuration);
SaAisErrorT saCkptActiveReplicaSet(SaCkptCheckpointHandleT checkpointHandle);
SaAisErrorT saCkptCheckpointStatusGet(SaCkptCheckpointHandleT checkpointHandle,
                                      SaCkptCheckpointDescriptorT *checkpointStatus);

/* ------------------------------------------------------------------ section functions */

SaAisErrorT saCkptSectionCreate(SaCkptCheckpointHandleT checkpointHandle,
                                SaCkptSectionCreationAttributesT *sectionCreationAttributes,
                                const void *initialData, SaUint32T initialDataSize);
SaAisErrorT saCkptSectionDelete(SaCkptCheckpointHandleT checkpointHandle,
                                const SaCkptSectionIdT *sectionId);
SaAisErrorT saCkptSectionExpirationTimeSet(SaCkptCheckpointHandleT checkpointHandle,
                                           const SaCkptSectionIdT *sectionId, SaTimeT expirationTime);
SaAisErrorT saCkptSectionIterationInitialize(SaCkptCheckpointHandleT checkpointHandle,
                                             SaCkptSectionsChosenT sectionsChosen, SaTimeT expirationTime,
                                             SaCkptSectionIterationHandleT *sectionIterationHandle);
SaAisErrorT saCkptSectionIterationNext(SaCkptSectionIterationHandleT sectionIterationHandle,
                                       SaCkptSectionDescriptorT *sectionDescriptor);
SaAisErrorT saCkptSectionIterationFinalize(SaCkptSectionIterationHandleT sectionIterationHandle);

/* ------------------------------------------------------------------ data */

SaAisErrorT saCkptCheckpointWrite(SaCkptCheckpointHandleT checkpointHandle,
                                  const SaCkptIOVectorElementT *ioVector, SaUint32T numberOfElements,
                                  SaUint32T *erroneousVectorIndex);
SaAisErrorT saCkptSectionOverwrite(SaCkptCheckpointHandleT checkpointHandle,
                                   const SaCkptSectionIdT *sectionId, const void *dataBuffer,
                                   SaSizeT dataSize);
SaAisErrorT saCkptCheckpointRead(SaCkptCheckpointHandleT checkpointHandle,
                                 SaCkptIOVectorElementT *ioVector, SaUint32T numberOfElements,
                                 SaUint32T *erroneousVectorIndex);
SaAisErrorT saCkptCheckpointSynchronize(SaCkptCheckpointHandleT checkpointHandle, SaTimeT timeout);
SaAisErrorT saCkptCheckpointSynchronizeAsync(SaCkptCheckpointHandleT checkpointHandle,
                                             SaInvocationT invocation);

/* ------------------------------------------------------------------ following (an aisexec extension) */

typedef struct {
    SaBoolT reset; /* discard your copy and read all sections; there are no ids then */
    SaUint32T numberOfSections;
    SaCkptSectionIdT *sectionIds; /* NULL, or one allocation with the ids' bytes: pass it to free() */
} SaCkptChangesT;

/* Return the ids of the sections that were written, created, deleted or expired since the last call with this
 * handle. The first call reports a reset. If nothing has changed, wait up to `timeout` (0: not at all) without
 * blocking other calls, and then return SA_AIS_OK with no ids. Beyond `timeout`, the call waits or fails
 * wherever saCkptCheckpointRead() would. */
SaAisErrorT saCkptCheckpointChangesGet(SaCkptCheckpointHandleT checkpointHandle, SaTimeT timeout,
                                       SaCkptChangesT *changes);

/* ------------------------------------------------------------------ freeing library memory */

/* Free a generated section id. Programs that requested version B.02 must also free the ids that an iteration
 * returns. With B.01, those ids belong to the library and stay valid until the iteration is finalized. */
SaAisErrorT saCkptSectionIdFree(SaCkptCheckpointHandleT checkpointHandle, SaUint8T *id);

/* Free a dataBuffer that saCkptCheckpointRead() allocated. */
SaAisErrorT saCkptIOVectorElementDataFree(SaCkptCheckpointHandleT checkpointHandle, void *data);

#ifdef __cplusplus
}
#endif

#endif
