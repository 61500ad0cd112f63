/*
 * Tests how a callback's actions affect the events queued after it. Prints the delivered events for each case.
 * Libraries: saEvt
 */
#define _GNU_SOURCE
#include <string.h>

#include <saEvt.h>

#include "ais_errors.h"

#define EVENTS 10
#define STOP 3 /* the event whose callback performs the action */

enum deed { NOTHING, UNSUBSCRIBE, UNSUBSCRIBE_FIRST, CLOSE, FINALIZE };

static enum deed deed;
static SaEvtHandleT handle;
static SaEvtChannelHandleT channel;

static void on_event(SaEvtSubscriptionIdT subscription, SaEvtEventHandleT event, SaSizeT size)
{
	SaSizeT room = 1;
	char number;

	(void)size;
	NEED(saEvtEventDataGet(event, &number, &room));
	printf(" %c", number);
	if (subscription != 1)
		printf("/%u", (unsigned)subscription);
	if (number != '0' + STOP)
		return;
	if (deed == UNSUBSCRIBE || deed == UNSUBSCRIBE_FIRST)
		NEED(saEvtEventUnsubscribe(channel, 1));
	if (deed == CLOSE)
		NEED(saEvtChannelClose(channel));
	if (deed == FINALIZE)
		NEED(saEvtFinalize(handle));
}

static SaNameT named(const char *text)
{
	SaNameT name = { .length = (SaUint16T)strlen(text) };

	memcpy(name.value, text, name.length);
	return name;
}

static void begin(const char *text, enum deed next)
{
	static const SaEvtCallbacksT callbacks = { NULL, on_event };
	const SaEvtChannelOpenFlagsT flags =
		SA_EVT_CHANNEL_PUBLISHER | SA_EVT_CHANNEL_SUBSCRIBER | SA_EVT_CHANNEL_CREATE;
	SaEvtEventFilterT every = { SA_EVT_PASS_ALL_FILTER, { 0, 0, NULL } };
	SaEvtEventFilterArrayT filters = { 1, &every };
	SaNameT name = named("events"), other = named("others");
	SaVersionT version = { 'B', 1, 1 };
	SaEvtChannelHandleT later;
	SaEvtEventHandleT event;
	SaEvtEventIdT id;

	deed = next;
	NEED(saEvtInitialize(&handle, &callbacks, &version));
	NEED(saEvtChannelOpen(handle, &name, flags, SA_TIME_ONE_MINUTE, &channel));
	NEED(saEvtEventSubscribe(channel, &filters, 1));
	if (deed == UNSUBSCRIBE_FIRST)
		NEED(saEvtEventSubscribe(channel, &filters, 2));
	NEED(saEvtEventAllocate(channel, &event));
	for (char number = '0'; number < '0' + EVENTS; number++)
		NEED(saEvtEventPublish(event, &number, 1, &id));
	/* This open is ordered after the events, so they are all pending when it returns. */
	NEED(saEvtChannelOpen(handle, &other, flags, SA_TIME_ONE_MINUTE, &later));
	printf("%s:", text);
}

static void end(void)
{
	printf("\n");
	if (deed != FINALIZE)
		NEED(saEvtFinalize(handle));
}

int main(void)
{
	static const char *const texts[] = { "all", "unsubscribed", "unsubscribed from the first", "closed",
					     "finalized" };

	for (enum deed each = NOTHING; each <= FINALIZE; each++) {
		begin(texts[each], each);
		NEED(saEvtDispatch(handle, SA_DISPATCH_ALL));
		end();
	}
	begin("one by one", NOTHING);
	for (int calls = 0; calls < STOP; calls++)
		NEED(saEvtDispatch(handle, SA_DISPATCH_ONE));
	end();
	return 0;
}
