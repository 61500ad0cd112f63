/*
 * The client core shared by all service libraries: handles, connections to the daemon, calls and events.
 * Results are SaAisErrorT, whose values equal those of cs_error_t.
 *
 * All functions are thread-safe.
 */
#ifndef AIS_CLIENT_H
#define AIS_CLIENT_H

#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include "saAis.h"

/* ------------------------------------------------------------------ handles
 *
 * A handle is a number that refers to an object until ais_handle_remove(). Numbers are never reused, so stale
 * and foreign handles are detected. The low 32 bits alone are unique among live handles. */

enum ais_kind {
    AIS_KIND_CPG = 1,
    AIS_KIND_CPG_ITERATION,
    AIS_KIND_EVS,
    AIS_KIND_CLM,
    AIS_KIND_CKPT,
    AIS_KIND_CHECKPOINT,
    AIS_KIND_SECTION_ITERATION,
    AIS_KIND_SYNCHRONIZATION,
    AIS_KIND_EVT,
    AIS_KIND_CHANNEL,
    AIS_KIND_EVENT,
    AIS_KIND_LCK,
    AIS_KIND_RESOURCE,
    AIS_KIND_LOCK,
    AIS_KIND_MSG,
    AIS_KIND_QUEUE,
    AIS_KIND_TMR,
    AIS_KIND_TIMER,
    AIS_KIND_AMF,
};

/* The first member of every object that has a handle. */
struct ais_object {
    uint64_t handle;
    enum ais_kind kind;
    void *owner;                       /* counted reference to the owning object, or NULL */
    unsigned references;               /* protected by the handle table's lock */
    void (*destroy)(struct ais_object *); /* called once, when the last reference is dropped */
    void (*clean)(void *object);          /* see ais_owned_make() */
};

/* Give the object a handle, which holds one reference. After NO_MEMORY or NO_RESOURCES the object has no
 * handle, and the caller still owns it. */
SaAisErrorT ais_handle_add(struct ais_object *object, enum ais_kind kind,
                           void (*destroy)(struct ais_object *));

/* Return the object with a new reference, or NULL if the handle is invalid or of another kind. The reference
 * keeps the object alive until ais_handle_put(), even if another thread finalizes it. */
void *ais_handle_get(uint64_t handle, enum ais_kind kind);
void ais_handle_put(void *object);

/* Invalidate the object's handle and drop the handle's reference. Return 0 if it was already invalid. */
int ais_handle_remove(void *object);

/* Create a zeroed object of `size` bytes that belongs to `owner`, with one reference for the caller. Dropping
 * the last reference calls `clean` (unless NULL) and frees the object.
 *
 * The caller's reference to the owner is consumed even on failure. Then the function returns NULL and sets
 * *result, to BAD_HANDLE if the owner's handle is invalid. */
void *ais_owned_make(void *owner, enum ais_kind kind, size_t size, void (*clean)(void *object), SaAisErrorT *result);

/* Invalidate the handles of all objects that `owner` owns, recursively. Remove the owner's handle first, so
 * that no new objects can be added. */
void ais_owned_remove(void *owner);

/* ------------------------------------------------------------------ connections */

struct ais_connection;

/* Connect to a service ("ckpt", ...) of the daemon that ais_socket_directory() selects. Errors:
 * - `absent`: no daemon is running (TRY_AGAIN in the specification and OpenAIS, LIBRARY in libcpg)
 * - TRY_AGAIN: the daemon is forming its first membership
 * - ACCESS: this user may not connect
 * - NOT_SUPPORTED: the daemon has no such service
 * - NO_RESOURCES: out of descriptors or memory */
SaAisErrorT ais_connect(struct ais_connection **connection, const char *service, SaAisErrorT absent);

/* Return the value of AISEXEC_SOCKET_DIR, or "" for the daemon in this network namespace. A setuid or setgid
 * program ignores the variable, so that its caller cannot make it trust another daemon. */
const char *ais_socket_directory(void);

/* Like ais_connect(), with an earlier result of ais_socket_directory(). */
SaAisErrorT ais_connect_in(struct ais_connection **connection, const char *directory, const char *service,
                           SaAisErrorT absent);

/* ais_shut() makes the calls and dispatches of other threads return BAD_HANDLE. ais_disconnect() frees the
 * connection; call it from the object's destroy(), when no thread uses the connection any more. */
void ais_shut(struct ais_connection *connection);
void ais_disconnect(struct ais_connection *connection);

/* The longest time that a Finalize call takes. */
#define FINALIZE_TIMEOUT ((SaTimeT)SA_TIME_ONE_SECOND)

/* Like ais_shut(), but wait up to `timeout` nanoseconds for the daemon to close its end. It has then queued
 * the connection's multicasts and releases ahead of all later requests. After a timeout, it still does so. */
void ais_shut_and_wait(struct ais_connection *connection, SaTimeT timeout);

/* Return a descriptor that is readable while events are pending or the daemon is gone. Poll it; never read
 * it. */
int ais_fd(const struct ais_connection *connection);

/* Return the maximum size in bytes of a request, response or event, including its header. */
size_t ais_message_max(const struct ais_connection *connection);

/* A thread can be cancelled at the start of the calls below, and between two checks of the daemon while it
 * waits for a response. The connection stays usable, as after a timeout. A call whose response has arrived
 * returns it. */

/* Send a request and wait up to `timeout` nanoseconds (SA_TIME_MAX: for ever) for its response. `parts` is
 * the whole request, header first; this function fills in the header's size.
 *
 * `size` bytes of the response are copied to `response`. A longer response is truncated. A shorter one gives
 * LIBRARY, unless it reports an error. The result is the response's error field, or:
 * - LIBRARY: the daemon is gone
 * - TRY_AGAIN: flow control is on, and nothing was sent
 * - TIMEOUT: no response in time; the request may still be executed
 * - BAD_HANDLE: the connection was shut
 * - INVALID_PARAM: the request is too long
 * - NO_RESOURCES */
SaAisErrorT ais_call(struct ais_connection *connection, const struct iovec *parts, int count,
                     SaTimeT timeout, void *response, size_t size);

/* Like ais_call(), for a response of any length. *response points into the ring (aligned to only 4 bytes)
 * until ais_call_end(). Call that promptly, because it blocks other threads' calls. If no response arrived,
 * *response is NULL and ais_call_end() must not be called. */
SaAisErrorT ais_call_begin(struct ais_connection *connection, const struct iovec *parts, int count,
                           SaTimeT timeout, const void **response, size_t *size);
void ais_call_end(struct ais_connection *connection);

/* Like ais_call_begin() without a timeout, but send nothing and return FAILED_OPERATION if `is_refused`. That
 * is asked only after other threads' calls have ended, because they can last as long as a partition. */
SaAisErrorT ais_call_begin_unless(struct ais_connection *connection, const struct iovec *parts, int count,
                                  int (*is_refused)(void), const void **response, size_t *size);

/* End a call that has begun with `result` and `answer`, and copy its response as ais_call() does. */
SaAisErrorT ais_call_copy(struct ais_connection *connection, SaAisErrorT result, const void *answer, size_t length,
                          void *response, size_t size);

/* Send a request and discard its response, without waiting for other threads' calls. This is used to undo a
 * call that timed out but may still be executed. */
SaAisErrorT ais_call_no_wait(struct ais_connection *connection, const struct iovec *parts, int count);

/* Send a request that has no response. Return TRY_AGAIN if the ring is full or flow control is on. */
SaAisErrorT ais_send(struct ais_connection *connection, const struct iovec *parts, int count);

/* Like ais_send(), with the library's `heads` followed by the program's `parts`. May return NO_MEMORY. */
SaAisErrorT ais_send_message(struct ais_connection *connection, const struct iovec *heads, int head_count,
                             const struct iovec *parts, unsigned count);

/* ------------------------------------------------------------------ events */

/* An event handler passes one event to the program's callback. The event is a copy, aligned to 8 bytes and at
 * least a header long. The handler returns 0 if it ran no callback; a dispatch of one event then
 * continues. */
typedef int ais_event_fn(void *context, const void *event, size_t size);

/* An event filter sees every event in order, one at a time, before any thread dispatches it, and returns 0 to
 * drop it. It may replace the event with memory from malloc(); the caller frees the old memory. */
typedef int ais_filter_fn(void *context, void **event, size_t *size);

/* Install the connection's event filter. Call this before the first dispatch. */
void ais_set_filter(struct ais_connection *connection, ais_filter_fn *event_filter, void *context);

/* Show the events that have arrived to the filter now. They stay pending, and the descriptor stays readable.
 * The filter sees them again when they are dispatched, and must neither drop nor replace one. */
void ais_read_ahead(struct ais_connection *connection);

/* Implement saXxxDispatch() (SA Forum B.01.01). ONE handles at most one event without waiting, ALL handles
 * all pending events, and BLOCKING runs until the connection is shut and then returns OK. Other flags give
 * INVALID_PARAM. LIBRARY means that the daemon is gone and all its events have been handled.
 *
 * If several threads dispatch, each event goes to one of them. No lock is held during a callback, so it may
 * call any function, including Finalize. */
SaAisErrorT ais_dispatch(struct ais_connection *connection, SaDispatchFlagsT flags, ais_event_fn *handle,
                         void *context);

/* Dispatch with cs_dispatch_flags_t, for EVS and CPG: 1 ONE (waits for an event), 2 ALL, 3 BLOCKING, 4
 * ONE_NONBLOCKING (TRY_AGAIN if none is pending). As in corosync, return BAD_HANDLE if the connection is shut
 * meanwhile. */
SaAisErrorT ais_dispatch_cs(struct ais_connection *connection, int flags, ais_event_fn *handle,
                            void *context);

/* ------------------------------------------------------------------ versions */

/* Negotiate the version (SA Forum B.01.01, 3.3.3) and set *version to the supported one. Return VERSION if
 * the requested version is incompatible, and INVALID_PARAM if `version` is NULL. */
SaAisErrorT ais_version(SaVersionT *version, char release, unsigned char major, unsigned char minor);

#endif
