/*
 * A group member that sends predictable messages, verifies every message it receives, and logs all events in
 * order:
 *
 *     cpg_history GROUP FILE
 *
 * FILE gets one line per event, after a timestamp (CLOCK_MONOTONIC, seconds):
 *     D node pid number size hash        a message; number is - if the message is too short for one
 *     C members left joined              node:pid lists, with reasons in left and joined; - if empty
 *     T ring members                     a Totem configuration; ring as in the daemon's log
 *     E text                             a violated guarantee
 *
 * Commands on standard input, one per line:
 *     send COUNT MIN MAX SEED [PAUSE [TOGETHER]]
 *                                        sizes are log-uniform between MIN and MAX; sends bursts of
 *                                        TOGETHER (default 1) without dispatching, then waits PAUSE
 *                                        microseconds; COUNT 0 sends until stop
 *     stop                               stop sending
 *     quit                               leave the group and exit
 * Standard output: `ready NODE PID`; `sent TOTAL` after each send command; at the end `hash HASH EVENTS`,
 * over all events without timestamps; `lost ERROR` if the daemon exits (exit status 3).
 * Exit status 1: invalid group or arguments. Exit status 4: an E line was written.
 */
#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <poll.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include <corosync/cpg.h>

#define MESSAGE_MAX 1047552
#define SENDERS_MAX 1024
#define CONNECT_TRIES 1000
#define CONNECT_PAUSE_MS 20
#define RETRY_MS 2

static const uint32_t magic = 0x41495348;

/* The header of every message that is long enough to hold one. */
struct head {
	uint32_t magic, nodeid, pid, number, size;
};

struct sender {
	uint32_t nodeid, pid, next;
};

struct job {
	uint64_t left;
	int endless, active;
	uint32_t min, max, pause_us, together, rest;
	uint64_t random;
	double next_at;
};

static FILE *history;
static uint64_t history_hash = 0xcbf29ce484222325u;
static unsigned long events, errors;
static struct sender senders[SENDERS_MAX];
static size_t sender_count;
static unsigned char expected[MESSAGE_MAX], outgoing[MESSAGE_MAX];
static uint32_t own_nodeid, own_pid, own_number;

static double now(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec + t.tv_nsec / 1e9;
}

/* 64-bit FNV-1a over 8-byte words where possible, to hash a megabyte in under a millisecond. */
static uint64_t hash_bytes(uint64_t hash, const unsigned char *bytes, size_t count)
{
	uint64_t word;

	for (; count >= sizeof word; count -= sizeof word, bytes += sizeof word) {
		memcpy(&word, bytes, sizeof word);
		hash = (hash ^ word) * 0x100000001b3u;
		hash ^= hash >> 29;
	}
	for (; count > 0; count--)
		hash = (hash ^ *bytes++) * 0x100000001b3u;
	return hash;
}

static uint64_t next_random(uint64_t *state)
{
	uint64_t x = *state;

	x ^= x << 13;
	x ^= x >> 7;
	x ^= x << 17;
	return *state = x;
}

/* Generate the content of a sender's message `number`. */
static void fill(unsigned char *to, uint32_t nodeid, uint32_t pid, uint32_t number, uint32_t size)
{
	struct head head = { magic, nodeid, pid, number, size };
	uint64_t state = ((uint64_t)nodeid << 40 ^ (uint64_t)pid << 20 ^ number) * 0x9e3779b97f4a7c15u + 1;
	size_t at = 0;

	if (size >= sizeof head) {
		memcpy(to, &head, sizeof head);
		at = sizeof head;
	}
	while (at < size) {
		uint64_t word = next_random(&state);
		size_t some = size - at < sizeof word ? size - at : sizeof word;

		memcpy(to + at, &word, some);
		at += some;
	}
}

static void record(const char *format, ...) __attribute__((format(printf, 1, 2)));

static void record(const char *format, ...)
{
	char line[65536];
	va_list arguments;

	va_start(arguments, format);
	vsnprintf(line, sizeof line, format, arguments);
	va_end(arguments);
	fprintf(history, "%.6f %s\n", now(), line);
	history_hash = hash_bytes(history_hash, (const unsigned char *)line, strlen(line));
	events++;
	if (line[0] == 'E')
		errors++;
}

static struct sender *find_sender(uint32_t nodeid, uint32_t pid)
{
	for (size_t i = 0; i < sender_count; i++)
		if (senders[i].nodeid == nodeid && senders[i].pid == pid)
			return &senders[i];
	return NULL;
}

/* Check that a sender's numbers have no gaps, starting from its join or its first numbered message. */
static void check_message(uint32_t nodeid, uint32_t pid, const unsigned char *message, uint32_t size)
{
	struct sender *sender = find_sender(nodeid, pid);
	struct head head;
	uint32_t number;

	if (size >= sizeof head) {
		memcpy(&head, message, sizeof head);
		number = head.number;
		if (head.magic != magic || head.nodeid != nodeid || head.pid != pid || head.size != size) {
			record("E head of a message of %u:%u is wrong", nodeid, pid);
			return;
		}
		if (sender == NULL) {
			if (sender_count == SENDERS_MAX) {
				record("E too many senders");
				return;
			}
			sender = &senders[sender_count++];
			*sender = (struct sender){ nodeid, pid, number };
		}
		if (number != sender->next)
			record("E message %u of %u:%u where %u was expected", number, nodeid, pid, sender->next);
		sender->next = number;
	} else if (sender == NULL) {
		return;
	}
	fill(expected, nodeid, pid, sender->next, size);
	if (memcmp(expected, message, size) != 0)
		record("E content of message %u of %u:%u is wrong", sender->next, nodeid, pid);
	sender->next++;
}

static void deliver(cpg_handle_t handle, const struct cpg_name *group, uint32_t nodeid, uint32_t pid,
		    void *message, size_t size)
{
	struct head head;
	uint64_t hash = hash_bytes(0xcbf29ce484222325u, message, size);

	(void)handle;
	(void)group;
	if (size >= sizeof head) {
		memcpy(&head, message, sizeof head);
		record("D %u %u %u %zu %016" PRIx64, nodeid, pid, head.number, size, hash);
	} else {
		record("D %u %u - %zu %016" PRIx64, nodeid, pid, size, hash);
	}
	if (size > MESSAGE_MAX)
		record("E message of %zu bytes", size);
	else
		check_message(nodeid, pid, message, size);
}

static void list(char *to, size_t room, const struct cpg_address *addresses, size_t count, int reasons)
{
	size_t used = 0;

	snprintf(to, room, "-");
	for (size_t i = 0; i < count && used < room; i++) {
		const char *comma = i ? "," : "";

		if (reasons)
			used += snprintf(to + used, room - used, "%s%u:%u:%u", comma, addresses[i].nodeid,
					 addresses[i].pid, addresses[i].reason);
		else
			used += snprintf(to + used, room - used, "%s%u:%u", comma, addresses[i].nodeid,
					 addresses[i].pid);
	}
}

static void confchg(cpg_handle_t handle, const struct cpg_name *group,
		    const struct cpg_address *members, size_t member_count,
		    const struct cpg_address *left, size_t left_count,
		    const struct cpg_address *joined, size_t joined_count)
{
	char text[3][8192];

	(void)handle;
	(void)group;
	list(text[0], sizeof text[0], members, member_count, 0);
	list(text[1], sizeof text[1], left, left_count, 1);
	list(text[2], sizeof text[2], joined, joined_count, 1);
	record("C %s %s %s", text[0], text[1], text[2]);
	/* A member that rejoins may have sent messages that this process did not receive. */
	for (size_t i = 0; i < left_count; i++) {
		struct sender *sender = find_sender(left[i].nodeid, left[i].pid);

		if (sender != NULL)
			*sender = senders[--sender_count];
	}
}

static void totem_confchg(cpg_handle_t handle, struct cpg_ring_id ring, uint32_t count, const uint32_t *members)
{
	char text[4096] = "-";
	size_t used = 0;

	(void)handle;
	for (uint32_t i = 0; i < count && used < sizeof text; i++)
		used += snprintf(text + used, sizeof text - used, "%s%u", i ? "," : "", members[i]);
	record("T %u.%" PRIx64 " %s", ring.nodeid, ring.seq, text);
}

static int finish(int status)
{
	fflush(history);
	printf("hash %016" PRIx64 " %lu\n", history_hash, events);
	return errors ? 4 : status;
}

static int lost(cs_error_t error)
{
	printf("lost %d\n", error);
	return finish(3);
}

/* Retry a call that the daemon refuses while it starts or during a membership change. */
#define RETRY(result, call)                                                     \
	for (int tries = 0; tries < CONNECT_TRIES; tries++) {                       \
		result = (call);                                                    \
		if (result != CS_ERR_TRY_AGAIN && result != CS_ERR_LIBRARY)         \
			break;                                                      \
		poll(NULL, 0, CONNECT_PAUSE_MS);                                    \
	}

static void choose_job(struct job *job, const char *line)
{
	unsigned count, min, max, seed, pause_us = 0, together = 1;

	if (strncmp(line, "stop", 4) == 0) {
		if (job->active)
			printf("sent %u\n", own_number);
		job->active = 0;
	} else if (sscanf(line, "send %u %u %u %u %u %u", &count, &min, &max, &seed, &pause_us, &together) >= 4 &&
		   min >= 1 && min <= max && max <= MESSAGE_MAX && together >= 1) {
		job->left = count;
		job->endless = count == 0;
		job->active = 1;
		job->min = min;
		job->max = max;
		job->pause_us = pause_us;
		job->together = together;
		job->rest = 0;
		job->random = seed * 0x9e3779b97f4a7c15u + 88172645463325252u;
		job->next_at = 0;
	} else {
		printf("error cannot be understood: %s", line);
	}
}

static uint32_t choose_size(struct job *job)
{
	double part = (next_random(&job->random) >> 11) / 9007199254740992.0;
	double size = exp(log(job->min) + part * (log(job->max + 1.0) - log(job->min)));

	return size > job->max ? job->max : size < job->min ? job->min : (uint32_t)size;
}

/* Send the messages that are due. Return the milliseconds until the next call, or -1 for never. */
static int work(struct job *job, cpg_handle_t handle, cs_error_t *error)
{
	static uint32_t size; /* of the next message; 0 if not yet chosen */

	*error = CS_OK;
	if (!job->active)
		return -1;
	if (job->rest == 0) {
		if (job->pause_us && now() < job->next_at)
			return (int)((job->next_at - now()) * 1000) + 1;
		job->rest = job->together;
	}
	if (size == 0) {
		/* The first message always has a header, so that receivers can number those that follow. */
		size = own_number == 0 ? sizeof(struct head) : choose_size(job);
		fill(outgoing, own_nodeid, own_pid, own_number, size);
	}
	struct iovec part = { outgoing, size };
	*error = cpg_mcast_joined(handle, CPG_TYPE_AGREED, &part, 1);
	if (*error == CS_ERR_TRY_AGAIN) {
		*error = CS_OK;
		return RETRY_MS;
	}
	if (*error != CS_OK)
		return -1;
	size = 0;
	own_number++;
	if (--job->rest == 0)
		job->next_at = now() + job->pause_us / 1e6;
	if (!job->endless && --job->left == 0) {
		job->active = 0;
		printf("sent %u\n", own_number);
		return -1;
	}
	return 0;
}

static int serve(cpg_handle_t handle, const struct cpg_name *group)
{
	struct pollfd watched[2] = { { .fd = 0, .events = POLLIN }, { .events = POLLIN } };
	struct job job = { 0 };
	char input[4096];
	size_t filled = 0;
	cs_error_t error;

	if (cpg_fd_get(handle, &watched[1].fd) != CS_OK)
		return lost(CS_ERR_BAD_HANDLE);
	for (;;) {
		int wait;

		do
			wait = work(&job, handle, &error);
		while (wait == 0 && error == CS_OK && job.rest);
		if (error != CS_OK)
			return lost(error);
		if (wait != 0)
			fflush(history);
		if (poll(watched, 2, wait) < 0 && errno != EINTR)
			return 1;
		if (watched[1].revents) {
			error = cpg_dispatch(handle, CS_DISPATCH_ALL);
			if (error != CS_OK && error != CS_ERR_TRY_AGAIN)
				return lost(error);
		}
		if (!watched[0].revents)
			continue;
		ssize_t got = read(0, input + filled, sizeof input - 1 - filled);
		if (got <= 0)
			return finish(0);
		input[filled += got] = '\0';
		char *line = input;
		for (char *end; (end = strchr(line, '\n')) != NULL; line = end + 1) {
			if (strncmp(line, "quit", 4) == 0) {
				cpg_leave(handle, group);
				cpg_finalize(handle);
				return finish(0);
			}
			*end = '\0';
			choose_job(&job, line);
		}
		filled = strlen(line);
		memmove(input, line, filled + 1);
	}
}

int main(int count, char **arguments)
{
	cpg_model_v1_data_t model = { CPG_MODEL_V1, deliver, confchg, totem_confchg,
				      CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF };
	struct cpg_name group;
	cpg_handle_t handle;
	cs_error_t error = CS_OK;
	unsigned nodeid = 0;

	if (count != 3 || strlen(arguments[1]) > CPG_MAX_NAME_LENGTH ||
	    (history = fopen(arguments[2], "w")) == NULL) {
		fprintf(stderr, "usage: cpg_history GROUP FILE\n");
		return 1;
	}
	setvbuf(stdout, NULL, _IOLBF, 0);
	group.length = strlen(arguments[1]);
	memcpy(group.value, arguments[1], group.length);
	RETRY(error, cpg_model_initialize(&handle, CPG_MODEL_V1, (cpg_model_data_t *)&model, NULL));
	if (error == CS_OK)
		RETRY(error, cpg_local_get(handle, &nodeid));
	own_nodeid = nodeid;
	own_pid = getpid();
	if (error == CS_OK)
		RETRY(error, cpg_join(handle, &group));
	if (error != CS_OK) {
		fprintf(stderr, "cpg_history: cannot join: error %d\n", error);
		return 1;
	}
	printf("ready %u %u\n", own_nodeid, own_pid);
	return serve(handle, &group);
}
