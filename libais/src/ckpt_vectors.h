/* Splits the I/O vector of a checkpoint read or write into requests within the daemon's size limits. */
#ifndef AIS_CKPT_VECTORS_H
#define AIS_CKPT_VECTORS_H

#include "ckpt.h"

struct ckpt_transfer {
    const struct ckpt_checkpoint *checkpoint;
    const SaCkptIOVectorElementT *elements;
    uint32_t count;
    uint32_t at;    /* index of the first unfinished element */
    SaSizeT done;   /* bytes of that element already transferred */
    uint32_t taken; /* elements in the current request */
    struct ckpt_vectors_request *request; /* followed by its ckpt_vector array */
    struct iovec *parts; /* the request, each element's section id, then each element's data */
};

/* Validate the section ids. On INVALID_PARAM or NOT_EXIST, *bad is the index of the offending element. */
SaAisErrorT ckpt_check_ids(const SaCkptIOVectorElementT *elements, uint32_t count, uint32_t *bad);

/* Allocate the request buffers. Set `checkpoint`, `elements` and `count` first. May return NO_MEMORY. */
SaAisErrorT ckpt_transfer_begin(struct ckpt_transfer *transfer, enum ckpt_request what);
void ckpt_transfer_end(struct ckpt_transfer *transfer);

/* Build the next request from unfinished elements, with at most `room` bytes of data, and return its number
 * of parts. An element is split only if it does not fit into a request by itself. */
int ckpt_transfer_next(struct ckpt_transfer *transfer, SaSizeT room);

struct ckpt_vector *ckpt_transfer_vectors(const struct ckpt_transfer *transfer);

#endif
