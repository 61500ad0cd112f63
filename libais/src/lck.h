/* Handle objects and helpers shared by the lck*.c files. */
#ifndef AIS_LCK_H
#define AIS_LCK_H

#include "ipc_protocol.h"
#include "lck_protocol.h"
#include "saLck.h"
#include "service.h"
#include "waiting.h"

/* The object behind a SaLckHandleT. */
struct lck_service {
    struct ais_service base;
    SaLckCallbacksT callbacks;
    struct ais_waiting waiting;
    int has_lost; /* one of its locks is or was lost; atomic */
};

/* The object behind a SaLckResourceHandleT, owned by the service. The daemon uses the same handle. */
struct lck_resource {
    struct ais_object object;
    SaInvocationT invocation;
    uint64_t name_hash;
    int is_given_up; /* the program has tried to close it, whatever the result; atomic */
};

/* The object behind a SaLckLockIdT, owned by the resource. The daemon uses the same id. */
struct lck_lock {
    struct ais_object object;
    SaInvocationT invocation;
    uint64_t number; /* the fencing token; 0 until the lock is granted */
    int is_lost;     /* the daemon has reported the loss; atomic */
    int is_given_up; /* the program has tried to unlock it, whatever the result; atomic */
};

static inline struct lck_service *service_of(const struct lck_resource *resource)
{
    return resource->object.owner;
}

static inline struct lck_resource *resource_of(const struct lck_lock *lock)
{
    return lock->object.owner;
}

/* Return the `name_hash` of a resource. */
uint64_t lck_hash(const SaNameT *name);

/* The event filter that marks a lock as lost. It drops no event. */
ais_filter_fn lck_note_loss;

/* Make room in the calling thread's list for lck_record(). Return 0 if memory is short. */
int lck_reserve(void);

/* Record that saLckResourceLock() has granted a lock to the calling thread. */
void lck_record(const struct lck_lock *lock);

/* Forget the calling thread's lost locks that have the name of a lock which it has just been granted. */
void lck_forget_lost(const struct lck_lock *granted);

#endif
