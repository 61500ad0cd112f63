/* Helpers shared by the *_conformance.c programs. */
#ifndef CONFORMANCE_H
#define CONFORMANCE_H

#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <corosync/corotypes.h>

#define TIMEOUT_MS 20000
#define RETRY_MS 10

static inline const char *error_name(cs_error_t error)
{
	static char other[16];

	switch (error) {
	case CS_OK: return "OK";
	case CS_ERR_LIBRARY: return "LIBRARY";
	case CS_ERR_TIMEOUT: return "TIMEOUT";
	case CS_ERR_TRY_AGAIN: return "TRY_AGAIN";
	case CS_ERR_INVALID_PARAM: return "INVALID_PARAM";
	case CS_ERR_BAD_HANDLE: return "BAD_HANDLE";
	case CS_ERR_BUSY: return "BUSY";
	case CS_ERR_ACCESS: return "ACCESS";
	case CS_ERR_NOT_EXIST: return "NOT_EXIST";
	case CS_ERR_NAME_TOO_LONG: return "NAME_TOO_LONG";
	case CS_ERR_EXIST: return "EXIST";
	case CS_ERR_INTERRUPT: return "INTERRUPT";
	case CS_ERR_NOT_SUPPORTED: return "NOT_SUPPORTED";
	case CS_ERR_TOO_BIG: return "TOO_BIG";
	case CS_ERR_NO_SECTIONS: return "NO_SECTIONS";
	default:
		snprintf(other, sizeof other, "%d", error);
		return other;
	}
}

/* Print the call's source text and its result on one line. */
#define CHECK(call) printf("%s: %s\n", #call, error_name(call))

static inline void fail(const char *text)
{
	printf("FAILED: %s\n", text);
	fflush(stdout);
	exit(1);
}

static inline void pause_ms(int ms)
{
	poll(NULL, 0, ms);
}

/* Retry a call while the daemon returns TRY_AGAIN, as it does when starting or when its queue is full. */
#define RETRY(call)                                                        \
	({                                                                     \
		cs_error_t answer_;                                            \
		int tries_ = TIMEOUT_MS / RETRY_MS;                           \
		while ((answer_ = (call)) == CS_ERR_TRY_AGAIN && tries_-- > 0) \
			pause_ms(RETRY_MS);                                    \
		answer_;                                                       \
	})

/* Return whether an event arrives for the handle within the timeout. Works for every library's handles. */
static inline int has_event(cs_error_t (*fd_get)(uint64_t, int *), uint64_t handle, int timeout)
{
	struct pollfd watched = { .events = POLLIN };

	if (fd_get(handle, &watched.fd) != CS_OK)
		fail("no descriptor to wait for");
	return poll(&watched, 1, timeout) == 1;
}

#endif
