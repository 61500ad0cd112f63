/* Schedules the messages that this member sends during a run. */
#ifndef BENCH_OUTBOX_H
#define BENCH_OUTBOX_H

#include "wire.h"

#define OUTBOX_WAIT_FOREVER UINT64_MAX

void outbox_begin(uint32_t nodeid, uint32_t run, const struct plan *plan, uint64_t now);
/* Records that one of our own DATA messages was delivered. */
void outbox_delivered(uint64_t now);
/* Queues a RUN, END or REPORT message, to be sent as soon as possible. */
void outbox_control(const struct head *head, const void *body);
/*
 * Sends at most one burst of due messages. Returns the nanoseconds until the next one is due, or 0 if more
 * can be sent now.
 */
uint64_t outbox_pump(void);
/* Stops sending DATA, without sending END. */
void outbox_stop(void);
uint64_t outbox_try_again(void);
uint64_t outbox_behind(void);
uint64_t monotonic(void);

#endif
