/* Multicast to the joined group. A message too long for one request is sent in fragments. */
#define _GNU_SOURCE
#include "cpg_handle.h"

#include <time.h>

#include "connection.h"

/* Retry a fragment as libcpg does, because giving up forces the caller to resend the whole message. */
#define FRAGMENT_RETRIES 100
#define FRAGMENT_PAUSE_NS 10000000L

static cs_error_t send_whole(struct cpg_handle *h, cpg_guarantee_t guarantee, const struct iovec *parts,
                             unsigned count, size_t size)
{
    struct mcast_request request = {
        .id = CPG_REQUEST_MCAST, .guarantee = (uint32_t)guarantee, .msglen = (uint32_t)size};
    const struct iovec head = {&request, sizeof request};

    return (cs_error_t)ais_send_message(h->connection, &head, 1, parts, count);
}

static cs_error_t send_fragment(struct cpg_handle *h, struct partial_mcast_request *request, const void *data)
{
    const struct timespec pause = {.tv_nsec = FRAGMENT_PAUSE_NS};
    const struct iovec parts[2] = {{request, sizeof *request}, {(void *)data, request->fraglen}};
    const void *response;
    SaAisErrorT result;
    size_t size;

    for (int tries = 0;; tries++) {
        result = ais_call_limited(h->connection, parts, 2, AIS_LIMIT_BULK, SA_TIME_MAX, &response, &size);
        if (response != NULL)
            ais_call_end(h->connection);
        if (result != SA_AIS_ERR_TRY_AGAIN || tries == FRAGMENT_RETRIES)
            return (cs_error_t)result;
        (void)nanosleep(&pause, NULL);
    }
}

static cs_error_t send_long(struct cpg_handle *h, cpg_guarantee_t guarantee, const struct iovec *parts,
                            unsigned count, size_t size)
{
    struct partial_mcast_request request = {.id = CPG_REQUEST_PARTIAL_MCAST,
                                            .guarantee = (uint32_t)guarantee,
                                            .msglen = (uint32_t)size,
                                            .type = PARTIAL_TYPE_FIRST};
    cs_error_t result = CS_OK;
    size_t sent = 0;

    for (unsigned i = 0; i < count; i++) {
        for (size_t at = 0; at < parts[i].iov_len && result == CS_OK; at += request.fraglen) {
            size_t left = parts[i].iov_len - at;

            request.fraglen = left < CPG_ATOMIC_MESSAGE_MAX ? (uint32_t)left : CPG_ATOMIC_MESSAGE_MAX;
            if (sent > 0)
                request.type = sent + request.fraglen == size ? PARTIAL_TYPE_LAST : PARTIAL_TYPE_CONTINUED;
            result = send_fragment(h, &request, (const char *)parts[i].iov_base + at);
            sent += request.fraglen;
        }
    }
    return result;
}

static void end_long(void *handle)
{
    pthread_mutex_unlock(&((struct cpg_handle *)handle)->long_lock);
    cpg_handle_put(handle);
}

/* Send a long message and release the handle. If the thread is cancelled, receivers drop its fragments when
 * the next long message begins. */
static cs_error_t send_long_alone(struct cpg_handle *h, cpg_guarantee_t guarantee, const struct iovec *parts,
                                  unsigned count, size_t size)
{
    cs_error_t result;

    pthread_mutex_lock(&h->long_lock);
    pthread_cleanup_push(end_long, h);
    result = send_long(h, guarantee, parts, count, size);
    pthread_cleanup_pop(1);
    return result;
}

cs_error_t cpg_mcast_joined(cpg_handle_t handle, cpg_guarantee_t guarantee, const struct iovec *iovec,
                            unsigned int iov_len)
{
    struct cpg_handle *h = cpg_handle_get(handle);
    cs_error_t result = CS_OK;
    size_t size = 0;

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    for (unsigned i = 0; i < iov_len; i++)
        if (__builtin_add_overflow(size, iovec[i].iov_len, &size) || size > UINT32_MAX)
            result = CS_ERR_TOO_BIG;
    if (result == CS_OK && size > CPG_ATOMIC_MESSAGE_MAX)
        return send_long_alone(h, guarantee, iovec, iov_len, size);
    if (result == CS_OK)
        result = send_whole(h, guarantee, iovec, iov_len, size);
    cpg_handle_put(h);
    return result;
}
