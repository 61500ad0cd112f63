/* The handle table. A handle has the slot index in its low bits and a unique serial number above them. */
#include "client.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "fork.h"

#define SLOT_BITS 20
#define SLOTS_MAX (1u << SLOT_BITS)
#define SLOTS_FIRST 64u
/* Serial numbers start high so that small numbers, such as other libraries' handles, are never valid. */
#define SERIAL_FIRST 0x5a1000u

static pthread_mutex_t table_lock = PTHREAD_MUTEX_INITIALIZER;
static struct ais_object **table;
static uint32_t table_size;
static uint32_t next_slot; /* where the search for a free slot starts; rotating delays reuse */
static uint64_t next_serial = SERIAL_FIRST;

void ais_handles_lock(void)
{
    pthread_mutex_lock(&table_lock);
}

void ais_handles_unlock(void)
{
    pthread_mutex_unlock(&table_lock);
}

static int grow(void)
{
    uint32_t size = table_size == 0 ? SLOTS_FIRST : table_size * 2;
    struct ais_object **bigger;

    if (size > SLOTS_MAX)
        return 0;
    bigger = realloc(table, size * sizeof *table);
    if (bigger == NULL)
        return 0;
    memset(bigger + table_size, 0, (size - table_size) * sizeof *table);
    next_slot = table_size;
    table = bigger;
    table_size = size;
    return 1;
}

static int find_slot(uint32_t *slot)
{
    for (uint32_t i = 0; i < table_size; i++) {
        *slot = (next_slot + i) % table_size;
        if (table[*slot] == NULL)
            return 1;
    }
    return 0;
}

static struct ais_object *find(uint64_t handle)
{
    uint32_t slot = (uint32_t)handle & (SLOTS_MAX - 1);

    if (slot >= table_size || table[slot] == NULL || table[slot]->handle != handle)
        return NULL;
    return table[slot];
}

static int has_lost_owner(const struct ais_object *object)
{
    const struct ais_object *owner = object->owner;

    return owner != NULL && find(owner->handle) != owner;
}

static SaAisErrorT add(struct ais_object *object, enum ais_kind kind, void (*destroy)(struct ais_object *),
                       unsigned references)
{
    SaAisErrorT result = SA_AIS_OK;
    uint32_t slot = 0;

    pthread_mutex_lock(&table_lock);
    if (has_lost_owner(object)) {
        result = SA_AIS_ERR_BAD_HANDLE;
    } else if (find_slot(&slot) || (grow() && find_slot(&slot))) {
        object->handle = next_serial++ << SLOT_BITS | slot;
        object->kind = kind;
        object->references = references;
        object->destroy = destroy;
        table[slot] = object;
        next_slot = slot + 1;
    } else {
        result = table_size == SLOTS_MAX ? SA_AIS_ERR_NO_RESOURCES : SA_AIS_ERR_NO_MEMORY;
    }
    pthread_mutex_unlock(&table_lock);
    return result;
}

SaAisErrorT ais_handle_add(struct ais_object *object, enum ais_kind kind,
                           void (*destroy)(struct ais_object *))
{
    return add(object, kind, destroy, 1);
}

void *ais_handle_get(uint64_t handle, enum ais_kind kind)
{
    struct ais_object *object;

    pthread_mutex_lock(&table_lock);
    object = find(handle);
    if (object != NULL && object->kind == kind)
        object->references++;
    else
        object = NULL;
    pthread_mutex_unlock(&table_lock);
    return object;
}

void ais_handle_put(void *object)
{
    struct ais_object *o = object;
    int last;

    pthread_mutex_lock(&table_lock);
    last = --o->references == 0;
    pthread_mutex_unlock(&table_lock);
    if (last)
        o->destroy(o);
}

int ais_handle_remove(void *object)
{
    struct ais_object *o = object;
    int found;

    pthread_mutex_lock(&table_lock);
    found = find(o->handle) == o;
    if (found)
        table[(uint32_t)o->handle & (SLOTS_MAX - 1)] = NULL;
    pthread_mutex_unlock(&table_lock);
    if (found)
        ais_handle_put(o);
    return found;
}

static void destroy_owned(struct ais_object *object)
{
    if (object->clean != NULL)
        object->clean(object);
    ais_handle_put(object->owner);
    free(object);
}

void *ais_owned_make(void *owner, enum ais_kind kind, size_t size, void (*clean)(void *object), SaAisErrorT *result)
{
    struct ais_object *object = calloc(1, size);

    *result = SA_AIS_ERR_NO_MEMORY;
    if (object != NULL) {
        object->owner = owner;
        object->clean = clean;
        *result = add(object, kind, destroy_owned, 2);
    }
    if (*result != SA_AIS_OK) {
        free(object);
        ais_handle_put(owner);
        return NULL;
    }
    return object;
}

static int belongs_to(const struct ais_object *object, const void *owner)
{
    while (object != NULL && object->owner != owner)
        object = object->owner;
    return object != NULL;
}

/* Return the first object at or after *slot that `owner` owns, with a new reference, or NULL. */
static struct ais_object *find_owned(const void *owner, uint32_t *slot)
{
    struct ais_object *object = NULL;

    pthread_mutex_lock(&table_lock);
    while (*slot < table_size && !belongs_to(table[*slot], owner))
        ++*slot;
    if (*slot < table_size) {
        object = table[*slot];
        object->references++;
    }
    pthread_mutex_unlock(&table_lock);
    return object;
}

void ais_owned_remove(void *owner)
{
    struct ais_object *object;
    uint32_t slot = 0;

    while ((object = find_owned(owner, &slot)) != NULL) {
        (void)ais_handle_remove(object);
        ais_handle_put(object);
    }
}
