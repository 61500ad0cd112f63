/*
 * Sends the CPG traffic of one node's pmxcfs, the cluster file system of Proxmox VE (pve-cluster 9.1.6).
 *
 * pmxcfs is in two groups. After each change of a group, the member with the lowest node id multicasts a
 * request, every member multicasts its state, and writes wait until all states have arrived. Groups, message
 * sizes and the retry interval are those of pmxcfs. The contents are not.
 *
 * Usage: client FILES GUESTS. The byte '1' on standard input enables the exchange of states, and '0' disables
 * it, so that setting up a cluster does not cost one exchange for each node. Each output line is
 * "EVENT SECONDS MEMBERS", with the time of CLOCK_MONOTONIC:
 *
 *   members   the membership of the groups has changed
 *   message   the first message has arrived since then
 *   synced    both groups have all states
 */

#include <corosync/cpg.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define RETRY 0.1      /* seconds after CS_ERR_TRY_AGAIN */
#define PERIOD 10.0    /* seconds between the updates of pvestatd, and between those of the HA manager */
#define OUTBOX_MAX 256 /* further periodic messages are dropped, as pmxcfs gives them up after 10 s */

enum { NORMAL_HEADER = 24, STATE_HEADER = 32, INDEX_HEADER = 32, INDEX_ENTRY = 40, LOG_SIZE = 128 * 1024 };
enum { STATUS_SIZE = 256 + 200, STATUS_OTHERS = 5, WRITE_SIZE = 300, WRITES = 4 };
enum kind { NORMAL, SYNC_START, STATE };
enum { FILES, STATUS, GROUPS };

struct head {
	uint32_t kind, epoch, leader, size;
};

struct group {
	const char *name;
	cpg_handle_t handle;
	uint32_t state_size, leader, epoch;
	size_t members, states;
	struct head outbox[OUTBOX_MAX];
	size_t waiting;
	double retry_at;
};

static struct group groups[GROUPS] = {{.name = "pve_dcdb_v1"}, {.name = "pve_kvstore_v1"}};
static unsigned int me;
static uint32_t epochs;
static bool exchanges, has_message;
static char *buffer;

static double now(void)
{
	struct timespec time;
	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec + time.tv_nsec / 1e9;
}

static void check(cs_error_t result, const char *call)
{
	if (result != CS_OK) {
		fprintf(stderr, "%s failed with error %d\n", call, result);
		exit(1);
	}
}

static void report(const char *event)
{
	size_t files = groups[FILES].members, status = groups[STATUS].members;
	printf("%s %.6f %zu\n", event, now(), files < status ? files : status);
	fflush(stdout);
}

static struct group *group_of(cpg_handle_t handle)
{
	return &groups[handle == groups[FILES].handle ? FILES : STATUS];
}

static void post(struct group *group, enum kind kind, uint32_t epoch, uint32_t size)
{
	if (group->waiting < (kind == NORMAL ? OUTBOX_MAX / 2 : OUTBOX_MAX))
		group->outbox[group->waiting++] = (struct head){kind, epoch, group->leader, size};
}

static void flush(struct group *group)
{
	while (group->waiting && now() >= group->retry_at) {
		struct iovec part = {buffer, group->outbox[0].size};
		memcpy(buffer, group->outbox, sizeof(struct head));
		cs_error_t result = cpg_mcast_joined(group->handle, CPG_TYPE_AGREED, &part, 1);
		if (result == CS_ERR_TRY_AGAIN) {
			group->retry_at = now() + RETRY;
			return;
		}
		check(result, "cpg_mcast_joined");
		memmove(group->outbox, group->outbox + 1, --group->waiting * sizeof(struct head));
	}
}

static void begin_exchange(struct group *group)
{
	if (exchanges && group->leader == me)
		post(group, SYNC_START, ++epochs, STATE_HEADER);
}

static void on_message(cpg_handle_t handle, const struct cpg_name *, uint32_t, uint32_t, void *data, size_t)
{
	struct group *group = group_of(handle);
	struct head head;
	memcpy(&head, data, sizeof(head));
	if (!has_message && groups[FILES].members == groups[STATUS].members) {
		has_message = true;
		report("message");
	}
	if (head.leader != group->leader)
		return;
	if (head.kind == SYNC_START) {
		group->epoch = head.epoch;
		group->states = 0;
		post(group, STATE, head.epoch, STATE_HEADER + group->state_size);
	} else if (head.kind == STATE && head.epoch == group->epoch) {
		group->states++;
		if (groups[FILES].states == groups[FILES].members && groups[STATUS].states == groups[STATUS].members)
			report("synced");
	}
}

static void on_change(cpg_handle_t handle, const struct cpg_name *, const struct cpg_address *members,
		      size_t count, const struct cpg_address *, size_t, const struct cpg_address *, size_t)
{
	struct group *group = group_of(handle);
	group->leader = UINT32_MAX;
	for (size_t place = 0; place < count; place++)
		if (members[place].nodeid < group->leader)
			group->leader = members[place].nodeid;
	group->members = count;
	group->states = group->epoch = 0;
	has_message = false;
	report("members");
	begin_exchange(group);
}

static void join(struct group *group)
{
	static cpg_callbacks_t callbacks = {on_message, on_change};
	struct cpg_name name = {.length = strlen(group->name) + 1};
	cs_error_t result;
	strcpy(name.value, group->name);
	while ((result = cpg_initialize(&group->handle, &callbacks)) == CS_ERR_TRY_AGAIN || result == CS_ERR_LIBRARY)
		usleep(RETRY * 1e6);
	check(result, "cpg_initialize");
	while ((result = cpg_join(group->handle, &name)) == CS_ERR_TRY_AGAIN)
		usleep(RETRY * 1e6);
	check(result, "cpg_join");
	while ((result = cpg_local_get(group->handle, &me)) == CS_ERR_TRY_AGAIN)
		usleep(RETRY * 1e6);
	check(result, "cpg_local_get");
}

/* Return the first time for a periodic task. The nodes' times are spread evenly over the period. */
static double first_time(unsigned int task)
{
	return now() + PERIOD * ((me * 618 + task * 309) % 1000) / 1000;
}

static void post_if_due(struct group *group, double *due, int count, uint32_t size)
{
	if (now() < *due)
		return;
	*due += PERIOD;
	while (count--)
		post(group, NORMAL, 0, NORMAL_HEADER + size);
}

int main(int count, char **arguments)
{
	if (count != 3) {
		fprintf(stderr, "usage: %s FILES GUESTS\n", arguments[0]);
		return 2;
	}
	groups[FILES].state_size = INDEX_HEADER + INDEX_ENTRY * atoi(arguments[1]);
	groups[STATUS].state_size = LOG_SIZE;
	buffer = calloc(1, STATE_HEADER + groups[FILES].state_size + LOG_SIZE);
	if (!buffer)
		return 1;
	struct pollfd inputs[GROUPS + 1] = {[GROUPS] = {STDIN_FILENO, POLLIN, 0}};
	for (int place = 0; place < GROUPS; place++) {
		join(&groups[place]);
		check(cpg_fd_get(groups[place].handle, &inputs[place].fd), "cpg_fd_get");
		inputs[place].events = POLLIN;
	}
	double write_at = first_time(FILES), status_at = first_time(STATUS);
	for (;;) {
		post_if_due(&groups[FILES], &write_at, WRITES, WRITE_SIZE);
		post_if_due(&groups[STATUS], &status_at, atoi(arguments[2]) + STATUS_OTHERS, STATUS_SIZE);
		double wake_at = write_at < status_at ? write_at : status_at;
		for (int place = 0; place < GROUPS; place++) {
			flush(&groups[place]);
			if (groups[place].waiting && groups[place].retry_at < wake_at)
				wake_at = groups[place].retry_at;
		}
		double seconds = wake_at - now();
		poll(inputs, GROUPS + 1, seconds > 0 ? 1 + (int)(1000 * seconds) : 0);
		for (int place = 0; place < GROUPS; place++) {
			cs_error_t result = inputs[place].revents ? cpg_dispatch(groups[place].handle, CS_DISPATCH_ALL) : CS_OK;
			if (result != CS_OK && result != CS_ERR_TRY_AGAIN)
				return 0; /* the daemon has gone */
		}
		if (inputs[GROUPS].revents) {
			char command;
			if (read(STDIN_FILENO, &command, 1) != 1)
				return 0;
			exchanges = command == '1';
			for (int place = 0; place < GROUPS; place++)
				begin_exchange(&groups[place]);
		}
	}
}
