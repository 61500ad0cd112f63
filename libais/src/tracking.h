/*
 * Drops the notices still in flight when a program stops tracking one of several names on a connection.
 *
 * The daemon numbers its notices, and its response to a stop request gives the last number that may concern
 * the name.
 */
#ifndef AIS_TRACKING_H
#define AIS_TRACKING_H

#include <pthread.h>
#include <stdint.h>

#include "saAis.h"

struct ais_tracking {
    pthread_mutex_t lock;        /* protects the fields below */
    uint64_t seen;               /* number of the last notice received */
    struct ais_stopped *stopped; /* names no longer tracked whose notices may still arrive */
};

void ais_tracking_init(struct ais_tracking *tracking);
void ais_tracking_destroy(struct ais_tracking *tracking);

/* Return whether a notice should be delivered. Call this for every notice, in order. */
int ais_tracking_wants(struct ais_tracking *tracking, const SaNameT *name, uint64_t number);

/* Allocate a stop record, or return NULL. Call this before the stop request, while NO_MEMORY can still be
 * reported. */
struct ais_stopped *ais_stopped_make(const SaNameT *name);

/* Drop the notices for this name up to number `last`. Takes ownership of `stopped`. */
void ais_tracking_stop(struct ais_tracking *tracking, struct ais_stopped *stopped, uint64_t last);

#endif
