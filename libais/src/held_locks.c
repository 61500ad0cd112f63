/* Records the locks that saLckResourceLock() has granted to each thread, and finds out whether one is lost.
 *
 * A thread's list has only handles, so it needs no mutex and keeps no connection open. Any thread may end a
 * lock, and the list drops that entry when it next looks at it. */
#include "held_locks.h"

#include <pthread.h>
#include <stdlib.h>

#include "connection.h"
#include "lck.h"

#define ROOM_FIRST 8u

struct entry {
    uint64_t lock;
    uint64_t service;
    uint64_t name_hash;
};

static __thread struct {
    struct entry *entries;
    size_t count;
    size_t room;
} mine;

static pthread_key_t at_thread_exit;
static int has_key;

enum state { HELD, LOST, ENDED };

/* What a pass over the list has learned, so that it looks at each connection once. */
struct pass {
    uint64_t current; /* the handle of a running daemon whose notices have just been read */
    int has_lost;     /* one of that handle's locks may be lost */
};

uint64_t lck_hash(const SaNameT *name)
{
    uint64_t hash = 0xcbf29ce484222325u; /* FNV-1a */

    for (unsigned i = 0; i < name->length; i++)
        hash = (hash ^ name->value[i]) * 0x100000001b3u;
    return hash;
}

int lck_note_loss(void *service, void **event, size_t *size)
{
    const struct lck_lost_notice *notice = *event;
    struct lck_lock *lock;

    (void)service;
    if (*size < sizeof *notice || notice->id != LCK_NOTICE_LOST)
        return 1;
    lock = ais_handle_get(notice->lock, AIS_KIND_LOCK);
    if (lock != NULL) {
        __atomic_store_n(&lock->is_lost, 1, __ATOMIC_RELAXED);
        __atomic_store_n(&service_of(resource_of(lock))->has_lost, 1, __ATOMIC_RELAXED);
        ais_handle_put(lock);
    }
    return 1;
}

static int is_set(const int *flag)
{
    return __atomic_load_n(flag, __ATOMIC_RELAXED);
}

static enum state state_of(const struct entry *entry, struct pass *pass)
{
    struct lck_lock *lock = ais_handle_get(entry->lock, AIS_KIND_LOCK);
    const struct ais_service *service;
    enum state state = LOST;

    if (lock == NULL)
        return ENDED;
    service = &service_of(resource_of(lock))->base;
    if (is_set(&lock->is_given_up) || is_set(&resource_of(lock)->is_given_up)) {
        state = ENDED;
    } else if (ais_usable(service->connection) != SA_AIS_OK) { /* it is finalized, or the parent process's */
        state = ENDED;
    } else if (entry->service == pass->current || !ais_has_hung_up(service->connection)) {
        if (entry->service != pass->current)
            ais_read_ahead(service->connection);
        *pass = (struct pass){entry->service, is_set(&service_of(resource_of(lock))->has_lost)};
        state = is_set(&lock->is_lost) ? LOST : HELD;
    }
    ais_handle_put(lock);
    return state;
}

static void drop(size_t index)
{
    mine.entries[index] = mine.entries[--mine.count];
}

/* Return whether a lock is lost, and drop the ended locks that this comes across. Unless `is_thorough`, it skips
 * the locks of a handle without losses, so that a write costs about as much under many locks as under one. */
static int review(int is_thorough)
{
    struct pass pass = {0};
    int cancel_state, has_lost = 0;

    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state); /* the caller may hold a connection */
    for (size_t i = mine.count; i-- > 0;) {
        enum state state = HELD;

        if (is_thorough || mine.entries[i].service != pass.current || pass.has_lost)
            state = state_of(&mine.entries[i], &pass);
        if (state == ENDED)
            drop(i);
        has_lost |= state == LOST;
    }
    pthread_setcancelstate(cancel_state, NULL);
    return has_lost;
}

int ais_has_lost_lock(void)
{
    return mine.count > 0 && review(0);
}

static void free_list(void *entries)
{
    free(entries);
    mine.entries = NULL; /* another key's destructor may still call the library */
    mine.count = mine.room = 0;
}

static void create_key(void)
{
    has_key = pthread_key_create(&at_thread_exit, free_list) == 0;
}

int lck_reserve(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    size_t room = mine.room == 0 ? ROOM_FIRST : 2 * mine.room;
    struct entry *entries;

    if (mine.count < mine.room)
        return 1;
    (void)review(1);
    if (mine.count < mine.room / 2)
        return 1;
    entries = realloc(mine.entries, room * sizeof *entries);
    if (entries == NULL)
        return 0;
    mine.entries = entries;
    mine.room = room;
    pthread_once(&once, create_key);
    if (has_key)
        (void)pthread_setspecific(at_thread_exit, entries);
    return 1;
}

void lck_forget_lost(const struct lck_lock *granted)
{
    struct pass pass = {0};

    /* The names are compared, because a program opens a new resource after a restart of the daemon. */
    for (size_t i = mine.count; i-- > 0;)
        if (mine.entries[i].name_hash == resource_of(granted)->name_hash &&
            state_of(&mine.entries[i], &pass) != HELD)
            drop(i);
}

void lck_record(const struct lck_lock *lock)
{
    const struct lck_resource *resource = resource_of(lock);

    lck_forget_lost(lock);
    mine.entries[mine.count++] =
        (struct entry){lock->object.handle, service_of(resource)->base.object.handle, resource->name_hash};
}
