/*
 * Calls every function of <saEvt.h> with each documented error condition and prints a line for each:
 * function | condition | result.  Needs root, and a node where no other program uses event channels.
 *
 *     evt_errors PID     process id of the daemon, which the program pauses briefly
 * Libraries: saEvt
 */
#define _GNU_SOURCE
#include <string.h>

#include <saEvt.h>

#include "ais_errors.h"

#define PUBLISHER SA_EVT_CHANNEL_PUBLISHER
#define SUBSCRIBER SA_EVT_CHANNEL_SUBSCRIBER
#define CREATE SA_EVT_CHANNEL_CREATE
#define SECOND (SaTimeT)SA_TIME_ONE_SECOND
#define TIMEOUT (20 * SECOND)
#define SHORT (SECOND / 50)

static SaNameT news = { 4, "news" };
static SaNameT unknown_name = { 7, "nobodys" };
static SaNameT endless = { SA_MAX_NAME_LENGTH + 1, "" };
static SaNameT empty = { 0, "" };

static SaEvtEventPatternT pattern = { 7, 7, (SaUint8T *)"pattern" };
static SaEvtEventPatternArrayT patterns = { 1, 1, &pattern };
static char data[SA_EVT_DATA_MAX_LEN + 1];

static SaEvtHandleT handle;
static SaEvtHandleT no_callbacks;
static SaEvtChannelHandleT channel, reader, writer;

static SaAisErrorT notified;
static SaEvtEventHandleT delivered;
static int was_told;

static void on_open(SaInvocationT invocation, SaEvtChannelHandleT opened, SaAisErrorT result)
{
	(void)invocation;
	(void)opened;
	notified = result;
	was_told = 1;
}

static void on_event(SaEvtSubscriptionIdT subscription, SaEvtEventHandleT event, SaSizeT size)
{
	(void)subscription;
	(void)size;
	delivered = event;
	was_told = 1;
}

static const SaEvtCallbacksT callbacks = { on_open, on_event };

static void wait_for_callback(void)
{
	was_told = 0;
	while (!was_told) {
		NEED(saEvtDispatch(handle, SA_DISPATCH_ALL));
		poll(NULL, 0, 1);
	}
}

static SaAisErrorT saEvtChannelOpenCallback(void)
{
	wait_for_callback();
	return notified;
}

static SaEvtHandleT initialized(const SaEvtCallbacksT *with)
{
	SaVersionT version = { 'B', 1, 1 };
	SaEvtHandleT made;

	NEED(saEvtInitialize(&made, with, &version));
	return made;
}

static SaEvtChannelHandleT open_with(SaEvtHandleT with, SaEvtChannelOpenFlagsT flags)
{
	SaEvtChannelHandleT opened;

	NEED(saEvtChannelOpen(with, &news, flags, TIMEOUT, &opened));
	return opened;
}

static void limits(void)
{
	SaLimitValueT limit;

	CONDITION(saEvtLimitGet, "foreign handle", FOREIGN_HANDLE, SA_EVT_MAX_NUM_CHANNELS_ID, &limit);
	CONDITION(saEvtLimitGet, "unknown limit", handle, 9, &limit);
	CONDITION(saEvtLimitGet, "value is NULL", handle, SA_EVT_MAX_NUM_CHANNELS_ID, NULL);
	NEED(saEvtLimitGet(handle, SA_EVT_MAX_NUM_CHANNELS_ID, &limit));
	NEED(limit.uint64Value == 4096 ? SA_AIS_OK : SA_AIS_ERR_LIBRARY);
	NEED(saEvtLimitGet(handle, SA_EVT_MAX_EVT_SIZE_ID, &limit));
	NEED(limit.uint64Value == SA_EVT_DATA_MAX_LEN ? SA_AIS_OK : SA_AIS_ERR_LIBRARY);
}

static void life(void)
{
	SaVersionT version = { 'B', 1, 1 }, future = { 'C', 1, 1 }, major = { 'B', 9, 1 };
	SaEvtHandleT other;
	SaSelectionObjectT selection;
	int own = enter_empty_namespace();

	CONDITION(saEvtInitialize, "the daemon is not running", &other, NULL, &version);
	leave_empty_namespace(own);
	CONDITION(saEvtInitialize, "handle is NULL", NULL, NULL, &version);
	CONDITION(saEvtInitialize, "version is NULL", &other, NULL, NULL);
	CONDITION(saEvtInitialize, "unsupported release code", &other, NULL, &future);
	CONDITION(saEvtInitialize, "unsupported major version", &other, NULL, &major);
	CONDITION(saEvtSelectionObjectGet, "selectionObject is NULL", handle, NULL);
	CONDITION(saEvtSelectionObjectGet, "foreign handle", FOREIGN_HANDLE, &selection);
	CONDITION(saEvtSelectionObjectGet, "channel handle instead of a service handle", channel, &selection);
	CONDITION(saEvtDispatch, "unknown flags", handle, (SaDispatchFlagsT)4);
	CONDITION(saEvtDispatch, "foreign handle", FOREIGN_HANDLE, SA_DISPATCH_ALL);
	CONDITION(saEvtFinalize, "foreign handle", FOREIGN_HANDLE);
	limits();
	other = initialized(NULL);
	NEED(saEvtFinalize(other));
	CONDITION(saEvtFinalize, "already finalized", other);
	CONDITION(saEvtDispatch, "already finalized", other, SA_DISPATCH_ALL);
	CONDITION(saEvtSelectionObjectGet, "already finalized", other, &selection);
}

static void channels(void)
{
	SaEvtChannelHandleT opened;

	CONDITION(saEvtChannelOpen, "foreign handle", FOREIGN_HANDLE, &news, CREATE, TIMEOUT, &opened);
	CONDITION(saEvtChannelOpen, "handle pointer is NULL", handle, &news, CREATE, TIMEOUT, NULL);
	CONDITION(saEvtChannelOpen, "name is NULL", handle, NULL, CREATE, TIMEOUT, &opened);
	CONDITION(saEvtChannelOpen, "name is too long", handle, &endless, CREATE, TIMEOUT, &opened);
	CONDITION(saEvtChannelOpen, "name is empty", handle, &empty, CREATE, TIMEOUT, &opened);
	CONDITION(saEvtChannelOpen, "unknown flag", handle, &news, 8, TIMEOUT, &opened);
	CONDITION(saEvtChannelOpen, "unknown flag, and other invalid arguments", handle, NULL, 8, 0, &opened);
	CONDITION(saEvtChannelOpen, "negative timeout", handle, &news, CREATE, -1, &opened);
	CONDITION(saEvtChannelOpen, "timeout is 0", handle, &news, CREATE, 0, &opened);
	pause_executive();
	CONDITION(saEvtChannelOpen, "the daemon does not respond in time", handle, &news, CREATE, SHORT, &opened);
	resume_executive();
	CONDITION(saEvtChannelOpen, "no such channel", handle, &unknown_name, PUBLISHER, TIMEOUT, &opened);
	CONDITION(saEvtChannelOpenAsync, "foreign handle", FOREIGN_HANDLE, 1, &news, CREATE);
	CONDITION(saEvtChannelOpenAsync, "no callback registered", no_callbacks, 1, &news, CREATE);
	CONDITION(saEvtChannelOpenAsync, "name is NULL", handle, 1, NULL, CREATE);
	CONDITION(saEvtChannelOpenAsync, "name is too long", handle, 1, &endless, CREATE);
	CONDITION(saEvtChannelOpenAsync, "name is empty", handle, 1, &empty, CREATE);
	CONDITION(saEvtChannelOpenAsync, "unknown flag", handle, 1, &news, 8);
	CONDITION(saEvtChannelOpenAsync, "unknown flag, and other invalid arguments", no_callbacks, 1, NULL, 8);
	NEED(saEvtChannelOpenAsync(handle, 1, &unknown_name, PUBLISHER));
	CONDITION(saEvtChannelOpenCallback, "no such channel");
	CONDITION(saEvtChannelClose, "foreign handle", FOREIGN_HANDLE);
	opened = open_with(handle, PUBLISHER);
	NEED(saEvtChannelClose(opened));
	CONDITION(saEvtChannelClose, "already closed", opened);
	CONDITION(saEvtChannelUnlink, "foreign handle", FOREIGN_HANDLE, &news);
	CONDITION(saEvtChannelUnlink, "name is NULL", handle, NULL);
	CONDITION(saEvtChannelUnlink, "name is too long", handle, &endless);
	CONDITION(saEvtChannelUnlink, "name is empty", handle, &empty);
	CONDITION(saEvtChannelUnlink, "no such channel", handle, &unknown_name);
}

static void subscriptions(void)
{
	SaEvtEventFilterT all = { SA_EVT_PASS_ALL_FILTER, { 0, 0, NULL } };
	SaEvtEventFilterT unknown = { (SaEvtEventFilterTypeT)5, { 0, 0, NULL } };
	SaEvtEventFilterT without_bytes = { SA_EVT_EXACT_FILTER, { 3, 3, NULL } };
	SaEvtEventFilterArrayT filters = { 1, &all }, missing = { 1, NULL };
	SaEvtChannelHandleT muted = open_with(no_callbacks, SUBSCRIBER);

	CONDITION(saEvtEventSubscribe, "foreign handle", FOREIGN_HANDLE, &filters, 1);
	CONDITION(saEvtEventSubscribe, "no callback registered", muted, &filters, 1);
	CONDITION(saEvtEventSubscribe, "not opened as a subscriber", writer, &filters, 1);
	CONDITION(saEvtEventSubscribe, "filters are NULL", channel, NULL, 1);
	CONDITION(saEvtEventSubscribe, "filter array is NULL", channel, &missing, 1);
	filters.filters = &without_bytes;
	CONDITION(saEvtEventSubscribe, "a filter's pattern is NULL", channel, &filters, 1);
	filters.filters = &unknown;
	CONDITION(saEvtEventSubscribe, "unknown filter type", channel, &filters, 1);
	filters.filters = &all;
	filters.filtersNumber = 1025;
	CONDITION(saEvtEventSubscribe, "more than 1024 filters", channel, &filters, 1);
	filters.filtersNumber = 1;
	NEED(saEvtEventSubscribe(channel, &filters, 1));
	CONDITION(saEvtEventSubscribe, "subscription id is in use", channel, &filters, 1);
	CONDITION(saEvtEventUnsubscribe, "foreign handle", FOREIGN_HANDLE, 1);
	CONDITION(saEvtEventUnsubscribe, "no such subscription", channel, 2);
}

static void attributes(void)
{
	SaEvtEventPatternT without_bytes = { 3, 3, NULL };
	SaEvtEventPatternT small = { 1, 0, (SaUint8T *)data };
	SaEvtEventPatternArrayT missing = { 1, 1, NULL }, broken = { 1, 1, &without_bytes };
	SaEvtEventPatternArrayT many = { 1025, 1025, &pattern }, no_room = { 0, 0, &small };
	SaEvtEventPatternArrayT little_room = { 1, 0, &small }, given = { 0 };
	SaEvtEventHandleT event;

	CONDITION(saEvtEventAllocate, "foreign handle", FOREIGN_HANDLE, &event);
	CONDITION(saEvtEventAllocate, "handle pointer is NULL", channel, NULL);
	NEED(saEvtEventAllocate(channel, &event));
	CONDITION(saEvtEventAttributesSet, "foreign handle", FOREIGN_HANDLE, &patterns, 0, 0, NULL);
	CONDITION(saEvtEventAttributesSet, "a received event is read-only", delivered, &patterns, 0, 0, NULL);
	CONDITION(saEvtEventAttributesSet, "pattern array is NULL", event, &missing, 0, 0, NULL);
	CONDITION(saEvtEventAttributesSet, "a pattern's data is NULL", event, &broken, 0, 0, NULL);
	CONDITION(saEvtEventAttributesSet, "more than 1024 patterns", event, &many, 0, 0, NULL);
	CONDITION(saEvtEventAttributesSet, "unknown priority", event, &patterns, 4, 0, NULL);
	CONDITION(saEvtEventAttributesSet, "negative retention time", event, &patterns, 0, -1, NULL);
	CONDITION(saEvtEventAttributesSet, "name is too long", event, &patterns, 0, 0, &endless);
	NEED(saEvtEventAttributesSet(event, &patterns, 0, 0, NULL));
	CONDITION(saEvtEventAttributesGet, "foreign handle", FOREIGN_HANDLE, NULL, NULL, NULL, NULL, NULL, NULL);
	CONDITION(saEvtEventAttributesGet, "allocatedNumber is too small", event, &no_room, NULL, NULL, NULL, NULL, NULL);
	CONDITION(saEvtEventAttributesGet, "a pattern's allocatedSize is too small", event, &little_room, NULL, NULL, NULL,
	          NULL, NULL);
	NEED(saEvtEventAttributesGet(event, &given, NULL, NULL, NULL, NULL, NULL));
	CONDITION(saEvtEventPatternFree, "foreign handle", FOREIGN_HANDLE, given.patterns);
	CONDITION(saEvtEventPatternFree, "patterns are NULL", event, NULL);
	NEED(saEvtEventPatternFree(event, given.patterns));
	CONDITION(saEvtEventFree, "foreign handle", FOREIGN_HANDLE);
	NEED(saEvtEventFree(event));
	CONDITION(saEvtEventFree, "already freed", event);
}

static void publishing(void)
{
	SaEvtEventHandleT event, readers;
	SaSizeT size = 1;
	SaEvtEventIdT id;

	NEED(saEvtEventAllocate(channel, &event));
	NEED(saEvtEventAllocate(reader, &readers));
	CONDITION(saEvtEventPublish, "foreign handle", FOREIGN_HANDLE, data, 1, &id);
	CONDITION(saEvtEventPublish, "id pointer is NULL", event, data, 1, NULL);
	CONDITION(saEvtEventPublish, "data exceeds SA_EVT_DATA_MAX_LEN", event, data, sizeof data, &id);
	CONDITION(saEvtEventPublish, "not opened as a publisher", readers, data, 1, &id);
	NEED(saEvtEventPublish(event, data, 3, &id));
	wait_for_callback();
	CONDITION(saEvtEventDataGet, "foreign handle", FOREIGN_HANDLE, data, &size);
	CONDITION(saEvtEventDataGet, "size is NULL", delivered, data, NULL);
	CONDITION(saEvtEventDataGet, "buffer is NULL", delivered, NULL, &size);
	size = 1;
	CONDITION(saEvtEventDataGet, "buffer is too small", delivered, data, &size);
	CONDITION(saEvtEventDataGet, "event was allocated, not received", event, data, &size);
	CONDITION(saEvtEventRetentionTimeClear, "foreign handle", FOREIGN_HANDLE, id);
	CONDITION(saEvtEventRetentionTimeClear, "reserved event id", channel, SA_EVT_EVENTID_LOST);
	CONDITION(saEvtEventRetentionTimeClear, "event is not retained", channel, id);
	NEED(saEvtChannelClose(reader));
	CONDITION(saEvtEventPublish, "channel is closed", readers, data, 1, &id);
}

int main(int argc, char **argv)
{
	if (argc != 2)
		return 2;
	executive = (pid_t)atoi(argv[1]);
	handle = initialized(&callbacks);
	no_callbacks = initialized(NULL);
	channel = open_with(handle, PUBLISHER | SUBSCRIBER | CREATE);
	reader = open_with(handle, SUBSCRIBER);
	writer = open_with(handle, PUBLISHER);
	life();
	channels();
	subscriptions();
	publishing();
	attributes();
	NEED(saEvtChannelUnlink(handle, &news));
	CONDITION(saEvtChannelUnlink, "already unlinked", handle, &news);
	NEED(saEvtFinalize(no_callbacks));
	NEED(saEvtFinalize(handle));
	CONDITION(saEvtChannelClose, "service handle is finalized", channel);
	return 0;
}
