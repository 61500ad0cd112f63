/*
 * Tests the client core (libais/src/client.h) with many threads, against the mock service in
 * tests/unit/libais/test_client_core.py. The argument is the service's name. Prints one line per check, or
 * FAILED and the reason.
 */
#define _GNU_SOURCE
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client.h"
#include "ipc_protocol.h"

/* The mock service's requests. Each has a header, a number and optional data. */
enum { ECHO = 1, LATER, NEVER, EVENTS };

#define CALLERS 4
#define DISPATCHERS 3
#define ROUNDS 300
#define PAYLOAD_MAX 20000
#define EVENTS_PER_ROUND 50
#define TIMEOUT_MS 20000
#define MS ((SaTimeT)SA_TIME_ONE_MILLISECOND)

struct message {
	struct response_header head; /* a request header is shorter; the rest is unused */
	uint32_t number;
	uint32_t size;
	unsigned char payload[PAYLOAD_MAX];
};

static const char *service;
static struct ais_connection *connection;
static unsigned char event_seen[ROUNDS * EVENTS_PER_ROUND];
static unsigned events_seen;
static int never_arrived;

#define EXPECT(condition)                                                    \
	do {                                                                 \
		if (!(condition)) {                                          \
			printf("FAILED line %d: %s\n", __LINE__, #condition); \
			exit(1);                                             \
		}                                                            \
	} while (0)

static struct ais_connection *connected(void)
{
	struct ais_connection *c;

	EXPECT(ais_connect(&c, service, SA_AIS_ERR_TRY_AGAIN) == SA_AIS_OK);
	return c;
}

static SaAisErrorT call(int id, uint32_t number, uint32_t size, SaTimeT timeout, struct message *answer)
{
	struct message request = { .head.id = id, .number = number, .size = size };
	struct iovec part = { &request, offsetof(struct message, payload) + size };

	memset(request.payload, (int)number, size);
	return ais_call(connection, &part, 1, timeout, answer, offsetof(struct message, payload) + size);
}

static void echo(uint32_t number, uint32_t size)
{
	struct message answer;

	EXPECT(call(ECHO, number, size, SA_TIME_MAX, &answer) == SA_AIS_OK);
	EXPECT(answer.number == number && answer.size == size);
	for (uint32_t i = 0; i < size; i++)
		EXPECT(answer.payload[i] == (unsigned char)number);
}

static int on_event(void *context, const void *event, size_t size)
{
	const struct message *m = event;

	(void)context;
	EXPECT(size >= offsetof(struct message, payload) && ((uintptr_t)event & 7) == 0);
	if (m->head.id == NEVER) {
		__atomic_store_n(&never_arrived, 1, __ATOMIC_RELEASE);
		return 1;
	}
	EXPECT(m->number < sizeof event_seen && size == offsetof(struct message, payload) + m->size);
	EXPECT(__atomic_fetch_add(&event_seen[m->number], 1, __ATOMIC_RELAXED) == 0);
	__atomic_add_fetch(&events_seen, 1, __ATOMIC_RELEASE);
	return 1;
}

static void *dispatcher(void *unused)
{
	(void)unused;
	return (void *)(uintptr_t)ais_dispatch(connection, SA_DISPATCH_BLOCKING, on_event, NULL);
}

static void *caller(void *number)
{
	uint32_t self = (uint32_t)(uintptr_t)number;

	for (uint32_t i = 0; i < ROUNDS; i++)
		echo(self + CALLERS * i, (i * 7919 + self * 31) % PAYLOAD_MAX);
	return NULL;
}

static void *blocked_caller(void *unused)
{
	struct message answer;

	(void)unused;
	return (void *)(uintptr_t)call(NEVER, 0, 0, SA_TIME_MAX, &answer);
}

static void start(pthread_t *threads, int count, void *(*run)(void *))
{
	for (int i = 0; i < count; i++)
		EXPECT(pthread_create(&threads[i], NULL, run, (void *)(uintptr_t)i) == 0);
}

static void join(pthread_t *threads, int count, SaAisErrorT expected)
{
	for (int i = 0; i < count; i++) {
		void *result;

		EXPECT(pthread_join(threads[i], &result) == 0);
		EXPECT((SaAisErrorT)(uintptr_t)result == expected);
	}
}

static void interrupted(int signal)
{
	(void)signal;
}

/* Run calls and dispatches in parallel while signals interrupt them. */
static void use_together(void)
{
	const struct itimerval often = { { 0, 1000 }, { 0, 1000 } }, never = { { 0, 0 }, { 0, 0 } };
	struct sigaction action = { .sa_handler = interrupted };
	pthread_t callers[CALLERS], dispatchers[DISPATCHERS];
	struct message answer;

	connection = connected();
	sigaction(SIGALRM, &action, NULL);
	setitimer(ITIMER_REAL, &often, NULL);
	start(dispatchers, DISPATCHERS, dispatcher);
	start(callers, CALLERS, caller);
	for (uint32_t i = 0; i < ROUNDS; i++)
		EXPECT(call(EVENTS, i * EVENTS_PER_ROUND, EVENTS_PER_ROUND, SA_TIME_MAX, &answer) == SA_AIS_OK);
	join(callers, CALLERS, 0);
	while (__atomic_load_n(&events_seen, __ATOMIC_ACQUIRE) < sizeof event_seen)
		usleep(1000);
	setitimer(ITIMER_REAL, &never, NULL);
	ais_shut(connection);
	join(dispatchers, DISPATCHERS, SA_AIS_OK);
	EXPECT(call(ECHO, 0, 0, SA_TIME_MAX, &answer) == SA_AIS_ERR_BAD_HANDLE);
	EXPECT(ais_dispatch(connection, SA_DISPATCH_ALL, on_event, NULL) == SA_AIS_ERR_BAD_HANDLE);
	ais_disconnect(connection);
	printf("used together: %u events\n", events_seen);
}

static int readable(int timeout)
{
	struct pollfd look = { .fd = ais_fd(connection), .events = POLLIN };

	return poll(&look, 1, timeout);
}

/* The descriptor must be readable exactly while events are pending. */
static void watch_the_descriptor(void)
{
	struct message answer;

	connection = connected();
	EXPECT(readable(0) == 0);
	EXPECT(ais_dispatch(connection, SA_DISPATCH_ONE, on_event, NULL) == SA_AIS_OK);
	EXPECT(ais_dispatch_cs(connection, 4, on_event, NULL) == SA_AIS_ERR_TRY_AGAIN);
	EXPECT(call(EVENTS, 0, 3, SA_TIME_MAX, &answer) == SA_AIS_OK);
	for (unsigned i = 1; i <= 3; i++) {
		EXPECT(readable(TIMEOUT_MS) == 1);
		EXPECT(ais_dispatch(connection, SA_DISPATCH_ONE, on_event, NULL) == SA_AIS_OK);
		EXPECT(events_seen == i);
	}
	EXPECT(readable(0) == 0);
	ais_disconnect(connection);
	memset(event_seen, 0, sizeof event_seen);
	events_seen = 0;
	printf("watched\n");
}

/* A late response must not be taken for the response to the next call. */
static void time_out(void)
{
	struct message answer;

	connection = connected();
	for (uint32_t i = 0; i < 5; i++) {
		EXPECT(call(LATER, 50, 0, 5 * MS, &answer) == SA_AIS_ERR_TIMEOUT);
		EXPECT(call(LATER, 50, 0, 5 * MS, &answer) == SA_AIS_ERR_TIMEOUT);
		echo(1000 + i, 10);
	}
	ais_disconnect(connection);
	printf("timed out\n");
}

/* All waiting threads must return promptly when the connection is shut or the daemon exits. */
static void end_under_callers(int by_executive)
{
	pthread_t callers[CALLERS], dispatchers[DISPATCHERS];

	connection = connected();
	__atomic_store_n(&never_arrived, 0, __ATOMIC_RELEASE);
	start(dispatchers, DISPATCHERS, dispatcher);
	start(callers, CALLERS, blocked_caller);
	while (!__atomic_load_n(&never_arrived, __ATOMIC_ACQUIRE))
		usleep(1000);
	if (by_executive) {
		printf("waiting\n");
	} else {
		ais_shut(connection);
	}
	join(callers, CALLERS, by_executive ? SA_AIS_ERR_LIBRARY : SA_AIS_ERR_BAD_HANDLE);
	join(dispatchers, DISPATCHERS, by_executive ? SA_AIS_ERR_LIBRARY : SA_AIS_OK);
	ais_disconnect(connection);
	printf(by_executive ? "executive gone\n" : "shut\n");
}

static void child(void)
{
	struct message answer;

	EXPECT(call(ECHO, 1, 1, SA_TIME_MAX, &answer) == SA_AIS_ERR_BAD_HANDLE);
	EXPECT(ais_dispatch(connection, SA_DISPATCH_BLOCKING, on_event, NULL) == SA_AIS_OK);
	ais_disconnect(connection);
	connection = connected();
	echo(7, 100);
	ais_disconnect(connection);
	fflush(stdout);
	_exit(0);
}

static void fork_a_child(void)
{
	int status;
	pid_t pid;

	connection = connected();
	echo(1, 10);
	fflush(stdout);
	pid = fork();
	if (pid == 0)
		child();
	EXPECT(waitpid(pid, &status, 0) == pid && status == 0);
	echo(2, 10);
	ais_disconnect(connection);
	printf("forked\n");
}

static unsigned destroyed;

static void destroy(struct ais_object *object)
{
	destroyed++;
	free(object);
}

static void use_handles(void)
{
	enum { COUNT = 1000 };
	static uint64_t handles[COUNT];

	for (int i = 0; i < COUNT; i++) {
		struct ais_object *object = calloc(1, sizeof *object);

		EXPECT(ais_handle_add(object, i % 2 ? AIS_KIND_EVT : AIS_KIND_CLM, destroy) == SA_AIS_OK);
		handles[i] = object->handle;
	}
	for (int i = 0; i < COUNT; i += 3) {
		void *object = ais_handle_get(handles[i], i % 2 ? AIS_KIND_EVT : AIS_KIND_CLM);

		EXPECT(object != NULL && ais_handle_get(handles[i], AIS_KIND_CKPT) == NULL);
		EXPECT(ais_handle_remove(object) == 1 && ais_handle_remove(object) == 0);
		EXPECT(destroyed == (unsigned)i / 3);
		ais_handle_put(object);
		EXPECT(destroyed == (unsigned)i / 3 + 1);
		EXPECT(ais_handle_get(handles[i], i % 2 ? AIS_KIND_EVT : AIS_KIND_CLM) == NULL);
	}
	EXPECT(ais_handle_get(0, AIS_KIND_CLM) == NULL && ais_handle_get(UINT64_MAX, AIS_KIND_CLM) == NULL);
	printf("handles\n");
}

int main(int count, char **arguments)
{
	if (count != 2)
		return 2;
	service = arguments[1];
	setvbuf(stdout, NULL, _IOLBF, 0);
	use_handles();
	watch_the_descriptor();
	use_together();
	time_out();
	end_under_callers(0);
	fork_a_child();
	end_under_callers(1);
	return 0;
}
