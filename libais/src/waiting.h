/* A pool of connections for calls that wait for other programs, so that they do not block other calls. */
#ifndef AIS_WAITING_H
#define AIS_WAITING_H

#include <pthread.h>
#include <sys/un.h>

#include "client.h"

struct ais_waiting {
    pthread_mutex_t lock; /* protects the fields below */
    const char *service;
    /* The handle's socket directory, which the environment may no longer name. A truncated one is still too
     * long for an address. */
    char directory[sizeof(struct sockaddr_un)];
    struct ais_waiting_call *calls; /* the connections, kept for reuse */
    int shut;
};

void ais_waiting_init(struct ais_waiting *waiting, const char *service);

/* Send a single-buffer request and wait for its response without a timeout. Return BAD_HANDLE once shut.
 * The cancellation of the waiting thread closes its connection, which withdraws the request. */
SaAisErrorT ais_waiting_call(struct ais_waiting *waiting, void *request, size_t size, void *response,
                             size_t response_size);

/* Like ais_waiting_call(), for a response of any length; see ais_call_begin(). */
SaAisErrorT ais_waiting_begin(struct ais_waiting *waiting, void *request, size_t size, struct ais_waiting_call **call,
                              const void **response, size_t *response_size);
void ais_waiting_end(struct ais_waiting *waiting, struct ais_waiting_call *call);

/* Shut all connections, which makes the waiting calls return. */
void ais_waiting_shut(struct ais_waiting *waiting);

/* Free the pool. No call may be in progress. */
void ais_waiting_destroy(struct ais_waiting *waiting);

#endif
