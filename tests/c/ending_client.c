/*
 * A program that ends right after its calls:
 *
 *     ending_client CALL NAME COUNT SIZE ENDING
 *
 * makes COUNT calls on the object NAME, each with SIZE bytes that begin with the call's number. ENDING is
 * `finalize`, `exit` or `kill`. tests/cluster/ending_client.py does the same in Python.
 *
 * Libraries: ais
 */
#define _GNU_SOURCE
#include <string.h>

#include <cpg.h>
#include <evs.h>
#include <saCkpt.h>
#include <saEvt.h>
#include <saLck.h>
#include <saMsg.h>

#include "ais_errors.h"

#define TIMEOUT (60 * SA_TIME_ONE_SECOND)
#define FRAGMENTED_SIZE 1000000
#define IS(text) (strcmp(call, text) == 0)
#define FOR_EACH_PAYLOAD for (uint32_t number = 0; memcpy(data, &number, sizeof number), number < count; number++)

static const char *call, *ending;
static SaNameT name;
static uint32_t count;
static size_t size;
static char *data;
static SaVersionT version = {'B', 1, 1};

/* Return only if the program is to finalize. */
static void end_abruptly(void)
{
	if (strcmp(ending, "kill") == 0)
		raise(SIGKILL);
	if (strcmp(ending, "exit") == 0)
		exit(0);
}

static void use_cpg(void)
{
	struct cpg_name group = {.length = name.length};
	const struct iovec part = {data, size};
	cpg_callbacks_t callbacks = {0};
	cpg_handle_t handle;
	void *buffer;

	memcpy(group.value, name.value, name.length);
	NEED(cpg_initialize(&handle, &callbacks));
	NEED(cpg_join(handle, &group));
	if (size > FRAGMENTED_SIZE) /* as with corosync, the delivery of its own join would interrupt the fragments */
		NEED(cpg_dispatch(handle, CS_DISPATCH_ONE));
	if (IS("cpg_zero_copy")) {
		NEED(cpg_zcb_alloc(handle, size, &buffer));
		FOR_EACH_PAYLOAD
			NEED(cpg_zcb_mcast_joined(handle, CPG_TYPE_AGREED, memcpy(buffer, data, size), size));
	} else {
		FOR_EACH_PAYLOAD
			NEED(cpg_mcast_joined(handle, CPG_TYPE_AGREED, &part, 1));
	}
	end_abruptly();
	(void)cpg_finalize(handle); /* on a busy machine it can time out, and the messages are still sent */
}

static void use_evs(void)
{
	const struct iovec part = {data, size};
	evs_callbacks_t callbacks = {0};
	struct evs_group group = {{0}};
	evs_handle_t handle;

	memcpy(group.key, name.value, name.length);
	NEED(evs_initialize(&handle, &callbacks));
	if (IS("evs_joined")) {
		NEED(evs_join(handle, &group, 1));
		FOR_EACH_PAYLOAD
			NEED(evs_mcast_joined(handle, EVS_TYPE_AGREED, &part, 1));
	} else {
		FOR_EACH_PAYLOAD
			NEED(evs_mcast_groups(handle, EVS_TYPE_AGREED, &group, 1, &part, 1));
	}
	end_abruptly();
	NEED(evs_finalize(handle));
}

static void use_evt(void)
{
	SaEvtChannelHandleT channel;
	SaEvtEventHandleT event;
	SaEvtHandleT handle;
	SaEvtEventIdT id;

	NEED(saEvtInitialize(&handle, NULL, &version));
	NEED(saEvtChannelOpen(handle, &name, SA_EVT_CHANNEL_PUBLISHER, TIMEOUT, &channel));
	NEED(saEvtEventAllocate(channel, &event));
	NEED(saEvtEventAttributesSet(event, NULL, SA_EVT_LOWEST_PRIORITY, IS("evt_retain") ? TIMEOUT : 0, NULL));
	FOR_EACH_PAYLOAD
		NEED(saEvtEventPublish(event, data, size, &id));
	end_abruptly();
	NEED(saEvtFinalize(handle));
}

static void use_msg(void)
{
	SaMsgMessageT message = {.size = size, .data = data};
	SaMsgQueueHandleT queue;
	SaMsgSenderIdT sender;
	SaMsgHandleT handle;

	NEED(saMsgInitialize(&handle, NULL, &version));
	if (IS("msg_get"))
		NEED(saMsgQueueOpen(handle, &name, NULL, 0, TIMEOUT, &queue));
	FOR_EACH_PAYLOAD {
		if (IS("msg_get"))
			NEED(saMsgMessageGet(queue, &message, NULL, &sender, TIMEOUT));
		else if (IS("msg_send"))
			NEED(saMsgMessageSend(handle, &name, &message, TIMEOUT));
		else
			NEED(saMsgMessageSendAsync(handle, number, &name, &message, 0));
	}
	end_abruptly();
	NEED(saMsgFinalize(handle));
}

static void use_ckpt(void)
{
	SaCkptCheckpointHandleT checkpoint;
	SaCkptHandleT handle;
	char text[16];

	NEED(saCkptInitialize(&handle, NULL, &version));
	NEED(saCkptCheckpointOpen(handle, &name, NULL, SA_CKPT_CHECKPOINT_WRITE, TIMEOUT, &checkpoint));
	FOR_EACH_PAYLOAD {
		SaCkptSectionIdT id = {.id = (SaUint8T *)text, .idLen = (SaUint16T)sprintf(text, "%u", number)};
		SaCkptSectionCreationAttributesT section = {.sectionId = &id, .expirationTime = SA_TIME_END};
		const SaCkptIOVectorElementT element = {.sectionId = id, .dataBuffer = data, .dataSize = size};

		if (IS("ckpt_create"))
			NEED(saCkptSectionCreate(checkpoint, &section, data, (SaUint32T)size));
		else if (IS("ckpt_overwrite"))
			NEED(saCkptSectionOverwrite(checkpoint, &id, data, size));
		else if (IS("ckpt_write"))
			NEED(saCkptCheckpointWrite(checkpoint, &element, 1, NULL));
		else
			NEED(saCkptSectionDelete(checkpoint, &id));
	}
	end_abruptly();
	NEED(saCkptFinalize(handle));
}

static void use_lck(void)
{
	const SaLckLockFlagsT flags = IS("lck_orphan") || IS("lck_unlock") ? SA_LCK_LOCK_ORPHAN : 0;
	SaLckResourceHandleT resource;
	SaLckLockStatusT status;
	SaLckHandleT handle;
	SaLckLockIdT lock;

	NEED(saLckInitialize(&handle, NULL, &version));
	NEED(saLckResourceOpen(handle, &name, SA_LCK_RESOURCE_CREATE, TIMEOUT, &resource));
	NEED(saLckResourceLock(resource, &lock, SA_LCK_EX_LOCK_MODE, flags, 0, TIMEOUT, &status));
	if (status != SA_LCK_LOCK_GRANTED)
		exit(1);
	if (IS("lck_unlock"))
		NEED(saLckResourceUnlock(lock, TIMEOUT));
	end_abruptly();
	NEED(saLckFinalize(handle));
}

int main(int argc, char **argv)
{
	static const struct {
		const char *prefix;
		void (*use)(void);
	} services[] = {
		{"cpg", use_cpg}, {"evs", use_evs}, {"evt", use_evt}, {"msg", use_msg}, {"ckpt", use_ckpt}, {"lck", use_lck},
	};

	if (argc != 6)
		return 2;
	call = argv[1];
	name.length = (SaUint16T)snprintf((char *)name.value, sizeof name.value, "%s", argv[2]);
	count = (uint32_t)atol(argv[3]);
	size = (size_t)atol(argv[4]);
	ending = argv[5];
	data = memset(malloc(size), 'x', size);
	for (size_t i = 0; i < sizeof services / sizeof *services; i++) {
		if (strncmp(call, services[i].prefix, strlen(services[i].prefix)) == 0) {
			services[i].use();
			return 0;
		}
	}
	return 2;
}
