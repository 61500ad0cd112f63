/*
 * The internals of a connection, shared by handshake.c, connection.c, call.c and dispatch.c.
 *
 * Lock order: `calling` before `send_lock` and before any connection's `event_lock`; those two are never held
 * together. Each ring has one lock, because a ring supports only one thread at each end.
 */
#ifndef AIS_CONNECTION_H
#define AIS_CONNECTION_H

#include <poll.h>
#include <pthread.h>

#include "client.h"
#include "ring.h"
#include "timed_lock.h"

/* While waiting for a response, check the socket at this interval to detect that the daemon has exited. */
#define AIS_ALIVE_CHECK_MS 250

/* The maximum number of event notification bytes peeked from the socket at once. */
#define AIS_EVENTS_ANNOUNCED_MAX 64

/* The highest flow-control level at which a request is refused. Level 2 stops only multicasts. */
enum ais_limit { AIS_LIMIT_NORMAL = 1, AIS_LIMIT_BULK = 2 };

enum ais_state {
    AIS_OPEN,
    AIS_SHUT,   /* finalized; other threads may still be returning from calls */
    AIS_FOREIGN /* inherited from a parent process, which still owns it */
};

/* The most events that ais_read_ahead() keeps. Later ones stay in the ring until the program dispatches. */
#define AIS_EVENTS_AHEAD_MAX 65536

/* An event that has left the ring, and has not been dispatched. */
struct ais_kept_event {
    struct ais_kept_event *next;
    size_t size;
    uint64_t data[];
};

struct ais_connection {
    int fd;
    pid_t server;
    int state; /* enum ais_state; atomic */
    int hung_up; /* the daemon closed the connection first */
    size_t message_max;
    ipc_ring *request, *response, *event;
    struct ais_timed_lock calling; /* serialises calls; protects the response ring and `answered` */
    pthread_mutex_t send_lock; /* protects the request ring, `unannounced` and `asked` */
    pthread_mutex_t event_lock; /* protects the event ring, `announced`, `received` and the kept events */
    unsigned asked, answered; /* counts of responses expected and consumed; they arrive in order */
    unsigned unannounced; /* requests in the ring whose notification byte is not yet sent */
    unsigned announced; /* events whose notification byte has been seen on the socket */
    unsigned received; /* announced events already consumed, whose byte is not yet read */
    struct ais_kept_event *first_kept, *last_kept; /* they precede the events in the ring */
    unsigned kept;
    ais_filter_fn *event_filter;
    void *filter_context;
    struct ais_connection *next, *previous; /* list of all connections of this process */
};

/* Times are nanoseconds of the monotonic clock. A deadline of SA_TIME_MAX never expires. */
SaTimeT ais_now(void);
SaTimeT ais_deadline(SaTimeT timeout);
int ais_ms_left(SaTimeT deadline, int at_most);

/* Return OK, or BAD_HANDLE if the connection is shut or was inherited from a parent process. */
SaAisErrorT ais_usable(const struct ais_connection *connection);
/* Return the error for a closed connection: BAD_HANDLE if this side closed it, LIBRARY if the daemon did. */
SaAisErrorT ais_gone(const struct ais_connection *connection);
int ais_has_hung_up(const struct ais_connection *connection);

/* Convert a ring function's result (0 or a negative errno) to an AIS error code. */
SaAisErrorT ais_ring_error(int64_t code);

/* Add the connection to the list that the fork() handlers use. ais_disconnect() removes it. */
void ais_connection_register(struct ais_connection *connection);

/* Like ais_call_begin(), with an explicit flow-control limit, so that multicasts can be refused earlier. */
SaAisErrorT ais_call_limited(struct ais_connection *connection, const struct iovec *parts, int count,
                             enum ais_limit limit, SaTimeT timeout, const void **response, size_t *size);

#endif
