/*
 * The messages that members of the benchmark's group exchange. Numbers are in host byte order, and times are
 * nanoseconds of CLOCK_MONOTONIC.
 */
#ifndef BENCH_WIRE_H
#define BENCH_WIRE_H

#include <stdint.h>

#define BENCH_MAGIC 0x48434e42u
#define BENCH_SIZE_MAX 1000000u
#define BENCH_MEMBERS_MAX 128

enum kind {
	KIND_RUN = 1, /* followed by struct plan; starts a run on all members */
	KIND_DATA = 2, /* followed by pattern bytes, up to the size */
	KIND_END = 3, /* `number` is the count of DATA that the sender has sent */
	KIND_REPORT = 4, /* followed by struct report with the sender's results */
};

/* The header of every message. */
struct head {
	uint32_t magic;
	uint16_t kind;
	uint16_t check; /* head_check() of the other fields */
	uint32_t run;
	uint32_t size; /* of the whole message */
	uint64_t number; /* DATA: from 0, per sender and run */
	uint64_t time; /* the actual send time, or the scheduled one in MODE_RATE */
};

enum mode {
	MODE_FLOOD = 0, /* as fast as flow control allows */
	MODE_PING = 1, /* each message `interval` after the previous one is delivered */
	MODE_RATE = 2, /* one message every `interval` */
};

enum senders {
	SENDERS_ONE = 0, /* the member that sent the RUN */
	SENDERS_ALL = 1,
};

struct plan {
	uint32_t mode;
	uint32_t senders;
	uint32_t size;
	uint32_t unused;
	uint64_t warmup; /* not measured */
	uint64_t duration; /* sending time after the warm-up */
	uint64_t interval;
};

/*
 * messages: DATA delivered in the whole run.
 * window_*: the count after the warm-up, excluding the first, and the time from the first to the last.
 * lost, duplicated: message numbers skipped and repeated. corrupt: altered payloads or headers.
 * digest: a hash of senders and numbers in delivery order. cpu: this process's CPU time.
 * try_again: refused sends. behind: messages due but not sent in MODE_RATE.
 * boot: equal on members that share a clock.
 * samples and the rest: latency of DATA after the warm-up, except in a flood.
 */
#define REPORT_FIELDS(FIELD)                                                                        \
	FIELD(messages) FIELD(window_messages) FIELD(window_time) FIELD(elapsed) FIELD(lost)        \
	FIELD(duplicated) FIELD(corrupt) FIELD(digest) FIELD(cpu) FIELD(try_again) FIELD(behind)    \
	FIELD(boot) FIELD(samples) FIELD(p50) FIELD(p90) FIELD(p99) FIELD(p999) FIELD(longest)

struct report {
#define FIELD(name) uint64_t name;
	REPORT_FIELDS(FIELD)
#undef FIELD
};

#define BENCH_MULTIPLIER 0x9e3779b97f4a7c15u

static inline uint16_t head_check(const struct head *head)
{
	uint64_t hash = head->number * BENCH_MULTIPLIER ^ head->time;

	hash = hash * BENCH_MULTIPLIER ^ ((uint64_t)head->run << 32 | head->size);
	hash = hash * BENCH_MULTIPLIER ^ head->kind;
	return hash * BENCH_MULTIPLIER >> 48;
}

#endif
