/* The calls of corosync's libraries that a daemon answers without the other nodes. */
#include "../commands.h"

#include <corosync/cmap.h>
#include <corosync/cpg.h>
#include <corosync/quorum.h>

#define PREFIX "bench."
#define ITERATED_KEYS 500

static cmap_handle_t map;
static cmap_iter_handle_t iteration;
static quorum_handle_t quorum;
static cpg_handle_t cpg;
static struct cpg_name group = { 5, "bench" };
static unsigned keys;

static void nothing(void)
{
}

static const char *key(unsigned number)
{
	static char name[CMAP_KEYNAME_MAXLEN];

	snprintf(name, sizeof name, PREFIX "%u", number);
	return name;
}

static void add_key(void)
{
	NEED(cmap_set(map, key(keys++), value, size ? size : 1, CMAP_VALUETYPE_BINARY));
}

static void delete_keys(void)
{
	while (keys > 0)
		NEED(cmap_delete(map, key(--keys)));
}

static void get(void)
{
	size_t length = sizeof value;

	NEED(cmap_get(map, PREFIX "0", value, &length, NULL));
}

static void set(void)
{
	value[0]++; /* a daemon ignores an unchanged value */
	NEED(cmap_set(map, PREFIX "0", value, size, CMAP_VALUETYPE_BINARY));
}

static void begin_iteration(void)
{
	while (keys < ITERATED_KEYS)
		add_key();
	NEED(cmap_iter_init(map, PREFIX, &iteration));
}

static void iterate(void)
{
	char name[CMAP_KEYNAME_MAXLEN + 1];
	cs_error_t result = cmap_iter_next(map, iteration, name, NULL, NULL);

	if (result != CS_ERR_NO_SECTIONS) {
		NEED(result);
		return;
	}
	NEED(cmap_iter_finalize(map, iteration));
	begin_iteration();
}

static void end_iteration(void)
{
	NEED(cmap_iter_finalize(map, iteration));
	delete_keys();
}

static void quorate(void)
{
	int is_quorate;

	NEED(quorum_getquorate(quorum, &is_quorate));
}

static void members(void)
{
	struct cpg_address list[CPG_MEMBERS_MAX];
	int count = CPG_MEMBERS_MAX;

	NEED(cpg_membership_get(cpg, &group, list, &count));
}

int main(void)
{
	static const struct operation operations[] = {
		{ "get", add_key, get, nothing, delete_keys },
		{ "set", add_key, set, nothing, delete_keys },
		{ "new_key", nothing, add_key, nothing, delete_keys },
		{ "iterate", begin_iteration, iterate, nothing, end_iteration },
		{ "quorate", nothing, quorate, nothing, nothing },
		{ "members", nothing, members, nothing, nothing },
		{},
	};
	uint32_t type;

	NEED(cmap_initialize(&map));
	NEED(quorum_initialize(&quorum, NULL, &type));
	NEED(cpg_initialize(&cpg, NULL));
	NEED(cpg_join(cpg, &group));
	return obey(operations);
}
