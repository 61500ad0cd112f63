#include "tmr_schedule.h"

#include <stdlib.h>

#define ROOM_FIRST 16

static SaTimeT sum(SaTimeT a, SaTimeT b)
{
    SaTimeT result;

    return __builtin_add_overflow(a, b, &result) ? SA_TIME_MAX : result;
}

int tmr_reserve(struct tmr_schedule *schedule, uint32_t entries)
{
    uint32_t room = schedule->room > 0 ? schedule->room : ROOM_FIRST;

    if (entries <= schedule->room)
        return 1;
    while (room < entries)
        room *= 2;
    for (int clock = 0; clock < TMR_CLOCKS; clock++) {
        struct tmr_heap *heap = &schedule->heaps[clock];
        struct tmr_entry **larger = realloc(heap->entries, (room + (size_t)1) * sizeof *larger);

        if (larger == NULL)
            return 0;
        heap->entries = larger;
    }
    schedule->room = room;
    return 1;
}

void tmr_free(struct tmr_schedule *schedule)
{
    for (int clock = 0; clock < TMR_CLOCKS; clock++)
        free(schedule->heaps[clock].entries);
}

static void set(struct tmr_heap *heap, uint32_t place, struct tmr_entry *entry)
{
    heap->entries[place] = entry;
    entry->place = place;
}

/* Store the entry in the heap, sifting it up or down from `place`. */
static void sift(struct tmr_heap *heap, uint32_t place, struct tmr_entry *entry)
{
    uint32_t child;

    for (; place > 1 && heap->entries[place / 2]->due > entry->due; place /= 2)
        set(heap, place, heap->entries[place / 2]);
    for (; (child = place * 2) <= heap->count; place = child) {
        if (child < heap->count && heap->entries[child + 1]->due < heap->entries[child]->due)
            child++;
        if (heap->entries[child]->due >= entry->due)
            break;
        set(heap, place, heap->entries[child]);
    }
    set(heap, place, entry);
}

void tmr_put_back(struct tmr_schedule *schedule, struct tmr_entry *entry)
{
    struct tmr_heap *heap = &schedule->heaps[entry->clock];

    sift(heap, ++heap->count, entry);
}

void tmr_disarm(struct tmr_schedule *schedule, struct tmr_entry *entry)
{
    struct tmr_heap *heap = &schedule->heaps[entry->clock];
    uint32_t place = entry->place;

    if (place == 0)
        return;
    entry->place = 0;
    if (place < heap->count--)
        sift(heap, place, heap->entries[heap->count + 1]);
}

int tmr_are_valid(const SaTmrTimerAttributesT *attributes, const struct tmr_now *now)
{
    SaTimeT first = attributes->initialExpirationTime, last;

    if (first < 0 || attributes->timerPeriodDuration < 0)
        return 0;
    if (attributes->type == SA_TIME_DURATION) {
        if (first == 0 || __builtin_add_overflow(now->by[TMR_REAL], first, &first))
            return 0;
    } else if (attributes->type != SA_TIME_ABSOLUTE || first < now->by[TMR_REAL]) {
        return 0;
    }
    return !__builtin_add_overflow(first, attributes->timerPeriodDuration, &last);
}

void tmr_arm(struct tmr_schedule *schedule, struct tmr_entry *entry, const SaTmrTimerAttributesT *attributes,
             const struct tmr_now *now)
{
    tmr_disarm(schedule, entry);
    entry->attributes = *attributes;
    entry->expirations = entry->skipped = 0;
    entry->armed++;
    entry->clock = attributes->type == SA_TIME_ABSOLUTE ? TMR_REAL : TMR_MONOTONIC;
    entry->due = attributes->initialExpirationTime;
    if (entry->clock == TMR_MONOTONIC)
        entry->due = sum(entry->due, now->by[TMR_MONOTONIC]);
    tmr_put_back(schedule, entry);
}

/* Return the number of expirations that are due but not yet in entry->expirations. */
static SaUint64T uncounted(const struct tmr_entry *entry, const struct tmr_now *now)
{
    SaTimeT late = now->by[entry->clock] - entry->due;

    if (late < 0)
        return 0;
    return entry->attributes.timerPeriodDuration == 0 ? 1 : 1 + late / entry->attributes.timerPeriodDuration;
}

/* Count the due expirations and set the next. Periods use the monotonic clock, even after an absolute
 * start. */
static void advance(struct tmr_entry *entry, const struct tmr_now *now)
{
    SaTimeT period = entry->attributes.timerPeriodDuration;
    SaTimeT late = now->by[entry->clock] - entry->due;

    entry->expirations += uncounted(entry, now);
    if (period == 0)
        return;
    entry->clock = TMR_MONOTONIC;
    entry->due = sum(now->by[TMR_MONOTONIC], period - late % period);
}

/* Return the most overdue entry, or NULL if none has expired. */
static struct tmr_entry *first_expired(const struct tmr_schedule *schedule, const struct tmr_now *now)
{
    struct tmr_entry *found = NULL;
    SaTimeT latest = -1;

    for (int clock = 0; clock < TMR_CLOCKS; clock++) {
        const struct tmr_heap *heap = &schedule->heaps[clock];

        if (heap->count > 0 && now->by[clock] - heap->entries[1]->due > latest) {
            found = heap->entries[1];
            latest = now->by[clock] - found->due;
        }
    }
    return found;
}

struct tmr_entry *tmr_take(struct tmr_schedule *schedule, const struct tmr_now *now)
{
    struct tmr_entry *entry;

    while ((entry = first_expired(schedule, now)) != NULL) {
        tmr_disarm(schedule, entry);
        advance(entry, now);
        if (entry->expirations > entry->skipped)
            return entry;
        tmr_put_back(schedule, entry);
    }
    return NULL;
}

void tmr_skip(struct tmr_entry *entry, const struct tmr_now *now)
{
    SaUint64T passed = entry->expirations + uncounted(entry, now);

    entry->skipped = (entry->skipped > passed ? entry->skipped : passed) + 1;
}

SaTimeT tmr_remaining(const struct tmr_entry *entry, const struct tmr_now *now)
{
    SaUint64T skipped = entry->skipped > entry->expirations ? entry->skipped - entry->expirations : 0;
    SaTimeT due;

    if (__builtin_mul_overflow(skipped, entry->attributes.timerPeriodDuration, &due))
        due = SA_TIME_MAX;
    due = sum(entry->due, due);
    return due > now->by[entry->clock] ? due - now->by[entry->clock] : 0;
}

int tmr_has_ended(const struct tmr_entry *entry, const struct tmr_now *now)
{
    return entry->attributes.timerPeriodDuration == 0 && entry->place != 0 && entry->due <= now->by[entry->clock];
}

SaTimeT tmr_next(const struct tmr_schedule *schedule, const struct tmr_now *now)
{
    SaTimeT next = SA_TIME_MAX;

    for (int clock = 0; clock < TMR_CLOCKS; clock++) {
        const struct tmr_heap *heap = &schedule->heaps[clock];

        if (heap->count > 0) {
            SaTimeT due = sum(heap->entries[1]->due, now->by[TMR_REAL] - now->by[clock]);

            next = due < next ? due : next;
        }
    }
    return next;
}
