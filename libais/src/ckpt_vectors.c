#include "ckpt_vectors.h"

#include <stdlib.h>

#define VECTORS_MAX (CKPT_HEADS_MAX / sizeof(struct ckpt_vector))

SaAisErrorT ckpt_check_ids(const SaCkptIOVectorElementT *elements, uint32_t count, uint32_t *bad)
{
    for (uint32_t i = 0; i < count; i++) {
        *bad = i;
        if (!ckpt_is_section_id(&elements[i].sectionId))
            return SA_AIS_ERR_INVALID_PARAM;
        if (elements[i].sectionId.idLen > CKPT_SECTION_ID_MAX)
            return SA_AIS_ERR_NOT_EXIST;
    }
    return SA_AIS_OK;
}

SaAisErrorT ckpt_transfer_begin(struct ckpt_transfer *t, enum ckpt_request what)
{
    size_t count = t->count < VECTORS_MAX ? t->count : VECTORS_MAX;
    size_t parts = (1 + 2 * count) * sizeof(struct iovec);

    t->parts = malloc(parts + sizeof *t->request + count * sizeof(struct ckpt_vector));
    if (t->parts == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    t->request = (struct ckpt_vectors_request *)((char *)t->parts + parts);
    *t->request = (struct ckpt_vectors_request){.id = (int32_t)what, .checkpoint = t->checkpoint->number};
    return SA_AIS_OK;
}

void ckpt_transfer_end(struct ckpt_transfer *transfer)
{
    free(transfer->parts);
}

struct ckpt_vector *ckpt_transfer_vectors(const struct ckpt_transfer *transfer)
{
    return (struct ckpt_vector *)(transfer->request + 1);
}

int ckpt_transfer_next(struct ckpt_transfer *t, SaSizeT room)
{
    struct ckpt_vector *vectors = ckpt_transfer_vectors(t);
    int reading = t->request->id != CKPT_REQUEST_WRITE; /* a read without a buffer asks for all data */
    size_t heads = 0;

    t->taken = 0;
    while (t->at + t->taken < t->count) {
        const SaCkptIOVectorElementT *element = &t->elements[t->at + t->taken];
        SaSizeT done = t->taken == 0 ? t->done : 0;
        SaSizeT left = (element->dataBuffer == NULL && reading ? UINT64_MAX : element->dataSize) - done;
        SaSizeT piece = left < room ? left : room;

        heads += sizeof *vectors + element->sectionId.idLen;
        if (t->taken > 0 && (heads > CKPT_HEADS_MAX || piece < left))
            break;
        vectors[t->taken] = (struct ckpt_vector){
            .data_offset = element->dataOffset + done,
            .data_size = piece,
            .total_size = left,
            .section_id_size = element->sectionId.idLen,
        };
        t->parts[++t->taken] = (struct iovec){element->sectionId.id, element->sectionId.idLen};
        room -= piece;
    }
    t->request->vector_count = t->taken;
    t->parts[0] = (struct iovec){t->request, sizeof *t->request + t->taken * sizeof *vectors};
    return 1 + (int)t->taken;
}
