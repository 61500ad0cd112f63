/* The interface of a service benchmark: a list of calls, each repeated as fast as possible. */
#ifndef BENCH_CALLS_H
#define BENCH_CALLS_H

#include <stddef.h>

#define AHEAD_MAX 256

struct call {
	const char *name; /* NULL terminates an array of calls */
	unsigned ahead; /* maximum number in flight, up to AHEAD_MAX */
	/* Starts one call with `size` bytes. Returns 0 if it must be retried later. */
	int (*begin)(size_t size);
	/* Waits for the oldest call to complete. NULL if begin() is synchronous. */
	void (*await)(void);
};

struct service {
	const char *name;
	void (*open)(size_t largest);
	const struct call *calls; /* valid after open() */
	void (*listen)(void); /* acts as the peer of another node's benchmark; may be NULL */
};

extern const struct service ckpt_service, evt_service, evs_service, lck_service, msg_service;

/* Prints a JSON error and exits unless the result is SA_AIS_OK. */
void need(const char *what, int result);

/* The payload of all messages. */
extern char bench_data[];
#define BENCH_DATA_MAX (8 * 1024 * 1024)

#endif
