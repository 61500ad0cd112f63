/* Streams of saMsgMessageSendAsync to a queue that this process has open. */
#include "../commands.h"

#include <saMsg.h>

/* The stream without a reader empties its queue after this many messages. */
#define CAPACITY 5000
/* The unread messages of the stream with its reader, as in `aisexec-bench msg`. */
#define AHEAD 16

static SaMsgHandleT handle;
static SaMsgQueueHandleT queue;
static const SaNameT name = { 6, "stream" };
static unsigned unread;

static void open_queue(void)
{
	SaMsgQueueCreationAttributesT attributes = { SA_MSG_QUEUE_PERSISTENT, { CAPACITY * VALUE_MAX }, 0 };

	NEED(saMsgQueueOpen(handle, &name, &attributes, SA_MSG_QUEUE_CREATE | SA_MSG_QUEUE_EMPTY, SA_TIME_END,
			    &queue));
	unread = 0;
}

static void close_queue(void)
{
	NEED(saMsgQueueUnlink(handle, &name));
	NEED(saMsgQueueClose(queue));
}

static void send_async(void)
{
	const SaMsgMessageT message = { .size = size, .data = value };
	SaAisErrorT result;

	while ((result = saMsgMessageSendAsync(handle, 0, &name, &message, 0)) == SA_AIS_ERR_TRY_AGAIN)
		nanosleep(&(struct timespec){ .tv_nsec = 100000 }, NULL);
	NEED(result);
	unread++;
}

/* A send without an acknowledgement can fail unnoticed, so this counts the messages that have arrived. */
static void empty_queue(void)
{
	SaMsgQueueStatusT status;
	double end = now() + 30;

	do {
		NEED(saMsgQueueStatusGet(handle, &name, &status));
		require(now() < end, "all messages arrive");
	} while (status.saMsgQueueUsage[0].numberOfMessages != unread);
	NEED(saMsgQueueClose(queue));
	open_queue();
}

static void send_only(void)
{
	if (unread == CAPACITY)
		empty_queue();
	send_async();
}

static void read_one(void)
{
	static char data[VALUE_MAX];
	SaMsgMessageT message = { .size = sizeof data, .data = data };
	SaMsgSenderIdT sender;

	NEED(saMsgMessageGet(queue, &message, NULL, &sender, 30 * SA_TIME_ONE_SECOND));
	unread--;
}

static void send_and_read(void)
{
	send_async();
	if (unread == AHEAD)
		read_one();
}

static void read_all(void)
{
	while (unread > 0)
		read_one();
}

int main(void)
{
	static const struct operation operations[] = {
		{ "stream", open_queue, send_only, empty_queue, close_queue },
		{ "read_stream", open_queue, send_and_read, read_all, close_queue },
		{},
	};
	SaVersionT version = { 'B', 3, 1 };

	NEED(saMsgInitialize(&handle, NULL, &version));
	return obey(operations);
}
