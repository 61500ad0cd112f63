/* The life cycle shared by all service handles, driven by one struct ais_service_type per service. */
#ifndef AIS_SERVICE_H
#define AIS_SERVICE_H

#include "client.h"

/* The first member of the object behind a service handle. */
struct ais_service {
    struct ais_object object;
    struct ais_connection *connection;
    const struct ais_service_type *type;
    unsigned char major; /* the major version that the program requested */
};

struct ais_service_type {
    enum ais_kind kind;
    const char *name; /* the service's name in the daemon */
    unsigned char major; /* supported version B.major.minor; 0 means 1 */
    unsigned char minor; /* 0 means 1 */
    size_t size;      /* size of the handle object */
    size_t callbacks; /* offset of the program's callbacks in the object */
    size_t callbacks_size;
    ais_event_fn *on_event;         /* called with the object as its context */
    ais_filter_fn *event_filter;              /* optional; called with the object as its context */
    void (*prepare)(void *service); /* optional; initialises the rest of a new, zeroed object */
    void (*clean)(void *service);   /* optional; undoes prepare() */
    void (*invalidate)(void *service); /* optional; invalidates the handles opened through this one */
};

/* Implement saXxxInitialize(). `callbacks` may be NULL. */
SaAisErrorT ais_service_initialize(const struct ais_service_type *type, uint64_t *handle, const void *callbacks,
                                   SaVersionT *version);

/* Like ais_service_initialize(), without version negotiation. */
SaAisErrorT ais_service_open(const struct ais_service_type *type, uint64_t *handle, const void *callbacks);

/* Implement saXxxSelectionObjectGet(), saXxxDispatch() and saXxxFinalize(). */
SaAisErrorT ais_service_selection_object(const struct ais_service_type *type, uint64_t handle,
                                         SaSelectionObjectT *object);
SaAisErrorT ais_service_dispatch(const struct ais_service_type *type, uint64_t handle, SaDispatchFlagsT flags);
SaAisErrorT ais_service_finalize(const struct ais_service_type *type, uint64_t handle);

/* Return the timeout to use for a response from the daemon: 10 s if `timeout` is below 1 ms. OpenAIS ignored
 * these timeouts, so its programs pass 0 (LVM's clvmd passes 10 ns) and expect to wait. */
SaTimeT ais_effective_timeout(SaTimeT timeout);

/* Send a single-buffer request whose response is only a header. The timeout is ais_effective_timeout(). */
SaAisErrorT ais_service_call(const struct ais_service *service, void *request, size_t size, SaTimeT timeout);

/* Return whether `name` is non-NULL, not empty and not too long. */
int ais_is_name(const SaNameT *name);
/* Copy a valid name into zeroed memory. */
void ais_set_name(SaNameT *to, const SaNameT *from);

/* Validate the arguments of saXxxTrack(): return OK, BAD_FLAGS, INVALID_PARAM or INIT. `buffer` is the
 * program's notification buffer or NULL; `list` is that buffer's array of `items` entries, or NULL. */
SaAisErrorT ais_check_track(SaUint8T flags, int has_callback, const void *buffer, const void *list, SaUint32T items);

#endif
