/* Sending requests to the daemon and waiting for their responses. */
#define _GNU_SOURCE
#include "connection.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>

#include "ipc_protocol.h"

/* Write one byte per request to the socket. The daemon reads the ring only after this notification. */
static SaAisErrorT announce(struct ais_connection *c)
{
    static const char bytes[256];

    while (c->unannounced > 0) {
        size_t count = c->unannounced < sizeof bytes ? c->unannounced : sizeof bytes;
        ssize_t sent = send(c->fd, bytes, count, MSG_NOSIGNAL | MSG_DONTWAIT);

        if (sent > 0) {
            c->unannounced -= (unsigned)sent;
        } else if (errno == EAGAIN) {
            struct pollfd room = {.fd = c->fd, .events = POLLOUT};

            (void)poll(&room, 1, AIS_ALIVE_CHECK_MS);
        } else if (errno != EINTR) {
            return ais_gone(c);
        }
    }
    return SA_AIS_OK;
}

static SaAisErrorT may_send(struct ais_connection *c, enum ais_limit limit)
{
    int32_t references = 0, level = 0;

    if (ais_usable(c) != SA_AIS_OK)
        return SA_AIS_ERR_BAD_HANDLE;
    if (ipc_ring_ref_count(c->request, &references) != 0 || references != 2)
        return ais_gone(c);
    if (ipc_ring_user_data(c->request, &level) != 0)
        return ais_gone(c);
    return level > 0 && level <= (int32_t)limit ? SA_AIS_ERR_TRY_AGAIN : SA_AIS_OK;
}

/* Write a request to the ring. *ticket gets its response's sequence number; pass NULL if it has no
 * response. */
static SaAisErrorT post(struct ais_connection *c, const struct iovec *parts, int count,
                        enum ais_limit limit, unsigned *ticket)
{
    SaAisErrorT result;
    size_t size = 0;
    int cancel_state;

    for (int i = 0; i < count; i++)
        if (__builtin_add_overflow(size, parts[i].iov_len, &size))
            return SA_AIS_ERR_INVALID_PARAM;
    if (size > c->message_max)
        return SA_AIS_ERR_INVALID_PARAM;
    ((struct request_header *)parts[0].iov_base)->size = (int32_t)size;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state); /* send() is a cancellation point */
    pthread_mutex_lock(&c->send_lock);
    result = may_send(c, limit);
    if (result == SA_AIS_OK)
        result = ais_ring_error(ipc_ring_writev(c->request, parts, count));
    if (result == SA_AIS_OK) {
        c->unannounced++;
        if (ticket != NULL)
            *ticket = __atomic_add_fetch(&c->asked, 1, __ATOMIC_RELAXED);
        result = announce(c);
    }
    pthread_mutex_unlock(&c->send_lock);
    pthread_setcancelstate(cancel_state, NULL);
    return result;
}

static void release_calling(void *connection)
{
    ais_timed_lock_release(&((struct ais_connection *)connection)->calling);
}

/* Act on a cancellation of the thread that holds `calling`. The next call discards the late response. */
static void test_cancel(struct ais_connection *c)
{
    pthread_cleanup_push(release_calling, c);
    pthread_testcancel();
    pthread_cleanup_pop(0);
}

/* Wait for the next response and return a pointer to it, leaving it in the ring. */
static SaAisErrorT await(struct ais_connection *c, SaTimeT deadline, const void **answer, size_t *size)
{
    int hung_up = 0;

    for (;;) {
        int wait = hung_up ? 0 : ais_ms_left(deadline, AIS_ALIVE_CHECK_MS);
        ssize_t length = ipc_ring_peek(c->response, answer, wait);

        if (ais_usable(c) != SA_AIS_OK)
            return SA_AIS_ERR_BAD_HANDLE;
        if (length >= 0) {
            *size = (size_t)length;
            return SA_AIS_OK;
        }
        test_cancel(c);
        if (length == -EINTR)
            continue;
        if (length != -ETIMEDOUT || hung_up)
            return SA_AIS_ERR_LIBRARY;
        /* Check the ring once more after a hang-up: the daemon may have responded before it exited. */
        hung_up = ais_has_hung_up(c);
        if (!hung_up && ais_ms_left(deadline, 1) == 0)
            return SA_AIS_ERR_TIMEOUT;
    }
}

static void drop_response(struct ais_connection *c)
{
    if (ipc_ring_reclaim(c->response) == 0)
        c->answered++;
}

/* Wait for response `ticket`, discarding earlier ones (to calls that timed out, or to ais_call_no_wait()). */
static SaAisErrorT await_ticket(struct ais_connection *c, unsigned ticket, SaTimeT deadline,
                                const void **answer, size_t *size)
{
    for (;;) {
        SaAisErrorT result = await(c, deadline, answer, size);

        if (result != SA_AIS_OK || c->answered + 1 == ticket)
            return result;
        drop_response(c);
    }
}

static SaAisErrorT begin(struct ais_connection *c, const struct iovec *parts, int count, enum ais_limit limit,
                         SaTimeT timeout, int (*is_refused)(void), const void **response, size_t *size)
{
    SaTimeT deadline = ais_deadline(timeout);
    SaAisErrorT result = ais_usable(c);
    unsigned ticket;

    *response = NULL;
    if (result != SA_AIS_OK)
        return result;
    pthread_testcancel();
    if (!ais_timed_lock_acquire(&c->calling, deadline))
        return SA_AIS_ERR_TIMEOUT;
    /* Send no new request until the daemon has answered all earlier ones. */
    ticket = __atomic_load_n(&c->asked, __ATOMIC_RELAXED);
    if (c->answered != ticket) {
        result = await_ticket(c, ticket, deadline, response, size);
        if (result == SA_AIS_OK)
            drop_response(c);
    }
    if (result == SA_AIS_OK && is_refused != NULL && is_refused())
        result = SA_AIS_ERR_FAILED_OPERATION;
    if (result == SA_AIS_OK)
        result = post(c, parts, count, limit, &ticket);
    if (result == SA_AIS_OK)
        result = await_ticket(c, ticket, deadline, response, size);
    if (result == SA_AIS_OK && *size < sizeof(struct response_header)) {
        drop_response(c);
        result = SA_AIS_ERR_LIBRARY;
    }
    if (result != SA_AIS_OK) {
        *response = NULL;
        ais_timed_lock_release(&c->calling);
        return result;
    }
    return (SaAisErrorT)((const struct response_header *)*response)->error;
}

SaAisErrorT ais_call_limited(struct ais_connection *c, const struct iovec *parts, int count,
                             enum ais_limit limit, SaTimeT timeout, const void **response, size_t *size)
{
    return begin(c, parts, count, limit, timeout, NULL, response, size);
}

SaAisErrorT ais_call_begin_unless(struct ais_connection *c, const struct iovec *parts, int count,
                                  int (*is_refused)(void), const void **response, size_t *size)
{
    return begin(c, parts, count, AIS_LIMIT_NORMAL, SA_TIME_MAX, is_refused, response, size);
}

SaAisErrorT ais_call_begin(struct ais_connection *c, const struct iovec *parts, int count, SaTimeT timeout,
                           const void **response, size_t *size)
{
    return ais_call_limited(c, parts, count, AIS_LIMIT_NORMAL, timeout, response, size);
}

void ais_call_end(struct ais_connection *c)
{
    drop_response(c);
    ais_timed_lock_release(&c->calling);
}

SaAisErrorT ais_call(struct ais_connection *c, const struct iovec *parts, int count, SaTimeT timeout,
                     void *response, size_t size)
{
    const void *answer;
    size_t length = 0;
    SaAisErrorT result = ais_call_begin(c, parts, count, timeout, &answer, &length);

    return ais_call_copy(c, result, answer, length, response, size);
}

SaAisErrorT ais_call_copy(struct ais_connection *c, SaAisErrorT result, const void *answer, size_t length,
                          void *response, size_t size)
{
    if (answer == NULL)
        return result;
    memcpy(response, answer, length < size ? length : size);
    ais_call_end(c);
    return length < size && result == SA_AIS_OK ? SA_AIS_ERR_LIBRARY : result;
}

SaAisErrorT ais_send(struct ais_connection *c, const struct iovec *parts, int count)
{
    pthread_testcancel();
    return post(c, parts, count, AIS_LIMIT_BULK, NULL);
}

SaAisErrorT ais_call_no_wait(struct ais_connection *c, const struct iovec *parts, int count)
{
    unsigned ticket;

    return post(c, parts, count, AIS_LIMIT_NORMAL, &ticket);
}
