/* Queue benchmark: send messages to a queue and read them back in this process. */
#include "calls.h"

#include <stdio.h>
#include <unistd.h>

#include <saMsg.h>

/* Queue capacity in messages of the largest size. A read message occupies space until all nodes know it. */
#define WAITING 64

static SaMsgHandleT handle;
static SaMsgQueueHandleT queue;
static SaNameT name;

static void open_queue(size_t largest)
{
	SaMsgQueueCreationAttributesT attributes = { .size = { largest * WAITING }, .retentionTime = 1 };
	SaVersionT version = { 'B', 3, 1 };
	SaLimitValueT limit;

	name.length = (SaUint16T)snprintf((char *)name.value, sizeof name.value, "aisexec-bench %d", getpid());
	need("saMsgInitialize", saMsgInitialize(&handle, NULL, &version));
	need("saMsgLimitGet", saMsgLimitGet(handle, SA_MSG_MAX_PRIORITY_AREA_SIZE_ID, &limit));
	if (attributes.size[0] > limit.uint64Value)
		attributes.size[0] = limit.uint64Value;
	need("saMsgQueueOpen",
	     saMsgQueueOpen(handle, &name, &attributes, SA_MSG_QUEUE_CREATE, SA_TIME_END, &queue));
}

static int sent(const char *what, SaAisErrorT result)
{
	if (result == SA_AIS_ERR_TRY_AGAIN || result == SA_AIS_ERR_QUEUE_FULL)
		return 0;
	need(what, result);
	return 1;
}

static int send_ahead(size_t size)
{
	const SaMsgMessageT message = { .size = size, .data = bench_data };

	return sent("saMsgMessageSendAsync", saMsgMessageSendAsync(handle, 0, &name, &message, 0));
}

static int send_one(size_t size)
{
	const SaMsgMessageT message = { .size = size, .data = bench_data };

	return sent("saMsgMessageSend", saMsgMessageSend(handle, &name, &message, SA_TIME_END));
}

static void read_one(void)
{
	static char data[BENCH_DATA_MAX];
	SaMsgMessageT message = { .size = sizeof data, .data = data };
	SaMsgSenderIdT sender;

	need("saMsgMessageGet", saMsgMessageGet(queue, &message, NULL, &sender, SA_TIME_END));
}

static const struct call calls[] = { { "send", 16, send_ahead, read_one },
				     { "one by one", 1, send_one, read_one },
				     {} };

const struct service msg_service = { "msg", open_queue, calls, NULL };
