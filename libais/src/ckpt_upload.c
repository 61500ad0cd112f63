/* Sends a change that is too long for one request in pieces, which take effect together. */
#include <stdlib.h>
#include <string.h>

#include "ckpt.h"

struct upload {
    const struct ckpt_checkpoint *checkpoint;
    const struct iovec *request;
    uint64_t total;
    struct iovec *parts; /* room for a header and for every part of the request */
};

static SaAisErrorT send_pieces(const struct upload *upload)
{
    const struct iovec *next = upload->request;
    size_t done = 0; /* bytes of *next that have been sent */
    uint64_t offset = 0;

    while (offset < upload->total) {
        struct ckpt_upload_request head = {
            .id = CKPT_REQUEST_UPLOAD,
            .total_size = upload->total,
            .offset = offset,
            .checkpoint = upload->checkpoint->number,
        };
        struct response_header response;
        size_t room = CKPT_DATA_MAX;
        int count = 0;
        SaAisErrorT result;

        upload->parts[count++] = (struct iovec){&head, sizeof head};
        while (room > 0 && offset < upload->total) {
            size_t size = next->iov_len - done < room ? next->iov_len - done : room;

            if (size > 0)
                upload->parts[count++] = (struct iovec){(char *)next->iov_base + done, size};
            room -= size;
            offset += size;
            done += size;
            if (done == next->iov_len) {
                next++;
                done = 0;
            }
        }
        result = ckpt_change(ckpt_service_of(upload->checkpoint), upload->parts, count, &response, sizeof response);
        if (result == SA_AIS_ERR_INVALID_PARAM) /* too long for the section: the first part gets the final error */
            return SA_AIS_ERR_NOT_SUPPORTED;
        if (result != SA_AIS_OK)
            return result;
    }
    return SA_AIS_OK;
}

static SaAisErrorT commit(const struct ckpt_checkpoint *checkpoint, uint32_t *bad, SaCkptSectionIdT *generated)
{
    struct ckpt_checkpoint_request request = {.id = CKPT_REQUEST_UPLOAD_COMMIT, .checkpoint = checkpoint->number};
    struct iovec part = {&request, sizeof request};
    struct ais_connection *connection = ckpt_service_of(checkpoint)->base.connection;
    struct ckpt_commit_response head;
    const void *response;
    size_t size;
    SaAisErrorT result = ckpt_change_begin(ckpt_service_of(checkpoint), &part, 1, &response, &size);

    if (response == NULL)
        return result;
    if (size >= sizeof head) {
        memcpy(&head, response, sizeof head);
        *bad = head.erroneous_vector;
        if (result == SA_AIS_OK && generated != NULL)
            result = ckpt_copy_id((const char *)response + sizeof head, head.section_id_size,
                                  size - sizeof head, generated);
    } else if (result == SA_AIS_OK) {
        result = SA_AIS_ERR_LIBRARY;
    }
    ais_call_end(connection);
    return result;
}

/* A membership change drops the pieces. The change has then had no effect, and is sent again. */
static SaAisErrorT send_until_answered(const struct upload *upload, uint32_t *bad, SaCkptSectionIdT *generated)
{
    SaAisErrorT result;

    do {
        result = send_pieces(upload);
        if (result == SA_AIS_OK)
            result = commit(upload->checkpoint, bad, generated);
    } while (result == SA_AIS_ERR_INTERRUPT);
    return result;
}

SaAisErrorT ckpt_upload(const struct ckpt_checkpoint *checkpoint, const struct iovec *request, size_t count,
                        uint32_t *bad, SaCkptSectionIdT *generated)
{
    struct ckpt_service *service = ckpt_service_of(checkpoint);
    struct upload upload = {.checkpoint = checkpoint, .request = request};
    SaAisErrorT result;

    *bad = 0;
    for (size_t i = 0; i < count; i++) {
        if (request[i].iov_len > CKPT_UPLOAD_BYTES_MAX - upload.total)
            return SA_AIS_ERR_NOT_SUPPORTED;
        upload.total += request[i].iov_len;
    }
    upload.parts = calloc(1 + count, sizeof *upload.parts);
    if (upload.parts == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    pthread_cleanup_push(free, upload.parts);
    pthread_mutex_lock(&service->long_call);
    pthread_cleanup_push(ckpt_end_long_call, service);
    result = send_until_answered(&upload, bad, generated);
    pthread_cleanup_pop(1);
    pthread_cleanup_pop(1);
    return result;
}
