/*
 * evt_burst publish|subscribe CHANNEL COUNT: publishes without retries, or reads until COUNT events or a
 * lost-event event have arrived. The subscriber needs 0.1 ms for each event.
 * Libraries: saEvt
 */
#define _GNU_SOURCE
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <saEvt.h>

#include "ais_errors.h"

static long received;
static int lost;

static void on_event(SaEvtSubscriptionIdT subscription, SaEvtEventHandleT event, SaSizeT size)
{
	SaEvtEventIdT id;

	(void)subscription;
	(void)size;
	NEED(saEvtEventAttributesGet(event, NULL, NULL, NULL, NULL, NULL, &id));
	NEED(saEvtEventFree(event));
	if (id == SA_EVT_EVENTID_LOST)
		lost = 1;
	else
		received++;
	usleep(50); /* the kernel's timer slack adds as much */
}

static void publish(SaEvtChannelHandleT channel, long count)
{
	static const char data[100];
	SaEvtEventHandleT event;
	SaEvtEventIdT id;

	NEED(saEvtEventAllocate(channel, &event));
	while (count-- > 0)
		NEED(saEvtEventPublish(event, data, sizeof data, &id));
}

static void receive(SaEvtHandleT handle, long count)
{
	struct pollfd readable = {.events = POLLIN};
	SaSelectionObjectT descriptor;

	NEED(saEvtSelectionObjectGet(handle, &descriptor));
	readable.fd = (int)descriptor;
	received = 0;
	while (received < count && !lost && poll(&readable, 1, -1) > 0)
		NEED(saEvtDispatch(handle, SA_DISPATCH_ALL));
}

static void subscribe(SaEvtHandleT handle, SaEvtChannelHandleT channel, long count)
{
	SaEvtEventFilterT everything = {SA_EVT_PASS_ALL_FILTER, {0, 0, NULL}};
	SaEvtEventFilterArrayT filters = {1, &everything};

	NEED(saEvtEventSubscribe(channel, &filters, 1));
	/* The subscription is in effect once an event of its own has come back. */
	publish(channel, 1);
	receive(handle, 1);
	printf("ready\n");
	fflush(stdout);
	receive(handle, count);
	printf(lost ? "lost\n" : "%ld\n", received);
}

int main(int argc, char **argv)
{
	SaEvtChannelOpenFlagsT flags = SA_EVT_CHANNEL_CREATE | SA_EVT_CHANNEL_PUBLISHER | SA_EVT_CHANNEL_SUBSCRIBER;
	SaEvtCallbacksT callbacks = {NULL, on_event};
	SaVersionT version = {'B', 1, 1};
	SaEvtChannelHandleT channel;
	SaEvtHandleT handle;
	SaNameT name;

	if (argc < 4)
		return 2;
	name.length = (SaUint16T)strlen(argv[2]);
	memcpy(name.value, argv[2], name.length);
	NEED(saEvtInitialize(&handle, &callbacks, &version));
	NEED(saEvtChannelOpen(handle, &name, flags, SA_TIME_END, &channel));
	if (strcmp(argv[1], "publish") == 0)
		publish(channel, atol(argv[3]));
	else
		subscribe(handle, channel, atol(argv[3]));
	return 0;
}
