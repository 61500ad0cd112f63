/* Helpers for the *_errors.c programs, which provoke each documented error and print one line for it. */
#ifndef AIS_ERRORS_H
#define AIS_ERRORS_H

#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <saAis.h>

#define RETRY_MS 10
#define TRIES_MAX 2000

/* Set to 1 while no daemon is reachable, because TRY_AGAIN is then the expected result. */
static int tries_max = TRIES_MAX;

/* A value that the library never returns as a handle. */
#define FOREIGN_HANDLE 0x123456789abcdefULL

static inline const char *ais_error_name(SaAisErrorT error)
{
	static const char *const names[] = {
		"?", "OK", "ERR_LIBRARY", "ERR_VERSION", "ERR_INIT", "ERR_TIMEOUT", "ERR_TRY_AGAIN",
		"ERR_INVALID_PARAM", "ERR_NO_MEMORY", "ERR_BAD_HANDLE", "ERR_BUSY", "ERR_ACCESS",
		"ERR_NOT_EXIST", "ERR_NAME_TOO_LONG", "ERR_EXIST", "ERR_NO_SPACE", "ERR_INTERRUPT",
		"ERR_NAME_NOT_FOUND", "ERR_NO_RESOURCES", "ERR_NOT_SUPPORTED", "ERR_BAD_OPERATION",
		"ERR_FAILED_OPERATION", "ERR_MESSAGE_ERROR", "ERR_QUEUE_FULL", "ERR_QUEUE_NOT_AVAILABLE",
		"ERR_BAD_FLAGS", "ERR_TOO_BIG", "ERR_NO_SECTIONS", "ERR_CONTEXT_NOT_FOUND", "?",
		"ERR_TOO_MANY_GROUPS",
	};

	return (size_t)error < sizeof names / sizeof *names ? names[error] : "?";
}

/* The prefix of the printed error names. */
#ifndef RESULT_PREFIX
#define RESULT_PREFIX "SA_AIS_"
#endif

/* Call the function and print "function | condition | result". Retry while the daemon returns TRY_AGAIN. */
#define CONDITION(function, condition, ...)                                                  \
	do {                                                                                 \
		SaAisErrorT answer_;                                                         \
		for (int tries_ = 0; tries_ < tries_max; tries_++) {                         \
			answer_ = (SaAisErrorT)function(__VA_ARGS__);                        \
			if (answer_ != SA_AIS_ERR_TRY_AGAIN)                                 \
				break;                                                       \
			poll(NULL, 0, RETRY_MS);                                             \
		}                                                                            \
		printf("%s | %s | " RESULT_PREFIX "%s\n", #function, condition,              \
		       ais_error_name(answer_));                                             \
		fflush(stdout);                                                              \
	} while (0)

/* Make a set-up call, and exit if it fails. */
#define NEED(call)                                                                   \
	do {                                                                         \
		SaAisErrorT answer_ = SA_AIS_ERR_LIBRARY;                            \
		for (int tries_ = 0; tries_ < tries_max; tries_++) {                 \
			answer_ = (SaAisErrorT)(call);                               \
			if (answer_ != SA_AIS_ERR_TRY_AGAIN)                         \
				break;                                               \
			poll(NULL, 0, RETRY_MS);                                     \
		}                                                                    \
		if (answer_ != SA_AIS_OK) {                                          \
			printf("FAILED: %s: %s\n", #call, ais_error_name(answer_));  \
			exit(1);                                                     \
		}                                                                    \
	} while (0)

/* The daemon's process id. If it is 0, pausing and resuming do nothing. */
static pid_t executive;

static inline void pause_executive(void)
{
	if (executive != 0 && kill(executive, SIGSTOP) != 0)
		exit(1);
}

static inline void resume_executive(void)
{
	if (executive != 0 && kill(executive, SIGCONT) != 0)
		exit(1);
}

/* Move this thread to an empty network namespace, which has no daemon, and return the old one. Needs root. */
static inline int enter_empty_namespace(void)
{
	int own = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);

	if (own < 0 || unshare(CLONE_NEWNET) != 0) {
		printf("FAILED: no network namespace\n");
		exit(1);
	}
	tries_max = 1;
	return own;
}

static inline void leave_empty_namespace(int own)
{
	if (setns(own, CLONE_NEWNET) != 0)
		exit(1);
	tries_max = TRIES_MAX;
	close(own);
}

#endif
