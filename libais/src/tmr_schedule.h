/* The expiration schedule of timers. It reads no clock: callers pass in the current time. */
#ifndef AIS_TMR_SCHEDULE_H
#define AIS_TMR_SCHEDULE_H

#include <stdint.h>

#include "saTmr.h"

enum tmr_clock { TMR_MONOTONIC, TMR_REAL, TMR_CLOCKS };

struct tmr_now {
    SaTimeT by[TMR_CLOCKS];
};

struct tmr_entry {
    SaTmrTimerAttributesT attributes;
    SaUint64T expirations; /* expirations since the timer was armed */
    SaUint64T skipped;     /* expirations up to this count get no callback */
    enum tmr_clock clock;
    SaTimeT due;    /* the next expiration, on `clock` */
    uint32_t place; /* index in the heap, from 1; 0 if not in the heap */
    unsigned armed; /* generation counter, incremented each time the timer is armed */
};

/* A min-heap ordered by `due`. The root is at index 1. */
struct tmr_heap {
    struct tmr_entry **entries;
    uint32_t count;
};

struct tmr_schedule {
    struct tmr_heap heaps[TMR_CLOCKS];
    uint32_t room; /* capacity of each heap */
};

/* Reserve heap space for this many entries before arming them. Return 0 if memory is exhausted. */
int tmr_reserve(struct tmr_schedule *schedule, uint32_t entries);
void tmr_free(struct tmr_schedule *schedule);

/* Return whether the attributes are valid at time `now`. */
int tmr_are_valid(const SaTmrTimerAttributesT *attributes, const struct tmr_now *now);

/* Start or restart the entry. The attributes must be valid. */
void tmr_arm(struct tmr_schedule *schedule, struct tmr_entry *entry, const SaTmrTimerAttributesT *attributes,
             const struct tmr_now *now);
void tmr_disarm(struct tmr_schedule *schedule, struct tmr_entry *entry);

/* Remove and return an expired entry that needs its callback, or return NULL. */
struct tmr_entry *tmr_take(struct tmr_schedule *schedule, const struct tmr_now *now);

/* Insert the entry into its heap, for example a periodic timer after its callback. */
void tmr_put_back(struct tmr_schedule *schedule, struct tmr_entry *entry);

/* Suppress the callbacks of all pending expirations and of one more. */
void tmr_skip(struct tmr_entry *entry, const struct tmr_now *now);

/* Return the time until the next expiration that has a callback, or 0 if a callback is already due. */
SaTimeT tmr_remaining(const struct tmr_entry *entry, const struct tmr_now *now);

/* Return whether this is a one-shot timer that has expired and awaits its callback. */
int tmr_has_ended(const struct tmr_entry *entry, const struct tmr_now *now);

/* Return the earliest expiration on the real-time clock, or SA_TIME_MAX if no timer is armed. */
SaTimeT tmr_next(const struct tmr_schedule *schedule, const struct tmr_now *now);

#endif
