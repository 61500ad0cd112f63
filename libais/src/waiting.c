#include "waiting.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct ais_waiting_call {
    struct ais_waiting *pool;
    struct ais_connection *connection;
    int busy;
    struct ais_waiting_call *next;
};

void ais_waiting_init(struct ais_waiting *waiting, const char *service)
{
    pthread_mutex_init(&waiting->lock, NULL);
    waiting->service = service;
    snprintf(waiting->directory, sizeof waiting->directory, "%s", ais_socket_directory());
    waiting->calls = NULL;
    waiting->shut = 0;
}

static struct ais_waiting_call *take_idle(struct ais_waiting *waiting)
{
    struct ais_waiting_call *call;

    pthread_mutex_lock(&waiting->lock);
    for (call = waiting->calls; call != NULL && call->busy; call = call->next)
        ;
    if (call != NULL)
        call->busy = 1;
    pthread_mutex_unlock(&waiting->lock);
    return call;
}

static SaAisErrorT add_connection(struct ais_waiting *waiting, struct ais_waiting_call **made)
{
    struct ais_waiting_call *call = calloc(1, sizeof *call);
    SaAisErrorT result;
    int cancel_state;

    if (call == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    result = ais_connect_in(&call->connection, waiting->directory, waiting->service, SA_AIS_ERR_TRY_AGAIN);
    pthread_setcancelstate(cancel_state, NULL);
    if (result != SA_AIS_OK) {
        free(call);
        return result;
    }
    call->pool = waiting;
    call->busy = 1;
    pthread_mutex_lock(&waiting->lock);
    call->next = waiting->calls;
    waiting->calls = call;
    if (waiting->shut)
        ais_shut(call->connection);
    pthread_mutex_unlock(&waiting->lock);
    *made = call;
    return SA_AIS_OK;
}

static void release(struct ais_waiting *waiting, struct ais_waiting_call *call)
{
    pthread_mutex_lock(&waiting->lock);
    call->busy = 0;
    pthread_mutex_unlock(&waiting->lock);
}

/* Close the connection of a cancelled thread. Once the daemon has noticed, it gives the call nothing more. */
static void abandon(void *abandoned)
{
    struct ais_waiting_call *call = abandoned, **link = &call->pool->calls;

    ais_shut_and_wait(call->connection, FINALIZE_TIMEOUT);
    pthread_mutex_lock(&call->pool->lock);
    while (*link != call)
        link = &(*link)->next;
    *link = call->next;
    pthread_mutex_unlock(&call->pool->lock);
    ais_disconnect(call->connection);
    free(call);
}

static SaAisErrorT call_cancellably(struct ais_waiting_call *call, const struct iovec *request,
                                    const void **response, size_t *response_size)
{
    SaAisErrorT result;

    pthread_cleanup_push(abandon, call);
    result = ais_call_begin(call->connection, request, 1, SA_TIME_MAX, response, response_size);
    pthread_cleanup_pop(0);
    return result;
}

SaAisErrorT ais_waiting_begin(struct ais_waiting *waiting, void *request, size_t size, struct ais_waiting_call **call,
                              const void **response, size_t *response_size)
{
    struct iovec part = {request, size};
    SaAisErrorT result = SA_AIS_OK;

    *response = NULL;
    *call = take_idle(waiting);
    if (*call == NULL)
        result = add_connection(waiting, call);
    if (result != SA_AIS_OK)
        return result;
    result = call_cancellably(*call, &part, response, response_size);
    if (*response == NULL)
        release(waiting, *call);
    return result;
}

void ais_waiting_end(struct ais_waiting *waiting, struct ais_waiting_call *call)
{
    ais_call_end(call->connection);
    release(waiting, call);
}

SaAisErrorT ais_waiting_call(struct ais_waiting *waiting, void *request, size_t size, void *response,
                             size_t response_size)
{
    struct ais_waiting_call *call;
    const void *answer;
    size_t length;
    SaAisErrorT result = ais_waiting_begin(waiting, request, size, &call, &answer, &length);

    if (answer == NULL)
        return result;
    memcpy(response, answer, length < response_size ? length : response_size);
    ais_waiting_end(waiting, call);
    return length < response_size && result == SA_AIS_OK ? SA_AIS_ERR_LIBRARY : result;
}

void ais_waiting_shut(struct ais_waiting *waiting)
{
    pthread_mutex_lock(&waiting->lock);
    waiting->shut = 1;
    for (struct ais_waiting_call *call = waiting->calls; call != NULL; call = call->next)
        ais_shut(call->connection);
    pthread_mutex_unlock(&waiting->lock);
}

void ais_waiting_destroy(struct ais_waiting *waiting)
{
    while (waiting->calls != NULL) {
        struct ais_waiting_call *call = waiting->calls;

        waiting->calls = call->next;
        ais_disconnect(call->connection);
        free(call);
    }
    pthread_mutex_destroy(&waiting->lock);
}
